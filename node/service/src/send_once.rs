//! Idempotent sending, for callers without a session.

use crate::chat::Chat;
use crate::command::Command;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use crate::submit::Prepared;
use crate::tim;
use tim_core::conversation::{Entry, Operation, RoomOperation};
use tim_core::id::ContentHash;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Tid, TimMessage};

/// Homes recognise a retry by its sender, ID and content hash. With one hash for all content, the ID alone decides.
const ANY_CONTENT: ContentHash = ContentHash([0xff; 16]);

/// The message that is stored under an ID.
#[derive(Debug)]
pub struct Sent {
    /// The message as history lists it.
    pub message: TimMessage,
    /// An earlier request has stored it.
    pub is_repeat: bool,
    /// It has been erased since, or the account can no longer read it, so it has no content.
    pub is_erased: bool,
}

impl Sent {
    fn of(entry: &Entry, is_repeat: bool, is_readable: bool) -> Self {
        let message = tim::stored_message(entry, &entry.sender, false).filter(|_| is_readable);
        Self {
            is_repeat,
            is_erased: message.is_none(),
            message: message.unwrap_or_else(|| TimMessage {
                od_type: NORMAL,
                id: entry.client_id,
                mid: Some(entry.mid().0.cast_signed()),
                from_tid: Some(Tid::of(entry.sender.as_str())),
                timestamp: Some(entry.timestamp_ns),
                ..TimMessage::default()
            }),
        }
    }
}

impl Service {
    /// Stores a message, unless this function has already stored one with the same `id`, sender and conversation.
    #[crate::boxed]
    pub async fn send_once(&self, principal: &Principal, message: TimMessage) -> Result<Sent, Error> {
        let sender = &principal.account;
        self.refuse_address(sender, "acting through the admin API")?;
        let id = message.id.filter(|id| *id != 0);
        let id =
            id.ok_or_else(|| Error::Invalid("message.id: must be an integer other than 0".to_owned()))?;
        let not_stored = || Error::Invalid("message.operation: valid: 1, 31 to 127".to_owned());
        let command = tim::message_command(&self.runtime.ids, message)?;
        let chat = match &command {
            Command::SendDirect {
                to,
                operation: Operation::Message | Operation::Application,
                ..
            } => Chat::Peer(to.clone()),
            Command::SendToRoom {
                room,
                operation: RoomOperation::Message | RoomOperation::Application,
                ..
            } => Chat::Room(room.clone()),
            _ => return Err(not_stored()),
        };
        let conversation = chat.conversation(sender);
        let (databases, identity) = (&self.runtime.databases, (sender, id, ANY_CONTENT));
        // The home would detect a repeat too, but would deliver the new content to recipients that still lack the message.
        if let Some(entry) = databases.sent_entry(&conversation, identity).await? {
            let is_readable = match self.readable(sender, &chat).await {
                Ok(visibility) => visibility.shows(&entry),
                Err(Error::Rule(_)) => false,
                Err(error) => return Err(error),
            };
            return Ok(Sent::of(&entry, true, is_readable));
        }
        let mut draft = match self.prepare(principal, command).await? {
            Prepared::Store(draft) => draft,
            Prepared::Moderate(mut unmoderated) => {
                unmoderated.draft.submission.content_hash = ANY_CONTENT;
                self.call_send_hook(unmoderated, None).await?
            }
            Prepared::Relay(_) => return Err(not_stored()),
        };
        draft.submission.content_hash = ANY_CONTENT;
        let stored = Box::pin(self.store(draft)).await?;
        let (entry, is_repeat) = stored.ok_or_else(not_stored)?;
        let first = match is_repeat {
            true => databases.sent_entry(&conversation, identity).await?,
            false => None,
        };
        Ok(Sent::of(first.as_ref().unwrap_or(&*entry), is_repeat, true))
    }
}
