//! One node's handles to the cluster's databases. They are named, connect lazily and are cheap to clone.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, RwLock};

use sea_orm::{DatabaseBackend, DbErr, Statement, Value};
use tim_core::feature::FeatureGate;
use tim_core::feature::upgrade::StoredLevel;
use tim_core::id::{DatabaseName, Slot};
use tim_core::map::HomePlacement;
use tim_federation::Identity;
use tracing::Span;

use crate::sql::announce::Announce;
use crate::sql::arrivals::Arrivals;
use crate::sql::connection::{Connections, Limits};
use crate::sql::drain::DrainPosition;
use crate::sql::dsn::{Dsn, Engine};
use crate::sql::error::{DriverError, Fault, StoreError};
use crate::sql::fence::Fence;
use crate::sql::key_state::KeyState;
use crate::sql::keys::{RowKey, StorageKeys};
use crate::sql::latency::Latency;
use crate::sql::lookup::lateral_joins;
use crate::sql::queue::Queues;
use crate::sql::seal::{MAX_SEALED_BYTES, Place, Unsealable};
use crate::sql::state_cache::StateCache;
use crate::sql::statement::placeholders;
use crate::sql::timeline::{Seen, Timelines};
use crate::sql::topology::Topology;
use crate::sql::transaction::{Summary, count};
use crate::sql::usage::{ConnectionObserver, PoolSize};

/// The cached ranges of a database, as `[from, to)` in order. It is only a hint for which fence to take.
pub(crate) type Layout = Arc<Vec<(Slot, Slot)>>;

#[derive(Debug)]
pub struct StoreConfig {
    /// The cluster's ID. A database is bound to the first cluster that uses it.
    pub cluster: String,
    pub keys: StorageKeys,
}

/// All databases of the cluster. Cloning is cheap.
#[derive(Clone)]
pub struct Store {
    pub(crate) shared: Arc<Shared>,
    pub(crate) databases: Arc<RwLock<BTreeMap<DatabaseName, Database>>>,
}

pub(crate) struct Shared {
    pub(crate) cluster: String,
    pub(crate) keys: StorageKeys,
    pub(crate) announce: Announce,
    /// The hashes of the rules that may derive account IDs; empty for a store that creates no accounts.
    pub(crate) account_rules: Vec<RowKey>,
    /// The index of the cluster's rule. It is out of range while that is unknown.
    pub(crate) chosen_rule: AtomicUsize,
    features: FeatureGate,
    /// See [`crate::account_index::names::flag_changes`].
    pub(crate) flags_names: AtomicBool,
    /// The newest key generation that any database has shown as active.
    pub(crate) ticket_key: AtomicU32,
    pub(crate) skipped_entries: AtomicU64,
    state_cache: StateCache,
    pub(crate) created: tokio::time::Instant,
    pub(crate) timelines: Timelines,
    pub(crate) cached_batches: AtomicU64,
    pub(crate) topology: RwLock<Option<Arc<Topology>>>,
    pub(crate) federation: OnceLock<Arc<Identity>>,
    pub(crate) merge_edit: OnceLock<MergeEdit>,
    pub(crate) reaction_text: OnceLock<ReactionText>,
    pub(crate) find_mentions: OnceLock<FindMentions>,
    pub(crate) observer: OnceLock<Arc<dyn ConnectionObserver>>,
    pub(crate) protections: OnceLock<Protections>,
    /// See [`Store::loss_of`].
    losses: RwLock<BTreeMap<DatabaseName, StoreError>>,
    /// See [`crate::withdrawals::attach`].
    pub(crate) withdrawal_log: OnceLock<crate::sql::withdrawal::Attached>,
    /// See [`crate::withdrawals::close_rewound`].
    pub(crate) closes_rewound: AtomicBool,
}

/// Takes the numbers of the recorded settings. Returns those to record instead, or a list of those that the
/// configuration omits.
pub type Protections = Box<dyn Fn(&BTreeSet<u16>) -> Result<BTreeSet<u16>, String> + Send + Sync>;

/// Takes the body of a reaction, and returns its text unless it is encrypted.
pub(crate) type ReactionText = fn(&bytes::Bytes) -> Option<String>;

/// Takes the bodies of a message and of its edit, and returns the message's new body.
pub(crate) type MergeEdit = fn(&bytes::Bytes, &bytes::Bytes) -> Option<bytes::Bytes>;

/// Returns the accounts that a message or an edit mentions.
pub(crate) type FindMentions = fn(&tim_core::conversation::Entry) -> Option<tim_core::inbox::Mentioned>;

/// One database. Cloning is cheap.
///
/// # Errors
/// Every operation can fail with an error of the connection or the engine, such as
/// [`StoreError::Unreachable`], [`StoreError::Timeout`] or [`StoreError::Contention`]. The documentation of a
/// method lists only its other errors.
///
/// An operation that takes one [`Epoch`](tim_core::id::Epoch) fails with [`StoreError::FenceRefused`] if the
/// fence of its range refuses it. One that returns [`Admitted`](crate::Admitted) items reports a refusal per
/// item instead.
///
/// A failed transaction has changed nothing, except after [`StoreError::CommitInDoubt`], when it may have
/// committed. An operation that is documented as safe to repeat can then be called again. For the others,
/// read the state first.
#[derive(Clone)]
pub struct Database {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    name: DatabaseName,
    pub(crate) dsn: Dsn,
    pub(crate) connections: Connections,
    pub(crate) limits: Limits,
    pub(crate) queues: Queues,
    pub(crate) latency: Latency,
    pub(crate) drain: Mutex<DrainPosition>,
    pub(crate) arrivals: tokio::sync::Mutex<Arrivals>,
    pub(crate) large_reads: Arc<tokio::sync::Semaphore>,
    /// Held during a repartition's vacuum, which has a connection outside the pool.
    pub(crate) vacuum: tokio::sync::Mutex<()>,
    pub(crate) shared: Arc<Shared>,
    layout: RwLock<Layout>,
    /// The fences as last seen.
    pub(crate) fences: Mutex<Vec<Fence>>,
    pub(crate) level: RwLock<Option<StoredLevel>>,
    pub(crate) key_state: RwLock<Option<KeyState>>,
    /// For each kind of rare rows, whether the last probe found none.
    pub(crate) lacks: [AtomicBool; 3],
    pub(crate) timeline: Arc<Seen>,
    /// See [`crate::migration::unchecked`].
    pub(crate) is_unchecked: AtomicBool,
    /// Whether [`crate::migration::prepare`] has succeeded on this handle.
    pub(crate) is_prepared: AtomicBool,
    /// Whether it was prepared before the cluster's account rule was known, and has not recorded that yet.
    pub(crate) awaits_rule: AtomicBool,
    /// The active key generation as last seen. Each transaction reads it again.
    pub(crate) active_key: AtomicU32,
    /// How often a value named a key that is not loaded.
    pub(crate) unknown_keys: AtomicU64,
    full_disks: AtomicU64,
    /// The latest conversation that was found damaged, and when.
    pub(crate) latest_damage: Mutex<Option<(tokio::time::Instant, tim_catalogue::Report)>>,
    statements: Arc<AtomicU64>,
    rows: AtomicU64,
    #[cfg(feature = "explain")]
    plans: crate::sql::explain::Plans,
    #[cfg(feature = "planted-bugs")]
    pub(crate) planted: OnceLock<crate::sql::planted::PlantedBug>,
}

impl fmt::Debug for Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Store")
            .field("databases", &self.databases())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "Database({} at {})",
            self.inner.name,
            self.inner.dsn.shown()
        )
    }
}

impl Store {
    /// Creates a store without connecting.
    #[must_use]
    pub fn new(config: StoreConfig) -> Self {
        Self::announcing(config, Announce::default())
    }

    /// Like [`Self::new`], and the writes that `announce` selects add events to the outbox.
    #[must_use]
    pub fn announcing(config: StoreConfig, announce: Announce) -> Self {
        Self::with_accounts(config, announce, &[])
    }

    /// Like [`Self::announcing`], for a store that creates accounts. It refuses a database whose account IDs
    /// derive from none of `rules`. The stored data selects one, and the first is that of data without a
    /// record. Even an only rule is unknown until then, because it may be a mistake that must change nothing.
    #[must_use]
    pub fn with_accounts(config: StoreConfig, announce: Announce, rules: &[Vec<u8>]) -> Self {
        let account_rules = rules.iter().map(|rule| config.keys.account_rule(rule)).collect();
        let shared = Shared {
            cluster: config.cluster,
            keys: config.keys,
            announce,
            account_rules,
            chosen_rule: AtomicUsize::new(usize::MAX),
            features: FeatureGate::default(),
            flags_names: AtomicBool::new(false),
            ticket_key: AtomicU32::new(1),
            skipped_entries: AtomicU64::default(),
            state_cache: StateCache::default(),
            created: tokio::time::Instant::now(),
            timelines: Timelines::default(),
            cached_batches: AtomicU64::default(),
            topology: RwLock::default(),
            federation: OnceLock::new(),
            merge_edit: OnceLock::new(),
            reaction_text: OnceLock::new(),
            find_mentions: OnceLock::new(),
            observer: OnceLock::new(),
            protections: OnceLock::new(),
            losses: RwLock::default(),
            withdrawal_log: OnceLock::new(),
            closes_rewound: AtomicBool::new(false),
        };
        Self {
            shared: Arc::new(shared),
            databases: Arc::default(),
        }
    }

    /// Returns the highest feature level that any of the databases has shown as active.
    #[must_use]
    pub fn features(&self) -> &FeatureGate {
        &self.shared.features
    }

    /// Reports all later requests for a connection. Only the first call has an effect.
    pub fn observe_connections(&self, observer: Arc<dyn ConnectionObserver>) {
        let _ = self.shared.observer.set(observer);
    }

    /// Returns how often a read has skipped an entry that a newer version wrote.
    #[must_use]
    pub fn skipped_entries(&self) -> u64 {
        self.shared.skipped_entries.load(Ordering::Relaxed)
    }

    /// Returns how often a commit has stored a conversation's messages without reading the conversation.
    #[must_use]
    pub fn cached_batches(&self) -> u64 {
        self.shared.cached_batches.load(Ordering::Relaxed)
    }

    /// Calls [`Self::add`] with the default limits for each database.
    ///
    /// Must be called inside a tokio runtime, on which the pools live.
    ///
    /// # Errors
    /// [`StoreError::BadDsn`] for the first DSN that cannot be used; those before it are added.
    pub fn configure<N: AsRef<str>>(
        &self,
        databases: impl IntoIterator<Item = (DatabaseName, N)>,
    ) -> Result<(), StoreError> {
        for (name, dsn) in databases {
            self.add(name, dsn.as_ref(), Limits::default())?;
        }
        Ok(())
    }

    /// Adds a database, or replaces its DSN. Existing handles keep the old one. It does not connect; see
    /// [`crate::migration::prepare`].
    ///
    /// # Errors
    /// [`StoreError::BadDsn`].
    pub fn add(&self, name: DatabaseName, dsn: &str, limits: Limits) -> Result<Database, StoreError> {
        let database = self.detached(name, dsn, limits)?;
        self.insert(database.clone());
        Ok(database)
    }

    /// Creates a handle that [`Self::database`] does not return until it is passed to [`Self::insert`].
    ///
    /// # Errors
    /// [`StoreError::BadDsn`].
    pub fn detached(&self, name: DatabaseName, dsn: &str, limits: Limits) -> Result<Database, StoreError> {
        let dsn: Dsn = dsn.parse().map_err(|source| StoreError::BadDsn {
            database: name.clone(),
            source,
        })?;
        Ok(Database::new(name, dsn, limits, self.shared.clone()))
    }

    /// Adds a database, or replaces the one of the same name.
    pub fn insert(&self, database: Database) {
        if let Ok(mut databases) = self.databases.write() {
            databases.insert(database.name().clone(), database);
        }
    }

    /// Removes a database. Existing handles keep working.
    pub fn remove(&self, name: &DatabaseName) {
        if let Ok(mut databases) = self.databases.write() {
            databases.remove(name);
        }
    }

    /// Returns a database by its name.
    ///
    /// # Errors
    /// [`StoreError::UnknownDatabase`] if none of that name was added, or the [loss](Self::loss_of) of one
    /// that was removed.
    pub fn database(&self, name: &DatabaseName) -> Result<Database, StoreError> {
        self.databases
            .read()
            .ok()
            .and_then(|databases| databases.get(name).cloned())
            .ok_or_else(|| {
                self.loss_of(name).unwrap_or_else(|| StoreError::UnknownDatabase {
                    database: name.clone(),
                })
            })
    }

    /// Records why a database is unusable, or that it is not. It is *lost* if that is [`StoreError::Empty`].
    pub fn note_loss(&self, name: &DatabaseName, error: Option<&StoreError>) {
        if let Ok(mut losses) = self.shared.losses.write() {
            match error {
                Some(error @ StoreError::Empty { .. }) => losses.insert(name.clone(), error.clone()),
                _ => losses.remove(name),
            };
        }
    }

    /// Returns the error of a lost database.
    #[must_use]
    pub fn loss_of(&self, name: &DatabaseName) -> Option<StoreError> {
        self.shared.losses.read().ok()?.get(name).cloned()
    }

    pub(crate) fn has_losses(&self) -> bool {
        self.shared.losses.read().is_ok_and(|losses| !losses.is_empty())
    }

    /// Returns the names of all databases, sorted.
    #[must_use]
    pub fn databases(&self) -> Vec<DatabaseName> {
        self.databases
            .read()
            .map(|databases| databases.keys().cloned().collect())
            .unwrap_or_default()
    }

    /// Closes every connection, which checkpoints SQLite files.
    pub async fn close(&self) {
        let databases: Vec<Database> = self
            .databases
            .read()
            .map(|databases| databases.values().cloned().collect())
            .unwrap_or_default();
        for database in databases {
            database.close().await;
        }
    }
}

impl Database {
    fn new(name: DatabaseName, dsn: Dsn, limits: Limits, shared: Arc<Shared>) -> Self {
        let timeline = shared.timelines.of(&name);
        let connections = Connections::new(&dsn.target, limits, timeline.lineage(dsn.engine()));
        Self {
            inner: Arc::new(Inner {
                queues: Queues::new(&connections),
                latency: Latency::default(),
                drain: Mutex::default(),
                arrivals: tokio::sync::Mutex::default(),
                large_reads: Arc::new(tokio::sync::Semaphore::new(super::large_reads::PERMITS)),
                vacuum: tokio::sync::Mutex::default(),
                timeline,
                connections,
                limits,
                name,
                dsn,
                shared,
                layout: RwLock::default(),
                fences: Mutex::default(),
                level: RwLock::default(),
                key_state: RwLock::default(),
                lacks: Default::default(),
                is_unchecked: AtomicBool::new(false),
                is_prepared: AtomicBool::new(false),
                awaits_rule: AtomicBool::new(false),
                active_key: AtomicU32::new(1),
                unknown_keys: AtomicU64::default(),
                full_disks: AtomicU64::default(),
                latest_damage: Mutex::default(),
                statements: Arc::default(),
                rows: AtomicU64::default(),
                #[cfg(feature = "explain")]
                plans: crate::sql::explain::Plans::default(),
                #[cfg(feature = "planted-bugs")]
                planted: OnceLock::new(),
            }),
        }
    }

    /// Returns a handle with two connections of its own, for long transactions that must not occupy the pool.
    pub(crate) fn with_own_connections(&self) -> Self {
        self.with_statement_timeout(self.inner.limits.statement)
    }

    /// [`Self::with_own_connections`] with another timeout.
    pub(crate) fn with_statement_timeout(&self, statement: std::time::Duration) -> Self {
        let inner = &self.inner;
        let limits = Limits {
            connections: 2,
            statement,
            ..inner.limits
        };
        Self::new(
            inner.name.clone(),
            inner.dsn.clone(),
            limits,
            inner.shared.clone(),
        )
    }

    /// Returns the name in the configuration.
    #[must_use]
    pub fn name(&self) -> &DatabaseName {
        &self.inner.name
    }

    #[must_use]
    pub fn engine(&self) -> Engine {
        self.inner.dsn.engine()
    }

    /// Returns whether its DSN accepts a remote server without a certificate for the host's name.
    #[must_use]
    pub fn is_unverified(&self) -> bool {
        self.inner.dsn.is_unverified()
    }

    /// Returns the database's location, without any secret.
    #[must_use]
    pub fn place(&self) -> &str {
        self.inner.dsn.place()
    }

    /// Returns the host of [`Self::place`] that is in use, or the file.
    #[must_use]
    pub fn host(&self) -> &str {
        match &self.inner.connections {
            Connections::Server(pool) => pool.host(),
            Connections::Sqlite(_) => self.place(),
        }
    }

    /// Returns how homes are placed for its ranges. A SQLite file has one writer, and so one home.
    #[must_use]
    pub fn home_placement(&self) -> HomePlacement {
        match self.engine() {
            Engine::Sqlite => HomePlacement::PerDatabase,
            Engine::Postgres | Engine::MySql => HomePlacement::PerConversation,
        }
    }

    /// Returns the number of statements sent since it was opened. Tests use it to measure the cost of a
    /// batch.
    #[must_use]
    pub fn statements_sent(&self) -> u64 {
        self.inner.statements.load(Ordering::Relaxed)
    }

    /// Returns the number of rows that queries have returned. Tests use it to find reads that are discarded.
    #[must_use]
    pub fn rows_received(&self) -> u64 {
        self.inner.rows.load(Ordering::Relaxed)
    }

    #[must_use]
    pub fn pool_size(&self) -> PoolSize {
        match &self.inner.connections {
            Connections::Sqlite(pools) => pools.size(),
            Connections::Server(pool) => pool.size(),
        }
    }

    /// Returns the latest periods in which no connection to the server could be opened.
    pub fn outages(&self) -> Vec<std::ops::Range<tokio::time::Instant>> {
        match &self.inner.connections {
            Connections::Sqlite(_) => Vec::new(),
            Connections::Server(pool) => pool.outages(),
        }
    }

    /// Lowers the maximum size of a server's pool below [`Limits::connections`], or restores it.
    pub fn limit_connections(&self, most: u32) {
        if let Connections::Server(pool) = &self.inner.connections {
            pool.limit(most);
            self.inner.queues.resize(self.inner.connections.readers_max());
        }
    }

    /// Gives up some connections to a server that has run out of them. [`Self::limit_connections`] restores
    /// them after a minute.
    pub fn shrink_pool(&self) {
        if let Connections::Server(pool) = &self.inner.connections {
            pool.shrink();
            self.inner.queues.resize(self.inner.connections.readers_max());
        }
    }

    /// Replaces the connections to a server, so that all lead to where the DSN leads now.
    pub fn reconnect(&self) {
        if self.engine() != Engine::Sqlite {
            self.inner.connections.retire();
        }
    }

    /// Closes every connection.
    pub async fn close(&self) {
        self.inner.connections.close().await;
    }

    /// Encrypts a value for its cell.
    pub(crate) fn seal(&self, place: Place<'_>, plain: &[u8]) -> Result<Vec<u8>, StoreError> {
        let database = || self.name().clone();
        let table = place.table.name;
        if plain.len() > MAX_SEALED_BYTES {
            let bytes = plain.len();
            let limit = MAX_SEALED_BYTES;
            return Err(StoreError::TooLarge {
                database: database(),
                table,
                bytes,
                limit,
            });
        }
        let generation = self.inner.active_key.load(Ordering::Relaxed);
        self.keys()
            .seal
            .seal(generation, self.features().level(), place, plain)
            .map_err(|error| StoreError::DamagedRow {
                database: database(),
                table,
                reason: error.reason(),
            })
    }

    /// Decrypts the value of a cell.
    pub(crate) fn open_sealed(&self, place: Place<'_>, sealed: Vec<u8>) -> Result<Vec<u8>, StoreError> {
        self.keys().seal.open(place, sealed).map_err(|error| match error {
            Unsealable::TooNew(level) => StoreError::RowTooNew {
                database: self.name().clone(),
                table: place.table.name,
                property: "feature level",
                value: level.into(),
            },
            Unsealable::Key => {
                self.inner.unknown_keys.fetch_add(1, Ordering::Relaxed);
                self.corrupt(place.table, error.reason())
            }
            _ => self.corrupt(place.table, error.reason()),
        })
    }

    /// Only PostgreSQL commits from the cache, and only without other data centres, whose events need more
    /// state.
    pub(crate) fn state_cache(&self) -> Option<&StateCache> {
        let is_used = self.engine() == Engine::Postgres && self.topology().is_none();
        is_used.then_some(&self.inner.shared.state_cache)
    }

    pub(crate) fn features(&self) -> &FeatureGate {
        &self.inner.shared.features
    }

    pub(crate) fn keys(&self) -> &StorageKeys {
        &self.inner.shared.keys
    }

    pub(crate) fn backend(&self) -> DatabaseBackend {
        match self.engine() {
            Engine::Sqlite => DatabaseBackend::Sqlite,
            Engine::Postgres => DatabaseBackend::Postgres,
            Engine::MySql => DatabaseBackend::MySql,
        }
    }

    pub(crate) fn layout(&self) -> Layout {
        self.inner
            .layout
            .read()
            .map(|layout| layout.clone())
            .unwrap_or_default()
    }

    pub(crate) fn set_layout(&self, layout: Vec<(Slot, Slot)>) -> Layout {
        let layout = Arc::new(layout);
        if let Ok(mut known) = self.inner.layout.write() {
            *known = layout.clone();
        }
        layout
    }

    #[cfg(feature = "explain")]
    pub(crate) fn plans(&self) -> &crate::sql::explain::Plans {
        &self.inner.plans
    }

    /// Builds a statement with the engine's placeholders.
    pub(crate) fn statement(&self, text: &str, values: Vec<Value>) -> Statement {
        let text = match self.engine() {
            Engine::Postgres => placeholders(Engine::Postgres, &lateral_joins(text)),
            engine => placeholders(engine, text),
        };
        Statement::from_sql_and_values(self.backend(), text, values)
    }

    pub(crate) fn count_statement(&self) {
        count(&self.inner.statements);
    }

    pub(crate) fn count_statements(&self, statements: usize) {
        self.inner
            .statements
            .fetch_add(statements as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_rows(&self, rows: usize) {
        self.inner.rows.fetch_add(rows as u64, Ordering::Relaxed);
    }

    /// Returns the span of one statement, named by the OpenTelemetry conventions. It never includes values.
    pub(crate) fn statement_span(&self, summary: Summary) -> Span {
        tracing::debug_span!(
            "statement",
            otel.name = format_args!(
                "{}{}{}",
                summary.operation,
                if summary.table.is_empty() { "" } else { " " },
                summary.table
            ),
            otel.kind = "client",
            db.system.name = self.engine().system_name(),
            db.namespace = self.name().as_str(),
            db.operation.name = summary.operation,
            db.collection.name = summary.table,
        )
    }

    /// [`Self::driver_error`] for an error of SQLite or of reading a row.
    pub(crate) fn error(&self, error: DbErr) -> StoreError {
        self.driver_error(error.into())
    }

    /// Returns how many statements of this handle have failed for lack of space.
    #[must_use]
    pub fn full_disks(&self) -> u64 {
        self.inner.full_disks.load(Ordering::Relaxed)
    }

    /// Converts a driver's error that occurred before the commit.
    pub(crate) fn driver_error(&self, reason: DriverError) -> StoreError {
        let database = self.name().clone();
        let place = self.place().to_owned();
        match reason.fault {
            Fault::Contention => StoreError::Contention {
                database,
                attempts: 1,
            },
            Fault::Connection
            | Fault::Closed
            | Fault::ConnectTimeout
            | Fault::Refused
            | Fault::Tls
            | Fault::Crowded => StoreError::Unreachable {
                database,
                place,
                reason,
            },
            Fault::Timeout => StoreError::Timeout { database, reason },
            Fault::Denied => StoreError::AccessDenied {
                database,
                place,
                reason,
            },
            Fault::ReadOnly | Fault::ReadOnlyMode => StoreError::ReadOnly {
                database,
                place,
                reason,
            },
            Fault::Superseded => StoreError::ServersDiffer {
                database,
                reason: reason.to_string(),
            },
            Fault::Stalled => StoreError::CommitStalled { database, reason },
            Fault::Unsupported | Fault::NoNamedLocks => StoreError::UnsupportedServer {
                database,
                place,
                reason,
            },
            Fault::Full => {
                count(&self.inner.full_disks);
                StoreError::DiskFull { database, place }
            }
            Fault::Other => StoreError::Engine { database, reason },
        }
    }

    /// Converts a driver's error during the commit. A server that responds has rolled back; a broken
    /// connection leaves the outcome unknown.
    pub(crate) fn commit_error(&self, reason: DriverError) -> StoreError {
        match reason.fault {
            Fault::Contention | Fault::Full | Fault::Denied | Fault::Stalled => self.driver_error(reason),
            // The file is reachable, so nothing was committed: SQLite rejected one of the deferred writes
            // that are sent with the commit.
            Fault::Other if self.engine() == Engine::Sqlite => self.driver_error(reason),
            _ if reason.is_rejection() => self.driver_error(reason),
            _ => StoreError::CommitInDoubt {
                database: self.name().clone(),
                reason,
            },
        }
    }
}
