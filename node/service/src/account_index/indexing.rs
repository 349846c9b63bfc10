//! Completes the index: in the background on one node, and on any node whose request needs it. Steps may run
//! concurrently.

use super::AccountIndex;
use crate::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::administration::INDEX_INCOMPLETE;
use tim_core::duty::Duty;
use tim_core::id::{DatabaseName, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};

const INTERVAL: Duration = Duration::from_mins(5);
/// About the size of the rows that one batch adds.
pub(super) const BATCH_BYTES: u64 = 16 << 10;
/// The steps that a request runs before it leaves the rest to the background.
const REQUEST_STEPS_MAX: usize = 16;

/// The index stores its own position, because requests advance it too.
struct Backfill<'a> {
    account_index: &'a AccountIndex,
    is_wanted: bool,
}

impl Job for Backfill<'_> {
    fn kind(&self) -> Kind {
        Kind::AccountIndex
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.is_wanted || self.account_index.runtime.owns(Duty::AccountIndex)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.account_index.backfill(run)
    }
}

impl AccountIndex {
    /// Runs until the process ends.
    #[crate::boxed]
    pub async fn run(self: Arc<Self>) {
        let job = Backfill {
            account_index: &self,
            is_wanted: false,
        };
        let schedule = Schedule::per_cluster(INTERVAL).after(INTERVAL);
        tokio::join!(
            jobs::repeat(&self.runtime, &job, schedule),
            self.run_when_wanted()
        );
    }

    /// Completes the index whenever a request on this node has found it incomplete.
    async fn run_when_wanted(&self) {
        let job = Backfill {
            account_index: self,
            is_wanted: true,
        };
        loop {
            self.wanted.notified().await;
            let (first, _) = self.runtime.databases.place_slot(Slot(0));
            Run::new(&self.runtime, &job, first, &[]).finish(INTERVAL).await;
        }
    }

    #[crate::boxed]
    pub(super) async fn backfill(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let databases = &self.runtime.databases;
        loop {
            let percent = databases.advance_index().await?;
            if percent == 100 && databases.settle_index().await? {
                return Ok(());
            }
            run.set_progress(percent as usize, 100);
            let slot = Slot(SLOT_COUNT / 100 * percent.min(99));
            run.pace_at(slot).await?;
            run.admit_at(slot, BATCH_BYTES).await?;
        }
    }

    /// Fails unless the index has every row, and with `with_rooms` each room under its tenant.
    #[crate::boxed]
    pub(super) async fn require_index(&self, with_rooms: bool) -> Result<(), Error> {
        let mut detail = String::new();
        for _ in 0..REQUEST_STEPS_MAX {
            match self.step(with_rooms).await? {
                Some(remaining) => detail = remaining,
                None => return Ok(()),
            }
        }
        self.wanted.notify_one();
        Err(Error::Unavailable(&INDEX_INCOMPLETE, detail))
    }

    /// Describes the work that remains, if any does.
    async fn step(&self, with_rooms: bool) -> Result<Option<String>, Error> {
        let percent = self.runtime.databases.advance_index().await?;
        if percent < 100 {
            return Ok(Some(format!("{percent} % of the accounts and rooms are indexed")));
        }
        let is_settled = !with_rooms || self.runtime.databases.settle_index().await?;
        Ok((!is_settled).then(|| "the tenants of new rooms are being indexed".to_owned()))
    }
}
