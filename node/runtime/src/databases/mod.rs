//! The node's access to its databases. Routes operations by conversation or account through the partition
//! map, and tracks each database's health.
//!
//! Requests of many sessions are batched: one query per database serves all that arrived while the last one
//! ran (`shared_read`). A refusal by a fence triggers a refresh of the map (`map`) and is returned as a
//! failure, which every caller retries.
//!
//! To expose a new query of the store, add one entry to a `forward!` table.

mod accounts;
mod admission;
mod agreement;
mod append;
mod attachments;

mod account_index;
mod blocks;
mod bot_webhooks;
mod budget;
mod bulk_space;
mod caching;
mod call;
mod changes;
mod cursors;
mod declared;
mod deletion;
mod devices;
mod disks;
mod durability;
mod encryption;
mod expiry;
mod floor;
mod forward;
mod founding;
mod health;
mod held_data;
mod hosting_tasks;
mod identity;
mod import;
mod inbox;
mod invitation_codes;
mod live;
mod lost_accounts;
mod mailboxes;
mod manager;
mod map;
mod member_states;
mod memberships;
mod network;
mod new_classes;
mod old_snapshot;
mod position_queue;
mod presence;
mod push;
mod reachability;
mod reads;
mod relationships;
mod remote_storage;
mod repair;
mod replication;
mod reports;
mod rewind;
mod rooms;
mod roster;
mod routing;
mod row_copies;
mod sent;
mod shared_read;
mod shown;
mod stats;
mod tables;
mod tenants;
pub mod token_record;
mod tokens;
mod undelivered;
mod volume;
mod waiting;
mod writers;

pub use bot_webhooks::{BotWebhook, BotWebhooks};
pub(crate) use identity::follow_identity;
pub use inbox::{Previews, Urgency};
pub use map::follow;
pub use reads::Gaps;
pub use remote_storage::{Consumer, RemoteStorage, RemoteUsage, Reservation};
pub use roster::Acquaintance;
pub use row_copies::RowCopies;
pub use undelivered::SearchContext;
pub use volume::VOLUME_EXTENSIONS;
pub use waiting::Waiting;

use crate::batcher::Batcher;
use crate::coalescing::CoalescingQueue;
use crate::conversation_cache::ConversationCache;
use crate::health::HealthRegistry;
use crate::health::requests;
use crate::pacer::SharedPacer;
use arc_swap::ArcSwap;
use declared::Declared;
use health::{DatabaseHealth, Evidence};
use reads::FetchJob;
use stats::StatsCache;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tim_catalogue::Report;
use tim_core::change::Change;
use tim_core::id::{AccountId, ConversationId, DatabaseName, DeviceClass, Epoch, Seq, Slot};
use tim_core::inbox::Summary;
use tim_core::journal::Index;
use tim_core::map::PartitionMap;
use tim_store::{Database, Store, StoreError};
use tokio::sync::{Notify, Semaphore};
use undelivered::{UNDELIVERED_WORKERS, UndeliveredJob};

/// Most sessions whose lists or positions are read by one query.
const SESSIONS_PER_QUERY_MAX: usize = 256;

/// All databases of the cluster, routed by the partition map.
#[derive(Debug)]
pub struct Databases {
    store: Store,
    map: ArcSwap<PartitionMap>,
    /// See [`Self::missing_ranges`].
    missing: parking_lot::Mutex<BTreeSet<Slot>>,
    row_copies: parking_lot::Mutex<RowCopies>,
    /// Notified to refresh the map, as when a fence has refused an operation.
    pub need_map: Arc<Notify>,
    /// Notified to probe all databases at once.
    need_probe: Notify,
    /// See [`Self::until_settled`].
    settled: Notify,
    /// Changes to contacts and rooms that sessions have not been notified of.
    pub changes: CoalescingQueue<ConversationId, Change>,
    changes_dropped: AtomicU64,
    /// Changes to pinned messages that sessions have not been notified of.
    pub pin_changes: CoalescingQueue<ConversationId, Change>,
    /// Rooms in which this node's commits may have ended an account's permission to invite, with the
    /// timestamp of each ban and mute.
    pub permission_losses: CoalescingQueue<ConversationId, BTreeMap<AccountId, i64>>,
    /// Messages that this node's commits have erased.
    pub erasures: CoalescingQueue<(ConversationId, Seq), ()>,
    /// Replicated or federated messages that this node has stored, and that may have an attachment.
    pub attachment_arrivals: CoalescingQueue<(ConversationId, Seq), ()>,
    /// Rooms that this node's commits have cancelled.
    pub cancellations: CoalescingQueue<ConversationId, ()>,
    /// The accounts with removed devices whose cursors are still stored.
    pub removed_devices: CoalescingQueue<AccountId, ()>,
    /// Mailboxes that this node's commits may have changed.
    pub mailbox_changes: CoalescingQueue<tim_core::mailbox::MailboxId, ()>,
    /// Changes when this node has marked rows for the router, so that a router on this node need not wait for
    /// its next poll.
    pub owed_to_router: tokio::sync::watch::Sender<()>,
    /// Timestamps the events of replicated conversations.
    pub event_clock: crate::clock::SharedEventClock,
    /// The disk quotas for other clusters.
    pub remote_storage: RemoteStorage,
    pub pacer: Arc<SharedPacer>,
    pub(crate) index: parking_lot::RwLock<Index>,
    bulk_space: bulk_space::BulkSpace,
    declared: Declared,
    expected: map::expected::Expected,
    agreement: agreement::Agreement,
    held_data: std::sync::OnceLock<held_data::HeldData>,
    known_identity: identity::Known,
    floor: floor::Floor,
    initial_layout: parking_lot::RwLock<founding::InitialLayout>,
    registry: Arc<HealthRegistry>,
    health: DatabaseHealth,
    stats: StatsCache,
    /// Limits concurrent member lists of large rooms.
    long_lists: Semaphore,
    lists: inbox::ListCache,
    summaries: ConversationCache<Option<Summary>>,
    /// The conversations of long lists in which a device class has confirmed everything.
    caught_up: ConversationCache<undelivered::Found, DeviceClass>,
    lost: ArcSwap<lost_accounts::Lost>,
    memberships: memberships::Caches,
    tenants: tenants::Tenants,
    expiry: expiry::ExpiryClocks,
    queues: parking_lot::RwLock<HashMap<DatabaseName, Arc<Queues>>>,
}

/// The jobs that are queued for one database.
#[derive(Debug)]
struct Queues {
    undelivered: Arc<Batcher<UndeliveredJob>>,
    /// The searches for a request of offline messages.
    offline: Arc<Batcher<UndeliveredJob>>,
    checks: Arc<Batcher<UndeliveredJob>>,
    repairs: Arc<Batcher<FetchJob>>,
    fetches: Arc<Batcher<FetchJob>>,
    positions: position_queue::PositionQueue,
    cursor_failure: cursors::LastFailure,
    relationships: relationships::Queues,
    mailboxes: mailboxes::Queues,
    inbox: inbox::Reads,
    memberships: memberships::Reads,
}

impl Default for Queues {
    fn default() -> Self {
        Self {
            undelivered: Arc::new(Batcher::new(UNDELIVERED_WORKERS)),
            offline: Arc::new(Batcher::new(1)),
            checks: Arc::new(Batcher::new(1)),
            repairs: Arc::new(Batcher::new(1)),
            fetches: Arc::new(Batcher::new(reads::FETCH_WORKERS)),
            positions: position_queue::PositionQueue::default(),
            cursor_failure: cursors::LastFailure::default(),
            relationships: relationships::Queues::default(),
            mailboxes: mailboxes::Queues::default(),
            inbox: inbox::Reads::default(),
            memberships: memberships::Reads::default(),
        }
    }
}

impl Databases {
    pub fn new(store: Store, map: Arc<PartitionMap>, registry: Arc<HealthRegistry>) -> Self {
        Self {
            store,
            index: Index::new(Arc::clone(&map)).into(),
            map: ArcSwap::new(map),
            missing: parking_lot::Mutex::default(),
            row_copies: parking_lot::Mutex::default(),
            need_map: Arc::default(),
            need_probe: Notify::new(),
            settled: Notify::new(),
            changes: CoalescingQueue::default(),
            changes_dropped: AtomicU64::new(0),
            pin_changes: CoalescingQueue::default(),
            permission_losses: CoalescingQueue::default(),
            erasures: CoalescingQueue::default(),
            attachment_arrivals: CoalescingQueue::default(),
            cancellations: CoalescingQueue::default(),
            removed_devices: CoalescingQueue::default(),
            mailbox_changes: CoalescingQueue::default(),
            owed_to_router: tokio::sync::watch::Sender::new(()),
            event_clock: crate::clock::SharedEventClock::default(),
            remote_storage: RemoteStorage::default(),
            pacer: Arc::default(),
            bulk_space: bulk_space::BulkSpace::default(),
            declared: Declared::default(),
            expected: map::expected::Expected::default(),
            agreement: agreement::Agreement::default(),
            held_data: std::sync::OnceLock::new(),
            known_identity: identity::Known::default(),
            floor: floor::Floor::default(),
            initial_layout: parking_lot::RwLock::default(),
            health: DatabaseHealth::new(Arc::clone(&registry)),
            registry,
            stats: StatsCache::default(),
            long_lists: Semaphore::new(rooms::LONG_LISTS_AT_ONCE),
            lists: inbox::ListCache::default(),
            summaries: ConversationCache::new(inbox::SUMMARY_CACHE_BYTES_MAX),
            caught_up: ConversationCache::new(undelivered::CAUGHT_UP_CACHE_BYTES_MAX),
            lost: ArcSwap::default(),
            memberships: memberships::Caches::default(),
            tenants: tenants::Tenants::new(false),
            expiry: expiry::ExpiryClocks::default(),
            queues: parking_lot::RwLock::default(),
        }
    }

    /// Returns the unrouted databases, for the steps of a repartition.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the current partition map.
    pub fn map(&self) -> Arc<PartitionMap> {
        self.map.load_full()
    }

    /// Replaces the guess from the configuration with the map from the fences or from other nodes.
    pub fn begin_with(&self, map: Arc<PartitionMap>) {
        self.map.store(map);
    }

    fn database(&self, name: &DatabaseName) -> Result<Database, Report> {
        // A database that is refused is not in the store.
        let report = |error: StoreError| self.error_at(name).unwrap_or_else(|| error.report());
        let database = self.store.database(name).map_err(report);
        database.inspect_err(|report| requests::note_error(name, report))
    }

    fn queues(&self, name: &DatabaseName) -> Arc<Queues> {
        if let Some(queues) = self.queues.read().get(name) {
            return Arc::clone(queues);
        }
        Arc::clone(self.queues.write().entry(name.clone()).or_default())
    }

    /// Returns the database that holds an ID, and the epoch of its range.
    fn place(&self, id: &[u8]) -> (DatabaseName, Epoch) {
        self.place_slot(tim_core::placement::slot(id))
    }

    pub fn place_slot(&self, slot: Slot) -> (DatabaseName, Epoch) {
        let map = self.map.load();
        let range = map.range_of(slot);
        (range.database.clone(), range.epoch)
    }

    /// Returns the error, if any, for which a conversation's database currently refuses messages.
    pub fn write_error_of(&self, conversation: &ConversationId) -> Option<Report> {
        if self.health.is_healthy() {
            return None;
        }
        let (database, _) = self.place(&conversation.0);
        let refusal = self.health.refuses_writes(&database, crate::clock::now());
        refusal.inspect(|report| requests::note_error(&database, report))
    }

    /// Returns whether the database that holds `id` is known to be down.
    pub fn is_down(&self, id: &[u8]) -> bool {
        !self.health.is_healthy() && self.health.refuses_reads(&self.place(id).0, crate::clock::now())
    }

    /// Returns the current error of a database, if any.
    pub fn error_at(&self, database: &DatabaseName) -> Option<Report> {
        self.health.at(database)
    }

    /// Records that a database cannot be opened.
    fn record_failure(&self, database: &DatabaseName, report: Report, evidence: Evidence) {
        self.health.record_failure(database, report, evidence);
    }

    /// Runs a call of the store. If it hangs, that counts against the current request.
    fn timed<'a, T, E, F: Future<Output = Result<T, E>>>(
        &'a self,
        database: &DatabaseName,
        operation: F,
    ) -> impl Future<Output = Result<T, E>> + use<'a, T, E, F> {
        let call = self.begin_call(database);
        futures::FutureExt::inspect(operation, |result| call.end(result.is_ok()))
    }

    /// Records an operation's outcome in the database's health. A refusal by a fence triggers a map refresh
    /// instead.
    fn note<T>(&self, database: &DatabaseName, result: &Result<T, StoreError>, wrote: bool) {
        requests::note_result(database, result.as_ref().err());
        match result {
            Ok(_) => self.health.answered(database, wrote),
            Err(StoreError::FenceRefused { .. }) => self.need_map.notify_one(),
            Err(StoreError::ServerChanged { .. }) => self.need_probe.notify_waiters(),
            Err(
                StoreError::RepairPending | StoreError::ReplayPending { .. } | StoreError::RewindUnconfirmed,
            ) => {}
            // It may have no file or no tables yet. Its manager reports what keeps it from opening.
            Err(_) if !self.is_open(database) => {}
            Err(error) => self.health.failed(database, error, wrote, crate::clock::now()),
        }
    }
}
