//! What sessions ask of a conversation.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Replicated, RoomOperation};
use crate::id::{AccountId, ContentHash, ConversationId, DeviceClass, MessageKey, Mid};

/// What a session asks of a conversation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Operation {
    /// A message to the other account (tim odType 1). Needs friendship.
    Message,
    /// A message whose meaning applications agree on (tim odType 31 and above). Needs friendship; is not history.
    Application,
    /// A request for friendship, or the answer to one (tim rtype 4). Before it is submitted, the entry of the
    /// conversation in the lists of **both** accounts must be durable: the lists are supersets.
    AddFriend,
    /// The end of a friendship, of a request for it, or of the sender's own block (tim rtype 6).
    RemoveFriend,
    /// No messages and no requests of the other account any more (tim rtype 7). The lists as with
    /// [`Operation::AddFriend`].
    BlockAccount,
    /// The sender takes back the message with this `mid` (tim odType 2). Needs no friendship.
    Revoke(Mid),
    /// The receiver has read the message with this `mid`, nobody shall again (tim odType 3). Needs friendship.
    Burn(Mid),
    /// What is asked of a room.
    Room(RoomOperation),
    /// The system tells the peer something (tim msType 1), in the peer's system conversation. The sender is
    /// [`AccountId::system`]; only administrators' interfaces make such.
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
    /// Pins or unpins a message; the body is a [`PinChange`](super::PinChange). Needs friendship.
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

/// One thing to be numbered and stored, as it travels from the session's node to the home.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submission {
    /// Identity; the same in every attempt.
    pub key: MessageKey,
    /// Where to.
    pub conversation: ConversationId,
    /// Who sends.
    pub sender: AccountId,
    /// The other account of the conversation; in a room the account that is concerned, the sender itself where that
    /// is nobody else.
    pub peer: AccountId,
    /// The sending device's class.
    pub sender_class: DeviceClass,
    /// What is asked.
    pub operation: Operation,
    /// The id the client gave, if it gave one other than 0. A retry of the client is recognised by it together
    /// with `content_hash`.
    pub client_id: Option<i64>,
    /// Hash of what the client sent, over everything that makes the message what it is.
    pub content_hash: ContentHash,
    /// How often this message has been sent to a home, this time included; 1 the first time. A refusal of a later
    /// attempt raises the version, so that an older attempt can no longer commit.
    pub attempt: u32,
    /// The session's node has asked a room that both accounts are in, or whoever says it elsewhere, or has found that the
    /// message to be burnt was sent within a room: that stands in for friendship, and not against a block.
    /// An account's conversation with itself always needs it. On a block or its removal, it means that the peer is not notified.
    pub vouched: bool,
    /// What is stored; opaque here, unless it makes or changes a room.
    pub body: Bytes,
    /// Set if another data centre has already decided the operation.
    pub replicated: Option<Arc<Replicated>>,
    /// The key epoch that the client encrypted for. A plain conversation ignores it.
    pub key_epoch: Option<u64>,
    /// Set in a conversation between addresses: an encoded `tim_federation::Federated`, which the commit needs to sign or admit
    /// the event.
    pub federated: Option<Bytes>,
}

impl Submission {
    /// Whose sessions are shown what becomes of it. The system has none.
    #[must_use]
    pub fn recipients(&self) -> Vec<AccountId> {
        if self.operation == Operation::System || self.sender == self.peer {
            return vec![self.peer.clone()];
        }
        vec![self.sender.clone(), self.peer.clone()]
    }
}
