//! Forwards plain messages.

use std::collections::BTreeMap;

use tim_wire::TimMessage;
use tim_wire::extension::{TimAttachment, TimRequest, message as keys, op};
use tim_wire::structs::operation;

use super::{Chat, required};
use crate::encryption::Protection;
use crate::{Client, RequestError, SendError, Sent};

/// A message that was not forwarded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ForwardError {
    /// The file could not be copied. Nothing was sent.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The new message has no echo. See [`SendError::advice`].
    #[error(transparent)]
    Send(#[from] SendError),
    /// The message is or was encrypted. Nothing was sent.
    #[error("the message is encrypted; use Encryption::forward or Encryption::forward_as_plaintext")]
    Encrypted,
    /// The message has no conversation or `mid`. Nothing was sent.
    #[error("the message is not stored in a conversation; forward one from an event or from history")]
    NotStored,
}

impl Client {
    /// Sends a copy of a plain message, without its reply target and mentions. The server copies its file.
    ///
    /// # Errors
    /// See [`ForwardError`]. Copying a large file can exceed
    /// [`Limits::request_timeout`](crate::Limits::request_timeout).
    pub async fn forward(&self, original: &TimMessage, to: &Chat) -> Result<Sent, ForwardError> {
        let has = |key| (original.extend.as_ref()).is_some_and(|keys| keys.contains_key(key));
        if has(keys::KEY_EPOCH) || Protection::of(original) != Protection::Plain {
            return Err(ForwardError::Encrypted);
        }
        let (from, mid) = self.origin(original)?;
        let copy = if has(keys::ATTACHMENT) {
            Some(self.copy_attachment(&from, mid, to).await?)
        } else {
            None
        };
        Ok(self.send_message(forwarded(original, to, copy)).await?)
    }

    /// Like [`Self::upload`], but has the server copy the file of the message `mid`.
    ///
    /// # Errors
    /// As [`Self::call`], with the refusals of a download and an upload.
    pub async fn copy_attachment(
        &self,
        from: &Chat,
        mid: i64,
        to: &Chat,
    ) -> Result<TimAttachment, RequestError> {
        let target = to.request(op::COPY_ATTACHMENT);
        let request = TimRequest {
            mid: Some(mid),
            to_peer: target.peer,
            to_room: target.room,
            ..from.request(op::COPY_ATTACHMENT)
        };
        required(self.call(request).await?.attachment, "attachment")
    }

    pub(crate) fn origin(&self, message: &TimMessage) -> Result<(Chat, i64), ForwardError> {
        let chat = Chat::of_message(message, self.node());
        chat.zip(message.mid).ok_or(ForwardError::NotStored)
    }
}

/// Returns the application's keys and the mark. No file key is among them.
pub(crate) fn forwarded_keys(original: &TimMessage) -> BTreeMap<String, String> {
    let mut extend = original.extend.clone().unwrap_or_default();
    extend.retain(|key, _| !key.starts_with("tim."));
    extend.insert(keys::FORWARDED.to_owned(), "1".to_owned());
    extend
}

pub(crate) fn forwarded(original: &TimMessage, to: &Chat, file: Option<TimAttachment>) -> TimMessage {
    let mut extend = forwarded_keys(original);
    extend.extend(file.map(|file| (keys::ATTACHMENT.to_owned(), file.id)));
    TimMessage {
        data_string: original.data_string.clone(),
        data_binary: original.data_binary.clone(),
        udtype: original.udtype,
        extend: Some(extend),
        ..to.message(operation::NORMAL)
    }
}
