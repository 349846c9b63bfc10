//! The operations that sessions submit to a conversation.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Replicated, RoomOperation};
use crate::id::{AccountId, ContentHash, ConversationId, DeviceClass, MessageKey, Mid};

/// An operation on a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// A message to the other account (tim odType 1). Needs friendship.
    Message,
    /// An application-defined message (tim odType 31 and above). Needs friendship, and is not in history.
    Application,
    /// Sends or accepts a friend request (tim rtype 4). Before it is submitted, the conversation must be
    /// durable in the lists of **both** accounts, because the lists must be supersets of their conversations.
    AddFriend,
    /// Ends a friendship, a friend request or the sender's own block (tim rtype 6).
    RemoveFriend,
    /// Blocks messages and requests from the peer (tim rtype 7). It needs the list entries, like
    /// [`Operation::AddFriend`].
    BlockAccount,
    /// The sender revokes its message with this `mid` (tim odType 2). Needs no friendship.
    Revoke(Mid),
    /// The recipient erases the message with this `mid` after reading it (tim odType 3). Needs friendship.
    Burn(Mid),
    /// An operation on a room.
    Room(RoomOperation),
    /// A system message (tim msType 1) in the peer's system conversation. The sender is
    /// [`AccountId::system`]. Only the admin APIs submit it.
    System,
    /// The sender replaces the content of its message with this `mid`. Needs friendship.
    Edit(Mid),
    /// The sender sets its reaction to the message with this `mid`. Needs friendship.
    React(Mid),
    /// An administrator revokes the message with this `mid`. The sender is the message's author.
    Delete(Mid),
    /// Enables end-to-end encryption, which is final. Needs friendship.
    Encrypt,
    /// Changes the key epoch of an encrypted conversation. Needs no permission.
    Rekey,
    /// Stores a session key for its recipients; the body is a [`Grants`](super::Grants). Needs friendship.
    Grants,
    /// Pins or unpins a message; the body is a [`PinChange`](super::PinChange). Pinning needs friendship.
    Pin,
}

impl Operation {
    /// Returns the `mid` of the message that it erases, edits or reacts to.
    #[must_use]
    pub fn target(self) -> Option<Mid> {
        match self {
            Self::Edit(target)
            | Self::React(target)
            | Self::Room(
                RoomOperation::Edit(target) | RoomOperation::React(target) | RoomOperation::Unreact(target),
            ) => Some(target),
            _ => self.erases(),
        }
    }

    /// Returns the `mid` of the message that it erases.
    #[must_use]
    pub fn erases(self) -> Option<Mid> {
        match self {
            Self::Revoke(target)
            | Self::Burn(target)
            | Self::Delete(target)
            | Self::Room(RoomOperation::Revoke(target) | RoomOperation::Delete(target)) => Some(target),
            Self::Message
            | Self::Application
            | Self::AddFriend
            | Self::RemoveFriend
            | Self::BlockAccount
            | Self::Room(_)
            | Self::System
            | Self::Edit(_)
            | Self::React(_)
            | Self::Encrypt
            | Self::Rekey
            | Self::Grants
            | Self::Pin => None,
        }
    }
}

/// An operation to be numbered and stored, as sent from the session's node to the home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submission {
    /// The idempotency key; the same in every attempt.
    pub key: MessageKey,
    pub conversation: ConversationId,
    pub sender: AccountId,
    /// The other account of a direct conversation. In a room, the account that the operation concerns, or
    /// else the sender.
    pub peer: AccountId,
    /// The sending device's class.
    pub sender_class: DeviceClass,
    pub operation: Operation,
    /// The ID that the client chose, unless it is 0. Together with `content_hash`, it identifies a client's
    /// retry.
    pub client_id: Option<i64>,
    /// A hash of all fields that define the client's message.
    pub content_hash: ContentHash,
    /// The number of times this submission has been sent to a home, starting at 1. Refusing a later attempt
    /// raises the version, so that an earlier attempt cannot commit afterwards.
    pub attempt: u32,
    /// Whether the session's node has pre-authorised it: by a shared room, by a messaging policy, or because
    /// the message to be burnt was sent within a room. This replaces friendship but does not override a
    /// block. An account's conversation with itself always needs it. On a block or its removal, it means that
    /// the peer is not notified. On leaving a room, it also lifts the sender's block of that room. On a
    /// message or reaction in a room, it means that the sender attends the room as a watcher, and on a revoke
    /// also that the message is not from an earlier owner of its ID.
    pub vouched: bool,
    /// The content to store. It is opaque to this crate, unless it creates or changes a room.
    pub body: Bytes,
    /// Set if another data centre has already decided the operation.
    pub replicated: Option<Arc<Replicated>>,
    /// The key epoch that the client encrypted for. A plain conversation ignores it.
    pub key_epoch: Option<u64>,
    /// Set in a conversation between addresses: an encoded `tim_federation::Federated`, which the commit
    /// needs to sign or admit the event.
    pub federated: Option<Bytes>,
    /// The [claim](super::Redeclaration::claim) of the declaration that a change of a room's members or
    /// moderators belongs to.
    pub claim: Option<ContentHash>,
}

impl Submission {
    /// Returns whether it also repeats a message that has its client ID and [`ContentHash::ANY`].
    #[must_use]
    pub fn repeats_any_content(&self) -> bool {
        use Operation::{Application, Message, Room};
        matches!(
            self.operation,
            Message | Application | Room(RoomOperation::Message | RoomOperation::Application)
        ) && self.client_id.is_some()
            && self.content_hash != ContentHash::ANY
            && self.replicated.is_none()
            && self.federated.is_none()
    }

    /// Returns the accounts whose sessions receive the entry. The system account has no sessions.
    #[must_use]
    pub fn recipients(&self) -> Vec<AccountId> {
        if self.operation == Operation::System || self.sender == self.peer {
            return vec![self.peer.clone()];
        }
        vec![self.sender.clone(), self.peer.clone()]
    }
}
