//! Writes or stops a streamed message.

use std::collections::BTreeMap;

use futures::{Stream, StreamExt as _};
use tim_wire::extension::{TimRequest, op};
use tokio::sync::{oneshot, watch};

use super::{Chat, MessageKey, request, required};
use crate::driver::Order;
use crate::{Client, RequestError, new_message_id};

/// The most text that one request carries.
const PIECE_BYTES_MAX: usize = 16 << 10;
/// The most pieces that are merged while a request is in flight.
const MERGED_MAX: usize = 256;

/// A message that grows on the recipients' online devices. It belongs to the current connection.
///
/// If the connection breaks, a reader stops the message, or the writer is dropped or idle until the server's
/// timeout, the server stores the text so far and marks it as
/// [incomplete](tim_wire::extension::message::INCOMPLETE).
#[derive(Debug)]
pub struct MessageWriter {
    client: Client,
    id: i64,
    offset: i64,
    is_stopped: watch::Receiver<bool>,
    /// The server has closed the stream at this writer's request.
    is_closed: bool,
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
    /// As [`Client::call`]: `TIM-P180` if a reader has stopped the message, and `TIM-P131` if it has ended
    /// otherwise. Do not continue after an error.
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
    pub async fn finish(mut self) -> Result<i64, RequestError> {
        let response = self.client.call(self.request(op::FINISH_MESSAGE)).await?;
        self.is_closed = true;
        required(response.mid, "mid")
    }

    /// Stores the text so far as incomplete, and returns its `mid`, or `None` if it has no text or has ended
    /// already.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn abort(mut self) -> Result<Option<i64>, RequestError> {
        let response = self.client.call(self.request(op::ABORT_MESSAGE)).await?;
        self.is_closed = true;
        Ok(response.mid)
    }

    /// Waits until a reader stops the message or the connection breaks, and returns whether it was a reader.
    /// It is cancel safe.
    pub async fn stopped(&self) -> bool {
        self.stopped_owned().await
    }

    /// Like [`Self::stopped`], but the writer stays usable during the wait.
    pub fn stopped_owned(&self) -> impl Future<Output = bool> + Send + use<> {
        let mut is_stopped = self.is_stopped.clone();
        async move { is_stopped.wait_for(|is_stopped| *is_stopped).await.is_ok() }
    }

    fn request(&self, op: &str) -> TimRequest {
        TimRequest {
            message_id: Some(self.id),
            offset: Some(self.offset),
            ..request(op)
        }
    }
}

impl Drop for MessageWriter {
    fn drop(&mut self) {
        if !self.is_closed
            && let Ok((id, frame)) = self.client.request_frame(self.request(op::ABORT_MESSAGE))
        {
            // If the request is lost, the server's idle timeout ends the stream.
            let (waiting, _) = oneshot::channel();
            self.client.try_order(Order::Call { id, frame, waiting });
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
        let (sender, is_stopped) = watch::channel(false);
        self.order(Order::WatchStop {
            id,
            is_stopped: sender,
        })
        .await?;
        self.call(request).await?;
        Ok(MessageWriter {
            client: self.clone(),
            id,
            offset: 0,
            is_stopped,
            is_closed: false,
        })
    }

    /// Streams a message from `pieces`, and returns its `mid`. It merges the pieces that wait for a slow
    /// connection.
    ///
    /// # Errors
    /// As [`Self::start_message`] and [`MessageWriter::finish`]. After a reader's stop, it drops `pieces` at
    /// once.
    pub async fn stream_message(
        &self,
        chat: &Chat,
        extend: BTreeMap<String, String>,
        pieces: impl Stream<Item = String>,
    ) -> Result<i64, RequestError> {
        let mut writer = self.start_message(chat, extend).await?;
        let mut merged = Box::pin(pieces.ready_chunks(MERGED_MAX));
        loop {
            let pieces = tokio::select! {
                pieces = merged.next() => pieces,
                // `finish` then fails with the server's reason.
                true = writer.stopped() => None,
            };
            let Some(pieces) = pieces else { break };
            writer.write(&pieces.concat()).await?;
        }
        writer.finish().await
    }

    /// Stops a message that is growing. Its text so far is stored as incomplete, and its writer is notified.
    ///
    /// # Errors
    /// As [`Self::call`]: in a room, 4105 unless this account is a leader, the writer, or the author of the
    /// message that it replies to.
    pub async fn stop_stream(&self, message: &MessageKey) -> Result<(), RequestError> {
        self.change(TimRequest {
            account: Some(message.account.clone()),
            message_id: Some(message.id),
            ..message.chat.request(op::STOP_MESSAGE)
        })
        .await
    }
}
