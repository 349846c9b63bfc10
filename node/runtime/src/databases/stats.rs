//! Database statistics for `tim status` and for the query planner, polled in the background.

use super::Databases;
use super::durability::DurabilityWatch;
use super::old_snapshot::SnapshotWatch;
use super::tables::TableWatch;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_store::repartition::Standbys;
use tim_store::{RareRows, StoreError};

/// Timeout of one statistic. A server that has to sum thousands of files leaves it unknown.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

const SIZE_INTERVAL: Duration = Duration::from_secs(60);

/// The least time, and the fewest statements, between two checks for grown tables.
const GROWTH_INTERVAL: Duration = Duration::from_secs(5);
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
    /// See [`tim_store::Database::may_have`].
    pub fn may_have(&self, name: &DatabaseName, rows: RareRows) -> bool {
        self.store
            .database(name)
            .is_ok_and(|database| database.may_have(rows))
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
        let schema = ok_or_log(name, database.schema_number(QUERY_TIMEOUT).await);
        databases.stats.change(name, |stats| stats.schema = schema);
    }
}

/// Polls the statistics of an open database until it is closed.
#[crate::boxed]
pub(super) async fn follow(databases: Arc<Databases>, name: DatabaseName) {
    let known = &databases.stats;
    if let Ok(database) = databases.store.database(&name) {
        let messages = ok_or_log(&name, database.message_count(QUERY_TIMEOUT).await).flatten();
        known.change(&name, |stats| stats.messages = messages);
    }
    let mut snapshots = SnapshotWatch::new(&databases.health.registry, &name);
    let tables = TableWatch::new(&databases.health.registry, &name);
    let durability = DurabilityWatch::new(&databases.health.registry, &name);
    loop {
        if let Ok(database) = databases.store.database(&name)
            && databases.error_at(&name).is_none()
        {
            ok_or_log(&name, durability.check(&database).await);
        }
        let size_bytes = size(&databases, &name).await;
        known.change(&name, |stats| stats.size_bytes = size_bytes);
        let standbys = standbys(&databases, &name).await;
        known.change(&name, |stats| stats.standbys = standbys);
        if let Ok(database) = databases.store.database(&name)
            && databases.error_at(&name).is_none()
            && let Some(age) = ok_or_log(&name, snapshots.check(&database).await)
        {
            known.change(&name, |stats| stats.snapshot_age = age);
        }
        if let Ok(database) = databases.store.database(&name)
            && databases.error_at(&name).is_none()
        {
            ok_or_log(&name, tables.check(&database).await);
        }
        tokio::time::sleep(SIZE_INTERVAL).await;
    }
}

/// Keeps the planner's statistics current while this node uses the database. Never returns.
#[crate::boxed]
pub(super) async fn analyze_outgrown(databases: &Databases, name: &DatabaseName) {
    let mut checked_at = 0;
    loop {
        tokio::time::sleep(GROWTH_INTERVAL).await;
        if let Ok(database) = databases.store.database(name)
            && databases.error_at(name).is_none()
            && database.statements_sent().abs_diff(checked_at) >= GROWTH_STATEMENTS
        {
            checked_at = database.statements_sent();
            if let Err(error) = database.analyze_outgrown().await {
                tracing::debug!(database = %name, %error, "grown tables are analysed later");
            }
        }
    }
}

async fn size(databases: &Databases, name: &DatabaseName) -> Option<u64> {
    if databases.error_at(name).is_some() {
        // Adds no load to an unhealthy database.
        return None;
    }
    let database = databases.store.database(name).ok()?;
    ok_or_log(name, database.size_bytes(QUERY_TIMEOUT).await)
}

#[crate::boxed]
async fn standbys(databases: &Databases, name: &DatabaseName) -> Option<Standbys> {
    if databases.error_at(name).is_some() {
        return None;
    }
    let database = databases.store.database(name).ok()?;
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
            snapshot_age: Duration::ZERO,
        };
        assert_eq!(known.of(&name), expected);
    }
}
