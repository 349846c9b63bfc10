//! What a principal can do to a conversation.

use tim_core::conversation::{Operation, RoomChange, RoomOperation};
use tim_core::id::{AccountId, RoomId};
use tim_node_runtime::session::Receiver;
use tim_wire::TimMessage;
use tim_wire::frame::BigData;

/// A request to change a conversation or to send something through it.
#[derive(Debug)]
pub enum Command {
    /// Sends, edits, reacts to, revokes or burns a direct message, optionally as one member of a room to
    /// another.
    SendDirect {
        to: AccountId,
        within: Option<RoomId>,
        operation: Operation,
        body: Body,
    },
    /// Sends, edits, reacts to or revokes a room message.
    SendToRoom {
        room: RoomId,
        operation: RoomOperation,
        body: Body,
    },
    /// Sends to the recipients' open sessions without storing anything.
    Relay {
        to: Receiver,
        within: Option<RoomId>,
        content: Transient,
    },
    /// Sends a system message.
    Notify {
        to: AccountId,
        body: Body,
    },
    /// Adds, removes or blocks a contact.
    Roster {
        peer: AccountId,
        operation: Operation,
        text: String,
    },
    CreateRoom {
        topic: String,
        private: bool,
        /// The room across clusters that the new one continues. Its profile replaces `topic`.
        earlier: Option<RoomId>,
    },
    /// Changes the membership of `target`, or of the principal if there is none.
    Membership {
        room: RoomId,
        operation: RoomOperation,
        target: Option<AccountId>,
        text: String,
    },
    UpdateRoom {
        room: RoomId,
        change: Box<RoomChange>,
    },
}

/// The content of a message, which the service stores and forwards without interpreting it.
#[derive(Debug, Clone)]
pub struct Body(pub(crate) Box<TimMessage>);

impl Body {
    /// The ID by which the sender's retries are recognised.
    pub fn client_id(&self) -> Option<i64> {
        self.0.id.filter(|id| *id != 0)
    }
}

/// Content that is not stored.
#[derive(Debug)]
pub enum Transient {
    Message(Body),
    BigData(BigData),
}
