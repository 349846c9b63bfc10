//! The runner of background jobs; see `docs/design/tasks.md`.
//!
//! A [`Job`] only knows how to make one *pass* over its items. The runner decides when and where that
//! happens. Between two batches the job calls its [`Run`], which stores the position, pauses, and ends the
//! pass if another node has taken over.

mod items;
mod run;
mod schedule;

pub use crate::job_status::{Kind, Probe};
pub use items::may_concern_one_item;
pub use run::Run;
pub use schedule::{Schedule, repeat};
pub use tim_status::{Job as Status, PackedHistory};

use crate::Runtime;
use crate::datacenters::Member;
use futures::future::BoxFuture;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_store::StoreError;
use tokio::time::{Instant, sleep_until};

/// How soon a node notices a new database, or a change of a job's [`Conditions`].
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
    /// Rows cannot be re-encrypted while their range is being copied, or deleted during its cutover.
    pub const COPYING: Self = Self::Waiting("a repartition to end");
}

impl From<Report> for Stopped {
    fn from(report: Report) -> Self {
        Self::Failed(report)
    }
}

impl From<StoreError> for Stopped {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.report())
    }
}

/// The future of [`Job::pass`].
pub type Pass<'a> = BoxFuture<'a, Result<(), Stopped>>;

/// Background work whose batches are safe to repeat, also on two nodes at once.
pub trait Job: Send + Sync {
    fn kind(&self) -> Kind;

    /// Returns whether this node has the job's [duty](tim_core::duty::Duty) for a database, and may do it
    /// now.
    fn may_run(&self, database: &DatabaseName) -> bool;

    /// Works from [`Run::position`] to the end, and calls [`Run::pace`] between batches.
    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a>;

    /// Returns the data centre that it works with. Each peer has its own position. The job waits while the
    /// peer is disconnected, and makes a whole pass after its return.
    fn peer(&self) -> Option<&Member> {
        None
    }

    /// Returns a value whose change makes the job due at once.
    fn trigger(&self) -> u64 {
        0
    }

    /// Withdraws the results that only the job's owner reports. [`repeat`] calls it when [`Self::may_run`]
    /// no longer holds.
    fn handed_over(&self) {}
}

/// Everything apart from time that decides whether a job runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Conditions {
    may_run: bool,
    is_connected: bool,
    trigger: u64,
}

impl Conditions {
    fn of(runtime: &Runtime, job: &dyn Job, database: &DatabaseName) -> Self {
        let is_allowed = runtime.jobs.probe(job.kind()).is_none_or(|probe| probe.may_run());
        let link = job.peer().zip(runtime.data_centers.as_ref());
        Self {
            may_run: is_allowed && runtime.databases.is_open(database) && job.may_run(database),
            is_connected: link.is_none_or(|(peer, all)| all.channel(peer.number).is_some()),
            trigger: job.trigger(),
        }
    }

    /// Waits until the conditions differ from these, but no longer than `limit`.
    #[crate::boxed]
    async fn changed(self, runtime: &Runtime, job: &dyn Job, database: &DatabaseName, limit: Duration) {
        let deadline = Instant::now() + limit;
        loop {
            sleep_until(deadline.min(Instant::now() + POLL)).await;
            if Instant::now() >= deadline || Self::of(runtime, job, database) != self {
                return;
            }
        }
    }
}
