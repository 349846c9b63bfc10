//! Rejects disabled commands, rate-limited requests and those that a bot may not make, before they are
//! handled.

use super::{big_data, bot_scope, extension, frame_id, message};
use crate::connection::Connection;
use crate::refusal::Refusal;
use bytes::Bytes;
use tim_core::fairness::Grant;
use tim_core::rate::RateLimited;
use tim_node_service::Error;
use tim_wire::extension::COMMAND as EXTENSION;
use tim_wire::{ClientFrame, Command};
use tokio::sync::oneshot;

/// How long a rate-limited query may be delayed before it is rejected.
const TURN_LIMIT_MS: u64 = 2_000;

/// Returns whether a frame is exempt from rate limits: confirmations, pings and repeated logins cost nothing
/// or free resources.
fn is_free(frame: &ClientFrame) -> bool {
    matches!(
        frame.command(),
        Some(Command::Ack | Command::Ping | Command::Auth)
    )
}

/// Returns whether a frame is a query, which is delayed at the rate limit because clients may never retry it.
/// webtim requests the history of all friends at once, and a chat whose request is rejected stays empty.
/// Messages are rejected at once, because their senders retry.
pub(super) fn is_question(frame: &ClientFrame) -> bool {
    use Command::{BroadcastPresence, Business, Nodes, OfflineMessages, Presence, PullMessages, VirtualRoom};
    frame.number == EXTENSION
        || matches!(
            frame.command(),
            Some(
                BroadcastPresence
                    | Business
                    | Nodes
                    | OfflineMessages
                    | Presence
                    | PullMessages
                    | VirtualRoom
            )
        )
}

/// If the frame needs a place in its tenant's window, returns a channel that completes at its turn.
pub(super) fn tenant_turn(
    connection: &mut Connection,
    frame: &ClientFrame,
) -> Option<oneshot::Receiver<Grant>> {
    let messages = connection.live.as_ref()?.pending.in_lanes();
    connection.turns().filter(|_| !is_free(frame))?.take(messages)
}

/// The rate limiter's decision on a frame.
pub(super) enum Verdict {
    Passes,
    /// Check again after this many milliseconds. The connection's later frames wait too.
    Waits(u64),
    /// The error has been sent.
    Refused,
}

/// Checks a frame that has waited `waited_ms`, and sends the error if it is rejected.
pub(super) fn judge(
    connection: &mut Connection,
    frame: &ClientFrame,
    whole: &Bytes,
    waited_ms: u64,
) -> Verdict {
    let refused = if connection.edge.throttle.is_off(frame.number) {
        connection
            .edge
            .runtime
            .metrics
            .limit_reached("sessions.commands_off");
        Some(Refusal::switched_off(frame.number))
    } else if is_free(frame) {
        None
    } else {
        match too_fast(connection) {
            Some((too_fast, _)) if is_question(frame) && waited_ms + too_fast.wait_ms <= TURN_LIMIT_MS => {
                return Verdict::Waits(too_fast.wait_ms);
            }
            Some((_, refusal)) => Some(refusal),
            None => not_for_bots(connection, frame).or_else(|| no_room(connection, frame, whole)),
        }
    };
    match refused {
        None => Verdict::Passes,
        Some(refusal) => {
            answer(connection, frame, whole, refusal);
            Verdict::Refused
        }
    }
}

fn not_for_bots(connection: &Connection, frame: &ClientFrame) -> Option<Refusal> {
    connection.live.as_ref().filter(|live| live.is_bot)?;
    bot_scope::check_frame(frame).err().map(Refusal::from)
}

/// Rejects a large message at the node's limit on uncommitted bytes, because it holds memory while it waits
/// for a lookup. Live streams never wait, and queries count against another limit.
fn no_room(connection: &Connection, frame: &ClientFrame, whole: &Bytes) -> Option<Refusal> {
    let live = connection.live.as_ref()?;
    let is_live = matches!(frame.command(), Some(Command::Stream | Command::BigBinaryStream));
    let has_room = is_live || is_question(frame) || live.pending.has_room(whole.len());
    (!has_room).then(|| message::no_room(&connection.edge))
}

fn too_fast(connection: &mut Connection) -> Option<(RateLimited, Refusal)> {
    let now = connection.now().moment;
    let live = connection.live.as_mut()?;
    let mut account = live.account_meter.lock();
    let (limit, too_fast) = connection
        .edge
        .throttle
        .take(&mut live.meter, &mut account, now)
        .err()?;
    connection.edge.runtime.metrics.limit_reached(limit.key);
    let limit = *limit;
    let wait_ms = too_fast.wait_ms;
    Some((too_fast, Error::RateLimited { limit, wait_ms }.into()))
}

/// Sends the error. A message is identified by its client ID, and the rest of a big-data frame is skipped.
fn answer(connection: &mut Connection, frame: &ClientFrame, whole: &Bytes, refusal: Refusal) {
    if frame.number == EXTENSION {
        return extension::refuse(connection, frame, refusal);
    }
    let tim_type = frame.tim_type();
    if frame.command().is_some_and(Command::is_big_data) {
        big_data::pass_over(connection, whole.clone());
        return refusal.answer(connection, tim_type);
    }
    if frame_id::is_message(frame) {
        message::refuse(connection, tim_type, frame_id::of(frame), refusal);
    } else {
        refusal.answer(connection, tim_type);
    }
}
