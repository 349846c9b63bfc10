//! Database statistics for `tim status` and for the query planner, polled in the background.

use super::Databases;
use super::durability::DurabilityWatch;
use super::old_snapshot::SnapshotWatch;
use super::tables::TableWatch;
use crate::periodic::Periodic;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_core::id::DatabaseName;
use tim_store::repartition::{DiskId, Standbys};
use tim_store::{Database, RareRows, StoreError, figures, probe, statistics};

/// Timeout of one statistic. A server that has to sum thousands of files leaves it unknown.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

const SIZE_INTERVAL: Duration = Duration::from_secs(60);

/// The least time, and the fewest statements, between two checks for grown tables.
const GROWTH_INTERVAL: Duration = Duration::from_secs(5);
const ANALYZE_BACKOFF: Backoff = Backoff::from_millis(5_000, 300_000);
const GROWTH_STATEMENTS: u64 = 200;

/// Statistics of a database. A field is `None` until its query has succeeded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DatabaseStats {
    pub size_bytes: Option<u64>,
    /// The schema version.
    pub schema: Option<u64>,
    /// The number of messages when this node opened the database.
    pub messages: Option<u64>,
    pub standbys: Option<Standbys>,
    pub disk: Option<DiskId>,
    /// The age of the oldest open snapshot, or zero.
    pub snapshot_age: Duration,
}

/// Statistics by database.
#[derive(Debug, Default)]
pub(super) struct StatsCache(RwLock<HashMap<DatabaseName, DatabaseStats>>);

impl StatsCache {
    fn of(&self, name: &DatabaseName) -> DatabaseStats {
        self.0.read().get(name).copied().unwrap_or_default()
    }

    fn change(&self, name: &DatabaseName, change: impl FnOnce(&mut DatabaseStats)) {
        change(self.0.write().entry(name.clone()).or_default());
    }
}

impl Databases {
    /// See [`tim_store::probe::may_have`].
    pub fn may_have(&self, name: &DatabaseName, rows: RareRows) -> bool {
        self.store
            .database(name)
            .is_ok_and(|database| probe::may_have(&database, rows))
    }

    /// Returns the latest statistics of a database.
    pub fn figures(&self, name: &DatabaseName) -> DatabaseStats {
        self.stats.of(name)
    }
}

/// Logs a failed query. It does not affect the database's health, which the probe reports.
fn ok_or_log<T>(name: &DatabaseName, answer: Result<T, StoreError>) -> Option<T> {
    answer
        .inspect_err(|error| tracing::debug!(database = %name, %error, "a figure stays unknown"))
        .ok()
}

/// Reads the schema version of a migrated database.
pub(super) async fn learn_schema(databases: &Databases, name: &DatabaseName) {
    if let Ok(database) = databases.store.database(name) {
        let schema = ok_or_log(name, figures::schema_number(&database, QUERY_TIMEOUT).await);
        databases.stats.change(name, |stats| stats.schema = schema);
    }
}

/// Reads which disk a healthy database is on.
pub(super) async fn learn_disk(databases: &Databases, name: &DatabaseName) {
    if let Some(database) = healthy(databases, name)
        && let Some(disk) = ok_or_log(name, database.disk().await)
    {
        databases.stats.change(name, |stats| stats.disk = disk);
    }
}

/// Polls the statistics of an open database until it is closed.
#[crate::boxed]
pub(super) async fn follow(databases: &Databases, name: &DatabaseName) {
    if let Ok(database) = databases.store.database(name) {
        let messages = ok_or_log(name, figures::message_count(&database, QUERY_TIMEOUT).await).flatten();
        databases.stats.change(name, |stats| stats.messages = messages);
    }
    let health = &databases.registry;
    let watches = Watches {
        snapshots: SnapshotWatch::new(health, name),
        tables: TableWatch::new(health, name),
        durability: DurabilityWatch::new(health, name),
    };
    Periodic::new(health, "database statistics", SIZE_INTERVAL)
        .subject(name)
        .run_with(watches, |watches, _| poll(databases, name, watches))
        .await;
}

struct Watches<'a> {
    snapshots: SnapshotWatch<'a>,
    tables: TableWatch<'a>,
    durability: DurabilityWatch<'a>,
}

/// Only the check of the tables fails the step, because a server may deny access to its statistics.
#[crate::boxed]
async fn poll(databases: &Databases, name: &DatabaseName, watches: &mut Watches<'_>) -> Result<(), Report> {
    let known = &databases.stats;
    learn_disk(databases, name).await;
    if let Some(database) = healthy(databases, name) {
        ok_or_log(name, watches.durability.check(databases, &database).await);
    }
    let size_bytes = size(databases, name).await;
    known.change(name, |stats| stats.size_bytes = size_bytes);
    let standbys = standbys(databases, name).await;
    known.change(name, |stats| stats.standbys = standbys);
    if let Some(database) = healthy(databases, name)
        && let Some(age) = ok_or_log(name, watches.snapshots.check(&database).await)
    {
        known.change(name, |stats| stats.snapshot_age = age);
    }
    let Some(database) = healthy(databases, name) else {
        return Ok(());
    };
    let checked = watches.tables.check(&database).await;
    checked.map_err(|error| error.report())
}

/// Returns a database unless it has an error, so that the statistics add no load to an unhealthy one.
fn healthy(databases: &Databases, name: &DatabaseName) -> Option<Database> {
    let database = databases.store.database(name).ok()?;
    databases.error_at(name).is_none().then_some(database)
}

/// Keeps the planner's statistics current while this node uses the database. Never returns.
#[crate::boxed]
pub(super) async fn analyze_outgrown(databases: &Databases, name: &DatabaseName) {
    Periodic::new(&databases.registry, "planner statistics", GROWTH_INTERVAL)
        .subject(name)
        .delayed()
        .backoff(ANALYZE_BACKOFF)
        .run_with(0, |checked_at, _| analyze(databases, name, checked_at))
        .await;
}

#[crate::boxed]
async fn analyze(databases: &Databases, name: &DatabaseName, checked_at: &mut u64) -> Result<(), Report> {
    let Some(database) = healthy(databases, name) else {
        return Ok(());
    };
    let sent = database.statements_sent();
    if sent.abs_diff(*checked_at) >= GROWTH_STATEMENTS {
        statistics::analyze_outgrown(&database)
            .await
            .map_err(|error| error.report())?;
        *checked_at = sent;
    }
    Ok(())
}

async fn size(databases: &Databases, name: &DatabaseName) -> Option<u64> {
    let database = healthy(databases, name)?;
    ok_or_log(name, figures::size_bytes(&database, QUERY_TIMEOUT).await)
}

#[crate::boxed]
async fn standbys(databases: &Databases, name: &DatabaseName) -> Option<Standbys> {
    let database = healthy(databases, name)?;
    ok_or_log(name, database.standbys().await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_start_unknown_and_change_independently() {
        let known = StatsCache::default();
        let name = DatabaseName::new("d0").unwrap();
        assert_eq!(known.of(&name), DatabaseStats::default());
        known.change(&name, |stats| stats.schema = Some(1));
        known.change(&name, |stats| stats.size_bytes = Some(4_096));
        let expected = DatabaseStats {
            size_bytes: Some(4_096),
            schema: Some(1),
            messages: None,
            standbys: None,
            disk: None,
            snapshot_age: Duration::ZERO,
        };
        assert_eq!(known.of(&name), expected);
    }
}
