//! Sends the outbox, one entry per conversation at a time. An entry leaves it in the transaction that stores
//! its echo.

use std::sync::atomic::Ordering;

use tim_catalogue::protocol::ENCRYPTION_REQUIRED;
use tim_client::encryption::{Content, Encryption, Kind, UploadedFile};
use tim_client::messenger::Chat;
use tim_client::wire::{ErrorCode, TimMessage};

use super::Link;
use super::history::PAGE_SIZE;
use crate::sending::{self, message_keys};
use crate::state::State;
use crate::timeline_state::{Action, Attempt, Input, Message, Unsent, reaction_of};
use crate::{ConversationId, Error, Item, ItemState, Protection, Result, convert};

/// How far back history is searched for a message that cannot be resent unchanged.
const SEARCHED_PAGES_MAX: usize = 20;

impl Link {
    /// Sends the first queued entry. It stays queued after a transient error, and fails after any other.
    pub(super) async fn send_next(&self, id: &ConversationId) -> Result<()> {
        // The list shows whether the conversation has become encrypted.
        let _ = self.is_listed.subscribe().wait_for(|is_set| *is_set).await;
        if self.shared.is_logging_out.load(Ordering::Relaxed) {
            return Err(Error::unavailable("a logout is in progress"));
        }
        let name = id.clone();
        let first = move |state: &mut State| {
            let local = state.edit(&name)?;
            let queue = &local.timeline.unsent;
            let mut first = queue
                .iter()
                .find(|unsent| unsent.item.state == ItemState::Sending)
                .cloned();
            if let (Some(first), Some(listed)) = (&mut first, &local.listed) {
                first.must_encrypt |= listed.conversation.is_encrypted;
            }
            Ok(first.map(|first| (first, local.timeline.newest)))
        };
        let Some((unsent, newest)) = self.shared.write(first).await? else {
            return Ok(());
        };
        let message_id = unsent.item.id;
        let had_upload = unsent.attempt.as_ref().is_some_and(|it| it.upload.is_some());
        let is_encrypted = unsent.must_encrypt;
        match self.send(id, unsent, newest).await {
            Err(error @ (Error::Unavailable { .. } | Error::DiskFull | Error::StoreDamaged { .. })) => {
                Err(error)
            }
            Err(Error::Rejected { reason, .. })
                if !is_encrypted && reason.starts_with(ENCRYPTION_REQUIRED.code) =>
            {
                let encrypt = |unsent: &mut Unsent| {
                    unsent.must_encrypt = true;
                    unsent.attempt = None;
                };
                self.change(id, message_id, encrypt).await.map(drop)
            }
            // The upload has expired. The server would have recognised a stored message first.
            Err(error) if had_upload && error.is_rejection(&[ErrorCode::NotExist]) => self
                .change(id, message_id, |unsent| unsent.attempt = None)
                .await
                .map(drop),
            Err(error) => {
                tracing::warn!(code = error.failure_code(), "cannot send a queued item");
                self.shared.apply(id, Input::Fail(message_id, error)).await
            }
            Ok(()) => Ok(()),
        }
    }

    async fn send(&self, id: &ConversationId, mut unsent: Unsent, newest: i64) -> Result<()> {
        let chat = id.chat()?;
        let is_encrypted =
            unsent.must_encrypt || self.encryption.device().await.known_encrypted(&(&chat).into());
        let is_resend = unsent.attempt.is_some();
        let attempt = match unsent.attempt.take() {
            Some(attempt)
                if (attempt.is_encrypted, attempt.reply_to) == (is_encrypted, unsent.item.reply_to) =>
            {
                attempt
            }
            earlier => {
                if let Some(earlier) = earlier.filter(|_| unsent.action == Action::Message)
                    && let Some(stored) = self.find(id, &unsent.item, earlier.after).await?
                {
                    let id = id.clone();
                    let finish = move |state: &mut State| {
                        state.is_list_stale = true;
                        state.apply(&id, Input::Message(stored))
                    };
                    return self.shared.write(finish).await;
                }
                let mut attempt = Attempt {
                    is_encrypted,
                    reply_to: unsent.item.reply_to,
                    after: newest,
                    ..Attempt::default()
                };
                if !self.upload(id, &unsent, &mut attempt).await? {
                    return Ok(());
                }
                attempt
            }
        };
        self.submit(id, unsent, attempt, is_resend).await
    }

    /// Stores the attempt, sends it, and stores the echo.
    #[tim_macros::boxed]
    async fn submit(
        &self,
        id: &ConversationId,
        mut unsent: Unsent,
        attempt: Attempt,
        is_resend: bool,
    ) -> Result<()> {
        let chat = id.chat()?;
        let is_encrypted = attempt.is_encrypted;
        let _requesting = self.lock_request(id).await?;
        let saved = Some(attempt.clone());
        let reply_to = attempt.reply_to;
        let current = self
            .change(id, unsent.item.id, |unsent| {
                unsent.attempt = saved;
                unsent.reservation = None;
            })
            .await?;
        // The user or a rewind may have changed it during the upload.
        if current.is_none_or(|item| item.state != ItemState::Sending || item.reply_to != reply_to) {
            return Ok(());
        }
        self.shared.apply(id, Input::Request).await?;
        let original = self.complete_edit(&chat, &mut unsent, is_encrypted).await?;
        let item = if is_encrypted && !matches!(unsent.action, Action::Revoke(_)) {
            self.send_encrypted(&chat, &unsent, attempt, original).await?
        } else {
            sending::send_plain(self.client(), &chat, &unsent, attempt.upload).await?
        };
        let mid = item
            .mid
            .ok_or_else(|| Error::invalid("the server stores no messages"))?;
        // The echo of a duplicate lacks what has happened to the message since.
        let page = if is_resend {
            Some(self.page(id, Some(mid.saturating_add(1)), 1).await?)
        } else {
            None
        };
        let id = id.clone();
        let finish = move |state: &mut State| {
            state.apply(&id, Input::Cancel(item.id))?;
            state.is_list_stale |= is_resend || matches!(unsent.action, Action::Revoke(_));
            let file = unsent.file.map(|file| (item.clone(), file));
            match (page, unsent.action) {
                (Some(page), _) => state.apply(&id, Input::Page(page))?,
                (None, Action::Message) => state.deliver(
                    &id,
                    Message {
                        mid,
                        item,
                        is_hidden: false,
                    },
                )?,
                (None, Action::Edit(_)) => state.apply(&id, Input::Edit(mid, item))?,
                (None, Action::React(_)) => {
                    let own = Input::Reaction {
                        mid,
                        reaction: reaction_of(&item),
                        is_own: true,
                    };
                    state.apply(&id, own)?;
                }
                (None, Action::Revoke(_)) => state.apply(&id, Input::Erase(mid))?,
            }
            state.apply(&id, Input::Replay)?;
            file.map_or(Ok(()), |(item, file)| state.cache(&id, &item, file))
        };
        self.shared.write(finish).await
    }

    /// Changes an entry of the outbox, and returns its item unless it has left.
    pub(super) async fn change(
        &self,
        id: &ConversationId,
        message_id: i64,
        change: impl FnOnce(&mut Unsent) + Send + 'static,
    ) -> Result<Option<Item>> {
        let id = id.clone();
        let change = move |state: &mut State| {
            let mut queue = state.edit(&id)?.timeline.unsent.iter_mut();
            Ok(queue.find(|unsent| unsent.item.id == message_id).map(|unsent| {
                change(unsent);
                unsent.item.clone()
            }))
        };
        self.shared.write(change).await
    }

    /// Looks for an earlier attempt in history. The server would not recognise changed content as its
    /// duplicate.
    async fn find(&self, id: &ConversationId, item: &Item, after: i64) -> Result<Option<Message>> {
        let mut before = None;
        for _ in 0..SEARCHED_PAGES_MAX {
            let page = self.page(id, before, PAGE_SIZE).await?;
            before = page.messages.last().map(|message| message.mid);
            let is_it = |message: &Message| message.item.id == item.id && message.item.sender == item.sender;
            let found = page.messages.into_iter().find(is_it);
            if found.is_some() || !page.more || before <= Some(after) {
                return Ok(found);
            }
        }
        Err(Error::invalid(
            "the server may have stored this message; check the history, and send it again if it is missing",
        ))
    }

    /// Gives an edit of the text the data and keys of its message, which it returns. The device may lack
    /// them.
    async fn complete_edit(
        &self,
        chat: &Chat,
        unsent: &mut Unsent,
        is_encrypted: bool,
    ) -> Result<Option<TimMessage>> {
        let (Action::Edit(mid), true) = (unsent.action, is_encrypted || !unsent.replaces_content) else {
            return Ok(None);
        };
        let original = self
            .encryption
            .fetch_message(chat, mid)
            .await?
            .map(|entry| entry.message);
        if let Some(kept) = original
            .as_ref()
            .filter(|_| !unsent.replaces_content)
            .map(convert::item)
        {
            unsent.item.data = kept.data;
            unsent.item.extend = kept.extend;
            if !unsent.replaces_mentions {
                unsent.item.added_mentions = kept.added_mentions;
            }
        }
        Ok(original)
    }

    async fn send_encrypted(
        &self,
        chat: &Chat,
        unsent: &Unsent,
        attempt: Attempt,
        original: Option<TimMessage>,
    ) -> Result<Item> {
        let item = &unsent.item;
        let text = unsent.item.text.as_deref().unwrap_or_default();
        let mut content = match unsent.action {
            Action::Edit(_) => {
                let original =
                    original.ok_or_else(|| Error::invalid("the edited message no longer exists"))?;
                Encryption::edit_content(&original, text)?
            }
            Action::React(mid) => Content {
                kind: Kind::Reaction,
                target: Some(mid),
                ..Content::text(text)
            },
            _ => Content {
                reply_to: item.reply_to,
                extend: message_keys(item),
                ..Content::text(text)
            },
        };
        content.data = item.data.clone().unwrap_or_default();
        content.extend.extend(sending::app_keys(item));
        content
            .extend
            .remove(tim_client::wire::extension::message::ADDED_MENTIONS);
        content.extend.extend(sending::added_mentions(item));
        let file = attempt
            .upload
            .zip(attempt.file_key)
            .map(|(id, key)| UploadedFile::from_parts(id, key));
        let outcome = self
            .encryption
            .send_with_udtype(chat, item.id, content, file.as_ref(), item.udtype)
            .await?;
        Ok(sending::stored(unsent, outcome.sent, Protection::Verified))
    }
}
