//! What a principal can do to a conversation.

use crate::policy::WritePath;
use tim_core::conversation::{Operation, RoomChange, RoomOperation, RoomProfile};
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

impl Command {
    /// Returns the path on which it brings its sender's content to other users, if it has any.
    pub(crate) fn write_path(&self) -> Option<WritePath> {
        match self {
            Self::SendDirect { operation, .. } => message_path(*operation),
            Self::SendToRoom { operation, .. } => message_path(Operation::Room(*operation)),
            Self::Relay { .. } => Some(WritePath::Transient),
            Self::Notify { .. } => None,
            Self::Roster { operation, text, .. } => {
                (*operation == Operation::AddFriend && !text.is_empty()).then_some(WritePath::FriendNote)
            }
            Self::CreateRoom { topic, .. } => (!topic.is_empty()).then_some(WritePath::RoomDetails),
            Self::Membership { operation, text, .. } => match operation {
                _ if text.is_empty() => None,
                RoomOperation::Join => Some(WritePath::JoinNote),
                _ => Some(WritePath::MembershipNote),
            },
            Self::UpdateRoom { change, .. } => {
                (change.profile != RoomProfile::default()).then_some(WritePath::RoomDetails)
            }
        }
    }
}

fn message_path(operation: Operation) -> Option<WritePath> {
    match operation {
        Operation::Application | Operation::Room(RoomOperation::Application) => Some(WritePath::Signal),
        Operation::Edit(_) | Operation::Room(RoomOperation::Edit(_)) => Some(WritePath::Edit),
        Operation::React(_) | Operation::Room(RoomOperation::React(_)) => Some(WritePath::Reaction),
        _ => operation.erases().is_none().then_some(WritePath::Message),
    }
}

/// The content of a message, which the service stores and forwards without interpreting it.
#[derive(Debug, Clone)]
pub struct Body(pub(crate) Box<TimMessage>);

impl Body {
    /// Replaces the [`client_id`](Self::client_id).
    pub fn set_client_id(&mut self, id: i64) {
        self.0.id = Some(id);
    }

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
