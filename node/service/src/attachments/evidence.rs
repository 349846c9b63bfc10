//! Copies of reported files. A copy exists while its report is open, whatever happens to the message.
//!
//! Its record belongs to a placeholder account for each reporter. No user's quota changes, so the author
//! cannot notice the report, and no reporter can use up the space of another.

use super::records::{FILES_PER_ACCOUNT_MAX, conflict};
use super::{Attachments, Download, attachment_id};
use crate::error::{AttachmentError, Error};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, MessageKey};
use tim_store::attachment::{Attachment, AttachmentState, Exceeded, Quota, Replication};
use tim_store::report::ReportId;

/// Returns the owner and the ID of the record of a report's file.
fn record_key(reporter: &AccountId, report: ReportId) -> (AccountId, MessageKey) {
    let hash = |text: &str| {
        let hash = Sha256::digest(text.as_bytes());
        MessageKey(std::array::from_fn(|index| hash[index]))
    };
    let owner = AccountId::new(format!("|evidence|{}", hash(reporter.as_str())));
    let id = attachment_id(hash(&format!("{report}|{}", reporter.as_str())));
    (owner.unwrap_or_else(|_| AccountId::system()), id)
}

impl Attachments {
    /// Copies the file of a message for a stored report, unless the report has it already.
    #[crate::boxed]
    pub(crate) async fn keep_evidence(
        self: &Arc<Self>,
        reporter: &AccountId,
        report: ReportId,
        message: &Entry,
    ) -> Result<(), Error> {
        let (owner, id) = record_key(reporter, report);
        let databases = &self.runtime.databases;
        if let Some(earlier) = databases.find_attachment(&owner, id).await? {
            if earlier.content_key().is_some() {
                return Ok(());
            }
            if !self.sweep(earlier).await? {
                return Err(conflict());
            }
        }
        let permit = self.admit_download(&owner).await?;
        let source = self.locate(message).await?;
        let size = source.size;
        let copy = Attachment {
            owner,
            id,
            // It can be sent in no conversation.
            conversation: ConversationId([0; 16]),
            name: source.name.clone(),
            media_type: source.media_type.clone(),
            size,
            expires_ms: self.deadline_ms(),
            state: AttachmentState::Reserved,
            version: 0,
            replication: Replication::default(),
            evidence_of: Some(report),
        };
        let (key, limit) = self.quota_of(reporter).await?;
        let quota = Quota {
            bytes: limit,
            files: FILES_PER_ACCOUNT_MAX,
            pending: FILES_PER_ACCOUNT_MAX,
        };
        let space = self.ceiling.reserve_soon(&self.runtime, size).await?;
        if let Err(exceeded) = databases.reserve_attachment(&copy, quota).await? {
            return Err(Error::Attachment(match exceeded {
                Exceeded::Bytes { used } => AttachmentError::QuotaExceeded {
                    size,
                    used,
                    limit,
                    key,
                },
                Exceeded::Files | Exceeded::Pending => AttachmentError::TooManyFiles(quota.files),
            }));
        }
        space.keep();
        self.fill_from((permit, source), copy).await
    }

    /// Returns a report's copy if it is complete.
    #[crate::boxed]
    pub(crate) async fn find_evidence(
        &self,
        reporter: &AccountId,
        report: ReportId,
    ) -> Result<Option<Download>, Error> {
        let (owner, id) = record_key(reporter, report);
        let found = self.runtime.databases.find_attachment(&owner, id).await?;
        Ok(found.and_then(|found| Download::local(id, found)))
    }

    /// Has the copy of a resolved report deleted without waiting for a scan.
    pub(crate) fn release_evidence(&self, reporter: &AccountId, report: ReportId) {
        // If the queue is full, a scan finds it.
        self.unswept.push(record_key(reporter, report), |()| {});
    }

    /// Deletes a copy that was abandoned or whose report is no longer open, and returns whether it did.
    #[crate::boxed]
    pub(super) async fn sweep_evidence(
        &self,
        copy: Attachment,
        report: ReportId,
        now_ms: i64,
    ) -> Result<bool, Error> {
        let databases = &self.runtime.databases;
        let is_abandoned = copy.is_released() || (copy.content_key().is_none() && copy.expires_ms < now_ms);
        let is_closed = match databases.find_report(report, now_ms).await? {
            Some(filed) => filed.resolution.is_some(),
            None => databases.trusts_absence(),
        };
        Ok((is_abandoned || is_closed) && self.delete(copy).await?)
    }
}
