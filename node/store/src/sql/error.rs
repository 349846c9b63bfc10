//! The store's errors, and how a caller may react to each.

mod driver;

use tim_catalogue::{Cause, Report, protocol, repartition, storage};
use tim_core::feature::FeatureLevel;
use tim_core::id::{DatabaseName, Slot, Term};

use crate::sql::dsn::BadDsn;
use crate::sql::seal::Unsealable;
use tim_core::conversation::FenceRefusal;

pub use driver::DriverError;
pub(crate) use driver::Fault;

/// Whether a failed operation may have changed the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Changed {
    No,
    /// The outcome is unknown until the caller reads the database.
    Perhaps,
}

/// When a retry of the same call may succeed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// After a short backoff.
    Soon,
    /// After the caller has adopted a newer map or term.
    AfterRefresh,
    /// After an administrator has fixed the cause.
    AfterRemedy,
}

/// A failed database operation.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// The DSN is invalid. Nothing changed; needs action.
    #[error("database {database}: {source}")]
    BadDsn {
        database: DatabaseName,
        #[source]
        source: BadDsn,
    },
    /// No database of that name was opened. Nothing changed; retry with a newer map or configuration.
    #[error("database {database} is not configured")]
    UnknownDatabase { database: DatabaseName },
    /// The database is unreachable, or the connection broke before the commit. Nothing changed; retry.
    #[error("database {database} ({place}) {}: {reason}", .reason.predicate())]
    Unreachable {
        database: DatabaseName,
        /// Host and port, or the file.
        place: String,
        reason: DriverError,
    },
    /// The operation timed out. Nothing changed; retry.
    #[error("database {database} timed out: {reason}")]
    Timeout {
        database: DatabaseName,
        reason: DriverError,
    },
    /// Other writers kept the rows or the file busy in every attempt. Nothing changed; retry.
    #[error("database {database} is busy: {attempts} attempts conflicted with other writers")]
    Contention { database: DatabaseName, attempts: u32 },
    /// A client's query has waited too long for its share of the connections or of the memory. Nothing
    /// changed; retry.
    #[error("database {database} has too many queries waiting on this node")]
    Overloaded { database: DatabaseName },
    /// The connection broke during the commit, which may have succeeded. Read the state before reporting an
    /// outcome.
    #[error("database {database}: the outcome of a commit is unknown: {reason}")]
    CommitInDoubt {
        database: DatabaseName,
        reason: DriverError,
    },
    /// An earlier commit is still waiting on the server, usually for a synchronous standby. Nothing changed;
    /// retry.
    #[error("database {database}: {reason}")]
    CommitStalled {
        database: DatabaseName,
        /// The event that the commit waits for.
        reason: DriverError,
    },
    /// The server speaks the protocol of a supported engine, but has other semantics. Nothing changed; needs
    /// action.
    #[error("database {database} ({place}) is not supported: {reason}")]
    UnsupportedServer {
        database: DatabaseName,
        /// Host and port.
        place: String,
        /// The product and what it lacks.
        reason: DriverError,
    },
    /// The login was refused, or the user lacks a privilege. Nothing changed; retry once it is granted.
    #[error("database {database} ({place}) denied access: {reason}")]
    AccessDenied {
        database: DatabaseName,
        /// Host and port, or the file.
        place: String,
        reason: DriverError,
    },
    /// The server is a standby or in read-only mode. Nothing changed; the pool looks for a writable one;
    /// retry.
    #[error("database {database} ({place}) does not accept writes: {reason}")]
    ReadOnly {
        database: DatabaseName,
        /// Host and port.
        place: String,
        reason: DriverError,
    },
    /// The database has no space left. Nothing changed; reads still work.
    #[error("database {database} ({place}): no space left")]
    DiskFull {
        database: DatabaseName,
        /// Host and port, or the file.
        place: String,
    },
    /// The database is bound to another cluster. Nothing changed; needs action.
    #[error("database {database} belongs to cluster {bound_to}, this is cluster {cluster}")]
    ForeignCluster {
        database: DatabaseName,
        /// The cluster ID in the database.
        bound_to: String,
        /// This node's cluster ID.
        cluster: String,
    },
    /// The database is bound to this cluster under another name. Nothing changed.
    #[error("{database}'s DSN leads to {bound_to}'s data")]
    ForeignName {
        /// The name it was opened under.
        database: DatabaseName,
        /// The name in the database.
        bound_to: String,
    },
    /// A restore is writing to the database, or was interrupted. Nothing changed; a restore must complete
    /// first.
    #[error("database {database} holds an unfinished restore")]
    RestoreUnfinished { database: DatabaseName },
    /// The database is on another server, or lacks commits. Nothing changed; retry once a node has settled
    /// its timeline.
    #[error("database {database} has failed over or was restored")]
    ServerChanged { database: DatabaseName },
    /// The operation must wait for the repair after a rewind. Nothing changed; retry.
    #[error("the cluster is being repaired after a database went back in time")]
    RepairPending,
    /// The database is closed until the withdrawal log has been replayed. Nothing changed; retry.
    #[error(
        "database {database} went back in time, and admits no client until the withdrawal log is replayed"
    )]
    ReplayPending { database: DatabaseName },
    /// The operation would make a loss final that may still be undone. Nothing changed; retry once it is
    /// confirmed.
    #[error("a database went back in time, and the loss has not been confirmed")]
    RewindUnconfirmed,
    /// The database lacks the data that it should hold. Nothing changed; retry once the DSN is corrected or
    /// the data is loaded.
    #[error("database {database} ({place}) {found}")]
    Empty {
        database: DatabaseName,
        /// Host and port, or the file.
        place: String,
        /// What it lacks, as the predicate of a sentence.
        found: String,
    },
    /// No database has data, but the cluster has held some. Nothing changed; retry once it is restored, or
    /// the record is removed.
    #[error("database {database} is empty, but {record} records that this cluster has held data")]
    HeldData {
        database: DatabaseName,
        /// Where the record is.
        record: String,
    },
    /// New journal rows would get IDs below the stored ones. Nothing changed; retry once the role may advance
    /// the sequence.
    #[error(
        "database {database}: the sequence tim_journal_id_seq is behind its table, and this role may not advance it"
    )]
    SequenceBehind { database: DatabaseName },
    /// The DSN leads to another server than the cluster uses. Nothing changed; retry.
    #[error("database {database}: {reason}")]
    ServersDiffer {
        database: DatabaseName,
        /// Names the hosts.
        reason: String,
    },
    /// The schema needs a newer node. Nothing changed; needs an upgrade.
    #[error("database {database} requires schema version {needed} or newer; this node supports {known}")]
    SchemaTooNew {
        database: DatabaseName,
        /// The lowest version that may use it.
        needed: i64,
        /// The version of this node.
        known: i64,
    },
    /// The cluster's feature level needs a newer node. Nothing changed.
    #[error(
        "database {database} requires feature level {required}; this node supports {}",
        FeatureLevel::SUPPORTED
    )]
    LevelTooHigh {
        database: DatabaseName,
        /// The lowest level that may use it.
        required: FeatureLevel,
    },
    /// The database must be raised to the floor, which would lock out a running node. Nothing changed.
    #[error(
        "database {database} must be raised to feature level {}, but {reason}",
        FeatureLevel::FLOOR
    )]
    OlderNodeRuns { database: DatabaseName, reason: String },
    /// A row was written by a newer version. Nothing changed.
    #[error("database {database}: a row in {table} has {property} {value}, which this version cannot read")]
    RowTooNew {
        database: DatabaseName,
        table: &'static str,
        /// What is unknown: the feature level or the entry kind.
        property: &'static str,
        /// Its number.
        value: i16,
    },
    /// The database was encrypted with another storage key. Nothing changed; needs action.
    #[error("database {database} is encrypted with a different storage key")]
    WrongStorageKey { database: DatabaseName },
    /// The database was rotated to a key that this node's ring lacks. Nothing changed; retry once the ring
    /// has it.
    #[error(
        "database {database} requires storage key {generation}, which is not on line {generation} of this node's key file"
    )]
    StorageKeyMissing {
        database: DatabaseName,
        /// The key's position in the ring, from 1.
        generation: u32,
    },
    /// Rows may have a key that this node has retired. Nothing changed; needs action.
    #[error(
        "database {database} still uses storage key {generation}; set trust.retired_storage_keys below {generation} until its rotation is complete"
    )]
    StorageKeyRetired {
        database: DatabaseName,
        /// The key's position in the ring, from 1.
        generation: u32,
    },
    /// The stored account IDs derive from another rule than this node's. Nothing changed; needs action.
    #[error(
        "the account IDs in database {database} were created with different settings: accounts.ids, salt, seed or mask_seed was changed"
    )]
    OtherAccountIds { database: DatabaseName },
    /// The configuration omits a recorded setting. Nothing changed; needs action.
    #[error("the configuration omits {omitted}, which database {database} has recorded")]
    ProtectionOmitted { database: DatabaseName, omitted: String },
    /// A row cannot be decrypted or decoded: it is damaged, or was copied from another row. Nothing changed.
    #[error("database {database}: corrupt row in {table} ({reason})")]
    DamagedRow {
        database: DatabaseName,
        /// The table, never a key or a value.
        table: &'static str,
        reason: &'static str,
    },
    /// A value exceeds the store's size limit. Nothing changed; retrying does not help.
    #[error("database {database}: a row of {bytes} bytes in {table} exceeds the limit of {limit}")]
    TooLarge {
        database: DatabaseName,
        table: &'static str,
        bytes: usize,
        limit: usize,
    },
    /// A page of history would have to pass over too many messages for other members. Nothing changed; needs
    /// a smaller page.
    #[error("database {database}: a page of history has passed over {limit} messages for other members")]
    TooManyWithheld { database: DatabaseName, limit: usize },
    /// A fence refused the operation: the caller's epoch is stale, or the range is closing or has moved.
    /// Nothing changed; retry with a newer map.
    #[error("database {database}: the fence rejected access to slot {slot}")]
    FenceRefused {
        database: DatabaseName,
        /// A slot that was refused.
        slot: Slot,
        refused: FenceRefusal,
    },
    /// A step of a repartition came from a coordinator that has been replaced. Nothing changed.
    #[error("database {database} is at term {seen} and rejected a step with stale term {term}")]
    StaleTerm {
        database: DatabaseName,
        /// The highest term seen.
        seen: Term,
        /// The term of the step.
        term: Term,
    },
    /// A step of a repartition does not match the state of the fence. Nothing changed; read the fences before
    /// retrying.
    #[error("database {database}: {reason}")]
    StepRefused {
        database: DatabaseName,
        /// The condition that failed.
        reason: &'static str,
    },
    /// A database holds something that this version cannot move. Nothing changed; needs action.
    #[error("database {database} has {found}, which this node does not know")]
    UnknownSchema {
        database: DatabaseName,
        /// The migration, table, column or record.
        found: String,
    },
    /// The source of a repartition is behind its target in a backfill. Nothing changed; retry when it is
    /// complete.
    #[error("backfill {migration} is not complete on database {database}")]
    BackfillPending {
        /// The source database.
        database: DatabaseName,
        /// The name of the backfill.
        migration: String,
    },
    /// The target of a repartition has foreign data in the range. Nothing changed; needs action.
    #[error("database {database} already has {found} in the range")]
    TargetNotEmpty {
        /// The target.
        database: DatabaseName,
        /// The fence, or the table that has rows.
        found: String,
    },
    /// A repartition cannot decode or decrypt a row. Nothing changed; the row must be repaired.
    #[error("database {database}: corrupt row in {table} ({reason}) at {key}")]
    CorruptRow {
        database: DatabaseName,
        table: &'static str,
        /// The primary key, which holds only numbers and keyed hashes.
        key: String,
        reason: &'static str,
    },
    /// A copy from or to a table could lack rows. Nothing changed; retry, which may need the remedy of its
    /// cause.
    #[error("database {database}: table {table} {problem}")]
    UnsafeTable {
        cause: &'static Cause,
        database: DatabaseName,
        table: String,
        /// The predicate of a sentence.
        problem: &'static str,
    },
    /// The server does not flush its commits. Nothing changed; retry after its settings have.
    #[error("database {database} can lose commits in a crash: {settings}")]
    Unflushed {
        database: DatabaseName,
        /// The settings at fault, with their values.
        settings: String,
    },
    /// A database error that has its own code and remedy when it interrupts a repartition.
    #[error("{error}")]
    StepFailed {
        /// The catalogue entry for the repartition.
        cause: &'static Cause,
        /// The database error, which decides whether to retry.
        error: Box<StoreError>,
    },
    /// Any other error of the engine. Nothing changed, because the transaction was rolled back.
    #[error("database {database} rejected a statement: {reason}")]
    Engine {
        database: DatabaseName,
        reason: DriverError,
    },
}

impl StoreError {
    /// Returns whether this process has closed the pool, which says nothing about the database.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        matches!(self, Self::Unreachable { reason, .. } if reason.fault == Fault::Closed)
    }

    /// Returns whether the server that the cluster uses rejects writes, but still serves reads.
    #[must_use]
    pub fn is_read_only_mode(&self) -> bool {
        matches!(self, Self::ReadOnly { reason, .. } if reason.fault == Fault::ReadOnlyMode)
    }

    /// Returns whether the database may have been changed.
    #[must_use]
    pub fn changed(&self) -> Changed {
        match self {
            Self::CommitInDoubt { .. } => Changed::Perhaps,
            Self::StepFailed { error, .. } => error.changed(),
            _ => Changed::No,
        }
    }

    /// Returns whether a row is damaged beyond recovery. One with an unknown key or level may be readable
    /// later.
    pub(crate) fn is_permanent_damage(&self) -> bool {
        matches!(self, Self::DamagedRow { reason, .. } if *reason != Unsealable::Key.reason())
    }

    /// Returns when the same call may succeed.
    #[must_use]
    pub fn retry(&self) -> Retry {
        match self {
            Self::Unreachable { .. }
            | Self::Timeout { .. }
            | Self::Contention { .. }
            | Self::Overloaded { .. }
            | Self::CommitInDoubt { .. }
            | Self::CommitStalled { .. }
            | Self::AccessDenied { .. }
            | Self::ReadOnly { .. }
            | Self::DiskFull { .. }
            | Self::ServerChanged { .. }
            | Self::RepairPending
            | Self::ReplayPending { .. }
            | Self::RewindUnconfirmed
            | Self::Empty { .. }
            | Self::HeldData { .. }
            | Self::ServersDiffer { .. }
            | Self::SequenceBehind { .. }
            | Self::UnsafeTable { .. }
            | Self::Unflushed { .. }
            | Self::Engine { .. } => Retry::Soon,
            Self::UnknownDatabase { .. }
            | Self::FenceRefused { .. }
            | Self::StaleTerm { .. }
            | Self::StepRefused { .. } => Retry::AfterRefresh,
            Self::BadDsn { .. }
            | Self::UnsupportedServer { .. }
            | Self::ForeignCluster { .. }
            | Self::ForeignName { .. }
            | Self::RestoreUnfinished { .. }
            | Self::SchemaTooNew { .. }
            | Self::LevelTooHigh { .. }
            | Self::OlderNodeRuns { .. }
            | Self::RowTooNew { .. }
            | Self::WrongStorageKey { .. }
            | Self::StorageKeyMissing { .. }
            | Self::StorageKeyRetired { .. }
            | Self::OtherAccountIds { .. }
            | Self::ProtectionOmitted { .. }
            | Self::TooLarge { .. }
            | Self::TooManyWithheld { .. }
            | Self::UnknownSchema { .. }
            | Self::BackfillPending { .. }
            | Self::TargetNotEmpty { .. }
            | Self::CorruptRow { .. }
            | Self::DamagedRow { .. } => Retry::AfterRemedy,
            Self::StepFailed { error, .. } => error.retry(),
        }
    }

    /// Returns the entry in the error catalogue.
    #[must_use]
    pub fn cause(&self) -> &'static Cause {
        match self {
            Self::BadDsn {
                source: BadDsn::UnknownScheme { .. },
                ..
            } => &storage::UNKNOWN_SCHEME,
            Self::BadDsn { .. } => &storage::MALFORMED_DSN,
            Self::UnknownDatabase { .. } => &storage::UNKNOWN_DATABASE,
            Self::Unreachable { reason, .. } if reason.fault == Fault::Crowded => &storage::CONNECTION_LIMIT,
            Self::Unreachable { .. } => &storage::UNREACHABLE,
            Self::Timeout { .. } | Self::Contention { .. } | Self::Overloaded { .. } => &storage::TIMEOUT,
            Self::CommitInDoubt { .. } => &storage::COMMIT_IN_DOUBT,
            Self::CommitStalled { .. } => &storage::COMMIT_STALLED,
            Self::UnsupportedServer { .. } => &storage::UNSUPPORTED_SERVER,
            Self::AccessDenied { .. } => &storage::ACCESS_DENIED,
            Self::ReadOnly { .. } => &storage::READ_ONLY,
            Self::DiskFull { .. } => &storage::DISK_FULL,
            Self::ForeignCluster { .. } => &storage::FOREIGN_CLUSTER,
            Self::ForeignName { .. } => &storage::DATABASE_TWICE,
            Self::RestoreUnfinished { .. } => &storage::RESTORE_UNFINISHED,
            Self::SchemaTooNew { .. } | Self::LevelTooHigh { .. } => &storage::SCHEMA_TOO_NEW,
            Self::OlderNodeRuns { .. } => &storage::OLDER_NODE_RUNS,
            Self::ServerChanged { .. } => &storage::SERVER_CHANGED,
            Self::RepairPending => &storage::REWOUND,
            Self::ReplayPending { .. } => &storage::REPLAY_PENDING,
            Self::RewindUnconfirmed => &storage::REWIND_UNCONFIRMED,
            Self::Empty { .. } => &storage::DATABASE_EMPTY,
            Self::HeldData { .. } => &storage::CLUSTER_HELD_DATA,
            Self::SequenceBehind { .. } => &storage::SEQUENCE_BEHIND,
            Self::ServersDiffer { .. } => &storage::SERVERS_DIFFER,
            Self::RowTooNew { .. } => &storage::ROW_TOO_NEW,
            Self::WrongStorageKey { .. } => &storage::WRONG_STORAGE_KEY,
            Self::StorageKeyMissing { .. } | Self::StorageKeyRetired { .. } => &storage::KEY_RING_INCOMPLETE,
            Self::OtherAccountIds { .. } => &storage::OTHER_ACCOUNT_IDS,
            Self::ProtectionOmitted { .. } => &storage::PROTECTION_OMITTED,
            Self::DamagedRow { .. } => &storage::DAMAGED_ROW,
            Self::TooLarge { .. } => &storage::TOO_LARGE,
            Self::TooManyWithheld { .. } => &protocol::TOO_MANY_WITHHELD,
            Self::FenceRefused { .. } => &storage::FENCE_REFUSED,
            Self::StaleTerm { .. } => &repartition::STALE_TERM,
            Self::StepRefused { .. } => &repartition::STEP_REFUSED,
            Self::UnknownSchema { .. } => &repartition::UNKNOWN_SCHEMA,
            Self::BackfillPending { .. } => &repartition::BACKFILL_IN_PROGRESS,
            Self::TargetNotEmpty { .. } => &repartition::TARGET_NOT_EMPTY,
            Self::CorruptRow { .. } => &repartition::CORRUPT_ROW,
            Self::Unflushed { .. } => &storage::COMMIT_LOSS_NOT_ACCEPTED,
            Self::StepFailed { cause, .. } | Self::UnsafeTable { cause, .. } => cause,
            Self::Engine { .. } => &storage::ENGINE,
        }
    }

    /// Returns the report for users. It never contains a statement's values.
    #[must_use]
    pub fn report(&self) -> Report {
        let report = Report::new(self.cause(), self.to_string());
        let remedy = match self {
            Self::Unreachable { reason, .. }
            | Self::ReadOnly { reason, .. }
            | Self::UnsupportedServer { reason, .. } => reason.remedy(),
            Self::Overloaded { .. } => {
                Some("retry later; if it persists, raise storage.connections_max or add nodes or databases")
            }
            _ => None,
        };
        match remedy {
            Some(remedy) => report.with_remedy(remedy),
            None => report,
        }
    }
}
