//! An authorised entry, ready for its conversation's home.

use crate::chat::Chat;
use crate::command::Body;
use crate::error::Error;
use crate::principal::{Principal, Traffic};
use bytes::Bytes;
use tim_core::conversation::{Operation, RoomOperation, Submission};
use tim_core::id::{AccountId, ContentHash, ConversationId, MessageKey, RoomId};
use tim_core::placement;
use tim_node_runtime::random;

/// A submission, and the room that it is for.
#[derive(Debug)]
pub struct Draft {
    pub submission: Submission,
    pub room: Option<RoomId>,
    pub(crate) traffic: Traffic,
}

impl Draft {
    pub(crate) fn new(
        from: &Principal,
        (conversation, peer): (ConversationId, AccountId),
        operation: Operation,
        (body, content_hash): (Bytes, ContentHash),
    ) -> Self {
        let submission = Submission {
            key: random::message_key(),
            conversation,
            sender: from.account.clone(),
            peer,
            sender_class: from.class,
            operation,
            client_id: None,
            content_hash,
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body,
            replicated: None,
            federated: None,
            claim: None,
        };
        Self {
            submission,
            room: None,
            traffic: from.traffic(),
        }
    }

    /// A message or notice between two accounts.
    pub(crate) fn direct(from: &Principal, to: AccountId, operation: Operation, body: Body) -> Self {
        let client_id = body.client_id();
        let key_epoch = body.key_epoch();
        let sealed = body.seal(from, Some(&to), operation.target());
        let conversation = placement::direct_conversation(&from.account, &to);
        Self::new(from, (conversation, to), operation, sealed)
            .with_client_id(client_id)
            .with_key_epoch(key_epoch)
    }

    /// An entry in a room that concerns `target`.
    pub(crate) fn in_room(
        from: &Principal,
        (room, target): (RoomId, AccountId),
        operation: RoomOperation,
        sealed: (Bytes, ContentHash),
    ) -> Self {
        let conversation = placement::room_conversation(&room);
        Self {
            room: Some(room),
            ..Self::new(from, (conversation, target), Operation::Room(operation), sealed)
        }
    }

    /// A change to a conversation's state, with the operation for each kind of conversation.
    pub(crate) fn in_chat(
        from: &Principal,
        chat: &Chat,
        (direct, in_room): (Operation, RoomOperation),
        body: Bytes,
    ) -> Self {
        let me = &from.account;
        let sealed = (body, ContentHash::default());
        match chat {
            Chat::Peer(peer) => Self::new(from, (chat.conversation(me), peer.clone()), direct, sealed),
            Chat::Room(room) => Self::in_room(from, (room.clone(), me.clone()), in_room, sealed),
        }
    }

    pub(crate) fn with_client_id(mut self, client_id: Option<i64>) -> Self {
        self.submission.client_id = client_id;
        self
    }

    pub(crate) fn with_key_epoch(mut self, key_epoch: Option<u64>) -> Self {
        self.submission.key_epoch = key_epoch;
        self
    }

    /// Replaces the random key, if the message must have a particular one.
    pub(crate) fn with_key(mut self, key: Option<MessageKey>) -> Self {
        self.submission.key = key.unwrap_or(self.submission.key);
        self
    }

    /// Marks an administrator's change to a room, which the mute of the account that it acts for does not
    /// stop.
    pub(crate) fn marked_for(self, from: &Principal) -> Self {
        let key = from
            .is_administered
            .then(|| self.submission.key.by_administrator());
        self.with_key(key)
    }

    /// Rejects an oversized body before it can fail a group commit.
    pub fn check_size(&self) -> Result<(), Error> {
        match self.submission.body.len() {
            ..=tim_store::MAX_BODY_BYTES => Ok(()),
            bytes => Err(Error::TooLarge { bytes }),
        }
    }
}
