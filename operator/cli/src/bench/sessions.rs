//! Sessions with minimal buffers, so that the tool can hold many.

use super::Bench;
use super::accounts::LoggedIn;
use super::measured::Live;
use crate::failure::Outcome;
use tim_client::{Options, ReconnectPolicy};

/// Logs in `--sessions` accounts. Without a reconnect policy they spread over the nodes. With one, all
/// connect to the first node and can fail over to the others.
pub(super) async fn log_in(bench: &Bench<'_>, reconnect: Option<ReconnectPolicy>) -> Outcome<Vec<LoggedIn>> {
    let count = bench.n_sessions();
    bench.ensure_accounts(count).await?;
    // Rotating by a multiple of the node count keeps the first address first.
    let turns = match reconnect {
        Some(_) => bench.addresses.len(),
        None => 1,
    };
    let adjust = |options: &mut Options| {
        bench.adjust(options);
        options.reconnect = reconnect;
        options.limits.events_max = 4;
        options.limits.commands_max = 4;
        options.limits.in_flight_max = 1;
        options.limits.remembered_max = 0;
        options.limits.read_buffer_bytes = 1 << 10;
    };
    let at = |number: usize| bench.server(number * turns);
    let logged_in = || Live::raise(&bench.live.sessions);
    bench.accounts.log_in_all(count, &at, &adjust, logged_in).await
}
