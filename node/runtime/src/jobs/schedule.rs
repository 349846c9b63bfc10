//! Starts the runs of a recurring job.

use super::{Conditions, Job, POLL, Run};
use crate::{Runtime, random};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_core::id::{DatabaseName, Slot};
use tokio::time::{Instant, sleep, timeout};

/// Where and how often a job runs.
#[derive(Debug, Clone, Copy)]
pub struct Schedule {
    is_per_database: bool,
    delay: Duration,
    /// The mean time from the end of a run to the next one.
    interval: Duration,
}

impl Schedule {
    /// Each database has its own runs, which do not wait for each other.
    pub const fn per_database(interval: Duration) -> Self {
        Self {
            is_per_database: true,
            delay: Duration::ZERO,
            interval,
        }
    }

    /// One run covers all databases. The database of slot 0 holds its position.
    pub const fn per_cluster(interval: Duration) -> Self {
        Self {
            is_per_database: false,
            ..Self::per_database(interval)
        }
    }

    /// Delays the first run after the node's start.
    #[must_use]
    pub const fn after(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }
}

/// Runs a job on its schedule. Never returns.
#[crate::boxed]
pub async fn repeat(runtime: &Runtime, job: &dyn Job, schedule: Schedule) {
    let _ = timeout(schedule.delay, runtime.jobs.probed(job.kind())).await;
    if !schedule.is_per_database {
        return repeat_in(runtime, job, None, schedule.interval).await;
    }
    let mut started = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    loop {
        for database in runtime.databases.migrated() {
            if started.insert(database.clone()) {
                running.push(repeat_in(runtime, job, Some(database), schedule.interval));
            }
        }
        tokio::select! {
            Some(()) = running.next() => {}
            () = sleep(POLL) => {}
        }
    }
}

/// Repeats a job in one database, or with `None` in the cluster.
#[crate::boxed]
async fn repeat_in(runtime: &Runtime, job: &dyn Job, database: Option<DatabaseName>, interval: Duration) {
    let subject = Vec::from_iter(job.peer().map(|peer| peer.number.0));
    let mut backoff = Duration::ZERO;
    let mut was_owner = false;
    loop {
        let database = database.clone().unwrap_or_else(|| cluster_database(runtime));
        let conditions = Conditions::of(runtime, job, &database);
        if was_owner && !conditions.may_run {
            job.handed_over();
        }
        was_owner = conditions.may_run;
        if !conditions.may_run || !conditions.is_connected {
            backoff = Duration::ZERO;
            sleep(POLL).await;
            continue;
        }
        let began = Instant::now();
        let mut run = Run::new(runtime, job, database.clone(), &subject);
        let pause = if !run.make_passes(interval).await {
            Duration::ZERO
        } else if let Some(limit) = run.repeat_within {
            backoff = (backoff * 2).min(limit).min(interval).max(POLL);
            // Early runs take at most half of the time.
            backoff.max(began.elapsed()).min(interval)
        } else {
            backoff = Duration::ZERO;
            Duration::from_millis(random::jittered_ms(interval.as_millis() as u64))
        };
        // The status lists a run for as long as it exists.
        drop(run);
        conditions.changed(runtime, job, &database, pause).await;
    }
}

/// Returns the database that holds the records of the cluster's jobs. A node that has started during its
/// outage uses another, because some jobs can do without it.
fn cluster_database(runtime: &Runtime) -> DatabaseName {
    let (first, _) = runtime.databases.place_slot(Slot(0));
    if runtime.databases.is_open(&first) {
        return first;
    }
    runtime.databases.migrated().pop().unwrap_or(first)
}
