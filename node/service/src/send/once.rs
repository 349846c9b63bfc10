//! Idempotent sending, for callers without a session.

use super::SendPath;
use super::submit::Prepared;
use crate::chat::{Chat, Visibility};
use crate::command::{Body, Command};
use crate::content::edit::RESERVED_PREFIX;
use crate::error::Error;
use crate::principal::Principal;
use crate::tim;
use std::collections::BTreeMap;
use tim_core::conversation::{Entry, Operation, RoomOperation};
use tim_core::id::{AccountId, ContentHash, Mid};
use tim_core::placement;
use tim_node_runtime::session::Envelope;
use tim_wire::structs::operation::NORMAL;
use tim_wire::{Tid, TimMessage};

/// The message that is stored under an ID.
#[derive(Debug)]
pub struct Sent {
    /// The message as history lists it.
    pub message: TimMessage,
    /// An earlier request has stored it.
    pub is_repeat: bool,
    /// It has been erased since, or the caller may not read it, so it has no content.
    pub is_erased: bool,
}

/// Returns the pairs of `extend` that the server neither adds nor changes.
fn own_pairs(message: &TimMessage) -> BTreeMap<&String, &String> {
    let pairs = message.extend.iter().flatten();
    pairs.filter(|(key, _)| !key.starts_with("tim.")).collect()
}

impl Sent {
    /// Returns whether it has content, and that is not the content of `request`.
    #[must_use]
    pub fn differs_from(&self, request: &TimMessage) -> bool {
        let stored = &self.message;
        let is_equal = stored.data_string == request.data_string
            && stored.data_binary == request.data_binary
            && own_pairs(stored) == own_pairs(request);
        !self.is_erased && !is_equal
    }

    pub(super) fn of(entry: &Entry, is_repeat: bool, is_readable: bool) -> Self {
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

impl SendPath {
    /// Stores a message, unless one is stored with the same `id`, sender and conversation.
    #[crate::boxed]
    pub async fn send_once(&self, principal: &Principal, message: TimMessage) -> Result<Sent, Error> {
        let sender = &principal.account;
        self.accounts
            .refuse_address(sender, "acting through the admin API")?;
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
        if let Some(sent) = self.sent_earlier(principal, &chat, id).await? {
            return Ok(sent);
        }
        let mut draft = match self.prepare(principal, command).await? {
            Prepared::Store(draft) => draft,
            Prepared::Moderate(mut unmoderated) => {
                unmoderated.draft.submission.content_hash = ContentHash::ANY;
                self.await_send_hook(unmoderated).await?
            }
            Prepared::Relay(_) => return Err(not_stored()),
        };
        draft.submission.content_hash = ContentHash::ANY;
        let stored = Box::pin(self.store(draft)).await?;
        let (entry, is_repeat) = stored.ok_or_else(not_stored)?;
        if !is_repeat {
            return Ok(Sent::of(&entry, false, true));
        }
        let first = self.sent_earlier(principal, &chat, id).await?;
        Ok(first.unwrap_or_else(|| Sent::of(&entry, true, false)))
    }

    /// Returns whether an edit has replaced the content of a message that the principal has sent.
    #[crate::boxed]
    pub async fn is_edited(&self, principal: &Principal, chat: &Chat, sent: &Sent) -> Result<bool, Error> {
        let visibility = if principal.account.is_reserved() {
            Visibility::all()
        } else {
            self.access.readable(&principal.account, chat).await?
        };
        let conversation = chat.conversation(&principal.account);
        let mids = [Mid(sent.message.mid.unwrap_or_default().cast_unsigned())];
        let databases = &self.runtime.databases;
        let page = databases
            .messages_by_mid(&conversation, &visibility, &mids, tim_store::MAX_BODY_BYTES)
            .await?;
        Ok(page
            .messages
            .iter()
            .any(|(_, annotated)| annotated.edit.is_some()))
    }

    /// Fills the fields that an edit of the backend omits with the message's present content, because a
    /// stored edit replaces all of it.
    #[crate::boxed]
    pub async fn complete_backend_edit(
        &self,
        target: (&Chat, Mid),
        edit: &mut TimMessage,
    ) -> Result<(), Error> {
        let (chat, mid) = target;
        let conversation = chat.conversation(&AccountId::system());
        let visibility = Visibility::all();
        let mids = [mid];
        let databases = &self.runtime.databases;
        let page = databases
            .messages_by_mid(&conversation, &visibility, &mids, tim_store::MAX_BODY_BYTES)
            .await?;
        let present = page.messages.first().and_then(|(entry, annotated)| {
            let body = annotated.edit.as_ref().map_or(&entry.body, |latest| &latest.body);
            Envelope::open(body).ok()?.message().ok()
        });
        // The home refuses the edit of a message that does not exist.
        let Some(mut present) = present else {
            return Ok(());
        };
        // The message keeps its reserved keys anyway, and an edit must not repeat its mentions.
        if let Some(extend) = &mut present.extend {
            extend.retain(|key, _| !key.starts_with(RESERVED_PREFIX));
        }
        edit.data_string = edit.data_string.take().or(present.data_string);
        edit.data_binary = edit.data_binary.take().or(present.data_binary);
        edit.extend = edit.extend.take().or(present.extend);
        Ok(())
    }

    /// Returns whether a send hook can replace the content of the principal's messages.
    #[crate::boxed]
    pub async fn may_replace_content(&self, principal: &Principal) -> Result<bool, Error> {
        self.access.has_send_hook(principal).await
    }

    /// If an account has got a system message with the ID of `body`, returns whether its content is the same.
    #[crate::boxed]
    pub async fn equals_system_message(&self, to: &AccountId, body: &Body) -> Result<Option<bool>, Error> {
        let Some(id) = body.client_id() else {
            return Ok(None);
        };
        let conversation = placement::system_conversation(to);
        let sender = AccountId::system();
        let databases = &self.runtime.databases;
        let found = databases.message_with_id(&conversation, (&sender, id)).await?;
        let (_, content) = Envelope::seal_system(TimMessage::clone(&body.0), Tid::default());
        Ok(found.map(|(_, stored)| stored == content))
    }

    /// The bot of an ordinary account reads only what it has sent itself, although the account may use the
    /// same ID elsewhere.
    #[crate::boxed]
    async fn sent_earlier(&self, principal: &Principal, chat: &Chat, id: i64) -> Result<Option<Sent>, Error> {
        let sender = &principal.account;
        let databases = &self.runtime.databases;
        let conversation = chat.conversation(sender);
        let Some((entry, hash)) = databases.message_with_id(&conversation, (sender, id)).await? else {
            return Ok(None);
        };
        // A removed device's class may be reused, so the class alone does not show that a bot has sent it.
        let is_own = (hash, entry.sender_class) == (ContentHash::ANY, principal.class);
        let is_readable = match self.access.readable(sender, chat).await {
            Ok(visibility) => {
                visibility.shows(&entry) && (is_own || principal.is_administered || principal.is_bot)
            }
            Err(Error::Rule(_)) => false,
            Err(error) => return Err(error),
        };
        Ok(Some(Sent::of(&entry, true, is_readable)))
    }
}
