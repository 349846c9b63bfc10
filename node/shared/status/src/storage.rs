//! The databases, and the slots that they hold.

use crate::{Cause, convert_all};
use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Partitions {
    pub version: u64,
    pub ranges: Vec<Range>,
    /// The first slots of the ranges of which no database holds all slots.
    pub missing_from: Vec<u32>,
}

/// A slot range, which ends where the next one begins.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Range {
    pub from: u32,
    pub database: String,
    pub epoch: u64,
}

impl From<Range> for api::Range {
    fn from(range: Range) -> Self {
        Self {
            from: range.from,
            database: range.database,
            epoch: range.epoch,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Database {
    pub name: String,
    pub kind: String,
    pub reachable: bool,
    /// Whether it should hold data, but is empty. The control API shows that as the cause `TIM-S173`.
    pub lost: bool,
    pub cause: Option<Cause>,
    pub ranges_from: Vec<u32>,
    /// Queried once a minute; null if the database did not report it.
    pub size_bytes: Option<u64>,
    /// p99 latency of this node's group commits over the last ten seconds; null if there were none.
    pub commit_p99_milliseconds: Option<f64>,
    /// The schema version.
    pub schema: Option<u64>,
    /// Messages it held when this node opened it; null where counting would take long.
    pub messages: Option<u64>,
    /// Whether it may have standbys whose position the node cannot see. Queried once a minute.
    pub standbys_unknown: bool,
    /// The other databases on its server or file system. Queried once a minute.
    pub shares_disk_with: Vec<String>,
    /// Present on the node that packs its history, once that has completed a scan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<PackedHistory>,
}

/// A database's entries by their form. [`api::PackedHistory`] describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PackedHistory {
    pub packed: u64,
    pub unpacked: u64,
    pub after_days: u32,
    pub obstacle: String,
}

impl From<PackedHistory> for api::PackedHistory {
    fn from(history: PackedHistory) -> Self {
        Self {
            n_packed: history.packed,
            n_unpacked: history.unpacked,
            after_days: history.after_days,
            obstacle: history.obstacle,
        }
    }
}

impl From<Database> for api::Database {
    fn from(database: Database) -> Self {
        Self {
            name: database.name,
            kind: database.kind,
            reachable: database.reachable,
            cause: database.cause.map(Into::into),
            ranges_from: database.ranges_from,
            size_bytes: database.size_bytes,
            commit_p99_milliseconds: database.commit_p99_milliseconds,
            schema: database.schema,
            n_messages: database.messages,
            standbys_unknown: database.standbys_unknown,
            shares_disk_with: database.shares_disk_with,
            history: database.history.map(Into::into),
        }
    }
}

/// The generations of the storage key. [`api::StorageKeyStatus`] describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct StorageKey {
    pub loaded: u32,
    pub active: u32,
    pub completed: u32,
    pub activity: String,
}

impl From<StorageKey> for api::StorageKeyStatus {
    fn from(key: StorageKey) -> Self {
        Self {
            loaded: key.loaded,
            active: key.active,
            completed: key.completed,
            activity: key.activity,
        }
    }
}

/// The cluster's latest rewind.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rewind {
    /// The Unix time in seconds at which it was declared.
    pub epoch: u64,
    pub repaired: bool,
    /// From 0 to 1.
    pub repair_progress: f64,
    pub databases: Vec<RewoundDatabase>,
    pub state: String,
    pub acknowledged: bool,
    pub diverged: bool,
    pub confirms_at_unix_seconds: Option<u64>,
    /// `None` until they are counted.
    pub lost_accounts: Option<u64>,
    /// Whether a database admits no client until the withdrawal log has been replayed.
    pub awaits_replay: bool,
}

impl From<Rewind> for api::RewindStatus {
    fn from(rewind: Rewind) -> Self {
        Self {
            epoch: rewind.epoch,
            repaired: rewind.repaired,
            repair_progress: rewind.repair_progress,
            databases: convert_all(rewind.databases),
            state: rewind.state,
            acknowledged: rewind.acknowledged,
            diverged: rewind.diverged,
            confirms_at_unix_seconds: rewind.confirms_at_unix_seconds,
            n_lost_accounts: rewind.lost_accounts,
            awaits_replay: rewind.awaits_replay,
        }
    }
}

/// A database that has gone back in time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RewoundDatabase {
    pub name: String,
    pub cause: String,
    pub epoch: u64,
    pub intact_until_unix_ms: Option<i64>,
}

impl From<RewoundDatabase> for api::RewoundDatabase {
    fn from(database: RewoundDatabase) -> Self {
        Self {
            name: database.name,
            cause: database.cause,
            epoch: database.epoch,
            intact_until_unix_ms: database.intact_until_unix_ms,
        }
    }
}

/// A repartition's progress.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Repartition {
    pub operation_id: String,
    /// `split`, `move`, `merge` or `divide`.
    pub operation: String,
    pub phase: String,
    /// The value of the metric `tim.repartition.phase`.
    #[serde(skip)]
    pub phase_number: u64,
    pub paused: bool,
    pub from: u32,
    pub until: u32,
    pub source_database: String,
    pub target_database: String,
    /// Progress over all phases.
    pub percent: u32,
    pub rows_copied: u64,
    /// 0 until the copy begins.
    pub rows_estimated: u64,
    pub rows_verified: u64,
    /// Recent copy rate; 0 unless rows are being copied.
    pub rows_per_second: u64,
    /// 0 means unlimited.
    pub rows_per_second_limit: u64,
    /// Estimated time until the copy is complete.
    pub eta_seconds: Option<u64>,
    pub changes_pending: u64,
    /// How fast `changes_pending` has recently changed; negative while it falls.
    pub backlog_growth_per_second: Option<i64>,
    pub mismatches: u32,
    pub write_pause_ms: u64,
    pub rollback_deadline_unix_ms: Option<i64>,
    /// Why it failed or is delayed, starting with the error code if there is one.
    pub waits_for: Option<String>,
    pub coordinator: Option<String>,
    pub term: u64,
    pub cancelling: bool,
}

/// Returns the progress of an unfinished copy. It stays below 100, because the total is an estimate.
pub fn copying_percent(copied: u64, total: u64) -> u32 {
    const PERCENT_MAX: u32 = 99;
    let share = copied.saturating_mul(100) / total.max(1);
    u32::try_from(share).unwrap_or(PERCENT_MAX).min(PERCENT_MAX)
}
