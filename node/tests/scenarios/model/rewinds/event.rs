//! The vocabulary of histories with rewinds. Any subsequence of a history is a history.

use crate::model::action::{Action, Marker, User};

/// 0 for `d0`, or 1 for `d1`.
pub(super) type Database = usize;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    Step(Marker, Action),
    /// Registers a user and logs its devices in. Only the rooms' founders exist at the start.
    Register(User),
    /// Waits until the nodes use their caches of lists and permissions.
    TrustCaches,
    /// Starts to copy the moving range to the other database.
    Start(Route),
    /// Takes the repartition to its next stage.
    Advance,
    /// Both databases change to servers that have all commits. Nothing else changes, and a repartition goes
    /// on.
    Switchover,
    /// Copies both databases.
    Snapshot,
    /// Returns to the snapshot, which is then used up. The loss is acknowledged, and strangers register the
    /// lost names.
    Rewind(Loss),
    /// Moves the moving range to the other database, without a stop.
    Relocate,
    /// Points a database's DSN elsewhere, and back. The repartition then ends, and the snapshot is used up.
    /// The messages that are sent meanwhile are numbered from the marker.
    Mistake(Marker, Mistake),
    /// All devices log in and read everything.
    Audit,
}

/// The database that a fault hits. Without a repartition, the source is the one with the moving range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Target,
    Both,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Mistake(pub(super) Side, pub(super) Wrong, pub(super) Meanwhile);

/// Where a wrong DSN leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Wrong {
    /// The snapshot, loaded on another server.
    Dump,
    /// A copy of the file from the start of the history, before all repartitions and earlier mistakes.
    FirstCopy,
    Empty,
    /// The cluster's other database.
    Sibling,
}

/// What happens while a DSN is wrong. Each includes the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Meanwhile {
    Nothing,
    /// The repartition may go on, strangers try to register the users' names, and users write to the other
    /// database.
    Chat,
    /// Users also write to the ranges of the wrong one.
    Divergence,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Loss {
    /// A lagging standby takes over.
    Failover(Database),
    /// The same server loses commits, which only the mark shows.
    Silent(Database),
    /// Both databases fail over.
    All,
}

impl Loss {
    pub(super) fn hits(self, database: Database) -> bool {
        match self {
            Self::Failover(lost) | Self::Silent(lost) => lost == database,
            Self::All => true,
        }
    }
}

/// A point at which a test can hold a repartition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// None has started.
    Idle,
    /// The target has a part of the rows.
    Copying,
    /// The cutover waits for approval.
    Ready,
    /// The source has given the range up, and the target has not opened it. No step is possible.
    CuttingOver,
    /// The target serves the range, and changes are copied back.
    Switched,
    /// The target serves the range. The source still has its rows, which no longer change.
    Cleaning,
    /// The source serves the range again. The target still has its rows, which no longer change.
    RollingBack,
    /// The source's rows are deleted.
    Done,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// Without a rollback window.
    OneWay,
    /// With a window that is closed unused.
    Window,
    Rollback,
}

impl Route {
    pub(super) fn stages(self) -> &'static [Stage] {
        use Stage::{Cleaning, Copying, CuttingOver, Done, Idle, Ready, RollingBack, Switched};
        match self {
            Self::OneWay => &[Idle, Copying, Ready, CuttingOver, Cleaning, Done],
            Self::Window => &[Idle, Copying, Ready, CuttingOver, Switched, Cleaning, Done],
            Self::Rollback => &[Idle, Copying, Ready, CuttingOver, Switched, RollingBack],
        }
    }
}
