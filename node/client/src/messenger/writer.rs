//! Writes a streamed message.

use std::collections::BTreeMap;

use futures::{Stream, StreamExt as _};
use tim_wire::extension::{TimRequest, op};

use super::{Chat, request, required};
use crate::{Client, RequestError, new_message_id};

/// The most text that one request carries.
const PIECE_BYTES_MAX: usize = 16 << 10;
/// The most pieces that are merged while a request is in flight.
const MERGED_MAX: usize = 256;

/// A message that grows on the recipients' online devices. It belongs to the current connection.
///
/// If the connection breaks, or the writer is dropped or idle until the server's timeout, the server stores the text so
/// far and marks it as [incomplete](tim_wire::extension::message::INCOMPLETE).
#[derive(Debug)]
pub struct MessageWriter {
    client: Client,
    id: i64,
    offset: i64,
}

impl MessageWriter {
    /// The `id` of the message.
    #[must_use]
    pub const fn id(&self) -> i64 {
        self.id
    }

    /// Adds text, and waits until the server has accepted it. An empty text resets the server's idle timeout.
    ///
    /// # Errors
    /// As [`Client::call`]: `TIM-P131` if the message has ended. Do not continue after an error.
    pub async fn write(&mut self, mut text: &str) -> Result<(), RequestError> {
        loop {
            let (piece, rest) = text.split_at(text.floor_char_boundary(PIECE_BYTES_MAX));
            let request = TimRequest {
                text: Some(piece.to_owned()),
                ..self.request(op::APPEND_MESSAGE)
            };
            self.client.call(request).await?;
            self.offset += piece.len() as i64;
            if rest.is_empty() {
                return Ok(());
            }
            text = rest;
        }
    }

    /// Stores the message and returns its `mid`. This client also receives it as an event.
    ///
    /// # Errors
    /// As [`Self::write`]: 4104 if the message has no text.
    pub async fn finish(self) -> Result<i64, RequestError> {
        let response = self.client.call(self.request(op::FINISH_MESSAGE)).await?;
        required(response.mid, "mid")
    }

    fn request(&self, op: &str) -> TimRequest {
        TimRequest {
            message_id: Some(self.id),
            offset: Some(self.offset),
            ..request(op)
        }
    }
}

impl Client {
    /// Starts a streamed message in a plain conversation. `extend` becomes that of the stored message.
    ///
    /// # Errors
    /// As [`Self::call`], with the refusals of a message.
    pub async fn start_message(
        &self,
        chat: &Chat,
        extend: BTreeMap<String, String>,
    ) -> Result<MessageWriter, RequestError> {
        let id = new_message_id();
        let request = TimRequest {
            message_id: Some(id),
            extend: Some(extend).filter(|keys| !keys.is_empty()),
            ..chat.request(op::START_MESSAGE)
        };
        self.call(request).await?;
        Ok(MessageWriter {
            client: self.clone(),
            id,
            offset: 0,
        })
    }

    /// Streams a message from `pieces`, and returns its `mid`. It merges the pieces that wait for a slow connection.
    ///
    /// # Errors
    /// As [`Self::start_message`] and [`MessageWriter::finish`].
    pub async fn stream_message(
        &self,
        chat: &Chat,
        extend: BTreeMap<String, String>,
        pieces: impl Stream<Item = String>,
    ) -> Result<i64, RequestError> {
        let mut writer = self.start_message(chat, extend).await?;
        let mut merged = Box::pin(pieces.ready_chunks(MERGED_MAX));
        while let Some(pieces) = merged.next().await {
            writer.write(&pieces.concat()).await?;
        }
        writer.finish().await
    }
}
