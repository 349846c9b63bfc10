//! The metrics that tell a slow database, an exhausted pool and an overloaded node apart.

use crate::layers::Layers;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_store::{ConnectionObserver, ConnectionUse, PoolSize};
use tim_telemetry::waits::{self, Cause};
use tim_telemetry::{
    Histogram, KeyValue, attribute, histogram, names, observe_f64_counter, observe_u64, observe_u64_counter,
    slow,
};
use tokio::time::Instant;

const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Debug)]
struct Latencies {
    node: Weak<Layers>,
    wait: Histogram,
    read: Histogram,
    write: Histogram,
}

impl ConnectionObserver for Latencies {
    fn observe(&self, database: &DatabaseName, used: ConnectionUse) {
        note_waits(&self.node, database, &used);
        let label = [label(database)];
        self.wait.record(used.waited.as_secs_f64(), &label);
        match used.held {
            Some(held) if used.is_write => self.write.record(held.as_secs_f64(), &label),
            Some(held) => self.read.record(held.as_secs_f64(), &label),
            None => {}
        }
    }
}

/// The connection has just been returned, in the task that has used it.
fn note_waits(node: &Weak<Layers>, database: &DatabaseName, used: &ConnectionUse) {
    let held = used.held.unwrap_or_default();
    if used.waited.max(held) >= waits::WAIT_MIN {
        let now = Instant::now();
        let acquired = now - held;
        waits::note(Cause::Pool, database.as_str(), acquired - used.waited, acquired);
        waits::note(Cause::Database, database.as_str(), acquired, now);
        if let Some(node) = node.upgrade() {
            waits::note_all(node.databases.outages(database, acquired - used.waited));
        }
    }
}

fn label(database: &DatabaseName) -> KeyValue {
    attribute(&names::DATABASE_NAME, database.as_str().to_owned())
}

/// Registers the metrics of the connection pools, slow requests and the CPU time.
pub(crate) fn register(node: &Arc<Layers>) {
    node.databases.store().observe_connections(Arc::new(Latencies {
        node: Arc::downgrade(node),
        wait: histogram(&names::DATABASE_WAIT_DURATION),
        read: histogram(&names::DATABASE_READ_DURATION),
        write: histogram(&names::DATABASE_WRITE_DURATION),
    }));
    observe_u64_counter(&names::SLOW_REQUESTS, || {
        let counts = slow::counts();
        let reading = |count, outcome: &'static str| (count, vec![attribute(&names::SLOW_OUTCOME, outcome)]);
        vec![
            reading(counts.recorded, "recorded"),
            reading(counts.dropped, "dropped"),
        ]
    });
    let weak = Arc::downgrade(node);
    observe_u64(&names::DATABASE_CONNECTION_COUNT, move || {
        let mut readings = Vec::new();
        for (database, size) in pools(&weak) {
            for (state, count) in [("used", size.used), ("idle", size.idle)] {
                let state = attribute(&names::CONNECTION_STATE, state);
                readings.push((count, vec![database.clone(), state]));
            }
        }
        readings
    });
    let weak = Arc::downgrade(node);
    observe_u64(&names::DATABASE_CONNECTION_LIMIT, move || {
        let sizes = pools(&weak).into_iter();
        sizes
            .map(|(database, size)| (size.limit, vec![database]))
            .collect()
    });
    observe_f64_counter(&names::PROCESS_CPU_TIME, || {
        let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
        Vec::from_iter(cpu_seconds(&stat).map(|seconds| (seconds, Vec::new())))
    });
}

fn pools(node: &Weak<Layers>) -> Vec<(KeyValue, PoolSize)> {
    let Some(node) = node.upgrade() else {
        return Vec::new();
    };
    let store = node.databases.store();
    let open = store.databases().into_iter();
    open.filter_map(|name| Some((label(&name), store.database(&name).ok()?.pool_size())))
        .collect()
}

/// Adds the fields `utime` and `stime` of `/proc/PID/stat`.
fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, fields) = stat.rsplit_once(')')?;
    let mut ticks = fields.split_whitespace().skip(11).map(str::parse::<f64>);
    Some((ticks.next()?.ok()? + ticks.next()?.ok()?) / TICKS_PER_SECOND)
}

/// Measures how late a timer's task runs. That covers both busy worker threads and a throttled process. Never
/// returns.
pub(crate) async fn probe_scheduler() {
    let delay = histogram(&names::SCHEDULER_DELAY);
    loop {
        let due = Instant::now() + PROBE_INTERVAL;
        tokio::time::sleep_until(due).await;
        // Tokio may run a task that has just been woken ahead of its queue.
        tokio::task::yield_now().await;
        delay.record(due.elapsed().as_secs_f64(), &[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_user_plus_system_time() {
        let stat = "7 (tim) node) S 1 7 7 0 -1 4194560 900 0 3 0 125 25 9 9 20 0 4";
        assert_eq!(cpu_seconds(stat), Some(1.5));
        assert_eq!(cpu_seconds(""), None);
    }
}
