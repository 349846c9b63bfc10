//! The databases as the node's other parts use them: by conversation and account, through the map, with their troubles
//! kept in one place.
//!
//! Questions of many sessions are gathered: one query per database answers all that came while the last one ran
//! ([`batcher`]). What a fence refuses asks for a newer map ([`map`]) and is answered as a failure, which every
//! caller repeats.

mod accounts;
mod append;
mod attachments;
mod batcher;
mod blocks;
mod changes;
mod comings;
mod cursor_load;
mod cursors;
mod declared;
mod deletion;
mod devices;
mod encryption;
mod figures;
mod founding;
mod hosting_tasks;
mod inbox;
mod keeper;
mod live;
mod mailboxes;
mod many;
mod map;
mod member_states;
mod network;
mod newcomers;
mod push;
mod reads;
mod remote_storage;
mod repair;
mod replication;
mod rooms;
mod roster;
mod routing;
mod sent;
mod shown;
pub mod token_record;
mod tokens;
mod troubles;
mod undelivered;
mod waiting;

pub use map::follow;
pub use remote_storage::{Consumer, RemoteStorage, RemoteUsage, Reservation};
pub use roster::Acquaintance;
pub use waiting::Waiting;

use crate::board::Board;
use crate::coalescing::CoalescingQueue;
use arc_swap::ArcSwap;
use batcher::Batcher;
use cursors::MoveJob;
use declared::Declared;
use figures::KnownFigures;
use member_states::MemberStateJob;
use reads::FetchJob;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tim_catalogue::Report;
use tim_core::change::Change;
use tim_core::id::{ConversationId, DatabaseName, Epoch, Seq};
use tim_core::map::PartitionMap;
use tim_store::{Database, Store, StoreError};
use tokio::sync::{Notify, Semaphore};
use troubles::{Evidence, Troubles};
use undelivered::{UNDELIVERED_WORKERS, UndeliveredJob};

/// Most sessions whose lists or positions are read by one query.
const SESSIONS_PER_QUERY_MAX: usize = 256;

/// All databases of the cluster, by the map.
#[derive(Debug)]
pub struct Databases {
    store: Store,
    map: ArcSwap<PartitionMap>,
    /// Rung when a fence knows of a change that this node does not.
    pub need_map: Arc<Notify>,
    /// Changes to contacts and rooms that sessions have not been notified of.
    pub changes: CoalescingQueue<ConversationId, Change>,
    changes_dropped: AtomicU64,
    /// Changes to pinned messages that sessions have not been notified of.
    pub pin_changes: CoalescingQueue<ConversationId, Change>,
    /// Messages that this node's commits have erased.
    pub erasures: CoalescingQueue<(ConversationId, Seq), ()>,
    /// Replicated or federated messages that this node has stored, and that may have an attachment.
    pub attachment_arrivals: CoalescingQueue<(ConversationId, Seq), ()>,
    /// Rooms that this node's commits have cancelled.
    pub cancellations: CoalescingQueue<ConversationId, ()>,
    /// Mailboxes that this node's commits may have changed.
    pub mailbox_changes: CoalescingQueue<tim_core::mailbox::MailboxId, ()>,
    /// Changes when this node has marked rows for the router, so that a router on this node need not wait for its next poll.
    pub owed_to_router: tokio::sync::watch::Sender<()>,
    /// Dates the events of replicated conversations.
    pub event_clock: crate::clock::SharedEventClock,
    /// The disk quotas for other clusters.
    pub remote_storage: RemoteStorage,
    cursor_load: cursor_load::CursorLoad,
    declared: Declared,
    initial_layout: parking_lot::RwLock<founding::InitialLayout>,
    board: Arc<Board>,
    troubles: Troubles,
    figures: KnownFigures,
    /// For lists of the members of large rooms.
    long_lists: Semaphore,
    lists: inbox::ListCache,
    queues: parking_lot::RwLock<HashMap<DatabaseName, Arc<Queues>>>,
}

/// What waits for one database.
#[derive(Debug)]
struct Queues {
    undelivered: Arc<Batcher<UndeliveredJob>>,
    checks: Arc<Batcher<UndeliveredJob>>,
    fetches: Arc<Batcher<FetchJob>>,
    cursors: Arc<Batcher<MoveJob>>,
    /// Of sessions that have ended.
    last_cursors: Arc<Batcher<MoveJob>>,
    cursor_failure: cursors::LastFailure,
    member_states: Arc<Batcher<MemberStateJob>>,
    mailboxes: mailboxes::Queues,
}

impl Default for Queues {
    fn default() -> Self {
        Self {
            undelivered: Arc::new(Batcher::new(UNDELIVERED_WORKERS)),
            checks: Arc::new(Batcher::new(1)),
            fetches: Arc::new(Batcher::new(reads::FETCH_WORKERS)),
            // One at a time: each transaction carries everything that was confirmed meanwhile.
            cursors: Arc::new(Batcher::new(1)),
            last_cursors: Arc::new(Batcher::new(1)),
            cursor_failure: cursors::LastFailure::default(),
            member_states: Arc::new(Batcher::new(1)),
            mailboxes: mailboxes::Queues::default(),
        }
    }
}

impl Databases {
    pub fn new(store: Store, map: Arc<PartitionMap>, board: Arc<Board>) -> Self {
        Self {
            store,
            map: ArcSwap::new(map),
            need_map: Arc::default(),
            changes: CoalescingQueue::default(),
            changes_dropped: AtomicU64::new(0),
            pin_changes: CoalescingQueue::default(),
            erasures: CoalescingQueue::default(),
            attachment_arrivals: CoalescingQueue::default(),
            cancellations: CoalescingQueue::default(),
            mailbox_changes: CoalescingQueue::default(),
            owed_to_router: tokio::sync::watch::Sender::new(()),
            event_clock: crate::clock::SharedEventClock::default(),
            remote_storage: RemoteStorage::default(),
            cursor_load: cursor_load::CursorLoad::default(),
            declared: Declared::default(),
            initial_layout: parking_lot::RwLock::default(),
            troubles: Troubles::new(Arc::clone(&board)),
            board,
            figures: KnownFigures::default(),
            long_lists: Semaphore::new(rooms::LONG_LISTS_AT_ONCE),
            lists: inbox::ListCache::default(),
            queues: parking_lot::RwLock::default(),
        }
    }

    /// The databases themselves, for the steps of a repartition.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The map in use.
    pub fn map(&self) -> Arc<PartitionMap> {
        self.map.load_full()
    }

    /// Takes the map that the fences or the others say, in place of the guess from the configuration.
    pub fn begin_with(&self, map: Arc<PartitionMap>) {
        self.map.store(map);
    }

    fn database(&self, name: &DatabaseName) -> Result<Database, Report> {
        self.store.database(name).map_err(|error| error.report())
    }

    fn queues(&self, name: &DatabaseName) -> Arc<Queues> {
        if let Some(queues) = self.queues.read().get(name) {
            return Arc::clone(queues);
        }
        Arc::clone(self.queues.write().entry(name.clone()).or_default())
    }

    /// Where an id is, and the epoch of its range.
    fn place(&self, id: &[u8]) -> (DatabaseName, Epoch) {
        let map = self.map.load();
        let range = map.range_of_id(id);
        (range.database.clone(), range.epoch)
    }

    /// What keeps the database of a conversation from taking messages just now.
    pub fn trouble_of(&self, conversation: &ConversationId) -> Option<Report> {
        if self.troubles.is_quiet() {
            return None;
        }
        let (database, _) = self.place(&conversation.0);
        self.troubles.refuses_writes(&database, crate::clock::now())
    }

    /// Returns whether the database that holds `id` is known to be down.
    pub fn is_down(&self, id: &[u8]) -> bool {
        !self.troubles.is_quiet()
            && self
                .troubles
                .refuses_reads(&self.place(id).0, crate::clock::now())
    }

    /// Whether a database answers, and what is wrong with it.
    pub fn trouble_at(&self, database: &DatabaseName) -> Option<Report> {
        self.troubles.at(database)
    }

    /// A database cannot be opened, or its server does not even take connections.
    fn told(&self, database: &DatabaseName, report: Report, evidence: Evidence) {
        self.troubles.told(database, report, evidence);
    }

    /// Keeps in mind how an operation went; a fence's refusal is no trouble of the database.
    fn note<T>(&self, database: &DatabaseName, result: &Result<T, StoreError>, wrote: bool) {
        match result {
            Ok(_) => self.troubles.answered(database, wrote),
            Err(StoreError::FenceRefused { .. }) => self.need_map.notify_one(),
            Err(error) => self.troubles.failed(database, error, wrote, crate::clock::now()),
        }
    }
}
