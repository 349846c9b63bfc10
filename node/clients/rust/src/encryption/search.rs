//! Searches plain conversations on the server, and encrypted ones on this device.

use tim_wire::extension::{TimHistoryItem, TimRequest, TimResponse, op};

use super::{Encryption, Error, Protection};
use crate::Advice;
use crate::messenger::{Chat, ConversationList, MentionPage, Search};

impl Encryption {
    /// Like [`Client::search`](crate::Client::search), but also pages and decrypts the history of the listed
    /// encrypted conversations, for about 500 ms or 1,000 messages per call. The server sees the text, unless
    /// the search is for one encrypted conversation.
    ///
    /// # Errors
    /// A request fails. The call can be repeated, and loses no match.
    pub async fn search(&self, search: &mut Search, limit: usize) -> Result<Vec<TimHistoryItem>, Error> {
        if !search.is_started() {
            let encrypted = self.encrypted_chats(search.chat()).await?;
            search.start(encrypted)?;
        }
        let is_for_all = search.chat().is_none();
        search
            .page(limit, |request| self.fetch(request, is_for_all))
            .await
    }

    /// Like [`Client::mentions`](crate::Client::mentions), and decrypts the messages.
    ///
    /// # Errors
    /// A request fails.
    pub async fn mentions(
        &self,
        chat: Option<&Chat>,
        token: Option<String>,
        limit: u32,
    ) -> Result<MentionPage, Error> {
        let mut page = self.client().mentions(chat, token, limit).await?;
        for item in std::mem::take(&mut page.messages) {
            if let Some(chat) = Chat::of_message(&item.message, self.client().node()) {
                page.messages.extend(self.decrypt_items(&chat, vec![item]).await?);
            }
        }
        Ok(page)
    }

    #[tim_macros::boxed]
    async fn encrypted_chats(&self, only: Option<&Chat>) -> Result<Vec<(Chat, i64)>, Error> {
        if let Some(chat) = only {
            let is_encrypted = self.is_encrypted(chat).await?;
            return Ok(Vec::from_iter(is_encrypted.then(|| (chat.clone(), i64::MAX))));
        }
        let mut list = ConversationList::including_hidden();
        self.client().sync_conversations(&mut list).await?;
        let items = list.items().iter();
        let readable = items.filter(|item| item.encrypted == Some(true) && item.invited != Some(true));
        Ok(readable
            .filter_map(|item| Some((Chat::of_item(item)?, item.timestamp)))
            .collect())
    }

    async fn fetch(&self, request: TimRequest, is_for_all: bool) -> Result<TimResponse, Error> {
        let scanned =
            Chat::named(request.peer.clone(), request.room.clone()).filter(|_| request.op == op::HISTORY);
        let mut page = match (self.call(&request).await, &scanned) {
            // This account has left the room since the search began.
            (Err(error), Some(_))
                if is_for_all
                    && error
                        .rejection()
                        .is_some_and(|why| why.advice() == Advice::DoNotRetry) =>
            {
                TimResponse::default()
            }
            (page, _) => page?,
        };
        let items = page.messages.take().unwrap_or_default();
        let mut messages = Vec::new();
        if let Some(chat) = scanned {
            messages = self.decrypt_items(&chat, items).await?;
        } else {
            // As in history, a plain message is refused if this device knows that it should be encrypted.
            for item in items {
                if let Some(chat) = Chat::of_message(&item.message, self.client().node()) {
                    messages.extend(self.decrypt_items(&chat, vec![item]).await?);
                }
            }
            messages.retain(|item| !matches!(Protection::of(&item.message), Protection::Unreadable { .. }));
        }
        page.messages = Some(messages);
        Ok(page)
    }
}
