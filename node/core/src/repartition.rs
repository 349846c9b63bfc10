//! Moving a range of slots to another database while people chat: the coordinator.
//!
//! The leader of the control group runs it. It is resumable from [`Progress`], which the control group keeps:
//! every change of it is persisted before the next step begins. Every step at a database is idempotent, carries
//! the coordinator's term and is refused by a database that has seen a higher one.
//!
//! Prepare the target (`incoming`) → mark the source as being copied → copy with checkpoints → catch up with the
//! change table → verify → cut over (`closing(n)` → drained → `moved`) → publish the map → clean the source.
//! The cut-over is decided in one place, the source's fence row. When its write pause would exceed the limit the
//! source goes back to `open`, and it is tried again later.
//!
//! A reversible plan keeps the source up to date after the cutover, and a rollback is a second cutover on
//! [`Plan::reversed`]. A merge ends by joining two fences. [`Step`] specifies what each does to the fences.

mod cutover;
mod machine;
mod pacing;
mod plan;
mod progress;
mod step;
#[cfg(test)]
mod tests;
mod transitions;

use serde::{Deserialize, Serialize};

use crate::id::Term;

pub use machine::Coordinator;
pub(crate) use plan::is_default;
pub use plan::{Direction, Kind, MAX_ROLLBACK_WINDOW_SECONDS, OperationId, Plan, Settings};
pub use progress::{Ending, Phase, Progress, Rollback, Statistics};
pub use step::{Done, Step, StepError};

/// What happens to a coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// This node leads, in this term; go on from here.
    Lead {
        /// The term.
        term: Term,
        /// What the control group has.
        progress: Progress,
        /// The current settings.
        settings: Settings,
        /// The current Unix time in milliseconds. The rollback window is measured in it, so that it outlasts a leader.
        unix_ms: i64,
    },
    /// The settings in the control group changed. Repeating the current ones has no effect.
    Settings(Settings),
    /// This node does not lead any more.
    Deposed,
    /// The control group has [`Effect::Persist`]'s progress.
    Persisted,
    /// The control group did not confirm an [`Effect::Persist`] or [`Effect::Publish`]; it is repeated.
    PersistFailed,
    /// The published map is in the control group.
    Published,
    /// A step ended.
    StepDone {
        /// Which.
        step: Step,
        /// How.
        result: Result<Done, StepError>,
    },
    /// Somebody wants it cancelled.
    Cancel,
    /// A deadline was reached.
    Timer,
}

/// What the shell has to do for a coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Write the progress to the control group, answer with [`Event::Persisted`].
    Persist(Progress),
    /// Run a step, answer with [`Event::StepDone`]. After a cancellation the previous step may still be running.
    Run {
        /// The term it carries.
        term: Term,
        /// The plan to run it on: the repartition's own, or its reverse.
        plan: Plan,
        /// The step.
        step: Step,
    },
    /// Propose `Command::publish` for this change, answer with [`Event::Published`].
    Publish(MapChange),
    /// Stop: another coordinator is at work, or it is over.
    Stop,
}

/// A change that the fences have made and the partition map must follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MapChange {
    /// The range is in the target.
    Move,
    /// The range is back in the source.
    MoveBack,
    /// The range is part of the one below it.
    Join,
}

/// Limits and waits of a repartition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// Longest write pause, in milliseconds; then the source is opened again.
    pub max_pause_ms: u64,
    /// Wait before the next cut-over after one that took too long, in milliseconds.
    pub cutover_retry_ms: u64,
    /// First wait after a failed step, in milliseconds; doubles.
    pub retry_min_ms: u64,
    /// Longest wait after a failed step, in milliseconds.
    pub retry_max_ms: u64,
    /// Rows left in the change table with which a cut-over is begun.
    pub cutover_backlog: u64,
    /// Verifications that may find a difference before it fails.
    pub max_mismatches: u32,
    /// Share of the time that copy, verification and cleanup may spend in steps, from 1 to 100.
    pub duty_percent: u64,
    /// Wait between catch-up steps before approval and during the rollback window, in milliseconds.
    pub follow_interval_ms: u64,
    /// How long the target may keep failing before a cancelled or failed repartition ends without cleaning it, in
    /// milliseconds.
    pub abandon_target_ms: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            max_pause_ms: 1_000,
            cutover_retry_ms: 5_000,
            retry_min_ms: 100,
            retry_max_ms: 5_000,
            cutover_backlog: 200,
            max_mismatches: 3,
            duty_percent: 33,
            follow_interval_ms: 200,
            abandon_target_ms: 15_000,
        }
    }
}
