//! Keeps the backlog of changes small during the copy and the verification, and makes it fall before a
//! cutover.

use super::machine::{Running, Waiting};
use super::{Hold, Phase, Rollback, Step};
use crate::time::Moment;

/// A scan may proceed with this many times the backlog that a cutover allows.
const SCAN_BACKLOG_FACTOR: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// When the current turn of scanning or draining began.
    turn: Option<Moment>,
    /// The current turn belongs to the drains.
    is_draining: bool,
    /// The start of the period in which the backlog must fall, and its size then.
    pub(super) period: Option<(Moment, u64)>,
    /// Drains block the source's writers.
    pub(super) is_exclusive: bool,
}

impl Running {
    pub(super) fn drain_step(&self) -> Step {
        if self.position.backlog.is_exclusive {
            Step::DrainExclusively {
                millis: self.config.max_pause_ms / 2,
            }
        } else {
            Step::DrainChanges
        }
    }

    /// Returns `scan`, or a drain if it is its turn. Changed rows are then copied while the source still has
    /// them in memory.
    pub(super) fn in_turns(&mut self, scan: Step) -> Step {
        let backlog = &mut self.position.backlog;
        if self.settings.hold == Hold::Copy {
            self.progress.statistics.was_held = true;
            backlog.is_draining = true;
            return Step::DrainChanges;
        }
        let is_over = self.now.since_ms(*backlog.turn.get_or_insert(self.now)) >= self.config.turn_ms;
        // Another step's success would hide the cause of a failure, and reset its backoff.
        if is_over && self.position.failures == 0 {
            backlog.is_draining = !backlog.is_draining;
            backlog.turn = Some(self.now);
        }
        if backlog.is_draining {
            Step::DrainChanges
        } else {
            scan
        }
    }

    /// Catching up is not paced, because it must outrun the writers.
    pub(super) fn drained(&mut self, left: u64) {
        let is_small = left <= self.config.cutover_backlog.saturating_mul(SCAN_BACKLOG_FACTOR);
        let is_drained = left <= self.config.cutover_backlog;
        if self.position.backlog.is_draining {
            if is_small {
                self.position.backlog = Backlog::default();
            }
            if is_drained && self.settings.hold == Hold::Copy {
                return self.follow();
            }
            return self.proceed();
        }
        if self.requested_phase().is_some() || self.is_suspended() {
            return self.proceed();
        }
        self.progress.statistics.was_held |=
            self.progress.phase == Phase::ReadyToCutOver && self.settings.hold != Hold::None;
        let awaits_cutover = match self.progress.phase {
            Phase::Verifying | Phase::ReadyToCutOver => self.settings.allows_cutover(),
            Phase::RollingBack(Rollback::CatchingUp) => true,
            _ => false,
        };
        let is_stalled = self.is_stalled(left);
        let backlog = &mut self.position.backlog;
        backlog.is_exclusive = awaits_cutover && (backlog.is_exclusive || (is_stalled && !is_drained));
        match self.progress.phase {
            _ if awaits_cutover && is_drained => self.begin_cutover(),
            _ if awaits_cutover => self.proceed(),
            Phase::CatchingUp if is_small || is_stalled => self.enter(Phase::Verifying),
            Phase::Verifying if is_drained || is_stalled => self.enter(Phase::ReadyToCutOver),
            _ if is_drained => self.follow(),
            _ => self.proceed(),
        }
    }

    /// Waits for further changes.
    fn follow(&mut self) {
        self.wait(Waiting::Until(self.now.plus_ms(self.config.follow_interval_ms)));
    }

    /// Returns whether a period has ended in which the backlog has not fallen by a tenth. It lasts a
    /// millisecond longer for each record of that tenth.
    fn is_stalled(&mut self, left: u64) -> bool {
        let period = &mut self.position.backlog.period;
        let (start, before) = *period.get_or_insert((self.now, left));
        if self.now.since_ms(start) < self.config.stall_ms.saturating_add(before / 10) {
            return false;
        }
        *period = Some((self.now, left));
        left >= before - before / 10
    }
}
