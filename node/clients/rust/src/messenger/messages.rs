//! Replies, mentions, attachments, edits and reactions. They are messages, so they are resent after a
//! reconnect.

use std::collections::BTreeMap;

use tim_wire::TimMessage;
use tim_wire::extension::{TimAttachment, message};
use tim_wire::structs::operation;

use super::{Chat, Mentions};
use crate::{Client, SendError, Sent};

impl Client {
    /// Sends a text that replies to the message `mid`.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn reply(&self, chat: &Chat, mid: i64, text: &str) -> Result<Sent, SendError> {
        self.send_with_key(chat, text, message::REPLY_TO, mid.to_string())
            .await
    }

    /// Sends a text that mentions accounts. It counts in their `mentions`, and wakes their devices despite a
    /// mute.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn mention(&self, chat: &Chat, mentions: &Mentions, text: &str) -> Result<Sent, SendError> {
        let (key, value) = mentions.entry();
        self.send_with_key(chat, text, &key, value).await
    }

    /// Sends a text that its recipient may [burn](Self::burn). Any other message is marked by the key
    /// [`message::BURNABLE`] of its `extend`.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn send_burnable(&self, chat: &Chat, text: &str) -> Result<Sent, SendError> {
        self.send_with_key(chat, text, message::BURNABLE, "1".to_owned())
            .await
    }

    /// Sends the result of [`Self::upload`] with a text, which may be empty.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn send_attachment(
        &self,
        chat: &Chat,
        attachment: &TimAttachment,
        text: &str,
    ) -> Result<Sent, SendError> {
        self.send_with_key(chat, text, message::ATTACHMENT, attachment.id.clone())
            .await
    }

    /// Replaces the content of this account's message `mid` with a text.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn edit(&self, chat: &Chat, mid: i64, text: &str) -> Result<Sent, SendError> {
        self.annotate(chat, message::EDIT, mid, text).await
    }

    /// Like [`Self::edit`], and mentions further accounts. They replace those that an earlier edit has added.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn edit_mentioning(
        &self,
        chat: &Chat,
        mid: i64,
        mentions: &Mentions,
        text: &str,
    ) -> Result<Sent, SendError> {
        self.send_message(TimMessage {
            mid: Some(mid),
            data_string: Some(text.to_owned()),
            extend: Some(BTreeMap::from([mentions.added_entry()])),
            ..chat.message(message::EDIT)
        })
        .await
    }

    /// Sets this account's reaction to the message `mid`. An empty text removes it.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn react(&self, chat: &Chat, mid: i64, text: &str) -> Result<Sent, SendError> {
        self.annotate(chat, message::REACTION, mid, text).await
    }

    async fn send_with_key(
        &self,
        chat: &Chat,
        text: &str,
        key: &str,
        value: String,
    ) -> Result<Sent, SendError> {
        self.send_message(TimMessage {
            data_string: Some(text.to_owned()),
            extend: Some(BTreeMap::from([(key.to_owned(), value)])),
            ..chat.message(operation::NORMAL)
        })
        .await
    }

    async fn annotate(&self, chat: &Chat, od_type: i8, mid: i64, text: &str) -> Result<Sent, SendError> {
        self.send_message(TimMessage {
            mid: Some(mid),
            data_string: Some(text.to_owned()),
            ..chat.message(od_type)
        })
        .await
    }
}
