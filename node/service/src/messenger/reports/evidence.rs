//! Captures a reported message and its file.

use super::{Request, count, shortened};
use crate::content::allow_list::is_encrypted;
use crate::error::Error;
use crate::history::item::item;
use crate::service::Service;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::{Entry, EntryKind, Refusal};
use tim_core::id::{AccountId, Mid};
use tim_store::report::{Details, Evidence, ReportId};
use tim_wire::extension::message::{ATTACHMENT, KEY_EPOCH};
use tim_wire::extension::report::TEXT_BYTES_MAX;
use tokio::time::{sleep, timeout};

/// How long a report's response waits for the copy of its file, which then continues in the background.
const COPY_WAIT: Duration = Duration::from_secs(3);
/// The pauses before the retries of a copy, in seconds.
const COPY_BACKOFF_SECONDS: [u64; 4] = [1, 10, 60, 600];

impl Service {
    /// Returns a message's entry, and its text as the reporter's history shows it. Records an edit or a
    /// deletion in `details`.
    #[crate::boxed]
    pub(super) async fn evidence(
        &self,
        reporter: &AccountId,
        request: &Request,
        mid: Mid,
        details: &mut Details,
    ) -> Result<(Entry, Evidence), Error> {
        let visibility = self.access.readable(reporter, &request.chat).await?;
        let conversation = request.chat.conversation(reporter);
        let mids = [mid];
        let databases = &self.runtime.databases;
        let mut page = databases
            .messages_by_mid(&conversation, &visibility, &mids, TEXT_BYTES_MAX)
            .await?;
        let seen_text = request.seen_text.clone().filter(|text| !text.is_empty());
        let Some((entry, annotated)) = page.messages.pop() else {
            if request.seen_text.is_none() {
                return Err(Refusal::NoSuchMessage.into());
            }
            let entry = databases.entry_by_mid(&conversation, mid).await?;
            let entry = entry.filter(|entry| is_deleted_with_author(entry) && visibility.shows(entry));
            let entry = entry.ok_or(Refusal::NoSuchMessage)?;
            details.was_deleted = true;
            details.seen_text = seen_text.or_else(|| request.disclosed_text.clone());
            let evidence = without_content(&entry);
            return Ok((entry, evidence));
        };
        let shown = item(&entry, &annotated, reporter).ok_or(Refusal::NoSuchMessage)?;
        let message = &shown.message;
        let has = |key: &str| {
            message
                .extend
                .as_ref()
                .is_some_and(|extend| extend.contains_key(key))
        };
        // A sender could put a harmless text in place of the placeholder.
        let is_encrypted =
            is_encrypted(message) || (has(KEY_EPOCH) && databases.key_epoch(&conversation).await? != 0);
        let text = if is_encrypted {
            request.disclosed_text.as_deref()
        } else {
            message.data_string.as_deref()
        };
        let evidence = Evidence {
            text: text.map(|text| shortened(text, TEXT_BYTES_MAX)),
            is_truncated: text.is_some_and(|text| text.len() > TEXT_BYTES_MAX),
            is_encrypted,
            has_attachment: has(ATTACHMENT),
            ..without_content(&entry)
        };
        details.edited_ms = shown.edited_at.map(|edited_ns| edited_ns / 1_000_000);
        // Without an edit, the reporter cannot have seen another text.
        if details.edited_ms.is_some() && seen_text != evidence.text {
            details.seen_text = seen_text;
        }
        Ok((entry, evidence))
    }

    /// Copies a reported message's file. The report stands even if that fails.
    #[crate::boxed]
    pub(super) async fn keep_reported_file(&self, reporter: AccountId, report: ReportId, message: Entry) {
        let attachments = Arc::clone(&self.attachments);
        let copy = tokio::spawn(async move {
            let mut backoff = COPY_BACKOFF_SECONDS.into_iter();
            while let Err(error) = attachments.keep_evidence(&reporter, report, &message).await {
                let is_final = matches!(error, Error::Attachment(_));
                let Some(seconds) = backoff.next().filter(|_| !is_final) else {
                    count("file_not_kept");
                    let error = error.into_report();
                    tracing::warn!(code = error.cause().code, %report, "a reported file was not copied: {error}");
                    return;
                };
                sleep(Duration::from_secs(seconds)).await;
            }
        });
        _ = timeout(COPY_WAIT, copy).await;
    }
}

/// The tombstones of a deleted account name no author.
fn is_deleted_with_author(entry: &Entry) -> bool {
    entry.kind == EntryKind::Tombstone && !entry.sender.is_reserved()
}

fn without_content(entry: &Entry) -> Evidence {
    Evidence {
        mid: entry.mid(),
        sent_ms: entry.timestamp_ns / 1_000_000,
        text: None,
        is_truncated: false,
        is_encrypted: false,
        has_attachment: false,
    }
}
