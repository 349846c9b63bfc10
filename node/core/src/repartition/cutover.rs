//! The write pause of a cutover or a rollback: close, drain, move, open. It is aborted at its time limit.

use super::machine::Running;
use super::{Done, Phase, Rollback, Step};

/// After this many cutovers, the last drain also blocks the slots that stay, whose writers may be what slows
/// it down.
const SHARED_ATTEMPTS: u32 = 3;

/// The next step of a cutover.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Cutover {
    #[default]
    Close,
    Drain,
    Move,
    /// The source has moved. The target is opened before that is persisted, to keep consensus out of the
    /// write pause.
    Open,
    /// The attempt is aborted.
    Reopen,
}

impl Running {
    pub(super) fn is_cutting_over(&self) -> bool {
        matches!(
            self.progress.phase,
            Phase::CuttingOver | Phase::RollingBack(Rollback::CuttingOver)
        )
    }

    pub(super) fn begin_cutover(&mut self) {
        self.progress.cutovers += 1;
        let is_exclusive = self.position.backlog.is_exclusive || self.progress.cutovers > SHARED_ATTEMPTS;
        self.enter(self.directed(Phase::CuttingOver, Rollback::CuttingOver));
        self.position.backlog.is_exclusive = is_exclusive;
    }

    pub(super) fn run_cutover_step(&mut self) {
        let attempt = self.progress.cutovers;
        let closed_at = *self.position.closed_at.get_or_insert(self.now);
        let expired = self.now.since_ms(closed_at) >= self.config.max_pause_ms;
        if expired && self.position.cutover != Cutover::Open {
            self.position.cutover = Cutover::Reopen;
        }
        self.run(match self.position.cutover {
            Cutover::Close => Step::Close { attempt },
            Cutover::Drain => self.drain_step(),
            Cutover::Move => Step::Move { attempt },
            Cutover::Open => Step::OpenTarget,
            Cutover::Reopen => Step::Reopen { attempt },
        });
    }

    pub(super) fn cutover_step_succeeded(&mut self, done: &Done) {
        self.position.cutover = match (self.position.cutover, done) {
            (Cutover::Close, _) => Cutover::Drain,
            (Cutover::Drain, Done::Drained { left: 0 }) => Cutover::Move,
            (Cutover::Drain, _) => Cutover::Drain,
            // Reopening also finds a move whose response was lost.
            (Cutover::Move | Cutover::Reopen, Done::Moved(true)) => Cutover::Open,
            // A node has aborted the attempt.
            (Cutover::Move, _) => Cutover::Reopen,
            (Cutover::Open, _) => {
                self.enter(self.directed(Phase::Publishing, Rollback::Publishing));
                self.position.first_part_done = true;
                return;
            }
            (Cutover::Reopen, _) => {
                // Persisted, so that the repartition reports the delay and can be cancelled during it.
                self.enter(self.directed(Phase::CatchingUp, Rollback::CatchingUp));
                self.position.not_before = Some(self.now.plus_ms(self.config.cutover_retry_ms));
                return;
            }
        };
        self.run_cutover_step();
    }

    pub(super) fn cutover_step_failed(&mut self, permanent: bool) {
        match self.position.cutover {
            Cutover::Open => self.enter(self.directed(Phase::Publishing, Rollback::Publishing)),
            Cutover::Reopen => self.back_off(),
            // Resume writes at once. The repartition is undone if the next catch-up or verification fails
            // too.
            _ if permanent => {
                self.position.cutover = Cutover::Reopen;
                self.run_cutover_step();
            }
            _ => {
                self.back_off();
                let limit = self.position.closed_at.unwrap_or(self.now);
                self.wake_by(limit.plus_ms(self.config.max_pause_ms));
            }
        }
    }

    fn directed(&self, forward: Phase, reverse: Rollback) -> Phase {
        if self.progress.phase.is_reverse() {
            Phase::RollingBack(reverse)
        } else {
            forward
        }
    }
}
