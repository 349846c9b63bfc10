//! Streamed messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use tim_client::messenger::{MessageKey, MessageWriter};

use super::Timeline;
use crate::{Error, Result};

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Timeline {
    /// Starts a message that grows on the recipients' devices. It needs a connection and a plain
    /// conversation.
    pub async fn start_stream(&self) -> Result<Arc<StreamWriter>> {
        let chat = self.id.chat()?;
        let link = self.core.link()?;
        if link.encryption.device().await.known_encrypted(&(&chat).into()) {
            return Err(Error::invalid("a streamed message cannot be encrypted; use send"));
        }
        let writer = link.client().start_message(&chat, BTreeMap::new()).await?;
        Ok(Arc::new(StreamWriter(Some(writer).into())))
    }

    /// Stops a growing item. In a room, that needs a leader, or the author of the message that it replies to.
    pub async fn stop_stream(&self, sender: String, id: i64) -> Result<()> {
        let chat = self.id.chat()?;
        let link = self.core.link()?;
        let message = MessageKey {
            chat,
            account: sender,
            id,
        };
        Ok(link.client().stop_stream(&message).await?)
    }
}

/// Writes a streamed message. If the connection breaks, the server stores the text so far as incomplete.
#[cfg_attr(feature = "uniffi", derive(uniffi::Object))]
pub struct StreamWriter(tokio::sync::Mutex<Option<MessageWriter>>);

#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl StreamWriter {
    /// Appends text. It fails with `TIM-P180` once a reader has stopped the message.
    pub async fn write(&self, text: String) -> Result<()> {
        Ok(self
            .0
            .lock()
            .await
            .as_mut()
            .ok_or_else(finished)?
            .write(&text)
            .await?)
    }

    /// Waits until the message ends, and returns whether a reader has stopped it. Stop producing its text
    /// then.
    pub async fn stopped(&self) -> bool {
        let stopped = self.0.lock().await.as_ref().map(MessageWriter::stopped_owned);
        match stopped {
            Some(stopped) => stopped.await,
            None => false,
        }
    }

    /// Stores the message, and returns its `mid`.
    pub async fn finish(&self) -> Result<i64> {
        let writer = self.0.lock().await.take().ok_or_else(finished)?;
        Ok(writer.finish().await?)
    }

    /// Stores the text so far as incomplete, and returns its `mid`, unless it has no text or has ended
    /// already.
    pub async fn abort(&self) -> Result<Option<i64>> {
        let writer = self.0.lock().await.take().ok_or_else(finished)?;
        Ok(writer.abort().await?)
    }
}

fn finished() -> Error {
    Error::invalid("this streamed message is finished; start another")
}
