//! The coordinator that moves a range of slots to another database while the cluster keeps serving.
//!
//! The leader of the control group runs it. It can resume from the [`Progress`] that the control group
//! stores, because every change to that is persisted before the next step begins. Every database step is
//! idempotent and carries the coordinator's term; a database that has seen a higher term refuses it.
//!
//! Prepare the target (`incoming`) → mark the source as being copied → copy with checkpoints → catch up with
//! the change table → verify → cut over (`closing(n)` → drained → `moved`) → publish the map → clean the
//! source. The source's fence row alone decides the cutover. If the write pause would exceed its limit, the
//! source returns to `open` and the cutover is retried later.
//!
//! A reversible plan keeps the source up to date after the cutover, and a rollback is a second cutover on
//! [`Plan::reversed`]. A merge ends by joining two fences, and a divide only cuts one in two. [`Step`]
//! specifies what each step does to the fences.

pub mod abandoned;
mod backlog;
mod cutover;
mod flush;
mod machine;
mod plan;
mod progress;
pub mod rewound;
pub mod space;
mod step;
#[cfg(test)]
mod tests;
mod transitions;

use serde::{Deserialize, Serialize};

use crate::id::Term;

pub use flush::{AwaitedCommit, FlushWait, LogFlush};
pub use machine::Coordinator;
pub(crate) use plan::is_default;
pub use plan::{Direction, Hold, Kind, MAX_ROLLBACK_WINDOW_SECONDS, OperationId, Plan, Settings, TimedHold};
pub use progress::{Ending, Phase, Progress, Rollback, Statistics};
pub use step::{Done, Step, StepError};

/// The speed of a whole repartition until a cluster has measured its own. It is that of the aged benchmark.
pub const ASSUMED_ROWS_PER_SECOND: u64 = 22_000;
/// Verification and cleanup together take up to this many times as long as an unthrottled copy.
pub const LATER_PHASES_PER_COPY: u64 = 2;
/// The speed of the copy alone that follows from those two.
pub const ASSUMED_COPY_RATE: u64 = ASSUMED_ROWS_PER_SECOND * (1 + LATER_PHASES_PER_COPY);

/// An input of [`Coordinator`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "an event is handled at once, and never stored in bulk"
)]
pub enum Event {
    /// This node has become the leader, and resumes the repartition.
    Lead {
        term: Term,
        /// The progress that the control group has stored.
        progress: Progress,
        /// The current settings.
        settings: Settings,
        /// The current Unix time in milliseconds. The rollback window is measured in it, so that it outlasts
        /// a leader.
        unix_ms: i64,
    },
    /// The settings in the control group changed. Repeating the current ones has no effect.
    Settings(Settings),
    /// This node has lost the leadership.
    Deposed,
    /// The control group has stored the progress of [`Effect::Persist`].
    Persisted,
    /// The control group did not confirm an [`Effect::Persist`] or [`Effect::Publish`]; it is repeated.
    PersistFailed,
    /// The published map is in the control group.
    Published,
    /// The result of [`Effect::Run`].
    StepDone {
        step: Step,
        result: Result<Done, StepError>,
    },
    /// Cancellation has been requested.
    Cancel,
    /// A deadline was reached.
    Timer,
}

/// An action that the shell performs for [`Coordinator`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Write the progress to the control group, and respond with [`Event::Persisted`].
    Persist(Progress),
    /// Run a step, and respond with [`Event::StepDone`]. After a cancellation the previous step may still be
    /// running.
    Run {
        /// The coordinator's term.
        term: Term,
        /// The plan to run it on: the repartition's own, or its reverse.
        plan: Plan,
        step: Step,
    },
    /// Propose `Command::publish` for this change, and respond with [`Event::Published`].
    Publish(MapChange),
    /// Stop: another coordinator has taken over, or the repartition has finished.
    Stop,
}

/// A change that the fences have made and the partition map must follow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MapChange {
    /// The slots are a range of their own in the target.
    Move,
    /// The range is back in the source.
    MoveBack,
    /// The range is part of the one below it.
    Join,
}

/// Limits and intervals of a repartition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// The longest write pause, in milliseconds. After it, the source is reopened.
    pub max_pause_ms: u64,
    /// The delay before retrying an aborted cutover, in milliseconds.
    pub cutover_retry_ms: u64,
    /// The first backoff after a failed step, in milliseconds. It doubles with each failure.
    pub retry_min_ms: u64,
    /// The longest backoff after a failed step, in milliseconds.
    pub retry_max_ms: u64,
    /// A cutover may begin when at most this many rows are left in the change table.
    pub cutover_backlog: u64,
    /// The number of verification mismatches at which the repartition fails.
    pub max_mismatches: u32,
    /// How long the copy or the verification runs between drains, and the longest that it waits for them, in
    /// milliseconds.
    pub turn_ms: u64,
    /// The shortest time for which the backlog must fail to fall before writers are slowed, in milliseconds.
    pub stall_ms: u64,
    /// How often the position of the verification is persisted, in milliseconds.
    pub checkpoint_ms: u64,
    /// Wait between catch-up steps before approval and during the rollback window, in milliseconds.
    pub follow_interval_ms: u64,
    /// How long the target may keep failing before a cancelled or failed repartition ends without cleaning
    /// it, in milliseconds.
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
            turn_ms: 2_000,
            stall_ms: 10_000,
            checkpoint_ms: 10_000,
            follow_interval_ms: 200,
            abandon_target_ms: 15_000,
        }
    }
}
