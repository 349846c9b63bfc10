//! One step of a copy: reserving its record, fetching some content, or verifying it.
//!
//! Each step first checks that the message is still live, and only such a check ends a copy. So an erasure
//! that races with the copy either finds the record, or is found by the next step.

use super::queue::Step;
use crate::attachments::download::Download;
use crate::attachments::foreign::Foreign;
use crate::attachments::records::FILES_PER_ACCOUNT_MAX;
use crate::attachments::{Attachments, object_name};
use crate::error::{AttachmentError, Error};
use aws_lc_rs::digest::{Context, SHA256};
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::{AccountId, DataCenterNumber};
use tim_store::attachment::{Attachment, AttachmentState, MessageState, Obstacle, Quota};
use tokio::time::{Instant, sleep};

/// The content that one step fetches.
const STEP_BYTES: u64 = 2 << 20;
/// After fetching, a copy pauses for as long as that took, up to this limit. That leaves the link and the CPU
/// to chat.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A file to copy.
pub(super) struct Job {
    /// The record to create.
    pub(super) record: Attachment,
    pub(super) origin: Origin,
}

pub(super) enum Origin {
    /// Any data centre that has the file, preferably this one.
    DataCenters(Option<DataCenterNumber>),
    /// The sender's other host.
    Host(Foreign),
}

/// Why a step has failed. Errors of this cluster convert to it.
pub(super) struct Failure(pub(super) Obstacle);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        tracing::debug!(%error, "cannot store the copy of an attachment");
        Self(Obstacle::StoreFailed)
    }
}

impl From<Report> for Failure {
    fn from(report: Report) -> Self {
        Error::from(report).into()
    }
}

fn unreadable(error: Error) -> Failure {
    tracing::debug!(%error, "cannot read an attachment from its source");
    Failure(Obstacle::Unreadable)
}

impl Attachments {
    /// `failures` counts the failed steps since the last successful one.
    #[crate::boxed]
    pub(super) async fn copy_step(self: &Arc<Self>, job: &Job, failures: u32) -> Result<Step, Failure> {
        let wanted = &job.record;
        let is_live = self.message_state(wanted).await? == MessageState::Live;
        let found = self
            .runtime
            .databases
            .find_attachment(&wanted.owner, wanted.id)
            .await?;
        let mut record = match found {
            None if !is_live => return Ok(Step::Done),
            Some(record) if !is_live => {
                self.sweep(record).await?;
                return Ok(Step::Done);
            }
            // What is left of an earlier copy, or an upload that was restored from before its message was
            // sent.
            Some(record)
                if record.is_released()
                    || !wanted.carriers().iter().all(|one| record.is_carried_by(one.key)) =>
            {
                self.sweep(record).await?;
                return Err(Failure(Obstacle::StoreFailed));
            }
            Some(record) if record.content_key().is_some() => return Ok(Step::Done),
            found => found,
        };
        if let Origin::Host(host) = &job.origin
            && let Some(record) =
                record.take_if(|record| matches!(record.state, AttachmentState::Stored { .. }))
        {
            self.verify(record, host).await?;
            return Ok(Step::Again);
        }
        let source = self.locate_source(job, failures).await?;
        let record = match record {
            Some(record) => record,
            None => self.reserve_copy(job, &source).await?,
        };
        self.fetch(record, &source, &job.origin).await?;
        Ok(Step::Again)
    }

    #[crate::boxed]
    async fn locate_source(&self, job: &Job, failures: u32) -> Result<Download, Failure> {
        let record = &job.record;
        match &job.origin {
            Origin::DataCenters(first) => {
                // A data centre may have the record of a file that it has lost.
                let mut peers = self.peers_from(*first);
                let skipped = (failures as usize).checked_rem(peers.len()).unwrap_or(0);
                peers.rotate_left(skipped);
                let message = record.carriers().first().map_or(record.id, |carrier| carrier.key);
                let found = self.locate_at(peers, &record.owner, message).await;
                found.map_err(unreadable)
            }
            Origin::Host(_) if record.size > self.config().file_bytes_max => {
                Err(Failure(Obstacle::OverQuota))
            }
            Origin::Host(host) => {
                let source = Download::foreign(record.id, host.clone())
                    .await
                    .map_err(unreadable)?;
                if source.size == record.size {
                    Ok(source)
                } else {
                    Err(Failure(Obstacle::Corrupt))
                }
            }
        }
    }

    /// A copy counts towards its sender's quota and the ceiling. One from another data centre is never
    /// refused, because that has accepted it.
    #[crate::boxed]
    async fn reserve_copy(&self, job: &Job, source: &Download) -> Result<Attachment, Failure> {
        let record = Attachment {
            name: source.name.clone(),
            media_type: source.media_type.clone(),
            size: source.size,
            expires_ms: self.deadline_ms(),
            ..job.record.clone()
        };
        let (bytes, files) = match job.origin {
            Origin::DataCenters(_) => (u64::MAX, u64::MAX),
            Origin::Host(_) => (self.config().quota_bytes, FILES_PER_ACCOUNT_MAX),
        };
        let quota = Quota {
            bytes,
            files,
            pending: u64::MAX,
        };
        let space = match job.origin {
            Origin::DataCenters(_) => None,
            Origin::Host(_) => match self.ceiling.reserve_soon(&self.runtime, record.size).await {
                Ok(space) => Some(space),
                Err(error) if error.is_temporary() => return Err(error.into()),
                Err(_) => return Err(Failure(Obstacle::OverQuota)),
            },
        };
        if self
            .runtime
            .databases
            .reserve_attachment(&record, quota)
            .await?
            .is_err()
        {
            self.runtime.metrics.limit_reached("attachments.quota_bytes");
            return Err(Failure(Obstacle::OverQuota));
        }
        if let Some(space) = space {
            space.keep();
        }
        Ok(self.find_any(&record.owner, record.id).await?)
    }

    /// Appends the next part of the content, and then pauses.
    #[crate::boxed]
    async fn fetch(
        self: &Arc<Self>,
        mut record: Attachment,
        source: &Download,
        origin: &Origin,
    ) -> Result<(), Failure> {
        let started = Instant::now();
        let offset = record.received();
        let carriers = record.carriers().to_vec();
        let content = self.read(source, offset..offset + STEP_BYTES).await;
        let mut body = content
            .map_err(unreadable)?
            .map_err(std::io::Error::other)
            .boxed();
        match self.append(&mut record, &mut body, &carriers).await {
            Ok(()) => {}
            Err(error @ Error::Attachment(AttachmentError::Interrupted | AttachmentError::Paused(_))) => {
                return Err(unreadable(error));
            }
            // Another node is copying the file, or the message has been erased. The next step finds out.
            Err(Error::Attachment(AttachmentError::WrongOffset(_) | AttachmentError::NoSuchUpload)) => {
                sleep(PAUSE_MAX).await;
            }
            Err(error) => return Err(error.into()),
        }
        let elapsed = started.elapsed();
        let bytes = record.received().saturating_sub(offset);
        let mut pause = elapsed.min(PAUSE_MAX);
        if let Origin::Host(_) = origin {
            // The host charges these bytes and this cluster's events to one quota, which is assumed to equal
            // the local one.
            let rate = u64::from(self.runtime.config.federation.limits.bytes_per_second).div_ceil(2);
            pause = pause.max(Duration::from_millis(bytes * 1_000 / rate.max(1)).saturating_sub(elapsed));
        }
        sleep(pause).await;
        Ok(())
    }

    /// Compares the stored content with the host's hash, and deletes it if they differ.
    #[crate::boxed]
    async fn verify(&self, mut record: Attachment, host: &Foreign) -> Result<(), Failure> {
        let theirs = host.sha256(record.size).await.map_err(unreadable)?;
        let own = self.hash(&record).await?;
        if !theirs.is_empty() && theirs[..] != own {
            self.delete(record).await?;
            return Err(Failure(Obstacle::Corrupt));
        }
        record.replication.is_unverified = false;
        record.replication.sha256 = Some(own);
        self.runtime.databases.replace_attachment(&mut record).await?;
        Ok(())
    }

    /// Returns the SHA-256 of a local file, which is computed once and then kept in its record.
    #[crate::boxed]
    pub async fn sha256(&self, sender: &AccountId, download: &Download) -> Result<[u8; 32], Error> {
        let _permit = self.copies.hashing.acquire().await;
        let id = download.record().ok_or(AttachmentError::NotFound)?;
        let mut record = self.find_any(sender, id).await?;
        if let Some(known) = record.replication.sha256 {
            return Ok(known);
        }
        let hash = self.hash(&record).await?;
        record.replication.sha256 = Some(hash);
        self.runtime.databases.replace_attachment(&mut record).await?;
        Ok(hash)
    }

    async fn hash(&self, record: &Attachment) -> Result<[u8; 32], Error> {
        let AttachmentState::Stored { key, .. } = &record.state else {
            return Err(AttachmentError::NotUploaded.into());
        };
        let name = object_name(record.id);
        let failed = |error| self.store_failed(&error);
        let content = Box::pin(
            self.readable()
                .await?
                .read(&name, key, record.size, 0..record.size),
        )
        .await;
        let mut content = content.map_err(failed)?;
        let mut hash = Context::new(&SHA256);
        while let Some(chunk) = content.try_next().await.map_err(failed)? {
            hash.update(&chunk);
            tokio::task::yield_now().await;
        }
        let hash = hash.finish();
        Ok(std::array::from_fn(|index| hash.as_ref()[index]))
    }
}
