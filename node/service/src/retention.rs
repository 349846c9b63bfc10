//! Deletes expired messages. The node that owns a database scans it repeatedly.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::{Runtime, clock};
use tim_store::job::KeyCursor;
use tim_store::{Keep, Retention, retention};
use tim_telemetry::{Counter, attribute, counter, names};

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
    let interval = Duration::from_secs(runtime.config.storage.retention.interval_seconds);
    let scan = Scan {
        runtime,
        stats,
        retention,
    };
    jobs::repeat(&scan.runtime, &scan, Schedule::per_database(interval)).await;
}

struct Scan {
    runtime: Arc<Runtime>,
    stats: Arc<ScanStats>,
    retention: Retention,
}

impl Job for Scan {
    fn kind(&self) -> Kind {
        Kind::Retention
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.runtime.owns(Duty::Retention(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.scan(run)
    }
}

impl Scan {
    #[crate::boxed]
    async fn scan(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let databases = &self.runtime.databases;
        let name = run.database();
        let pause = Duration::from_millis(self.runtime.config.storage.retention.pause_millis);
        let labels = [attribute(&names::DATABASE_NAME, name.as_str().to_owned())];
        loop {
            let behind = KeyCursor::decode(&run.position().await?);
            let mut page = databases.retention_page(&name, &self.retention, behind).await?;
            while !page.is_done() {
                retention::trim_batch(&run.store()?, &mut page).await;
                self.stats.removed.add(std::mem::take(&mut page.removed), &labels);
                for (slot, error) in page.skipped.drain(..) {
                    run.skip("a conversation", slot, &error.report());
                }
                run.pace().await?;
            }
            let Some(next) = page.next else { break };
            run.next_page(next.slot(), next.encode(), pause).await?;
        }
        let now = u64::try_from(clock::wall_ms() / 1_000).unwrap_or(0);
        self.stats.ended.lock().insert(name, now);
        Ok(())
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
