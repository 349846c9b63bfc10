//! The requests of a transcript, with or without encryption keys.

use futures::future::{BoxFuture, FutureExt as _, ready};
use tim_client::encryption::{Content, Encryption, Error, Member, Status, e2ee};
use tim_client::messenger::{Chat, HistoryOptions};
use tim_client::wire::TimMessage;
use tim_client::{Client, SendError};

use super::Line;
use crate::{Item, Protection, convert, sending};

/// A login that the program has made. Cheap to clone.
#[derive(Clone)]
pub struct Connection {
    /// The client.
    pub client: Client,
    /// The client's device, if it has keys.
    pub encryption: Option<Encryption>,
}

/// What the program knows about a line.
#[derive(Debug, Clone, Copy)]
pub struct SendOptions {
    /// Its direct conversation is encrypted. Otherwise a line that must be encrypted first enables that.
    pub is_encryption_enabled: bool,
    /// A later run may send it again, so the device keeps its ciphertext, by which the server recognises the
    /// duplicate.
    pub may_repeat: bool,
}

/// A line that the server has stored.
#[derive(Debug, Clone)]
pub struct Stored {
    /// The message, with a send hook's replacement.
    pub item: Item,
    /// The members of a room that cannot decrypt it.
    pub excluded: Vec<Member>,
}

impl Connection {
    /// Starts to send a line. Without keys, it precedes the client's later requests.
    ///
    /// It continues in a task of its own, which releases the device's lock even while the program waits for
    /// that.
    pub fn send(self, line: Line, options: SendOptions) -> BoxFuture<'static, Result<Stored, Error>> {
        let mut submission = self.submit(line, options).boxed();
        if let Some(outcome) = submission.as_mut().now_or_never() {
            return ready(outcome).boxed();
        }
        let task = tokio::spawn(submission);
        task.map(|outcome| outcome.unwrap_or_else(|_| Err(SendError::Closed.into())))
            .boxed()
    }

    #[tim_macros::boxed]
    async fn submit(self, line: Line, options: SendOptions) -> Result<Stored, Error> {
        let chat = line.chat.clone();
        let content = Content::text(line.text.as_str());
        let unsent = line.into_unsent(self.client.node());
        if let Some(encryption) = &self.encryption {
            if unsent.must_encrypt && !options.is_encryption_enabled && matches!(chat, Chat::Peer(_)) {
                encryption.enable(&chat).await?;
            }
            if unsent.must_encrypt || encryption.is_encrypted(&chat).await? {
                let outcome = if options.may_repeat {
                    encryption
                        .send_with_id(&chat, unsent.item.id, content, None)
                        .await?
                } else {
                    encryption.send(&chat, content).await?
                };
                let item = sending::stored(&unsent, outcome.sent, Protection::Verified);
                let excluded = outcome.excluded;
                return Ok(Stored { item, excluded });
            }
        } else if unsent.must_encrypt {
            return Err(Error::Keys(e2ee::Error::NotReady(Status::NotSetUp)));
        }
        let item = sending::send_plain(&self.client, &chat, &unsent, None).await?;
        let excluded = Vec::new();
        Ok(Stored { item, excluded })
    }

    /// Returns the newest messages of a conversation, oldest first.
    pub async fn history(&self, chat: &Chat, count: u32) -> Result<Vec<Item>, Error> {
        let messages: Vec<TimMessage> = match (&self.encryption, chat) {
            (Some(encryption), _) => {
                // A transcript does not show who has reacted.
                let options = HistoryOptions {
                    count_reactions: true,
                    ..HistoryOptions::default()
                };
                let page = encryption.history_with(chat, count, options).await?;
                page.messages.into_iter().map(|entry| entry.message).collect()
            }
            // These requests need no extension.
            (None, Chat::Room(room)) => self.client.room_history(room, None, count).await?,
            (None, Chat::Peer(account)) => self.client.history(account, None, count).await?,
        };
        Ok(messages.iter().rev().map(convert::item).collect())
    }

    /// Returns a message, unless it is erased or hidden from this account.
    pub async fn fetch(&self, chat: &Chat, mid: i64) -> Result<Option<Item>, Error> {
        let entry = match &self.encryption {
            Some(encryption) => encryption.fetch_message(chat, mid).await?,
            None => self.client.fetch_message(chat, mid).await?,
        };
        Ok(entry.map(|entry| convert::item(&entry.message)))
    }
}
