//! Deletes attachments whose message is gone, and uploads that have expired.
//!
//! A message is looked up behind its range's fence. If that fails, as during an outage or a cutover, the attachment stays.

use super::{Attachments, attachment_id};
use crate::chat::PAGE_MESSAGES_MAX;
use crate::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Mid, Seq};
use tim_node_runtime::session::Envelope;
use tim_node_runtime::{clock, random};
use tim_store::attachment::{Attachment, AttachmentState, MessageState};
use tim_wire::extension::message::ATTACHMENT;
use tokio::time::sleep;

/// The pause after each page of a scan.
const PAGE_PAUSE: Duration = Duration::from_millis(200);
/// The pause after each page of a cancelled room's messages.
const ROOM_PAGE_PAUSE: Duration = Duration::from_millis(10);
/// The wait after a failure, and between checks of whether this node may scan.
const BACKOFF: Duration = Duration::from_secs(2);

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(attachments: Arc<Attachments>) {
    if !attachments.config().is_enabled() {
        return std::future::pending().await;
    }
    let scan = Box::pin(attachments.scan_periodically());
    let erasures = Box::pin(attachments.follow_erasures());
    let cancellations = Box::pin(attachments.follow_cancellations());
    tokio::join!(Box::pin(attachments.check_store()), scan, erasures, cancellations);
}

fn has_attachment(entry: &Entry) -> bool {
    let message = Envelope::open(&entry.body).and_then(Envelope::message);
    let extend = message.ok().and_then(|message| message.extend);
    extend.is_some_and(|extend| extend.contains_key(ATTACHMENT))
}

impl Attachments {
    /// A data centre that is catching up may lack messages that still exist.
    fn may_scan(&self) -> bool {
        let data_centers = self.runtime.data_centers.as_ref();
        self.runtime.takes_logins() && data_centers.is_none_or(|all| !all.is_incomplete())
    }

    async fn scan_periodically(&self) {
        loop {
            while !self.may_scan() {
                sleep(BACKOFF).await;
            }
            for database in self.runtime.databases.migrated() {
                if let Err(error) = self.scan(&database).await {
                    tracing::debug!(%database, %error, "failed to scan attachments");
                }
            }
            let interval_ms = random::jittered_ms(self.config().sweep_interval_seconds * 1_000);
            sleep(Duration::from_millis(interval_ms)).await;
        }
    }

    /// Scans a database for as long as this node is responsible for it.
    async fn scan(&self, database: &DatabaseName) -> Result<(), Error> {
        let (job, mut after) = ([b"attachments\0", database.as_bytes()].concat(), None);
        while self.may_scan() && self.runtime.owns(&job) {
            let (page, next) = self.runtime.databases.scan_attachments(database, after).await?;
            for attachment in page {
                if let Err(error) = Box::pin(self.sweep(attachment)).await {
                    tracing::debug!(%database, %error, "an attachment is left to the next scan");
                    sleep(PAGE_PAUSE).await;
                }
            }
            after = next;
            if after.is_none() {
                break;
            }
            sleep(PAGE_PAUSE).await;
        }
        Ok(())
    }

    /// Deletes the attachments of messages that this node has erased, without waiting for a scan.
    async fn follow_erasures(&self) {
        loop {
            for (conversation, seq) in self.runtime.databases.erasures.take().await.into_keys() {
                if let Err(error) = Box::pin(self.sweep_erased(conversation, seq)).await {
                    tracing::debug!(%error, "an erased message is left to the next scan");
                }
            }
        }
    }

    async fn sweep_erased(&self, conversation: ConversationId, seq: Seq) -> Result<(), Error> {
        match self.runtime.databases.entry_at(&conversation, seq).await? {
            Some(entry) => self.sweep_entry(&entry).await,
            None => Ok(()),
        }
    }

    /// Deletes the attachments of rooms that this node has cancelled, without waiting for a scan.
    async fn follow_cancellations(&self) {
        loop {
            for room in self.runtime.databases.cancellations.take().await.into_keys() {
                if let Err(error) = Box::pin(self.sweep_room(room)).await {
                    tracing::debug!(%error, "a cancelled room is left to the next scan");
                }
            }
        }
    }

    async fn sweep_room(&self, room: ConversationId) -> Result<(), Error> {
        let (databases, mut up_to) = (&self.runtime.databases, None);
        loop {
            let page = databases.history(&room, up_to, None, PAGE_MESSAGES_MAX).await?;
            for entry in page.iter().filter(|entry| has_attachment(entry)) {
                self.sweep_entry(entry).await?;
            }
            match page.last().map(Entry::mid) {
                Some(Mid(oldest @ 2..)) => up_to = Some(Mid(oldest - 1)),
                _ => return Ok(()),
            }
            sleep(ROOM_PAGE_PAUSE).await;
        }
    }

    async fn sweep_entry(&self, entry: &Entry) -> Result<(), Error> {
        let (databases, id) = (&self.runtime.databases, attachment_id(entry.key));
        if let Some(attachment) = databases.find_attachment(&entry.sender, id).await? {
            Box::pin(self.sweep(attachment)).await?;
        }
        Ok(())
    }

    /// Deletes an account's expired uploads. Returns whether there were any.
    pub(super) async fn sweep_pending(&self, owner: &AccountId) -> Result<bool, Error> {
        let mut has_deleted = false;
        for attachment in self.runtime.databases.pending_attachments(owner).await? {
            has_deleted |= Box::pin(self.sweep(attachment)).await?;
        }
        Ok(has_deleted)
    }

    /// Deletes an attachment that is no longer needed, and returns whether it did.
    async fn sweep(&self, attachment: Attachment) -> Result<bool, Error> {
        // The time is read first, so that a message which is stored just before the deadline is seen.
        let has_expired = attachment.expires_ms < clock::wall_ms();
        let is_garbage = match self.message_state(&attachment).await? {
            MessageState::Live => false,
            MessageState::Erased => true,
            MessageState::Absent => {
                has_expired || matches!(attachment.state, AttachmentState::Released { .. })
            }
        };
        Ok(is_garbage && Box::pin(self.delete(attachment)).await?)
    }
}
