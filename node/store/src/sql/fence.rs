//! Fences. A fence is the row that records the epoch and state of a range of slots in a database.
//!
//! Every transaction first takes the fences of its slots in shared mode and key order, and holds them until
//! it ends. It reads them only once they are held, and compares them with the caller's epoch. Changing, or
//! *raising*, a fence takes it exclusively, so afterwards no transaction that saw the old state is still
//! running.
//!
//! | engine | shared | exclusive |
//! |---|---|---|
//! | PostgreSQL | advisory transaction lock on the range's first slot (a shared row lock would starve the raiser) | the same lock, exclusive |
//! | MySQL, MariaDB | `LOCK IN SHARE MODE` on the row | `FOR UPDATE` on the row |
//! | SQLite | writes: `BEGIN IMMEDIATE`; reads: one snapshot | `BEGIN IMMEDIATE` |

use crate::sql::decode::{from_columns, result_columns};
use crate::sql::param::params;
pub use held::Removal;
use sea_orm::DbErr;
use tim_core::conversation::FenceRefusal;
use tim_core::id::{DatabaseName, Epoch, Slot, Term};
use tim_core::map::Range;
use tim_core::repartition::Kind;

pub(crate) mod cached;
mod held;
mod served;
pub(crate) mod take;

/// Namespace of our advisory locks in PostgreSQL: "TIMF".
pub(crate) const ADVISORY_NAMESPACE: i32 = 0x5449_4d46;

/// Longest name of a repartition in bytes.
pub const MAX_OPERATION_BYTES: usize = 64;

/// The state of a range in one database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FenceState {
    /// The range is served.
    Open,
    /// A cutover is in progress, and the moving part accepts no writes. The number identifies the attempt.
    Closing(u64),
    /// The range has moved to this database, as of the fence's epoch.
    Moved(DatabaseName),
    /// A repartition is filling the range. All other operations are refused.
    Incoming,
}

/// The repartition that a fence records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moving {
    /// Its name, unique among all repartitions of the cluster.
    pub operation: String,
    /// The first slot that moves. The moving part extends to the end of the range.
    pub from: Slot,
    /// The other side: the target in the source's fence, and the source in the target's.
    pub other: DatabaseName,
    /// Whether it is a split, a move or a merge.
    pub kind: Kind,
    /// Whether the cutover opens a rollback window.
    pub reversible: bool,
    /// Whether the sides are swapped: the fence is being copied back, or records a rollback.
    pub reverse: bool,
}

/// The fence of one range in one database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// First slot.
    pub from: Slot,
    /// The first slot after the range.
    pub to: Slot,
    /// The epoch of the range's last change.
    pub epoch: Epoch,
    pub state: FenceState,
    /// The repartition that is under way, or was the last to finish here.
    pub moving: Option<Moving>,
    /// Whether writers record their changes in the change table. On a `moved` fence: whether its rows are
    /// retained for a rollback and accept the reverse copy.
    pub copying: bool,
    /// The highest coordinator term seen.
    pub term: Term,
    /// The highest cutover attempt seen. Lower attempts are ignored.
    pub closings: u64,
}

/// The kind of access for which a fence is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Also allowed during a cutover, when the moving part cannot change.
    Read,
    Write,
}

impl Fence {
    #[must_use]
    pub fn covers(&self, slot: Slot) -> bool {
        self.from <= slot && slot < self.to
    }

    /// Whether this database serves the range.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        matches!(self.state, FenceState::Open | FenceState::Closing(_))
    }

    /// Whether the fence records the repartition named `operation`.
    pub(crate) fn belongs_to(&self, operation: &str) -> bool {
        self.moving
            .as_ref()
            .is_some_and(|moving| moving.operation == operation)
    }

    /// Whether a slot is in the part that a repartition moves.
    #[must_use]
    pub fn moves(&self, slot: Slot) -> bool {
        self.covers(slot) && self.moving.as_ref().is_some_and(|moving| moving.from <= slot)
    }

    /// Whether writes to a slot must be recorded in the change table.
    #[must_use]
    pub(crate) fn notes_changes(&self, slot: Slot) -> bool {
        self.copying && self.moves(slot)
    }

    /// Checks an access to `slot` by a caller that expects `epoch`.
    pub fn admits(&self, slot: Slot, epoch: Epoch, access: Access) -> Result<(), FenceRefusal> {
        if !self.covers(slot) {
            return Err(FenceRefusal::Stale);
        }
        match &self.state {
            FenceState::Moved(to) => Err(FenceRefusal::Moved {
                to: to.clone(),
                epoch: self.epoch,
            }),
            FenceState::Incoming => Err(FenceRefusal::Stale),
            FenceState::Open | FenceState::Closing(_) if self.epoch != epoch => Err(FenceRefusal::Stale),
            FenceState::Closing(_) if access == Access::Write && self.moves(slot) => {
                Err(FenceRefusal::Closing)
            }
            FenceState::Open | FenceState::Closing(_) => Ok(()),
        }
    }

    /// Returns the initial fence of a range.
    pub(crate) fn first(range: &Range, to: Slot) -> Self {
        Self {
            from: range.from,
            to,
            epoch: range.epoch,
            state: FenceState::Open,
            moving: None,
            copying: false,
            term: Term(0),
            closings: 0,
        }
    }
}

/// The columns of `tim_fence`, in the order of [`FenceColumns`].
pub(crate) const COLUMNS: &str = "from_slot, to_slot, epoch, state, closing, moved_to, operation, moving_from, other, copying, term, closings";

pub(crate) const STATE_OPEN: i16 = 1;
pub(crate) const STATE_CLOSING: i16 = 2;
const STATE_MOVED: i16 = 3;
const STATE_INCOMING: i16 = 4;

// Bits of the `copying` column. Nodes of the first release read any non-zero value as `FLAG_COPYING`, and a
// plain split sets no other bit.
const FLAG_COPYING: i16 = 1;
const FLAG_REVERSIBLE: i16 = 1 << 1;
const FLAG_REVERSE: i16 = 1 << 2;
const FLAG_MOVE: i16 = 1 << 3;
const FLAG_MERGE: i16 = 1 << 4;

fn flags(fence: &Fence) -> i16 {
    let flag = |is_set: bool, bit: i16| if is_set { bit } else { 0 };
    let operation = fence.moving.as_ref().map_or(0, |moving| {
        flag(moving.reversible, FLAG_REVERSIBLE)
            | flag(moving.reverse, FLAG_REVERSE)
            | flag(moving.kind == Kind::Move, FLAG_MOVE)
            | flag(moving.kind == Kind::Merge, FLAG_MERGE)
    });
    flag(fence.copying, FLAG_COPYING) | operation
}

fn damaged(what: &str) -> DbErr {
    DbErr::Type(format!("tim_fence: {what}"))
}

fn slot_of(number: i32) -> Result<Slot, DbErr> {
    u32::try_from(number)
        .map(Slot)
        .map_err(|_| damaged("a slot is negative"))
}

fn name_of(name: Option<String>) -> Result<DatabaseName, DbErr> {
    DatabaseName::new(name.unwrap_or_default()).map_err(|_| damaged("a database name is missing"))
}

result_columns! {
    /// A row of [`COLUMNS`].
    struct FenceColumns {
        from: i32,
        to: i32,
        epoch: i64,
        state: i16,
        closing: Option<i64>,
        moved_to: Option<String>,
        operation: Option<String>,
        moving_from: Option<i32>,
        other: Option<String>,
        flags: i16,
        term: i64,
        closings: i64,
    }
}

from_columns! { Fence: |row| as FenceColumns => decode(row)?; }

fn decode(row: FenceColumns) -> Result<Fence, DbErr> {
    let number = |number: i64| number.max(0) as u64;
    let missing = || damaged("a number is missing");
    let state = match row.state {
        STATE_OPEN => FenceState::Open,
        STATE_CLOSING => FenceState::Closing(number(row.closing.ok_or_else(missing)?)),
        STATE_MOVED => FenceState::Moved(name_of(row.moved_to)?),
        STATE_INCOMING => FenceState::Incoming,
        _ => return Err(damaged("an unknown state")),
    };
    let has = |bit: i16| row.flags & bit != 0;
    let moving = match row.operation {
        None => None,
        Some(operation) => Some(Moving {
            operation,
            from: slot_of(row.moving_from.ok_or_else(missing)?)?,
            other: name_of(row.other)?,
            kind: match (has(FLAG_MERGE), has(FLAG_MOVE)) {
                (true, _) => Kind::Merge,
                (false, true) => Kind::Move,
                (false, false) => Kind::Split,
            },
            reversible: has(FLAG_REVERSIBLE),
            reverse: has(FLAG_REVERSE),
        }),
    };
    Ok(Fence {
        from: slot_of(row.from)?,
        to: slot_of(row.to)?,
        epoch: Epoch(number(row.epoch)),
        state,
        moving,
        copying: has(FLAG_COPYING),
        term: Term(number(row.term)),
        closings: number(row.closings),
    })
}

/// Returns a fence's values for [`COLUMNS`].
pub(crate) fn values(fence: &Fence) -> Vec<sea_orm::Value> {
    let (state, closing, moved_to) = match &fence.state {
        FenceState::Open => (STATE_OPEN, 0, None),
        FenceState::Closing(number) => (STATE_CLOSING, *number, None),
        FenceState::Moved(to) => (STATE_MOVED, 0, Some(to.as_str().to_owned())),
        FenceState::Incoming => (STATE_INCOMING, 0, None),
    };
    let moving = fence.moving.as_ref();
    params![
        fence.from,
        fence.to,
        fence.epoch.0 as i64,
        state,
        closing as i64,
        moved_to,
        moving.map(|moving| moving.operation.clone()),
        moving.map_or(Slot(0), |moving| moving.from),
        moving.map(|moving| moving.other.as_str().to_owned()),
        flags(fence),
        fence.term.0 as i64,
        fence.closings as i64
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fence(state: FenceState) -> Fence {
        Fence {
            from: Slot(10),
            to: Slot(20),
            epoch: Epoch(3),
            state,
            moving: Some(Moving {
                operation: "split-1".to_owned(),
                from: Slot(15),
                other: DatabaseName::new("d2").unwrap(),
                kind: Kind::Split,
                reversible: false,
                reverse: false,
            }),
            copying: true,
            term: Term(1),
            closings: 1,
        }
    }

    #[test]
    fn range_and_epoch_must_agree_exactly() {
        let open = fence(FenceState::Open);
        assert_eq!(open.admits(Slot(10), Epoch(3), Access::Write), Ok(()));
        assert_eq!(
            open.admits(Slot(20), Epoch(3), Access::Write),
            Err(FenceRefusal::Stale)
        );
        assert_eq!(
            open.admits(Slot(10), Epoch(2), Access::Read),
            Err(FenceRefusal::Stale)
        );
        assert_eq!(
            open.admits(Slot(10), Epoch(4), Access::Read),
            Err(FenceRefusal::Stale)
        );
    }

    #[test]
    fn closing_fence_refuses_only_writes_to_moving_slots() {
        let closing = fence(FenceState::Closing(1));
        assert_eq!(
            closing.admits(Slot(15), Epoch(3), Access::Write),
            Err(FenceRefusal::Closing)
        );
        assert_eq!(closing.admits(Slot(15), Epoch(3), Access::Read), Ok(()));
        assert_eq!(closing.admits(Slot(14), Epoch(3), Access::Write), Ok(()));
    }

    #[test]
    fn moved_fence_redirects_and_incoming_fence_refuses() {
        let to = DatabaseName::new("d2").unwrap();
        let moved = FenceRefusal::Moved {
            to: to.clone(),
            epoch: Epoch(3),
        };
        assert_eq!(
            fence(FenceState::Moved(to)).admits(Slot(10), Epoch(2), Access::Read),
            Err(moved)
        );
        assert_eq!(
            fence(FenceState::Incoming).admits(Slot(10), Epoch(3), Access::Read),
            Err(FenceRefusal::Stale)
        );
    }

    #[test]
    fn plain_split_writes_only_flags_that_older_nodes_read() {
        let mut split = fence(FenceState::Open);
        assert_eq!(flags(&split), 1);
        split.copying = false;
        assert_eq!(flags(&split), 0);
    }

    #[test]
    fn only_changes_to_moving_slots_are_recorded() {
        let copying = fence(FenceState::Open);
        assert!(copying.notes_changes(Slot(15)) && !copying.notes_changes(Slot(14)));
        assert!(
            !Fence {
                copying: false,
                ..copying
            }
            .notes_changes(Slot(15))
        );
    }
}
