//! Each phase's next step, and the phase that follows its result.

use super::machine::{Running, Waiting};
use super::{Done, Effect, Ending, Kind, MapChange, Phase, Rollback, Step};
use crate::time::Moment;

/// The failure after too many mismatches. The status shows a leading error code with its remedy.
const MISMATCH: &str = "TIM-R104 source and target differ after copying";

impl Running {
    /// Returns the phase that a cancellation, a rollback request or the end of the window leads to now.
    pub(super) fn requested_phase(&self) -> Option<Phase> {
        let phase = &self.progress.phase;
        // The group may accept a cancellation just before it stores `CuttingOver`.
        let before_close = *phase == Phase::CuttingOver && self.position.closed_at.is_none();
        if self.cancel && (phase.can_cancel() || before_close) {
            return Some(if self.progress.plan.moves_data() {
                Phase::Undoing(Ending::Canceled)
            } else {
                Phase::Ended(Ending::Canceled)
            });
        }
        let deadline = self.progress.rollback_deadline_ms(&self.settings);
        // Comparing with 0 keeps an early close independent of the clock of the leader that opened the
        // window.
        let expired =
            self.settings.rollback_window_seconds == 0 || deadline.is_some_and(|at| at <= self.unix_ms());
        match (phase, self.settings.wants_rollback()) {
            (Phase::Switched, true) => Some(Phase::RollingBack(Rollback::CatchingUp)),
            (Phase::Switched | Phase::RollingBack(Rollback::CatchingUp), false) if expired => {
                Some(Phase::ClosingWindow)
            }
            _ => None,
        }
    }

    /// Runs the current phase's next step, or publishes its change.
    pub(super) fn act(&mut self) {
        let first_part = !self.position.first_part_done;
        let step = match self.progress.phase {
            Phase::Preparing | Phase::ReadyToCutOver if !self.progress.plan.moves_data() => {
                return self.await_change_in_place();
            }
            Phase::Preparing => Step::PrepareTarget,
            Phase::Marking => Step::MarkSource,
            Phase::Copying => self.in_turns(Step::CopyChunk),
            Phase::Verifying if first_part => self.in_turns(Step::Verify {
                after: self.progress.verified_to.clone(),
            }),
            Phase::CatchingUp
            | Phase::Verifying
            | Phase::ReadyToCutOver
            | Phase::Switched
            | Phase::RollingBack(Rollback::CatchingUp) => self.drain_step(),
            Phase::CuttingOver | Phase::RollingBack(Rollback::CuttingOver) => return self.run_cutover_step(),
            Phase::Publishing | Phase::RollingBack(Rollback::Publishing) if first_part => Step::OpenTarget,
            Phase::Publishing => return self.publish(MapChange::Move),
            Phase::RollingBack(Rollback::Publishing) => return self.publish(MapChange::MoveBack),
            Phase::Joining | Phase::RollingBack(Rollback::Joining) if first_part => Step::Join,
            Phase::Joining | Phase::RollingBack(Rollback::Joining) => return self.publish(MapChange::Join),
            Phase::Dividing if first_part => Step::Divide,
            Phase::Dividing => return self.publish(MapChange::Move),
            Phase::Cleaning | Phase::RollingBack(Rollback::Cleaning) => Step::CleanSource,
            Phase::ClosingWindow => Step::UnmarkSource,
            Phase::Undoing(_) if first_part => Step::UnmarkSource,
            Phase::Undoing(_) => Step::CleanTarget,
            Phase::Completed | Phase::Ended(_) | Phase::RolledBack => return,
        };
        self.run(step);
    }

    /// An operation within one database has nothing to copy, and the change of its fences is its cutover.
    fn await_change_in_place(&mut self) {
        if self.settings.allows_cutover() {
            self.enter(match self.progress.plan.kind {
                Kind::Divide => Phase::Dividing,
                Kind::Split | Kind::Move | Kind::Merge => Phase::Joining,
            });
        } else if self.progress.phase == Phase::ReadyToCutOver {
            self.waiting = Waiting::Settings;
        } else {
            self.enter(Phase::ReadyToCutOver);
        }
    }

    fn publish(&mut self, change: MapChange) {
        self.waiting = Waiting::Publish;
        self.effects.push(Effect::Publish(change));
    }

    pub(super) fn published(&mut self) {
        if self.progress.switched_ms == 0 {
            self.progress.switched_ms = self.unix_ms();
        }
        let plan = &self.progress.plan;
        self.enter(match self.progress.phase {
            Phase::Publishing if plan.is_reversible() => Phase::Switched,
            Phase::Publishing => self.after_window(),
            Phase::Joining if plan.moves_data() => Phase::Cleaning,
            Phase::Joining | Phase::Dividing => Phase::Completed,
            Phase::RollingBack(Rollback::Publishing) if plan.kind == Kind::Split => {
                Phase::RollingBack(Rollback::Joining)
            }
            _ => Phase::RollingBack(Rollback::Cleaning),
        });
    }

    fn after_window(&self) -> Phase {
        match self.progress.plan.kind {
            Kind::Merge => Phase::Joining,
            Kind::Split | Kind::Move | Kind::Divide => Phase::Cleaning,
        }
    }

    pub(super) fn step_succeeded(&mut self, done: Done, started: Moment) {
        match (self.progress.phase.clone(), done) {
            // The fence decides between a rollback and the end of the window, and between a cutover and a
            // cancellation.
            (_, Done::WindowClosed) => self.enter(self.after_window()),
            (Phase::ClosingWindow, Done::Moved(true)) => self.enter(Phase::RollingBack(Rollback::Publishing)),
            (Phase::Undoing(_), Done::Moved(true)) => self.enter(Phase::Publishing),
            (_, done) if self.is_cutting_over() => self.cutover_step_succeeded(&done),
            (_, Done::Drained { left }) => self.drained(left),
            (_, Done::Copied { rows, finished }) => {
                self.progress.rows_copied += rows;
                if finished {
                    self.enter(Phase::CatchingUp)
                } else {
                    self.wait(Waiting::Pace { started, rows })
                }
            }
            (_, Done::Verified { equal: false, .. }) => self.mismatch(),
            (_, Done::Verified { rows, next, .. }) => self.verified(rows, next, started),
            (_, Done::Cleaned { finished: false }) => self.proceed(),
            (Phase::Preparing, Done::Ok) => self.enter(Phase::Marking),
            (Phase::Marking, _) => self.enter(Phase::Copying),
            (Phase::ClosingWindow, _) => self.enter(self.after_window()),
            (Phase::Cleaning, _) => self.enter(Phase::Completed),
            (Phase::RollingBack(Rollback::Cleaning), _) => self.enter(Phase::RolledBack),
            (Phase::Undoing(ending), Done::Cleaned { .. }) => self.enter(Phase::Ended(ending)),
            _ => {
                self.position.first_part_done = true;
                self.proceed();
            }
        }
    }

    fn verified(&mut self, rows: u64, next: Option<Vec<u8>>, started: Moment) {
        let total = &mut self.progress.statistics.rows_verified;
        if self.progress.verified_to.is_empty() {
            *total = 0;
        }
        *total = total.saturating_add(rows);
        match next {
            Some(next) => self.progress.verified_to = next,
            None => self.position.first_part_done = true,
        }
        let since = *self.position.unsaved_since.get_or_insert(started);
        if self.now.since_ms(since) < self.config.checkpoint_ms {
            return self.proceed();
        }
        self.position.unsaved_since = None;
        self.persist();
    }

    /// Counts a mismatch. The step has repaired the chunk, so it is compared again unless the limit is
    /// reached.
    fn mismatch(&mut self) {
        self.progress.mismatches += 1;
        if self.progress.mismatches >= self.config.max_mismatches {
            self.enter(Phase::Undoing(Ending::Failed(MISMATCH.to_owned())));
        } else {
            self.proceed();
        }
    }

    /// Handles a failed step. `permanent` is the reason if a retry cannot fix the failure.
    pub(super) fn step_failed(&mut self, permanent: Option<String>) {
        let since = *self.position.failing_since.get_or_insert(self.now);
        // Writers must not wait for a target that fails, or for the backlog of an outage.
        self.position.backlog.is_exclusive = false;
        if self.now.since_ms(since) >= self.config.stall_ms {
            self.position.backlog.period = None;
        }
        let gives_up = self.now.since_ms(since) >= self.config.abandon_target_ms;
        match (self.progress.phase.clone(), permanent) {
            (_, permanent) if self.is_cutting_over() => self.cutover_step_failed(permanent.is_some()),
            (phase, Some(reason)) if phase.can_cancel() && !self.cancel => {
                self.enter(Phase::Undoing(Ending::Failed(reason)));
            }
            // The source is unmarked and serves the range. The leader deletes what is left when the target
            // works again.
            (Phase::Undoing(ending), _) if self.position.first_part_done && gives_up => {
                self.progress.target_abandoned = true;
                self.enter(Phase::Ended(ending));
            }
            // After the cutover the only way is forward, so the step is retried until the cause is fixed.
            (_, Some(_)) => self.wait(Waiting::Until(self.now.plus_ms(self.config.retry_max_ms))),
            (_, None) => self.back_off(),
        }
    }
}
