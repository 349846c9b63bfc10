//! Takes one job through a handover, a fault and its repair.

use super::world::{PADDING, World};
use crate::support::Wait;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tim_node_runtime::jobs::{Kind, Probe, Status};
use tim_store::RowMeter;
use tokio::time::sleep;

/// What one job must do with the data that its row has created.
pub(super) struct Case {
    pub(super) world: World,
    /// The most rows of one statement. The data has more, usually ten times as many.
    pub(super) rows_max: u64,
    pub(super) resumes: Resumes,
    pub(super) items: Items,
    pub(super) fault: Fault,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Resumes {
    /// From its record in `tim_job`.
    AtPosition,
    /// Finished items leave its list, or it keeps a position of its own.
    WithRemainingWork,
}

/// A table and a condition, which select rows with a `slot`.
#[derive(Clone, Copy)]
pub(super) enum Items {
    /// None is left when the job has finished.
    Unfinished(&'static str),
    /// The job only reads them.
    Read(&'static str),
}

#[derive(Clone, Copy)]
pub(super) enum Fault {
    /// Writes such as `DELETE ON tim_message` fail for the first and the last item.
    Refused(&'static str),
    /// A table's encrypted column is damaged for the first and the last item.
    Damaged(&'static str, &'static str),
    /// The job must skip all of a table's padding, which cannot be decrypted.
    Padding(&'static str),
    /// A write fails that the job must not skip, because its end claims that nothing is left out.
    Blocked(&'static str),
}

/// Takes the duty away from a job after its first batch.
#[derive(Debug)]
pub(super) struct Handover {
    kind: Kind,
    meter: RowMeter,
    is_owner: AtomicBool,
    awaits_position: AtomicBool,
    has_happened: AtomicBool,
    positions: Mutex<Vec<Vec<u8>>>,
}

impl Handover {
    /// The job does not run until the check begins.
    pub(super) fn new(kind: Kind) -> Self {
        Self {
            kind,
            meter: RowMeter::default(),
            is_owner: false.into(),
            awaits_position: false.into(),
            has_happened: false.into(),
            positions: Mutex::default(),
        }
    }

    /// The job begins at once, and keeps its duty.
    pub(super) fn never(kind: Kind) -> Self {
        Self {
            is_owner: true.into(),
            has_happened: true.into(),
            ..Self::new(kind)
        }
    }

    fn is_due(&self) -> bool {
        self.may_run() && !self.has_happened.load(Relaxed) && !self.awaits_position.load(Relaxed)
    }
}

impl Probe for Handover {
    fn kind(&self) -> Kind {
        self.kind
    }

    fn may_run(&self) -> bool {
        self.is_owner.load(Relaxed)
    }

    fn meter(&self) -> RowMeter {
        self.meter.clone()
    }

    fn advanced(&self, position: &[u8]) {
        self.positions.lock().unwrap().push(position.to_vec());
        self.awaits_position.store(false, Relaxed);
    }

    /// The runner stores a position after ten seconds.
    fn batch_delay(&self) -> Duration {
        let has_position = !self.positions.lock().unwrap().is_empty();
        Duration::from_secs(if self.is_due() && has_position { 10 } else { 0 })
    }

    fn batch_ended(&self) {
        if self.is_due() {
            self.has_happened.store(true, Relaxed);
            self.is_owner.store(false, Relaxed);
        }
    }
}

impl Case {
    pub(super) async fn check(self) {
        let probe = &self.world.probe;
        // The runner polls for the duty once a second, and may have begun a run before it had the probe.
        sleep(Duration::from_secs(2)).await;
        probe.positions.lock().unwrap().clear();
        let has_position = self.resumes == Resumes::AtPosition;
        probe.awaits_position.store(has_position, Relaxed);
        probe.is_owner.store(true, Relaxed);
        self.until("the handover", &|| {
            probe.has_happened.load(Relaxed) && self.status().is_none()
        })
        .await;
        if has_position {
            let stored = self.world.numbers("SELECT LENGTH(position) FROM tim_job");
            assert!(matches!(stored[..], [1..=255]), "{stored:?}");
        }

        let remaining = self.slots();
        assert!(!remaining.is_empty(), "one batch has done everything");
        let victims = [remaining[0], remaining[remaining.len() - 1]];
        let (skipped, [cause, repair]) = self.statements_of_fault(victims);
        self.world.execute(&cause).await;
        probe.is_owner.store(true, Relaxed);
        let is_reported = |job: Status| job.skipped >= skipped && job.problem.contains("TIM-");
        self.until("the report", &|| self.status().is_some_and(is_reported))
            .await;
        let have_finished = || match self.fault {
            Fault::Refused(_) | Fault::Damaged(..) => {
                self.unfinished().iter().all(|slot| victims.contains(slot))
            }
            Fault::Padding(_) => self.unfinished().is_empty(),
            Fault::Blocked(_) => true,
        };
        self.until("the other items", &have_finished).await;

        self.world.execute(&repair).await;
        self.until("the end", &|| {
            self.unfinished().is_empty() && self.status().is_none()
        })
        .await;
        if has_position {
            let positions = probe.positions.lock().unwrap();
            assert_ne!(positions[0], positions[1], "the new owner has begun again");
        }
        let largest = probe.meter.largest();
        assert!(
            (1..=self.rows_max).contains(&largest),
            "a statement had {largest} rows"
        );
    }

    /// Returns how many items the job must skip, and the statements that cause and end the fault.
    fn statements_of_fault(&self, [first, last]: [u64; 2]) -> (u64, [String; 2]) {
        let victims = format!("slot IN ({first}, {last})");
        let refuse = |write: &str, condition: &str| {
            let schema = if write.contains("peer.") { "peer" } else { "main" };
            let create = format!(
                "CREATE TRIGGER {schema}.fault BEFORE {write} WHEN {condition} \
                 BEGIN SELECT RAISE(ABORT, 'refused'); END"
            );
            [create, "DROP TRIGGER fault".to_owned()]
        };
        match self.fault {
            Fault::Refused(write) => {
                let row = if write.starts_with("DELETE") { "OLD" } else { "NEW" };
                (2, refuse(write, &format!("{row}.{victims}")))
            }
            Fault::Damaged(table, column) => {
                let update = |value| format!("UPDATE {table} SET {column} = {value} WHERE {victims}");
                let damaged = format!("CAST({column} || 'x' AS BLOB)");
                let restored = format!("SUBSTR({column}, 1, LENGTH({column}) - 1)");
                (2, [damaged, restored].map(update))
            }
            Fault::Padding(table) => {
                let padding = format!("FROM {table} WHERE version = {PADDING}");
                (
                    self.world.numbers(&format!("SELECT COUNT(*) {padding}"))[0],
                    [String::new(), format!("DELETE {padding}")],
                )
            }
            Fault::Blocked(write) => (0, refuse(write, "TRUE")),
        }
    }

    fn slots(&self) -> Vec<u64> {
        let (Items::Unfinished(rows) | Items::Read(rows)) = self.items;
        self.world.numbers(&format!(
            "SELECT DISTINCT slot FROM {rows} AND version <> {PADDING} ORDER BY slot"
        ))
    }

    fn unfinished(&self) -> Vec<u64> {
        match self.items {
            Items::Unfinished(_) => self.slots(),
            Items::Read(_) => Vec::new(),
        }
    }

    fn status(&self) -> Option<Status> {
        let jobs = self.world.service.runtime.jobs.status();
        jobs.into_iter()
            .find(|job| job.name == self.world.probe.kind.name())
    }

    async fn until(&self, what: &str, holds: &dyn Fn() -> bool) {
        // Some jobs wait a minute for their items.
        for _ in 0..2 {
            let mut wait = Wait::start();
            while wait.continues() {
                sleep(Duration::from_millis(500)).await;
                if holds() {
                    return;
                }
            }
        }
        panic!(
            "timed out: {what}, with {} items left and {:?}",
            self.unfinished().len(),
            self.status()
        );
    }
}
