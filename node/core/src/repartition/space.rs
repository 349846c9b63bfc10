//! Keeps a copy from taking the last space of a disk that serves chat.
//!
//! On such a disk, a copy runs only beside a *reserve*, which is released when the disk is full. The
//! repartition then fails. A reverse copy cannot be undone, so it waits until the reserve fits again.

use super::{Done, Phase, Plan, Progress, Rollback, Step};
use crate::backoff::Backoff;
use crate::id::DatabaseName;
use crate::map::PartitionMap;
use crate::time::Moment;

/// The wait of a reverse copy that has run out of space. Each attempt can fill the disk for a moment.
const REVERSE_BACKOFF: Backoff = Backoff::from_millis(5_000, 300_000);

/// Returns whether chat may fail when a database fills its disk: it serves a range, or `may_share` its disk
/// with a database that does.
pub fn disk_may_serve_chat(
    map: &PartitionMap,
    database: &DatabaseName,
    may_share: impl Fn(&DatabaseName) -> bool,
) -> bool {
    let mut serving = map.ranges().iter().map(|range| &range.database);
    serving.any(|other| other == database || may_share(other))
}

/// Returns the database to which a repartition copies rows in its current phase. No other needs a reserve.
#[must_use]
pub fn receiver(progress: &Progress) -> Option<&DatabaseName> {
    match &progress.phase {
        phase if phase.can_cancel() => Some(&progress.plan.target),
        Phase::CuttingOver => Some(&progress.plan.target),
        Phase::Switched | Phase::RollingBack(Rollback::CatchingUp | Rollback::CuttingOver) => {
            Some(&progress.plan.source)
        }
        _ => None,
    }
}

/// Returns the database whose cleanup a step has finished.
#[must_use]
pub fn cleaned<'a>(plan: &'a Plan, step: &Step, done: &Done) -> Option<&'a DatabaseName> {
    match (step, done) {
        (Step::CleanSource, Done::Cleaned { finished: true }) => Some(&plan.source),
        (Step::CleanTarget, Done::Cleaned { finished: true }) => Some(&plan.target),
        _ => None,
    }
}

fn adds_rows(step: &Step) -> bool {
    matches!(
        step,
        Step::PrepareTarget
            | Step::CopyChunk
            | Step::DrainChanges
            | Step::DrainExclusively { .. }
            | Step::Verify { .. }
    )
}

/// What else is on the disk of a plan's target.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Disk {
    /// Chat may write to it.
    pub serves_chat: bool,
    /// The plan's source is on it.
    pub has_source: bool,
    /// A database on it has refused a write for lack of space, and has not accepted one since.
    pub refuses_chat: bool,
}

/// The condition for running a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Admission {
    Free,
    /// The target's reserve must be complete.
    BesideReserve,
    /// The step fails for lack of space. It must not use that of the released reserve.
    Refused,
}

/// What follows from the result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Verdict {
    pub releases_reserve: bool,
    /// The repartition fails and deletes its copy.
    pub fails: bool,
}

/// What one coordinator knows about the space for its copy.
#[derive(Debug, Default)]
pub struct CopySpace {
    /// Whether the other fields describe the reverse copy.
    is_reverse: bool,
    /// This and the next field stay set, because a server's identity is uncertain for a while after its
    /// restart.
    serves_chat: bool,
    has_source: bool,
    /// Chat has had space since the copy began or resumed. An older refusal may be outdated.
    had_space: bool,
    /// When the copy ran out of space, unless it has resumed since.
    filled_at: Option<Moment>,
    /// How often it has resumed without copying anything.
    attempts: u32,
}

impl CopySpace {
    /// Decides on a step outside the write pause. `disk` describes that of the plan's target.
    pub fn admit(&mut self, plan: &Plan, step: &Step, now: Moment, disk: impl FnOnce() -> Disk) -> Admission {
        if !adds_rows(step) {
            return Admission::Free;
        }
        self.follow(plan);
        let disk = disk();
        self.serves_chat |= disk.serves_chat;
        self.has_source |= disk.has_source;
        if let Some(filled_at) = self.filled_at {
            if !self.is_reverse || now.since_ms(filled_at) < REVERSE_BACKOFF.delay_ms(self.attempts) {
                return Admission::Refused;
            }
            self.filled_at = None;
            self.had_space = false;
            self.attempts = self.attempts.saturating_add(1);
        }
        self.had_space |= !disk.refuses_chat;
        if !self.serves_chat {
            Admission::Free
        } else if disk.refuses_chat && self.had_space {
            // A drain without changes would never notice that chat needs the reserve.
            Admission::Refused
        } else {
            Admission::BesideReserve
        }
    }

    /// Takes the result of a step. An error is the database that had no space, or `None` for another cause.
    pub fn observe(
        &mut self,
        plan: &Plan,
        step: &Step,
        result: Result<&Done, Option<&DatabaseName>>,
        now: Moment,
    ) -> Verdict {
        if adds_rows(step) {
            self.follow(plan);
        }
        let competes = self.serves_chat && adds_rows(step);
        let mut is_newly_filled = false;
        match result {
            Err(Some(full)) if competes && (*full == plan.target || self.has_source) => {
                is_newly_filled = self.filled_at.is_none();
                self.filled_at.get_or_insert(now);
            }
            Ok(Done::Drained { .. }) => self.attempts = 0,
            _ => {}
        }
        let ends_copy =
            matches!(step, Step::OpenTarget | Step::UnmarkSource) || result == Ok(&Done::WindowClosed);
        Verdict {
            releases_reserve: is_newly_filled || ends_copy,
            fails: competes && self.has_failed(),
        }
    }

    /// Returns whether a cleaned database must return its free pages to the file system, because another
    /// database needs them.
    #[must_use]
    pub fn must_shrink(&self, map: &PartitionMap, cleaned: &DatabaseName) -> bool {
        self.filled_at.is_some() && map.ranges_of(cleaned).next().is_none()
    }

    fn has_failed(&self) -> bool {
        self.filled_at.is_some() && !self.is_reverse
    }

    fn follow(&mut self, plan: &Plan) {
        if self.is_reverse != plan.is_reverse() {
            *self = Self {
                is_reverse: plan.is_reverse(),
                ..Self::default()
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{Epoch, Slot};
    use crate::map::HomePlacement;
    use crate::repartition::{Direction, Kind, OperationId};

    const DRAIN: Step = Step::DrainChanges;
    const DRAINED: Done = Done::Drained { left: 0 };

    fn plan() -> Plan {
        Plan {
            operation: OperationId("move".to_owned()),
            from: Slot(0),
            until: Slot(100),
            source: DatabaseName::new("d0").unwrap(),
            source_epoch: Epoch(1),
            target: DatabaseName::new("d1").unwrap(),
            target_epoch: Epoch(2),
            homes: HomePlacement::PerDatabase,
            kind: Kind::Move,
            direction: Direction::OneWay,
        }
    }

    #[test]
    fn only_a_copy_that_fills_a_disk_of_chat_fails_and_it_stays_failed() {
        let plan = plan();
        let now = Moment(0);
        // Whether the target's disk serves chat and has the source, the step, the full database, and whether
        // the repartition fails.
        for (serves_chat, has_source, step, full, fails) in [
            (true, false, Step::CopyChunk, &plan.target, true),
            (true, false, DRAIN, &plan.target, true),
            (true, false, DRAIN, &plan.source, false),
            (true, true, DRAIN, &plan.source, true),
            (true, false, Step::CleanTarget, &plan.target, false),
            (false, false, Step::CopyChunk, &plan.target, false),
        ] {
            let disk = Disk {
                serves_chat,
                has_source,
                refuses_chat: false,
            };
            let mut space = CopySpace::default();
            space.admit(&plan, &DRAIN, now, || disk);
            for result in [Err(Some(full)), Ok(&DRAINED)] {
                let verdict = space.observe(&plan, &step, result, now);
                assert_eq!(verdict.fails, fails, "{step:?} {full}");
            }
            let later = space.admit(&plan, &DRAIN, Moment(u64::MAX), Disk::default);
            assert_eq!(later == Admission::Refused, fails);
            assert!(!space.observe(&plan, &Step::CleanTarget, Ok(&Done::Ok), now).fails);
        }
    }

    #[test]
    fn reverse_copy_that_fills_a_disk_of_chat_releases_its_reserve_and_backs_off() {
        let plan = plan().reversed();
        let disk = || Disk {
            serves_chat: true,
            ..Disk::default()
        };
        let mut space = CopySpace::default();
        let mut attempts = Vec::new();
        for second in 0..40 {
            let now = Moment(1_000 * second);
            let is_admitted = space.admit(&plan, &DRAIN, now, disk) == Admission::BesideReserve;
            attempts.extend(is_admitted.then_some(second));
            let verdict = space.observe(&plan, &DRAIN, Err(Some(&plan.target)), now);
            assert_eq!((verdict.releases_reserve, verdict.fails), (is_admitted, false));
        }
        assert_eq!(attempts, [0, 5, 15, 35]);
    }
}
