//! The plan of a repartition, and the settings that an administrator can change while it runs.

use serde::{Deserialize, Serialize};

use crate::id::{DatabaseName, Epoch, Slot};
use crate::map::HomePlacement;

/// Longest rollback window: 7 days.
pub const MAX_ROLLBACK_WINDOW_SECONDS: u32 = 7 * 24 * 60 * 60;

/// Selects the fields to omit. Those that the first release does not know are omitted at their default, so a
/// plain split encodes as it did there.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Identifies a repartition. The requester chooses it, which makes the request idempotent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct OperationId(pub String);

/// How a repartition changes the partition map.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind {
    /// Moves the upper part of a range to another database, where it becomes a range of its own.
    #[default]
    Split,
    /// Moves a whole range to another database.
    Move,
    /// Moves a whole range to the database of the range below it, unless it is already there, and joins the
    /// two.
    Merge,
    /// Makes the upper part of a range a range of its own in the same database, so that the lower part can
    /// move alone.
    Divide,
}

/// Whether a plan can be rolled back, or is itself a rollback.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// The cutover is final.
    #[default]
    OneWay,
    /// The cutover opens a rollback window.
    Reversible {
        /// The home placement that a rollback restores.
        source_homes: HomePlacement,
    },
    /// The result of [`Plan::reversed`]. It is never started or stored.
    Reverse,
}

/// The slots that a repartition moves, and between which databases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub operation: OperationId,
    /// First slot that moves.
    pub from: Slot,
    /// The first slot after those that move.
    pub until: Slot,
    /// The database that holds the slots.
    pub source: DatabaseName,
    /// The epoch of their range in the source.
    pub source_epoch: Epoch,
    /// The database to which they move.
    pub target: DatabaseName,
    /// The epoch the moved range will have.
    pub target_epoch: Epoch,
    /// How homes are chosen in the moved range.
    pub homes: HomePlacement,
    /// Split, move, merge or divide.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kind: Kind,
    /// Whether it can be rolled back.
    #[serde(default, skip_serializing_if = "is_default")]
    pub direction: Direction,
}

impl Plan {
    /// Returns whether this is a split without a rollback window.
    #[must_use]
    pub fn is_plain_split(&self) -> bool {
        self.kind == Kind::Split && self.direction == Direction::OneWay
    }

    /// Returns whether the cutover opens a rollback window.
    #[must_use]
    pub fn is_reversible(&self) -> bool {
        matches!(self.direction, Direction::Reversible { .. })
    }

    /// Returns whether this is the result of [`Plan::reversed`].
    #[must_use]
    pub fn is_reverse(&self) -> bool {
        self.direction == Direction::Reverse
    }

    /// Returns `false` for a divide, and for a merge of two ranges in one database.
    #[must_use]
    pub fn moves_data(&self) -> bool {
        self.source != self.target
    }

    /// Returns whether a database is the source or the target.
    #[must_use]
    pub fn uses(&self, database: &DatabaseName) -> bool {
        self.source == *database || self.target == *database
    }

    /// Returns whether two plans use a common database, and so cannot run concurrently.
    #[must_use]
    pub fn shares_database(&self, other: &Self) -> bool {
        self.uses(&other.source) || self.uses(&other.target)
    }

    /// Returns the plan of the reverse copy and the rollback: the same operation and slots, with source and
    /// target swapped and the next epoch. The reverse of a split is a merge, so a rollback restores the
    /// original ranges.
    #[must_use]
    pub fn reversed(&self) -> Self {
        Self {
            operation: self.operation.clone(),
            from: self.from,
            until: self.until,
            source: self.target.clone(),
            source_epoch: self.target_epoch,
            target: self.source.clone(),
            target_epoch: Epoch(self.target_epoch.0.saturating_add(1)),
            homes: match self.direction {
                Direction::Reversible { source_homes } => source_homes,
                Direction::OneWay | Direction::Reverse => self.homes,
            },
            kind: match self.kind {
                Kind::Split | Kind::Divide => Kind::Merge,
                Kind::Move | Kind::Merge => Kind::Move,
            },
            direction: Direction::Reverse,
        }
    }

    /// Returns the epoch of the range that a merge produces.
    #[must_use]
    pub fn joined_epoch(&self) -> Epoch {
        Epoch(self.target_epoch.0.saturating_add(self.moves_data().into()))
    }
}

/// What a repartition leaves for later. Unlike a pause, a hold keeps the backlog of changes small.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Hold {
    #[default]
    None,
    /// The cutover waits.
    Cutover,
    /// The copy, the verification and the cleanup wait too.
    Copy,
}

/// A hold that begins without a further request, as at the end of a maintenance window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimedHold {
    pub hold: Hold,
    /// When it begins, in Unix milliseconds.
    pub from_ms: i64,
}

/// The administrator's desired state. The default is an automatic cutover without a rollback window.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Suspends the repartition between two steps, in the phases for which `Phase::can_pause` holds.
    pub paused: bool,
    /// The cutover waits for `approved`.
    pub manual_cutover: bool,
    /// Allows a manual cutover.
    pub approved: bool,
    /// Average rate limit of the copy. With 0 the copy follows the databases' health, as verification and
    /// cleanup always do.
    pub rows_per_second: u64,
    /// Length of the rollback window, counted from the cutover. Above 0 only for a reversible plan. Setting
    /// it to 0 closes the window, and abandons a rollback that has not switched back yet.
    pub rollback_window_seconds: u32,
    /// Requests a rollback. It cannot be unset.
    pub rollback: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub hold: Hold,
    /// It takes effect through [`Self::at`].
    #[serde(skip_serializing_if = "is_default")]
    pub timed_hold: Option<TimedHold>,
}

impl Settings {
    /// Returns the settings that are in effect at a Unix time.
    #[must_use]
    pub fn at(mut self, unix_ms: i64) -> Self {
        if let Some(timed) = self.timed_hold.filter(|timed| timed.from_ms <= unix_ms) {
            self.hold = self.hold.max(timed.hold);
        }
        self
    }

    /// Returns whether a rollback is requested and has not been abandoned.
    #[must_use]
    pub fn wants_rollback(&self) -> bool {
        self.rollback && self.rollback_window_seconds > 0
    }

    /// Returns whether the cutover may begin.
    #[must_use]
    pub fn allows_cutover(&self) -> bool {
        self.hold == Hold::None && (!self.manual_cutover || self.approved)
    }
}
