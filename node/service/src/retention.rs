//! Deletes expired messages. The node that owns a database scans it repeatedly.
//!
//! A scan is deliberately slow, with a pause after each page. Its position is kept only in memory, so a new owner
//! starts from the beginning, which costs only reads.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::{Runtime, clock, random};
use tim_store::{Keep, Retention};
use tim_telemetry::{Counter, attribute, counter, names};

/// How often to check for new databases and changes of ownership.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Mean backoff after a failed page.
const RETRY_MS: u64 = 5_000;

/// The metrics of the retention scans.
#[derive(Debug)]
pub struct ScanStats {
    removed: Counter,
    ended: Mutex<BTreeMap<DatabaseName, u64>>,
}

impl Default for ScanStats {
    fn default() -> Self {
        Self {
            removed: counter(&names::RETENTION_REMOVED),
            ended: Mutex::default(),
        }
    }
}

impl ScanStats {
    /// Returns when this node last completed a scan of each database, in Unix seconds.
    pub fn ended(&self) -> Vec<(DatabaseName, u64)> {
        self.ended.lock().clone().into_iter().collect()
    }
}

/// Converts the configuration to the store's units.
pub(crate) fn retention(config: &tim_config::Retention) -> Retention {
    let set = |value: u64| (value > 0).then_some(value);
    let nanoseconds = |seconds: u64| {
        let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
        seconds.saturating_mul(1_000_000_000)
    };
    let keep = |seconds: u64| Keep {
        age_ns: set(seconds).map(nanoseconds),
        undelivered_ns: set(config.undelivered_seconds).map(nanoseconds),
        entries_max: set(config.entries_per_conversation_max),
    };
    Retention {
        direct: keep(config.direct_seconds),
        room: keep(config.room_seconds),
        system: keep(config.system_seconds),
    }
}

/// Scans until the process ends.
#[crate::boxed]
pub async fn run(runtime: Arc<Runtime>, stats: Arc<ScanStats>) {
    let retention = retention(&runtime.config.storage.retention);
    if !retention.is_on() {
        // No retention limit is set.
        return std::future::pending().await;
    }
    let mut scanned = BTreeSet::new();
    loop {
        // Databases may be added while the node runs.
        for database in runtime.databases.migrated() {
            if scanned.insert(database.clone()) {
                tokio::spawn(Box::pin(scan(
                    Arc::clone(&runtime),
                    Arc::clone(&stats),
                    database,
                    retention,
                )));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn scan(runtime: Arc<Runtime>, stats: Arc<ScanStats>, name: DatabaseName, retention: Retention) {
    let config = &runtime.config.storage.retention;
    let mut position = None;
    loop {
        if !runtime.owns(Duty::Retention(&name)) || runtime.databases.error_at(&name).is_some() {
            position = None;
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        }
        let page = runtime.databases.trim_page(&name, &retention, position).await;
        let wait_ms = match page {
            Ok(scanned) => {
                if scanned.removed > 0 {
                    let database = attribute(&names::DATABASE_NAME, name.as_str().to_owned());
                    stats.removed.add(scanned.removed, &[database]);
                }
                position = scanned.next;
                if position.is_some() {
                    config.pause_millis
                } else {
                    let now = u64::try_from(clock::wall_ms() / 1_000).unwrap_or(0);
                    stats.ended.lock().insert(name.clone(), now);
                    random::jittered_ms(config.interval_seconds * 1_000)
                }
            }
            Err(report) => {
                tracing::debug!(database = %name, %report, "old messages go later");
                random::jittered_ms(RETRY_MS)
            }
        };
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unset_limits_keep_messages() {
        assert!(!retention(&tim_config::Retention::default()).is_on());
        let config = tim_config::Retention {
            direct_seconds: 3_600,
            undelivered_seconds: 7_200,
            ..tim_config::Retention::default()
        };
        let kept = retention(&config);
        assert_eq!(
            (kept.direct.age_ns, kept.direct.undelivered_ns),
            (Some(3_600_000_000_000), Some(7_200_000_000_000))
        );
        assert_eq!((kept.room.age_ns, kept.room.entries_max), (None, None));
    }
}
