//! The recurring sweep of an active data centre. One of its nodes handles each peer.

use super::{ERROR_SOURCE, PACE_FIRST};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_core::border::sweep::{Kind::Accounts, Step, Sweep};
use tim_core::duty::Duty;
use tim_core::id::{DatabaseName, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::{DataCenters, Member, Phase};
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tokio::sync::Mutex;

const INTERVAL: Duration = Duration::from_secs(10);
/// The pause per item after a node's first whole pass: 1,000 per second.
const PACE_STEADY: Duration = Duration::from_millis(1);
/// An older pass continues at [`PACE_FIRST`], so that its pauses do not make the job overdue.
const HURRY_AFTER: Duration = Duration::from_hours(12);

struct Sweeping<'a> {
    runtime: &'a Runtime,
    data_centers: &'a DataCenters,
    peer: &'a Member,
    driver: Mutex<super::Pass<'a>>,
    /// This node has completed a pass from its start.
    is_steady: AtomicBool,
    is_first_pass: AtomicBool,
}

/// Runs until the process ends.
#[crate::boxed]
pub(crate) async fn run(runtime: Arc<Runtime>) {
    let runtime = &*runtime;
    let Some(data_centers) = runtime.data_centers.as_deref() else {
        return std::future::pending().await;
    };
    let sweep = |peer| async move {
        let job = Sweeping {
            runtime,
            data_centers,
            peer: &peer,
            driver: Mutex::new(super::Pass::new(runtime, data_centers, &peer, Sweep::marking())),
            is_steady: AtomicBool::new(false),
            is_first_pass: AtomicBool::new(true),
        };
        jobs::repeat(runtime, &job, Schedule::per_cluster(INTERVAL)).await;
    };
    data_centers.for_each_peer(sweep).await;
}

impl Job for Sweeping<'_> {
    fn kind(&self) -> Kind {
        Kind::DataCenterSweep
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.data_centers.phase() == Phase::Active && self.runtime.owns(Duty::BorderSweep(self.peer.number))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.sweep(run)
    }

    fn peer(&self) -> Option<&Member> {
        Some(self.peer)
    }

    fn handed_over(&self) {
        self.data_centers
            .report_error(self.peer.number, ERROR_SOURCE, None);
    }
}

impl Sweeping<'_> {
    #[crate::boxed]
    async fn sweep(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let mut driver = self.driver.lock().await;
        let mut start = run.resume().await?;
        let is_whole = start.is_none();
        // After a restore, old passwords work until the accounts are compared. So a node's first pass does
        // that before it continues at the stored position.
        let is_first = self.is_first_pass.load(Ordering::Relaxed);
        driver.sweep = start.take_if(|_| !is_first).map_or_else(Sweep::marking, resumed);
        // A comparison that fails is halved until the slot to skip is found.
        let mut slots = SLOT_COUNT;
        while let Step::Compare(range) = driver.sweep.step() {
            let is_steady = self.is_steady.load(Ordering::Relaxed) && run.age() < HURRY_AFTER;
            let pace = if is_steady { PACE_STEADY } else { PACE_FIRST };
            let result = driver.try_step(pace, slots).await;
            match &result {
                Ok(_) => slots = (slots * 2).min(SLOT_COUNT),
                Err(error) if !jobs::may_concern_one_item(error) => return Err(error.clone().into()),
                Err(_) if slots > 1 => slots /= 2,
                Err(error) => {
                    run.skip("the rows", range.from, error);
                    driver.skipped = Some(error.clone());
                    driver.sweep.compared(Slot(range.from.0 + 1), Vec::new());
                }
            }
            if driver.sweep.remaining().0 != Accounts
                && let Some(start) = start.take().filter(|(kind, _)| *kind != Accounts as u8)
            {
                driver.sweep = resumed(start);
            }
            if let Step::Compare(next) = driver.sweep.step()
                && next != range
            {
                run.advance(&(next.kind as u8, next.from));
                // Until now, a retry would have continued at the stored position.
                self.is_first_pass.store(false, Ordering::Relaxed);
            }
            run.reached(range.from, result.unwrap_or_default()).await?;
        }
        if !run.has_skipped() {
            driver.skipped = None;
        }
        self.is_steady.fetch_or(is_whole, Ordering::Relaxed);
        Ok(())
    }
}

/// Returns a sweep that has passed everything before a slot of a kind.
fn resumed((kind, from): (u8, Slot)) -> Sweep {
    let mut sweep = Sweep::marking();
    while matches!(sweep.step(), Step::Compare(range) if (range.kind as u8) < kind) {
        sweep.compared(Slot(SLOT_COUNT), Vec::new());
    }
    sweep.compared(from, Vec::new());
    sweep
}
