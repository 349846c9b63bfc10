//! Copies attachments from other data centres, and from an address's other host.
//!
//! The queue is in memory, and the border refills it by comparing lists. A copy's progress is in its record,
//! so any node can continue it.

mod queue;
mod transfer;

use super::foreign::Foreign;
use super::listing::SentFile;
use super::records::copy_id;
use super::{Attachments, attachment_id, parse_id};
use crate::error::Error;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use queue::{Lane, Queue, Step, Turn};
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::{Entry, EventRef};
use tim_core::id::{ContentHash, ConversationId, DataCenterNumber, MessageKey, Mid};
use tim_federation::{Address, ClusterId};
use tim_node_network::Network;
use tim_node_runtime::coalescing::CoalescingQueue;
use tim_node_runtime::session::Envelope;
use tim_store::attachment::{Attachment, AttachmentState, Carrier, MessageState, Obstacle, Replication};
use tim_telemetry::{Kind, Span, attribute, counter, names, observe_u64};
use tim_wire::extension::message::{ATTACHMENT, ATTACHMENT_SIZE};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, sleep};
use transfer::{Job, Origin};

/// Copies that a node runs at a time.
const RUNNING_MAX: usize = 8;
/// Files that a node hashes for other hosts at a time.
const HASHING_MAX: usize = 2;
/// How often the queue is checked for retries that have become due.
const RETRY_POLL: Duration = Duration::from_millis(500);
/// The pause after a failure, so that an outage does not make a full queue spin.
const FAILURE_PAUSE: Duration = Duration::from_millis(50);

/// Whether this cluster has the file of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    Held,
    /// The message is erased or has expired, or has no attachment.
    Unneeded,
    /// The message has not arrived.
    NoMessage,
    /// The copy is queued, unless the queue is full or the obstacle rules it out.
    Missing(Option<Obstacle>),
}

/// This node's copies.
pub(super) struct Copies {
    queue: Mutex<Queue<Job>>,
    queued: Notify,
    hashing: Semaphore,
    /// The senders with a file that could not be copied from their other host.
    failed: CoalescingQueue<Address, ()>,
}

impl Default for Copies {
    fn default() -> Self {
        Self {
            queue: Mutex::default(),
            queued: Notify::new(),
            hashing: Semaphore::new(HASHING_MAX),
            failed: CoalescingQueue::default(),
        }
    }
}

impl std::fmt::Debug for Copies {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Copies").finish_non_exhaustive()
    }
}

/// Returns the ID and the size that a message declares for its attachment.
fn declared(entry: &Entry) -> Option<(MessageKey, u64)> {
    let extend = Envelope::open(&entry.body)
        .and_then(Envelope::message)
        .ok()?
        .extend?;
    let id = extend.get(ATTACHMENT)?;
    let size = extend.get(ATTACHMENT_SIZE)?;
    Some((parse_id(id)?, size.parse().ok()?))
}

/// Returns the record of a copy, without the description that its source supplies.
fn blank_record(file: SentFile, id: MessageKey) -> Attachment {
    let carrier = Carrier {
        key: file.message,
        client_id: file.client_id,
        content: ContentHash::default(),
    };
    Attachment {
        owner: file.sender,
        id,
        conversation: file.conversation,
        name: String::new(),
        media_type: String::new(),
        size: 0,
        expires_ms: 0,
        state: AttachmentState::Reserved,
        version: 0,
        evidence_of: None,
        replication: Replication {
            copy_of: Some(carrier),
            ..Replication::default()
        },
    }
}

impl Attachments {
    /// Queues the copy of the attachment of a message that has arrived from another data centre.
    #[crate::boxed]
    pub async fn want_replicated(
        &self,
        conversation: ConversationId,
        entry: &Entry,
    ) -> Result<Standing, Error> {
        if declared(entry).is_none() {
            return Ok(Standing::Unneeded);
        }
        self.want_listed(SentFile::of(conversation, entry), entry.mid.map(Mid::origin))
            .await
    }

    /// Queues the copy of a file that a data centre has, unless this one has it too or does not need it.
    #[crate::boxed]
    pub async fn want_listed(
        &self,
        file: SentFile,
        peer: Option<DataCenterNumber>,
    ) -> Result<Standing, Error> {
        if self.locate_here(&file.sender, file.message).await?.is_some() {
            return Ok(Standing::Held);
        }
        // This comes first, so that a message which arrives between the two queries does not count as
        // expired.
        if !self.has_arrived(&file).await? {
            return Ok(Standing::NoMessage);
        }
        let id = attachment_id(file.message);
        let record = blank_record(file, id);
        let origin = Origin::DataCenters(peer);
        Ok(match self.message_state(&record).await? {
            MessageState::Absent | MessageState::Erased => Standing::Unneeded,
            MessageState::Live => self.enqueue(Lane::DataCenters, Job { record, origin }),
        })
    }

    /// Returns whether replication has nothing more to deliver of a file's message, although retention may
    /// have removed it since.
    async fn has_arrived(&self, file: &SentFile) -> Result<bool, Error> {
        // A message from before replication comes only with the initial copy.
        if file.mid.as_seq().is_some() {
            return Ok(true);
        }
        let mid = file.mid;
        let id = file.message;
        let wanted = [(file.conversation, vec![EventRef { mid, id }])];
        Ok(self.runtime.databases.has_events(&wanted).await? == [true])
    }

    /// Queues the copy of a message's attachment. The caller has checked that this cluster and `host` both
    /// host its sender.
    #[crate::boxed]
    pub async fn want_from_host(
        &self,
        (network, host): (&Arc<Network>, ClusterId),
        conversation: ConversationId,
        entry: &Entry,
    ) -> Result<Standing, Error> {
        let Some(((id, size), sender)) = declared(entry).zip(Address::of(&entry.sender)) else {
            return Ok(Standing::Unneeded);
        };
        if self.locate_sent(&entry.sender, conversation, id).await?.is_some() {
            return Ok(Standing::Held);
        }
        let logs = self.runtime.databases.signed_logs(&[conversation]).await?;
        let Some(log) = logs.into_iter().flatten().next() else {
            return Ok(Standing::NoMessage);
        };
        let record_id = copy_id(&entry.sender, conversation, id);
        let mut record = blank_record(SentFile::of(conversation, entry), record_id);
        record.size = size;
        record.replication.is_unverified = true;
        let origin = Origin::Host(Foreign::new(network, host, (log.name, sender), id));
        Ok(self.enqueue(Lane::Cluster(host), Job { record, origin }))
    }

    fn enqueue(&self, lane: Lane, job: Job) -> Standing {
        if !self.config().is_enabled() {
            return Standing::Missing(Some(Obstacle::NoStore));
        }
        let obstacle = self
            .copies
            .queue
            .lock()
            .push(job.record.id, lane, job, Instant::now());
        self.copies.queued.notify_one();
        Standing::Missing(obstacle)
    }

    /// Runs the queued copies until the process ends.
    #[crate::boxed]
    pub async fn run_copies(self: Arc<Self>) {
        let this = Arc::downgrade(&self);
        observe_u64(&names::ATTACHMENT_COPY_QUEUED, move || {
            let length = |this: Arc<Self>| (this.copies.queue.lock().len() as u64, Vec::new());
            this.upgrade().map(length).into_iter().collect()
        });
        let next_turn = || self.copies.queue.lock().start(Instant::now());
        let mut running = FuturesUnordered::new();
        loop {
            while running.len() < RUNNING_MAX
                && let Some(turn) = next_turn()
            {
                running.push(self.take_turn(turn));
            }
            let is_idle = self.copies.queue.lock().len() == 0;
            tokio::select! {
                Some(()) = running.next() => {}
                () = self.copies.queued.notified() => {}
                () = sleep(RETRY_POLL), if !is_idle => {}
            }
        }
    }

    #[crate::boxed]
    async fn take_turn(self: &Arc<Self>, turn: Turn<Job>) {
        let mut span = Span::root(&names::ATTACHMENT_COPY, Kind::Internal);
        let result = self.copy_step(&turn.job, turn.failures).await;
        let result = result.map_err(|failure| failure.0);
        let attempts = counter(&names::ATTACHMENT_COPY_ATTEMPTS);
        match result {
            Ok(Step::Again) => {}
            Ok(Step::Done) => attempts.add(1, &[]),
            Err(obstacle) => {
                span.fail(obstacle.name());
                attempts.add(1, &[attribute(&names::ERROR_TYPE, obstacle.name())]);
                sleep(FAILURE_PAUSE).await;
            }
        }
        span.end();
        let is_news = result.is_err() && turn.failures == 0 && matches!(turn.job.origin, Origin::Host(_));
        let sender = Address::of(&turn.job.record.owner).filter(|_| is_news);
        self.copies.queue.lock().finish(turn, result, Instant::now());
        if let Some(sender) = sender {
            self.note_failed_copy(sender);
        }
    }

    /// Notes that a sender's file could not be copied from its other host.
    pub fn note_failed_copy(&self, sender: Address) {
        self.copies.failed.push(sender, |()| ());
    }

    /// Waits for [`Self::note_failed_copy`], and returns those senders.
    pub async fn failed_copies(&self) -> Vec<Address> {
        self.copies.failed.take().await.into_keys().collect()
    }
}
