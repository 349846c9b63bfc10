//! Everything that the CLI knows of a cluster, independent of the target.

use std::ops::{Deref, DerefMut};
use std::time::Duration;
use tim_plan::observed::{RepartitionSummary, ReportedRange};
use tim_status::snapshot::Snapshot;

/// Timeout of a node's status request.
pub const NODE_ANSWER_MAX: Duration = Duration::from_secs(2);
/// Timeout of the second request to a node that may only be slow.
pub const SECOND_ANSWER_MAX: Duration = Duration::from_secs(5);

/// Dereferences to its [`Snapshot`].
#[derive(Debug, Clone, Default)]
pub struct Observation {
    /// The part that decides the verdict.
    pub snapshot: Snapshot,
    pub cluster_id: String,
    /// Human-readable description of the target.
    pub target: String,
    /// Whether `partitioning.mode` is Declarative or Balanced.
    pub declarative: bool,
    /// The spec's `partitioning.concurrentMoves`.
    pub concurrent_moves: Option<u32>,
    /// The databases in the spec.
    pub databases: Vec<DeclaredDatabase>,
    /// The value of `status.databases`.
    pub managed_databases: Vec<super::managed::ManagedDatabaseRow>,
    /// Unfinished repartitions, the active one first.
    pub repartitions: Vec<RepartitionObservation>,
    /// `None` for a local cluster.
    pub image: Option<String>,
}

impl Deref for Observation {
    type Target = Snapshot;

    fn deref(&self) -> &Snapshot {
        &self.snapshot
    }
}

impl DerefMut for Observation {
    fn deref_mut(&mut self) -> &mut Snapshot {
        &mut self.snapshot
    }
}

impl Observation {
    /// Returns the partitions of [`Snapshot::newest_map`] in slot order.
    pub fn ranges(&self) -> Vec<ReportedRange> {
        let reported = self.newest_map().into_iter().flat_map(|map| &map.ranges);
        let mut ranges: Vec<_> = reported
            .map(|range| ReportedRange {
                from: range.from,
                database: range.database.clone(),
                epoch: range.epoch,
            })
            .collect();
        ranges.sort_by_key(|range| range.from);
        ranges
    }

    /// Returns a database's engine, from the nodes or else from the spec.
    pub fn kind_of(&self, database: &str) -> String {
        let told = self
            .told_of(database)
            .find(|known| !known.kind.is_empty())
            .map(|known| match known.kind.as_str() {
                "sqlite" => "SQLite".to_owned(),
                "postgresql" | "postgres" => "PostgreSQL".to_owned(),
                "mysql" => "MySQL".to_owned(),
                "mariadb" => "MariaDB".to_owned(),
                other => other.to_owned(),
            });
        told.or_else(|| {
            self.databases
                .iter()
                .find(|declared| declared.name == database)
                .map(|declared| declared.kind.clone())
        })
        .unwrap_or_default()
    }

    pub fn database_names(&self) -> Vec<&str> {
        self.databases
            .iter()
            .map(|database| database.name.as_str())
            .collect()
    }
}

/// A database of the spec.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeclaredDatabase {
    pub name: String,
    /// `SQLite`, `PostgreSQL`, `MySQL`, as far as known.
    pub kind: String,
    /// Whether `tim split` or `tim move` added it, rather than the manifest.
    pub added_by_command: bool,
}

/// An unfinished repartition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepartitionObservation {
    pub name: String,
    pub phase: String,
    /// Percentage copied; -1 if unknown.
    pub percent: i32,
    /// Estimated seconds until the copy is complete.
    pub eta_seconds: Option<u64>,
    /// Its databases and its place in the queue.
    pub summary: RepartitionSummary,
    /// Why it is waiting.
    pub reason: Option<String>,
}
