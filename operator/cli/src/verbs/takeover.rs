//! `tim takeover`: makes a cluster the owner of its attachment store, and turns a copy's delivery on.

use crate::arguments::{Global, TakeoverArguments};
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::question::confirm;
use crate::target::{choose, find_cluster};
use crate::terminal::Terminal;
use std::time::Duration;
use tim_catalogue::command_line;

/// The limit for the request, without `--timeout`.
const REQUEST_MAX: Duration = Duration::from_secs(60);

/// Runs the subcommand.
///
/// # Errors
/// The user did not confirm, no node serves, or a database or the store fails.
pub async fn run(
    terminal: &Terminal,
    global: &Global,
    plugin: bool,
    arguments: &TakeoverArguments,
) -> Outcome {
    let target = choose(global, plugin).await?;
    let cluster = find_cluster(target.as_ref(), Some(arguments.cluster.as_str())).await?;
    terminal.message(target.describe(&cluster));
    terminal.message(
        "This cluster will delete files from its attachment store, and any other loses the right to.",
    );
    terminal.message("It will send webhooks and push notifications, and connect to its partners.");
    confirm(terminal, &cluster, arguments.yes)?;
    let limit = global.timeout.unwrap_or(REQUEST_MAX);
    if let Some(refusal) = target.take_over(&cluster, limit).await? {
        let cause = tim_catalogue::find(&refusal.code).unwrap_or(&command_line::UNEXPECTED);
        return Err(Failure::new(cause, refusal.detail));
    }
    terminal.result(format!(
        "{cluster}: owns its attachment store, and outbound delivery is on"
    ));
    Ok(Exit::Done)
}
