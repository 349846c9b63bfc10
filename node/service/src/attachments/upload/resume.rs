//! Receives content in several requests, on any nodes.
//!
//! The record lists the parts and changes by compare-and-swap, so of two requests that continue at one
//! offset, only one counts.

use super::UploadBody;
use crate::attachments::{Attachments, object_name};
use crate::error::{AttachmentError, Error};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _};
use std::time::Duration;
use tim_blobs::{Staging, Writer};
use tim_core::id::{AccountId, MessageKey};
use tim_node_runtime::{clock, random};
use tim_store::attachment::{Attachment, AttachmentState, Carrier, Parts};
use tim_telemetry::{attribute, names};
use tokio::time::{Instant, timeout};

/// Bounds a record's lists of unused parts and of assemblies. They grow only while attempts fail or overlap.
const LEFTOVERS_MAX: usize = 16;
/// How often a record is read again after a concurrent change.
const CONFLICTS_MAX: usize = 4;

/// A request's part of an upload.
#[derive(Debug, Clone, Copy)]
pub struct Continuation {
    /// Where the body begins. Without it, the request only queries the offset.
    pub offset: Option<u64>,
    /// The length of the body, if the request declares it.
    pub length: Option<u64>,
}

/// How far an upload has come. Its message can be sent once `offset` equals `size`.
#[derive(Debug, Clone, Copy)]
pub struct Progress {
    pub offset: u64,
    pub size: u64,
}

impl Attachments {
    /// Continues a client's upload. If all bytes have arrived, even a query completes the file first.
    #[crate::boxed]
    pub(crate) async fn resume(
        &self,
        (owner, id): (&AccountId, MessageKey),
        may_begin: bool,
        request: Continuation,
        body: &mut UploadBody,
    ) -> Result<Progress, Error> {
        let _permit = self.uploads.acquire(owner, &self.runtime).await?;
        let mut attachment = self.find(owner, id).await?;
        let received = attachment.received();
        let size = attachment.size;
        match attachment.state {
            AttachmentState::Reserved if !may_begin => return Err(AttachmentError::InvalidPath.into()),
            AttachmentState::Partial(_) if attachment.expires_ms < clock::wall_ms() => {
                return Err(AttachmentError::NoSuchUpload.into());
            }
            _ => {}
        }
        if request.offset.is_some_and(|offset| offset != received) {
            return Err(AttachmentError::WrongOffset(received).into());
        }
        if request.length.is_some_and(|length| length > size - received) {
            return Err(AttachmentError::TooLong(size).into());
        }
        self.append(&mut attachment, body, &[]).await?;
        let offset = attachment.received();
        Ok(Progress { offset, size })
    }

    /// Stores `body`, which begins at [`Attachment::received`], and keeps what has arrived if it fails. Once
    /// the content is complete, the record becomes `Stored` with these carriers. Updates `attachment` with
    /// each write.
    #[crate::boxed]
    pub(in crate::attachments) async fn append(
        &self,
        attachment: &mut Attachment,
        body: &mut UploadBody,
        carriers: &[Carrier],
    ) -> Result<(), Error> {
        let parts = match &attachment.state {
            AttachmentState::Reserved => Parts {
                secret: random::bytes(),
                ..Parts::default()
            },
            AttachmentState::Partial(parts) => parts.clone(),
            AttachmentState::Stored { .. } => return Ok(()),
            AttachmentState::Receiving { .. } => return Err(AttachmentError::AlreadyUploaded.into()),
            _ => return Err(AttachmentError::NoSuchUpload.into()),
        };
        let name = object_name(attachment.id);
        let mut upload = Upload {
            attachments: self,
            staging: self
                .writable()
                .await?
                .staging(&name, &parts.secret, attachment.size),
            attachment,
            name,
            parts,
            next_id: None,
        };
        upload.receive(body).await?;
        if upload.parts.received < upload.attachment.size {
            return Ok(());
        }
        match upload.complete(carriers).await {
            Ok(()) => Ok(()),
            Err(error) => upload.after_failed_completion(error).await,
        }
    }

    /// Deletes everything that `parts` lists, but not the assembled file.
    #[crate::boxed]
    pub(in crate::attachments) async fn delete_parts(&self, name: &str, parts: &Parts) -> Result<(), Error> {
        let ids = [&parts.ids[..], &parts.unused].concat();
        self.delete_listed(name, ids, &parts.assemblies).await
    }

    async fn delete_listed(&self, name: &str, ids: Vec<u64>, assemblies: &[String]) -> Result<(), Error> {
        let deleted = Box::pin(self.writable().await?.delete_parts(name, ids, assemblies)).await;
        deleted.map_err(|error| self.store_failed(&error))
    }
}

/// One request's view of an upload.
struct Upload<'a> {
    attachments: &'a Attachments,
    attachment: &'a mut Attachment,
    name: String,
    staging: Staging<'a>,
    parts: Parts,
    /// An ID that this request has listed in the record and not used yet.
    next_id: Option<u64>,
}

impl Upload<'_> {
    #[crate::boxed]
    async fn receive(&mut self, body: &mut UploadBody) -> Result<(), Error> {
        let size = self.attachment.size;
        let part_bytes = self.staging.part_bytes();
        let deadline = Instant::now() + Duration::from_secs(self.attachments.config().pending_seconds);
        let mut unsaved = Vec::new();
        let ended = loop {
            let mut data = match self.next_data(body, deadline).await {
                Ok(Some(data)) => data,
                ended => break ended,
            };
            if self.parts.received + (unsaved.len() + data.len()) as u64 > size {
                return Err(AttachmentError::TooLong(size).into());
            }
            while !data.is_empty() {
                let received = self.parts.received;
                let wanted = (part_bytes - received % part_bytes).min(size - received) as usize;
                unsaved.reserve_exact(wanted - unsaved.len());
                unsaved.extend_from_slice(&data.split_to(data.len().min(wanted - unsaved.len())));
                // The last part waits for the end of the body, so that content which is too long never
                // becomes a file.
                if unsaved.len() == wanted && received + (wanted as u64) < size {
                    self.save(std::mem::take(&mut unsaved)).await?;
                }
            }
        };
        if !unsaved.is_empty() {
            self.save(unsaved).await?;
        }
        Ok(ended.map(drop)?)
    }

    async fn next_data(
        &self,
        body: &mut UploadBody,
        deadline: Instant,
    ) -> Result<Option<Bytes>, AttachmentError> {
        let idle = Duration::from_millis(self.attachments.config().idle_timeout_millis);
        if Instant::now() > deadline {
            return Err(AttachmentError::Paused("attachments.pending_seconds"));
        }
        let next = timeout(idle, body.next()).await;
        let next = next.map_err(|_| AttachmentError::Paused("attachments.idle_timeout_millis"))?;
        let data = next.transpose().map_err(|_| AttachmentError::Interrupted)?;
        let direction = [attribute(&names::IO_DIRECTION, "receive")];
        let length = data.as_ref().map_or(0, Bytes::len);
        self.attachments.transferred.add(length as u64, &direction);
        Ok(data)
    }

    /// Writes a part. If the last one is not full, the new one replaces it.
    #[crate::boxed]
    async fn save(&mut self, data: Vec<u8>) -> Result<(), Error> {
        let id = match self.next_id.take() {
            Some(id) => id,
            None => self.claim().await?,
        };
        // Only after the claim, which stops an earlier request from adding one of these to the file.
        let mut unused = std::mem::take(&mut self.parts.unused);
        unused.retain(|other| *other != id);
        self.attachments.delete_listed(&self.name, unused, &[]).await?;

        let tail_bytes = self.parts.received % self.staging.part_bytes();
        let tail = self.parts.ids.pop_if(|_| tail_bytes > 0);
        self.parts.received += data.len() as u64;
        let written = async {
            let Some(tail) = tail else {
                return self.staging.write(id, &data).await;
            };
            let mut pieces: Vec<Bytes> = self.staging.read(tail, tail_bytes).await?.try_collect().await?;
            pieces.push(data.into());
            self.staging.write(id, &pieces.concat()).await
        };
        if let Err(error) = Box::pin(written).await {
            return Err(self.explain(&error).await);
        }

        let next_id = random::number();
        self.parts.ids.push(id);
        self.parts.unused = tail.into_iter().chain([next_id]).collect();
        if self.write(AttachmentState::Partial(self.parts.clone())).await? {
            self.next_id = Some(next_id);
            return Ok(());
        }
        let current = self.current().await;
        // A write that was repeated after a lost response reports a conflict although it has succeeded.
        let may_be_listed = match &current {
            Ok(current) => {
                matches!(&current.state, AttachmentState::Partial(parts) if parts.ids.contains(&id))
            }
            Err(error) => !matches!(error, Error::Attachment(_)),
        };
        if !may_be_listed {
            self.attachments.delete_listed(&self.name, vec![id], &[]).await?;
        }
        Err(AttachmentError::WrongOffset(current?.received()).into())
    }

    /// Lists a new ID in the record, which makes the writes of earlier requests fail.
    #[crate::boxed]
    async fn claim(&mut self) -> Result<u64, Error> {
        let id = random::number();
        // The list is full only if this many attempts in a row have failed to write their part.
        self.parts.unused.truncate(LEFTOVERS_MAX - 1);
        self.parts.unused.push(id);
        if self.write(AttachmentState::Partial(self.parts.clone())).await? {
            Ok(id)
        } else {
            Err(AttachmentError::WrongOffset(self.current().await?.received()).into())
        }
    }

    /// Assembles the file and deletes the parts. Requests that do so concurrently let each other run, so a
    /// client that retries during a long assembly does not restart it.
    #[crate::boxed]
    async fn complete(&mut self, carriers: &[Carrier]) -> Result<(), Error> {
        let ids = self.parts.ids.clone();
        let failed = |error| self.attachments.store_failed(&error);
        if !(self.parts.is_assembled && Box::pin(self.staging.is_assembled(&ids)).await.map_err(failed)?) {
            let mut writer = Box::pin(self.staging.begin(&ids)).await.map_err(failed)?;
            if let Err(error) = self.assemble(&ids, &mut writer).await {
                writer.abort().await;
                return Err(error);
            }
            let own = writer.multipart_id();
            self.amend(|mut parts| {
                parts.assemblies.retain(|id| Some(id.as_str()) != own);
                parts.is_assembled = true;
                AttachmentState::Partial(parts)
            })
            .await?;
        }
        self.attachments.delete_parts(&self.name, &self.parts).await?;
        let key = self.staging.file_key(&ids);
        let stored = |_| AttachmentState::Stored {
            key,
            carriers: carriers.to_vec(),
        };
        self.amend(stored).await
    }

    #[crate::boxed]
    async fn assemble(&mut self, ids: &[u64], writer: &mut Writer<'_>) -> Result<(), Error> {
        if let Some(id) = writer.multipart_id() {
            let newest = self
                .parts
                .assemblies
                .get(LEFTOVERS_MAX - 1..)
                .unwrap_or_default()
                .to_vec();
            self.attachments
                .delete_listed(&self.name, Vec::new(), &newest)
                .await?;
            self.amend(|mut parts| {
                parts.assemblies.retain(|other| !newest.contains(other));
                parts.assemblies.push(id.to_owned());
                AttachmentState::Partial(parts)
            })
            .await?;
        }
        match Box::pin(self.staging.assemble(ids, writer)).await {
            Ok(()) => Ok(()),
            Err(error) => Err(self.explain(&error).await),
        }
    }

    /// Succeeds if another request has completed the file. If the upload was cancelled meanwhile, the file
    /// has no record.
    #[crate::boxed]
    async fn after_failed_completion(&mut self, error: Error) -> Result<(), Error> {
        match self.current().await {
            Ok(current) if matches!(current.state, AttachmentState::Stored { .. }) => {
                *self.attachment = current;
                Ok(())
            }
            Err(gone @ Error::Attachment(_)) => {
                let deleted = Box::pin(self.attachments.writable().await?.delete(&self.name, None)).await;
                deleted.map_err(|error| self.attachments.store_failed(&error))?;
                Err(gone)
            }
            _ if matches!(error, Error::Attachment(AttachmentError::WrongOffset(_))) => Err(busy()),
            _ => Err(error),
        }
    }

    /// Returns the error for a failure of the store, which another request may have caused by deleting parts.
    /// If a listed part is lost, as after a restore from a backup, the upload starts again from the
    /// beginning.
    #[crate::boxed]
    async fn explain(&mut self, error: &tim_blobs::Error) -> Error {
        let explained = async {
            let current = self.current().await?;
            if current.version != self.attachment.version {
                return Ok(AttachmentError::WrongOffset(current.received()).into());
            }
            if let (true, AttachmentState::Partial(parts)) = (error.is_data_loss(), &current.state) {
                self.attachments.delete_parts(&self.name, parts).await?;
                self.write(AttachmentState::Reserved).await?;
            }
            Ok(self.attachments.store_failed(error))
        };
        explained.await.unwrap_or_else(|error| error)
    }

    /// Writes a change, and repeats it on a newer record of the same parts.
    async fn amend(&mut self, change: impl Fn(Parts) -> AttachmentState) -> Result<(), Error> {
        for _ in 0..CONFLICTS_MAX {
            if self.write(change(self.parts.clone())).await? {
                return Ok(());
            }
            let current = self.current().await?;
            match &current.state {
                AttachmentState::Partial(parts)
                    if parts.ids == self.parts.ids && parts.secret == self.parts.secret =>
                {
                    self.parts = parts.clone();
                }
                _ => break,
            }
            *self.attachment = current;
        }
        Err(busy())
    }

    /// Returns `false` if the record has changed since it was read.
    async fn write(&mut self, state: AttachmentState) -> Result<bool, Error> {
        let mut next = self.attachment.clone();
        next.state = state;
        next.expires_ms = next.expires_ms.max(self.attachments.deadline_ms());
        if !self
            .attachments
            .runtime
            .databases
            .replace_attachment(&mut next)
            .await?
        {
            return Ok(false);
        }
        if let AttachmentState::Partial(parts) = &next.state {
            self.parts = parts.clone();
        }
        *self.attachment = next;
        Ok(true)
    }

    async fn current(&self) -> Result<Attachment, Error> {
        self.attachments
            .find_any(&self.attachment.owner, self.attachment.id)
            .await
    }
}

fn busy() -> Error {
    Error::overloaded("another request is completing the upload: try again")
}
