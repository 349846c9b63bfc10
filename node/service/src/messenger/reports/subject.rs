//! Shows a report's handler what has become of the reported message, and its file.

use super::has_readable_file;
use crate::attachments::{Content, Download};
use crate::error::{AttachmentError, Error};
use crate::service::Service;
use futures::future::join;
use tim_core::conversation::Entry;
use tim_core::placement;
use tim_store::report::Filed;

impl Service {
    /// Returns the reported message, unless it or its room has been deleted.
    #[crate::boxed]
    pub async fn reported_message(&self, filed: &Filed) -> Result<Option<Entry>, Error> {
        let report = &filed.report;
        let databases = &self.runtime.databases;
        let (Some(message), Some(author)) = (&report.message, &report.account) else {
            return Ok(None);
        };
        let conversation = match &report.room {
            Some(room) => placement::room_conversation(room),
            None => placement::direct_conversation(&report.reporter, author),
        };
        let entry = databases.entry_by_mid(&conversation, message.mid);
        let (entry, is_cancelled) = join(entry, databases.is_cancelled_room(&conversation)).await;
        if is_cancelled? {
            return Ok(None);
        }
        // After a rewind, another message can have the same `mid`.
        Ok(entry?
            .filter(|entry| entry.kind.is_message() && entry.timestamp_ns / 1_000_000 == message.sent_ms))
    }

    /// Returns the file of an open report, and whether it is the report's own copy. Without a copy, it is the
    /// message's file.
    #[crate::boxed]
    pub async fn reported_file(&self, filed: &Filed) -> Result<Option<(Download, bool)>, Error> {
        let report = &filed.report;
        if filed.resolution.is_some() || !report.message.as_ref().is_some_and(has_readable_file) {
            return Ok(None);
        }
        if let Some(copy) = self.attachments.find_evidence(&report.reporter, filed.id).await? {
            return Ok(Some((copy, true)));
        }
        let Some(entry) = self.reported_message(filed).await? else {
            return Ok(None);
        };
        match self.attachments.locate(&entry).await {
            Ok(original) => Ok(Some((original, false))),
            Err(Error::Attachment(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the size and the content of an open report's file.
    #[crate::boxed]
    pub async fn read_reported_file(&self, filed: &Filed) -> Result<(u64, Content), Error> {
        // The reporter's share of the downloads keeps one tenant's administrators from using up another's.
        let permit = self.attachments.admit_download(&filed.report.reporter).await?;
        let (file, _) = self
            .reported_file(filed)
            .await?
            .ok_or(AttachmentError::NotFound)?;
        let content = self.attachments.send(permit, &file, 0..file.size).await?;
        Ok((file.size, content))
    }
}
