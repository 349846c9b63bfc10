//! Receives the content of a reserved attachment.

mod resume;

pub use resume::{Continuation, Progress};

use super::{Attachments, object_name};
use crate::error::{AttachmentError, Error};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::time::Duration;
use tim_blobs::{FileKey, Writer};
use tim_core::id::{AccountId, MessageKey};
use tim_store::attachment::{Attachment, AttachmentState};
use tim_telemetry::{attribute, names};
use tokio::time::{Instant, timeout};

/// The content as it arrives. An error means that the connection has failed.
pub type UploadBody = BoxStream<'static, std::io::Result<Bytes>>;

impl Attachments {
    /// Stores the content, whose length the request may have `declared`. Once it has been read from, a
    /// failure deletes the reservation. The future must not be dropped, or the remains wait for the sweep.
    #[crate::boxed]
    pub(crate) async fn receive(
        &self,
        (owner, id): (&AccountId, MessageKey),
        declared: Option<u64>,
        body: &mut UploadBody,
    ) -> Result<(), Error> {
        let _permit = self.uploads.acquire(owner, &self.runtime).await?;
        self.writable().await?;
        let attachment = self.find(owner, id).await?;
        self.store_content(attachment, declared, body).await.map(drop)
    }

    /// [`Self::receive`] for a record that the caller has just passed to a reservation. Returns the final
    /// record.
    #[crate::boxed]
    pub(super) async fn receive_reserved(
        &self,
        reserved: Attachment,
        body: &mut UploadBody,
    ) -> Result<Attachment, Error> {
        let _permit = self.uploads.acquire(&reserved.owner, &self.runtime).await?;
        let version = reserved.version + 1;
        self.store_content(Attachment { version, ..reserved }, None, body)
            .await
    }

    async fn store_content(
        &self,
        mut attachment: Attachment,
        declared: Option<u64>,
        body: &mut UploadBody,
    ) -> Result<Attachment, Error> {
        let blobs = self.writable().await?;
        let id = attachment.id;
        if attachment.state != AttachmentState::Reserved {
            return Err(AttachmentError::AlreadyUploaded.into());
        }
        let size = attachment.size;
        let name = object_name(id);
        if let Some(received) = declared.filter(|declared| *declared != size) {
            self.delete(attachment).await?;
            return Err(Error::Attachment(if received > size {
                AttachmentError::TooLong(size)
            } else {
                AttachmentError::Incomplete { received, size }
            }));
        }
        let writer = Box::pin(blobs.create(&name, size)).await;
        let mut writer = writer.map_err(|error| self.store_failed(&error))?;
        let multipart = writer.multipart_id().map(str::to_owned);
        if let Err(error) = self
            .advance(&mut attachment, AttachmentState::Receiving { multipart })
            .await
        {
            writer.abort().await;
            return Err(error);
        }
        let error = match self.copy(body, &mut writer, size).await {
            Ok(key) => {
                let carriers = Vec::new();
                match self
                    .advance(&mut attachment, AttachmentState::Stored { key, carriers })
                    .await
                {
                    Ok(()) => return Ok(attachment),
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        writer.abort().await;
        // If the database is down, the record is left to the sweep. If it was cancelled meanwhile, the file
        // has no record.
        if self.cancel(&attachment.owner, id).await.is_ok()
            && let Err(error) = Box::pin(blobs.delete(&name, None)).await
        {
            self.store_failed(&error);
        }
        Err(error)
    }

    /// Fails if another request has claimed or cancelled the upload.
    async fn advance(&self, attachment: &mut Attachment, state: AttachmentState) -> Result<(), Error> {
        attachment.state = state;
        attachment.expires_ms = self.deadline_ms();
        if self.runtime.databases.replace_attachment(attachment).await? {
            return Ok(());
        }
        self.find(&attachment.owner, attachment.id).await?;
        Err(AttachmentError::AlreadyUploaded.into())
    }

    #[crate::boxed]
    async fn copy(
        &self,
        body: &mut UploadBody,
        writer: &mut Writer<'_>,
        size: u64,
    ) -> Result<FileKey, Error> {
        let config = self.config();
        let idle = Duration::from_millis(config.idle_timeout_millis);
        let deadline = Instant::now() + Duration::from_secs(config.pending_seconds);
        let direction = [attribute(&names::IO_DIRECTION, "receive")];
        let mut received = 0;
        let failed = |error, received| match error {
            tim_blobs::Error::TooLong => AttachmentError::TooLong(size).into(),
            tim_blobs::Error::TooShort => AttachmentError::Incomplete { received, size }.into(),
            error => self.store_failed(&error),
        };
        loop {
            let data = match timeout(idle, body.next()).await {
                Err(_) => return Err(AttachmentError::TimedOut("attachments.idle_timeout_millis").into()),
                Ok(_) if Instant::now() > deadline => {
                    return Err(AttachmentError::TimedOut("attachments.pending_seconds").into());
                }
                Ok(None) => return writer.finish().await.map_err(|error| failed(error, received)),
                Ok(Some(Err(_))) => return Err(AttachmentError::Incomplete { received, size }.into()),
                Ok(Some(Ok(data))) => data,
            };
            received += data.len() as u64;
            self.transferred.add(data.len() as u64, &direction);
            writer
                .write(&data)
                .await
                .map_err(|error| failed(error, received))?;
        }
    }
}
