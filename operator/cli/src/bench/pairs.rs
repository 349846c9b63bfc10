//! Sets up sender-receiver pairs.

use super::Bench;
use super::accounts::LoggedIn;
use super::arriving;
use super::measured::Live;
use crate::failure::{Failure, Outcome};
use futures::stream::{self, StreamExt};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_catalogue::command_line;
use tim_client::wire::TimMessage;
use tim_client::wire::structs::operation;
use tim_client::{Client, SendError};

/// Time limit for two accounts to become friends.
const FRIENDS_MAX: Duration = Duration::from_secs(30);
/// Interval between friend requests.
const FRIENDS_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout of the probe message. A server that handles one client's requests concurrently may lose it.
const PROBE_MAX: Duration = Duration::from_secs(5);

/// Maximum number of pairs set up concurrently, so that thousands do not time out together.
const INTRODUCTIONS_MAX: usize = 256;

/// Generous size of a message frame without its text.
const FRAME_OVERHEAD_BYTES: usize = 512;

/// A sender and its receiver.
pub(super) struct Pair {
    pub(super) sender: Client,
    pub(super) receiver: LoggedIn,
    pub(super) receiver_node: String,
}

/// Logs the pairs in and makes sure that their messages get through. In a chain, neighbouring pairs share an
/// account. The two accounts of a pair use different nodes if there are several.
pub(super) async fn ready(bench: &Bench<'_>) -> Outcome<Vec<Pair>> {
    let is_chain = bench.arguments.chain;
    let n_pairs = usize::try_from(bench.arguments.pairs).unwrap_or(usize::MAX);
    let count = n_pairs.saturating_add(if is_chain { 1 } else { n_pairs });
    let server = |number: usize| bench.server(number);
    let live = &bench.live;
    bench.ensure_accounts(count).await?;
    let in_flight = bench.in_flight_max();
    // The WebSocket library zeroes its whole buffer before every read.
    let buffer_bytes = in_flight.saturating_mul(bench.payload_bytes() + FRAME_OVERHEAD_BYTES);
    let adjust = move |options: &mut tim_client::Options| {
        bench.adjust(options);
        options.limits.in_flight_max = in_flight;
        options.limits.read_buffer_bytes = options.limits.read_buffer_bytes.min(buffer_bytes);
        options.limits.commands_max = 4_096;
        options.limits.events_max = 16_384;
        // Disable the client's deduplication, so that the checker sees every duplicate.
        options.limits.remembered_max = 0;
    };
    let clients = bench
        .accounts
        .log_in_all(count, &server, &adjust, || Live::raise(&live.sessions))
        .await?;
    let mut pairs = Vec::new();
    let mut next_sender = None;
    for account in clients {
        let Some(sender) = next_sender.take() else {
            next_sender = Some(account.client);
            tokio::spawn(arriving::ignore_events(account.events, Arc::clone(live)));
            continue;
        };
        next_sender = is_chain.then(|| account.client.clone());
        pairs.push(Pair {
            receiver_node: account.node.clone(),
            sender,
            receiver: account,
        });
    }
    let befriending = !bench.arguments.no_friends;
    let mut waiting = stream::iter(&pairs)
        .map(|pair| introduce(pair, befriending))
        .buffer_unordered(INTRODUCTIONS_MAX);
    while let Some(outcome) = waiting.next().await {
        outcome?;
    }
    drop(waiting);
    Ok(pairs)
}

/// Sends mutual friend requests if `befriending`, and retries until a probe message is accepted.
async fn introduce(pair: &Pair, befriending: bool) -> Outcome<()> {
    let deadline = Instant::now() + FRIENDS_MAX;
    let sender = &pair.sender;
    let receiver = &pair.receiver;
    // Otherwise the session may treat the probe as backlog, which delays the conversation for the first 3 s.
    receiver.client.request_offline().await.ok();
    loop {
        if befriending {
            // If the connection is broken, the client reconnects before the next attempt.
            sender.add_friend(&receiver.node, "bench").await.ok();
            receiver.client.add_friend(sender.node(), "bench").await.ok();
        }
        let probe = TimMessage {
            data_string: Some("probe".into()),
            ..TimMessage::direct(&receiver.node, operation::NORMAL)
        };
        let passed = tokio::time::timeout(PROBE_MAX, sender.send_message(probe)).await;
        match passed.unwrap_or(Err(SendError::Timeout)) {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() >= deadline => {
                return Err(Failure::new(
                    &command_line::ACCOUNT_REFUSED,
                    format!("the first message between two new friends was not acknowledged: {error}"),
                ));
            }
            Err(_) => tokio::time::sleep(FRIENDS_INTERVAL).await,
        }
    }
}
