//! Reports the outcome of a message or notice: an echo or an error.

use super::rooms;
use crate::connection::Connection;
use crate::refusal::Refusal;
use crate::session::Pending;
use tim_core::conversation::{self, Operation};
use tim_core::id::{ConversationId, MessageKey};
use tim_core::session::Event;
use tim_core::submit::Outcome;
use tim_node_service::Error;
use tim_wire::structs::business;
use tim_wire::{Command, TimAck};

/// `TimAck.t` of a revoke or burn in a direct conversation.
const IN_DIRECT_CHAT: i32 = 2;

/// Reports an outcome to its sender.
pub(crate) fn outcome(
    connection: &mut Connection,
    key: MessageKey,
    conversation: ConversationId,
    outcome: Outcome,
) {
    let is_echoed = match &outcome {
        Outcome::Stored { entry, .. } => connection.echo_to_watcher(conversation, entry),
        Outcome::Refused(_) | Outcome::Busy => false,
    };
    let Some((live, mut batch)) = connection.session() else {
        return;
    };
    let edge = batch.edge;
    let pending = live.pending.take(key);
    match outcome {
        Outcome::Stored {
            entry,
            refusal,
            cursor,
            repeated,
        } => {
            let accepted = Event::Accepted {
                conversation,
                entry,
                cursor,
                repeated,
            };
            if !is_echoed {
                live.handle(&mut batch, accepted);
            }
            edge.runtime.metrics.accepted(
                pending
                    .as_ref()
                    .map_or(Operation::Message, |pending| pending.operation),
            );
            if let Some(mut pending) = pending {
                pending.observe();
                edge.runtime
                    .metrics
                    .acknowledged(pending.since, batch.now.instant, pending.span.context());
                edge.service.tenants.limits.committed(pending.submitted);
                match refusal {
                    Some(refusal) => answer(connection, pending, Error::Rule(refusal)),
                    None => succeeded(connection, &pending),
                }
            }
        }
        Outcome::Refused(conversation::Refusal::Unchanged) => {
            if let Some(pending) = pending {
                succeeded(connection, &pending);
            }
        }
        Outcome::Refused(refusal) => {
            if let Some(pending) = pending {
                refused(connection, pending, refusal);
            }
        }
        Outcome::Busy => {
            if let Some(pending) = pending {
                answer(
                    connection,
                    pending,
                    Error::overloaded("too many pending messages in this session"),
                );
            }
        }
    }
}

/// Sends the acknowledgement of those operations that have one. For a message, the echo is enough.
fn succeeded(connection: &mut Connection, pending: &Pending) {
    let (command, t, t2) = match pending.operation {
        Operation::Message
        | Operation::Application
        | Operation::Edit(_)
        | Operation::React(_)
        | Operation::Delete(_)
        | Operation::Encrypt
        | Operation::Rekey
        | Operation::Grants
        | Operation::Pin
        | Operation::AddFriend
        | Operation::System => return,
        Operation::RemoveFriend => (Command::Business, business::REMOVE_ROSTER, None),
        Operation::BlockAccount => (Command::Business, business::BLOCK_ROSTER, None),
        // The second number distinguishes direct conversations from rooms.
        Operation::Revoke(target) => (Command::RevokeMessage, IN_DIRECT_CHAT, Some(target)),
        Operation::Burn(target) => (Command::BurnMessage, IN_DIRECT_CHAT, Some(target)),
        Operation::Room(operation) => return rooms::succeeded(connection, pending, operation),
    };
    let answer = TimAck {
        t: Some(i64::from(t)),
        n: Some(pending.peer.as_str().to_owned()),
        t2: t2.and_then(|target| i64::try_from(target.0).ok()),
        ..TimAck::success(command)
    };
    connection.acknowledge(&answer);
}

pub(super) fn answer(connection: &mut Connection, mut pending: Pending, error: Error) {
    let mut refusal = Refusal::from(error);
    pending.server_error = refusal.server_error();
    refusal.count_as_message(&connection.edge.runtime.metrics);
    pending.span.fail(refusal.error_type);
    let refusal = match pending.operation {
        Operation::Message
        | Operation::Application
        | Operation::Revoke(_)
        | Operation::Burn(_)
        | Operation::Edit(_)
        | Operation::React(_)
        | Operation::Delete(_)
        | Operation::Encrypt
        | Operation::Rekey
        | Operation::Grants
        | Operation::Pin
        | Operation::System => refusal,
        Operation::AddFriend => refusal.within(business::ADD_ROSTER),
        Operation::RemoveFriend => refusal.within(business::REMOVE_ROSTER),
        Operation::BlockAccount => refusal.within(business::BLOCK_ROSTER),
        Operation::Room(operation) => return rooms::failed(connection, &pending, operation, refusal),
    };
    refusal
        .of_message(pending.client_id)
        .answer(connection, pending.tim_type);
}

/// Reports a rejection. Clients distinguish a non-friend from a nonexistent account, which is looked up only
/// here, so that messages between friends cost no query.
fn refused(connection: &mut Connection, pending: Pending, refusal: conversation::Refusal) {
    let error = Error::rejected(pending.operation, refusal);
    if refusal != conversation::Refusal::NotFriends {
        return answer(connection, pending, error);
    }
    let peer = pending.peer.clone();
    connection.call(
        "message",
        |service, _| async move { service.accounts.require(&peer).await },
        |connection, exists| answer(connection, pending, exists.err().unwrap_or(error)),
    );
}
