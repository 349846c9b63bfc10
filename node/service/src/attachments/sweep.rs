//! Deletes attachments whose message is gone, and uploads that have expired.
//!
//! `is_garbage` is the only rule, for uploads and copies alike. A periodic scan applies it to every record,
//! and the other tasks apply it sooner. The exception is the copy of a reported file, which has no message
//! and follows its report.
//!
//! A message is looked up behind its range's fence. If that fails, as during an outage or a cutover, the
//! attachment stays. It also stays if the message is absent while a rewind is unconfirmed.

use super::{Attachments, attachment_id};
use crate::chat::PAGE_MESSAGES_MAX;
use crate::error::Error;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::Entry;
use tim_core::duty::Duty;
use tim_core::id::{AccountId, ConversationId, DatabaseName, MessageKey, Mid, Seq};
use tim_core::placement;
use tim_federation::Address;
use tim_node_runtime::clock;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::session::Envelope;
use tim_store::attachment::{Attachment, MessageState, ScanCursor};
use tim_wire::extension::message::ATTACHMENT;
use tokio::time::{Instant, sleep};

/// The pause after each page of a scan, of a cancelled room's messages, or of one account's records.
const SHORT_PAUSE: Duration = Duration::from_millis(10);
/// A failed deletion is retried at this interval until the timeout, and then left to the scans.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_TIMEOUT: Duration = Duration::from_secs(240);
/// How long an unfinished copy waits for its source after it has expired, in milliseconds: 7 days.
const UNFINISHED_COPY_MS: i64 = 7 * 24 * 3_600_000;

/// The keys of erased messages, by sender.
type Erased = HashMap<AccountId, HashSet<MessageKey>>;

/// A file exists only while its message is live in this cluster, or while an upload waits for its message.
fn is_garbage(attachment: &Attachment, message: MessageState, now_ms: i64) -> bool {
    let is_copy = attachment.replication.copy_of.is_some();
    let is_abandoned = is_copy
        && attachment.content_key().is_none()
        && attachment.expires_ms.saturating_add(UNFINISHED_COPY_MS) < now_ms;
    match message {
        MessageState::Live => attachment.is_released() || is_abandoned,
        MessageState::Erased => true,
        // A copy is made only after its message has been stored.
        MessageState::Absent => attachment.is_released() || is_copy || attachment.expires_ms < now_ms,
    }
}

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(attachments: Arc<Attachments>) {
    if !attachments.config().is_enabled() {
        return std::future::pending().await;
    }
    let interval = Duration::from_secs(attachments.config().sweep_interval_seconds);
    let scan = jobs::repeat(
        &attachments.runtime,
        &*attachments,
        Schedule::per_database(interval),
    );
    let erasures = attachments.follow_erasures();
    let cancellations = attachments.follow_cancellations();
    let retries = attachments.retry_unswept();
    let probes = attachments.check_store();
    let owner = attachments.follow_owner();
    tokio::join!(probes, owner, scan, erasures, cancellations, retries);
}

fn has_attachment(entry: &Entry) -> bool {
    let message = Envelope::open(&entry.body).and_then(Envelope::message);
    let extend = message.ok().and_then(|message| message.extend);
    extend.is_some_and(|extend| extend.contains_key(ATTACHMENT))
}

impl Job for Attachments {
    fn kind(&self) -> Kind {
        Kind::FileCollection
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.may_scan() && self.runtime.owns(Duty::FileCollection(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.scan(run)
    }
}

impl Attachments {
    /// A data centre that is catching up may lack messages that still exist.
    fn may_scan(&self) -> bool {
        let data_centers = self.runtime.data_centers.as_ref();
        self.runtime.takes_logins() && data_centers.is_none_or(|all| !all.is_incomplete())
    }

    #[crate::boxed]
    async fn scan(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        loop {
            let after = ScanCursor::decode(&run.position().await?);
            let (page, next) = self
                .runtime
                .databases
                .scan_attachments(&run.database(), after)
                .await?;
            for attachment in self.without_needed(page).await {
                let slot = placement::slot(attachment.owner.as_bytes());
                match self.sweep(attachment).await {
                    Ok(false) => continue,
                    Ok(true) => {}
                    Err(error) => run.skip("a file", slot, &error.into_report()),
                }
                run.pace().await?;
            }
            let Some(next) = next else { return Ok(()) };
            run.next_page(next.slot(), next.encode(), SHORT_PAUSE).await?;
        }
    }

    /// Drops the records that a live message still needs, with one lookup for the page. After an error, each
    /// is looked up alone.
    async fn without_needed(&self, mut page: Vec<Attachment>) -> Vec<Attachment> {
        let mut carriers = Vec::new();
        for attachment in &page {
            carriers.extend(
                attachment
                    .carriers()
                    .iter()
                    .map(|carrier| (attachment.conversation, *carrier)),
            );
        }
        let mut are_live = self
            .runtime
            .databases
            .live_carriers(&carriers)
            .await
            .unwrap_or_default()
            .into_iter();
        page.retain(|attachment| {
            let own = Vec::from_iter(are_live.by_ref().take(attachment.carriers().len()));
            !own.contains(&true) || is_garbage(attachment, MessageState::Live, clock::wall_ms())
        });
        page
    }

    /// Deletes the attachments of messages that this node has erased, without waiting for a scan.
    #[crate::boxed]
    async fn follow_erasures(&self) {
        loop {
            let mut of_addresses = Erased::new();
            for message in self.runtime.databases.erasures.take().await.into_keys() {
                if let Err(error) = self.sweep_erased(message, &mut of_addresses).await {
                    tracing::debug!(%error, "an erased message is left to the next scan");
                }
            }
            for (sender, keys) in of_addresses {
                let is_erased =
                    |record: &Attachment| record.carriers().iter().any(|one| keys.contains(&one.key));
                if let Err(error) = self.sweep_owner(&sender, &is_erased, clock::wall_ms()).await {
                    tracing::debug!(%error, "an erased message is left to the next scan");
                }
            }
        }
    }

    /// The key of a message from another host does not lead to its copy, so this adds such a message to
    /// `of_addresses`.
    #[crate::boxed]
    async fn sweep_erased(
        &self,
        (conversation, seq): (ConversationId, Seq),
        of_addresses: &mut Erased,
    ) -> Result<(), Error> {
        if let Some(entry) = self.runtime.databases.entry_at(&conversation, seq).await?
            && !self.sweep_entry(&entry).await?
            && Address::of(&entry.sender).is_some()
        {
            of_addresses.entry(entry.sender).or_default().insert(entry.key);
        }
        Ok(())
    }

    /// Deletes the files of an address whose conversations this cluster has erased, and its unsent uploads.
    #[crate::boxed]
    pub async fn sweep_departed(&self, address: Address) {
        if let Err(error) = self.sweep_owner(&address.account(), &|_| true, i64::MAX).await {
            tracing::debug!(%error, "an address's attachments are left to the next scan");
        }
    }

    #[crate::boxed]
    async fn sweep_owner(
        &self,
        owner: &AccountId,
        is_selected: &(dyn Fn(&Attachment) -> bool + Sync),
        now_ms: i64,
    ) -> Result<(), Error> {
        let mut after = None;
        loop {
            let (page, next) = self.runtime.databases.attachments_of(owner, after).await?;
            for attachment in page {
                if is_selected(&attachment) {
                    self.sweep_or_queue(attachment, now_ms).await;
                }
            }
            after = next;
            if after.is_none() {
                return Ok(());
            }
            sleep(SHORT_PAUSE).await;
        }
    }

    /// Deletes the attachments of rooms that this node has cancelled, without waiting for a scan.
    #[crate::boxed]
    async fn follow_cancellations(&self) {
        loop {
            for room in self.runtime.databases.cancellations.take().await.into_keys() {
                if let Err(error) = self.sweep_room(room).await {
                    tracing::debug!(%error, "a cancelled room is left to the next scan");
                }
            }
        }
    }

    #[crate::boxed]
    async fn sweep_room(&self, room: ConversationId) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        let mut up_to = None;
        loop {
            let page = databases.history(&room, up_to, None, PAGE_MESSAGES_MAX).await?;
            for entry in page.iter().filter(|entry| has_attachment(entry)) {
                self.sweep_entry(entry).await?;
            }
            match page.last().map(Entry::mid) {
                Some(Mid(oldest @ 2..)) => up_to = Some(Mid(oldest - 1)),
                _ => return Ok(()),
            }
            sleep(SHORT_PAUSE).await;
        }
    }

    /// Returns whether the entry's key leads to a record.
    async fn sweep_entry(&self, entry: &Entry) -> Result<bool, Error> {
        let databases = &self.runtime.databases;
        let id = attachment_id(entry.key);
        let Some(attachment) = databases.find_attachment(&entry.sender, id).await? else {
            return Ok(false);
        };
        self.sweep_or_queue(attachment, clock::wall_ms()).await;
        Ok(true)
    }

    /// After a failure, [`Self::retry_unswept`] takes over, so that an outage of the store holds up no other
    /// erasure.
    #[crate::boxed]
    async fn sweep_or_queue(&self, attachment: Attachment, now_ms: i64) {
        let key = (attachment.owner.clone(), attachment.id);
        if let Err(error) = self.sweep_at(attachment, now_ms).await {
            tracing::debug!(%error, "failed to sweep an attachment");
            // If the queue is full, a scan finds it.
            self.unswept.push(key, |()| {});
        }
    }

    #[crate::boxed]
    async fn retry_unswept(&self) {
        loop {
            let unswept = self.unswept.take().await;
            let deadline = Instant::now() + RETRY_TIMEOUT;
            for (owner, id) in unswept.into_keys() {
                while self.sweep_again(&owner, id).await.is_err() && Instant::now() < deadline {
                    sleep(RETRY_INTERVAL).await;
                }
            }
        }
    }

    #[crate::boxed]
    async fn sweep_again(&self, owner: &AccountId, id: MessageKey) -> Result<bool, Error> {
        match self.runtime.databases.find_attachment(owner, id).await? {
            Some(attachment) => self.sweep(attachment).await,
            None => Ok(false),
        }
    }

    /// Deletes an account's expired uploads. Returns whether there were any.
    #[crate::boxed]
    pub(super) async fn sweep_pending(&self, owner: &AccountId) -> Result<bool, Error> {
        let mut has_deleted = false;
        for attachment in self.runtime.databases.pending_attachments(owner).await? {
            has_deleted |= self.sweep(attachment).await?;
        }
        Ok(has_deleted)
    }

    /// Deletes an attachment that is no longer needed, and returns whether it did.
    #[crate::boxed]
    pub(super) async fn sweep(&self, attachment: Attachment) -> Result<bool, Error> {
        // The time is read first, so that a message which is stored just before the deadline is seen.
        let now_ms = self.runtime.databases.expiry_ms_of(&attachment.owner).await?;
        self.sweep_at(attachment, now_ms).await
    }

    #[crate::boxed]
    async fn sweep_at(&self, attachment: Attachment, now_ms: i64) -> Result<bool, Error> {
        if let Some(report) = attachment.evidence_of {
            return self.sweep_evidence(attachment, report, now_ms).await;
        }
        let message = self.message_state(&attachment).await?;
        if message == MessageState::Absent
            && !attachment.is_released()
            && !self.runtime.databases.trusts_absence()
        {
            return Ok(false);
        }
        Ok(is_garbage(&attachment, message, now_ms) && self.delete(attachment).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MessageState::{Absent, Erased, Live};
    use tim_core::id::ContentHash;
    use tim_store::attachment::{AttachmentState, Carrier, Replication};

    #[test]
    fn a_file_lasts_as_long_as_its_message() {
        let carrier = Carrier {
            key: MessageKey::default(),
            client_id: None,
            content: ContentHash::default(),
        };
        let stored = AttachmentState::Stored {
            key: [0; 32],
            carriers: vec![carrier],
        };
        let released = AttachmentState::Released { multipart: None };
        // Whether it is garbage at once, after its expiry, and a week later.
        let never = [false; 3];
        let always = [true; 3];
        for (is_copy, state, message, expected) in [
            (false, &stored, Live, never),
            (false, &stored, Erased, always),
            (false, &stored, Absent, [false, true, true]),
            (true, &stored, Live, never),
            (true, &stored, Erased, always),
            (true, &stored, Absent, always),
            (true, &AttachmentState::Reserved, Live, [false, false, true]),
            (true, &AttachmentState::Reserved, Erased, always),
            (true, &released, Live, always),
        ] {
            let attachment = Attachment {
                owner: AccountId::system(),
                id: carrier.key,
                conversation: ConversationId([0; 16]),
                name: String::new(),
                media_type: String::new(),
                size: 1,
                expires_ms: 1,
                state: state.clone(),
                version: 1,
                evidence_of: None,
                replication: Replication {
                    copy_of: is_copy.then_some(carrier),
                    ..Replication::default()
                },
            };
            let results =
                [0, 2, 2 + UNFINISHED_COPY_MS].map(|now_ms| is_garbage(&attachment, message, now_ms));
            assert_eq!(results, expected, "copy: {is_copy}, {message:?}");
        }
    }
}
