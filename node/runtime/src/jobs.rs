//! The runner of background jobs; see `docs/design/jobs.md`.
//!
//! A [`Job`] only knows how to make one *pass* over its items. The runner decides when and where that happens. Between two batches the
//! job calls its [`Run`], which stores the position, pauses, and ends the pass if another node has taken over.

mod run;

pub use crate::job_status::{Kind, Status};
pub use run::Run;

use crate::{Runtime, random};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tokio::time::sleep;

/// How soon a node notices a new database, or that a job has become its duty.
const POLL: Duration = Duration::from_secs(1);

/// Why a pass has ended early. The next one continues at its position.
#[derive(Debug)]
pub enum Stopped {
    /// [`Job::may_run`] no longer holds.
    HandedOver,
    /// It waits for what the text names.
    Waiting(&'static str),
    Failed(Report),
}

impl Stopped {
    /// Rows can be neither deleted nor re-encrypted while their range is being copied.
    pub const COPYING: Self = Self::Waiting("a repartition to end");
}

impl From<Report> for Stopped {
    fn from(report: Report) -> Self {
        Self::Failed(report)
    }
}

/// The future of [`Job::pass`].
pub type Pass<'a> = BoxFuture<'a, Result<(), Stopped>>;

/// Background work whose batches are safe to repeat, also on two nodes at once.
pub trait Job: Send + Sync {
    fn kind(&self) -> Kind;

    /// Returns whether this node has the job's [duty](tim_core::duty::Duty) for a database, and may do it now.
    fn may_run(&self, database: &DatabaseName) -> bool;

    /// Works from [`Run::position`] to the end, and calls [`Run::pace`] between batches.
    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a>;
}

/// Runs a job for each database, and again about `interval` after it has finished there, until the process ends.
#[crate::boxed]
pub async fn repeat(runtime: &Runtime, job: &dyn Job, interval: Duration) {
    let (mut started, mut running) = (BTreeSet::new(), FuturesUnordered::new());
    loop {
        for database in runtime.databases.migrated() {
            if started.insert(database.clone()) {
                running.push(repeat_in(runtime, job, database, interval));
            }
        }
        tokio::select! {
            Some(()) = running.next() => {}
            () = sleep(POLL) => {}
        }
    }
}

#[crate::boxed]
async fn repeat_in(runtime: &Runtime, job: &dyn Job, database: DatabaseName, interval: Duration) {
    loop {
        if job.may_run(&database)
            && Run::new(runtime, job, database.clone(), &[])
                .finish(interval)
                .await
        {
            sleep(Duration::from_millis(random::jittered_ms(
                interval.as_millis() as u64
            )))
            .await;
        } else {
            sleep(POLL).await;
        }
    }
}
