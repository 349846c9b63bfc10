//! The events that a client reports to the application.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::Stream;
use tim_wire::frame::BigData;
use tim_wire::structs::business;
use tim_wire::{Command, ErrorCode, ServerFrame, TimAck, TimMessage, TimNodes, TimPresence, TimStream};
use tokio::sync::mpsc;

use crate::CloseReason;

/// The handle to pass to [`crate::Client::confirm`] if the application confirms deliveries itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Confirmation {
    /// The connection that it arrived on, because a sync ID is valid only there.
    pub(crate) connection: u64,
    pub(crate) sync_id: i32,
}

/// The outcome of a message that the server has accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Sent {
    /// The message's ID, chosen by the client.
    pub id: i64,
    /// Its number in the conversation. Servers without a database give none.
    pub mid: Option<i64>,
    /// When the server accepted it, in Unix nanoseconds.
    pub timestamp: Option<i64>,
}

/// An event of a client.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// Logged in, for the first time or again.
    Connected {
        /// The logged-in account's ID.
        node: String,
    },
    /// The connection broke; another attempt follows after the wait.
    Reconnecting {
        /// The attempt's number since the disconnect, starting at 1.
        attempt: u32,
        /// The delay before the attempt.
        wait: Duration,
        /// The cause of the disconnect or of the last failed attempt.
        reason: String,
    },
    /// An incoming message: an ordinary or transient one, a revoke, a burn or a notice.
    Message {
        /// The message.
        message: TimMessage,
        /// Present if the server expects a confirmation.
        confirmation: Option<Confirmation>,
    },
    /// A message of this account, sent by another of its devices.
    Echo(TimMessage),
    /// A batch of offline messages. More may follow until [`Event::OfflineEnd`].
    OfflineBatch {
        /// Oldest first.
        messages: Vec<TimMessage>,
        /// Present if the server expects a confirmation.
        confirmation: Option<Confirmation>,
    },
    /// There are no more offline messages.
    OfflineEnd,
    /// The result of an operation that no call waits for.
    Ack(TimAck),
    /// Another account's presence.
    Presence(TimPresence),
    /// A list, profiles or rooms.
    Nodes(TimNodes),
    /// Data of a virtual room, subscribed to as a struct.
    Stream(TimStream),
    /// Data of a virtual room, subscribed to as raw bytes; `node` is the room.
    BinaryStream(BigData),
    /// Unstructured text or bytes from an account. `node` is the sender.
    BigData(BigData),
    /// A frame that this library has no type for.
    Frame(ServerFrame),
    /// The client has ended. This is the last event.
    Closed(CloseReason),
}

impl Event {
    /// Returns the event's messages: a single delivery, or a batch of offline messages.
    #[must_use]
    pub fn messages(&self) -> &[TimMessage] {
        match self {
            Self::Message { message, .. } => std::slice::from_ref(message),
            Self::OfflineBatch { messages, .. } => messages,
            _ => &[],
        }
    }

    /// Returns whether the event shows that two accounts are friends: either a new friendship, or the
    /// response to a repeated request.
    #[must_use]
    pub fn is_friendship(&self) -> bool {
        let repeated = |ack: &TimAck| {
            let code = ack.error.as_ref().and_then(|error| error.code);
            ack.tim_type == Command::Business.tim_type()
                && code.and_then(ErrorCode::from_number) == Some(ErrorCode::Repeated)
        };
        let notice = |message: &TimMessage| message.bn_type == Some(business::FRIEND);
        match self {
            Self::Ack(ack) => repeated(ack),
            // The account that accepts gets the notice as an echo.
            Self::Echo(message) => notice(message),
            _ => self.messages().iter().any(notice),
        }
    }
}

/// The events of one client, in order. While this queue is full, the client reads nothing from the server. If
/// it is dropped, the client discards events and continues.
#[derive(Debug)]
pub struct Events {
    pub(crate) queue: mpsc::Receiver<Event>,
}

impl Events {
    /// Returns the next event, or `None` after [`Event::Closed`].
    pub async fn next(&mut self) -> Option<Event> {
        self.queue.recv().await
    }

    /// Returns the next event if one is queued.
    pub fn try_next(&mut self) -> Option<Event> {
        self.queue.try_recv().ok()
    }
}

impl Stream for Events {
    type Item = Event;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event>> {
        self.queue.poll_recv(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::TimError;

    fn notice(bn_type: i32) -> TimMessage {
        TimMessage {
            bn_type: Some(bn_type),
            ..TimMessage::default()
        }
    }

    fn refusal(command: Command, code: ErrorCode) -> Event {
        Event::Ack(TimAck {
            tim_type: command.tim_type(),
            error: Some(TimError {
                code: Some(code.number()),
                ..TimError::default()
            }),
            ..TimAck::default()
        })
    }

    #[test]
    fn friendship_is_detected_live_offline_and_from_a_refusal() {
        let live = Event::Message {
            message: notice(business::FRIEND),
            confirmation: None,
        };
        let late = Event::OfflineBatch {
            messages: vec![notice(business::ADD_ROSTER), notice(business::FRIEND)],
            confirmation: None,
        };
        assert_eq!((live.messages().len(), late.messages().len()), (1, 2));
        assert!(live.is_friendship() && late.is_friendship());
        assert!(Event::Echo(notice(business::FRIEND)).is_friendship());
        assert!(refusal(Command::Business, ErrorCode::Repeated).is_friendship());
        assert!(!refusal(Command::Business, ErrorCode::Blocked).is_friendship());
        assert!(!refusal(Command::Message, ErrorCode::Repeated).is_friendship());
    }
}
