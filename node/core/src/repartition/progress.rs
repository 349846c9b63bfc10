//! The state of a repartition that the control group stores.

use serde::{Deserialize, Serialize};

use super::plan::{Plan, Settings, is_default};

/// The phase of a repartition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The target is prepared: it gets the schema and an `incoming` fence row, and has no rows of the range.
    Preparing,
    /// The source's fence row is marked as being copied, so that every writer maintains the change table.
    Marking,
    /// Rows are copied in the order in which they are stored.
    Copying,
    /// Rows that changed during the copy are copied, until few are left.
    CatchingUp,
    /// The rows of both sides are compared; then the changes made meanwhile are copied.
    Verifying,
    /// A manual cutover waits for approval. Changes are still copied.
    ReadyToCutOver,
    /// Writes pause: closing, draining the change table, moving.
    CuttingOver,
    /// The source's fence is `moved`. The target is opened and the map published.
    Publishing,
    /// The target serves the range, the rollback window is open, and changes are copied back to the source.
    Switched,
    /// The reverse copy is being stopped. A rollback can no longer be requested.
    ClosingWindow,
    /// A merge joins the two fences and publishes the map.
    Joining,
    /// The source's rows of the range are deleted.
    Cleaning,
    Completed,
    /// Cancelled or failed: the source's mark and the target's rows are being removed.
    Undoing(Ending),
    /// Cancelled or failed, and undone. The source has all the data.
    Ended(Ending),
    /// The range is returning to the source.
    RollingBack(Rollback),
    /// The source serves the range again, with every write that the target accepted.
    RolledBack,
    /// A divide cuts the fence in two and publishes the map.
    Dividing,
}

/// The stages of a rollback. Each is the phase of the same name, run on [`Plan::reversed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rollback {
    /// The reverse copy catches up.
    CatchingUp,
    /// Writes pause at the target.
    CuttingOver,
    /// The source is reopened and the map published.
    Publishing,
    /// The two ranges of a split are joined again. The source already serves both.
    Joining,
    /// The target's rows are deleted. The source already serves the range.
    Cleaning,
}

/// Why a repartition did not complete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// An administrator cancelled it.
    Canceled,
    /// It failed permanently, for this reason.
    Failed(String),
}

impl Phase {
    /// Returns whether the repartition has finished.
    #[must_use]
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Completed | Self::Ended(_) | Self::RolledBack)
    }

    /// Returns whether it can be cancelled, which ends once the source's fence may be `moved`.
    #[must_use]
    pub fn can_cancel(&self) -> bool {
        matches!(
            self,
            Self::Preparing
                | Self::Marking
                | Self::Copying
                | Self::CatchingUp
                | Self::Verifying
                | Self::ReadyToCutOver
        )
    }

    /// Returns whether [`Settings::paused`] suspends this phase. It never delays paused writes, a
    /// cancellation, the reverse copy or the switch back.
    #[must_use]
    pub fn can_pause(&self) -> bool {
        self.can_cancel() || matches!(self, Self::Cleaning | Self::RollingBack(Rollback::Cleaning))
    }

    /// Returns whether the phase's steps run on [`Plan::reversed`].
    #[must_use]
    pub fn is_reverse(&self) -> bool {
        matches!(self, Self::Switched | Self::ClosingWindow | Self::RollingBack(_))
    }
}

/// Everything needed to resume a repartition after a crash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    pub plan: Plan,
    pub phase: Phase,
    /// Rows copied so far. The target database stores the copy's checkpoint.
    pub rows_copied: u64,
    /// The number of cutovers begun. Each has its own `closing(n)`.
    pub cutovers: u32,
    /// Verifications that found a difference.
    pub mismatches: u32,
    /// Measurements for the status. No decision depends on them.
    #[serde(default)]
    pub statistics: Statistics,
    /// Unix time at which the cutover was published, in milliseconds; 0 before. The rollback window starts
    /// here.
    #[serde(default, skip_serializing_if = "is_default")]
    pub switched_ms: i64,
    /// The repartition ended without deleting its partial copy, because the target kept failing.
    #[serde(default, skip_serializing_if = "is_default")]
    pub target_abandoned: bool,
    /// Counts phase changes, so that the control group can refuse outdated progress. Always 0 for a plain
    /// split, whose reports the first release must apply identically; its steps tolerate progress of any age.
    #[serde(default, skip_serializing_if = "is_default")]
    pub revision: u64,
    /// The verification's cursor. It stays at the last chunk, which is repeated after an aborted cutover. A
    /// release that drops it verifies from the start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub verified_to: Vec<u8>,
}

/// Measurements of a repartition; 0 means not measured yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Statistics {
    /// Estimated rows in the range when the copy began.
    pub rows_estimated: u64,
    /// Rows compared by the last verification.
    pub rows_verified: u64,
    /// Write pause of the last cutover, in milliseconds.
    pub write_pause_ms: u64,
    /// Unix time at which it finished, in milliseconds.
    pub finished_ms: i64,
    /// Whether a hold has delayed the cutover, so that the duration says nothing about the speed.
    #[serde(skip_serializing_if = "is_default")]
    pub was_held: bool,
}

impl Progress {
    /// Returns the progress of a repartition that has not begun.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self {
            plan,
            phase: Phase::Preparing,
            rows_copied: 0,
            cutovers: 0,
            mismatches: 0,
            statistics: Statistics::default(),
            switched_ms: 0,
            target_abandoned: false,
            revision: 0,
            verified_to: Vec::new(),
        }
    }

    /// Returns whether a rollback can be requested now.
    #[must_use]
    pub fn can_roll_back(&self) -> bool {
        self.plan.is_reversible() && matches!(self.phase, Phase::Publishing | Phase::Switched)
    }

    /// Returns the Unix time at which the rollback window closes, in milliseconds; `None` unless it is open.
    #[must_use]
    pub fn rollback_deadline_ms(&self, settings: &Settings) -> Option<i64> {
        let window = i64::from(settings.rollback_window_seconds) * 1_000;
        (self.phase == Phase::Switched).then(|| self.switched_ms.saturating_add(window))
    }
}
