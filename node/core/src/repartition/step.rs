//! The steps that a coordinator runs at the databases, and their results.

use serde::{Deserialize, Serialize};

/// One idempotent step. *Source* and *target* are those of the plan that it runs on.
///
/// A step may arrive late, even after its repartition has ended. It must then change nothing.
///
/// The fences of a reversible move from A to B with target epoch `e`:
///
/// | after | A | B |
/// |---|---|---|
/// | `Move` | `moved(B, e)`, accepts the reverse copy | `incoming(e)` |
/// | `OpenTarget` | unchanged | `open(e)`, marked |
/// | either reverse `UnmarkSource` | unchanged | `open(e)` |
/// | and `CleanSource` | `moved(B, e)` | unchanged |
/// | or reverse `Close` and `Move` | unchanged | `moved(A, e + 1)` |
/// | and reverse `OpenTarget` | `open(e + 1)` | unchanged |
///
/// B's fence row alone decides between closing the window and rolling back. Where both fences say `moved`,
/// the higher epoch is current.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Target: schema, binding to the cluster, fence row `incoming` for this operation and term. It first
    /// deletes the rows that an abandoned repartition left under its `incoming` fence; it may do so in
    /// chunks, returning an unfinished [`Done::Cleaned`] to be run again.
    PrepareTarget,
    /// Source: marks the fence row as being copied, under its exclusive lock. Writers then record their
    /// changes.
    MarkSource,
    /// Copies the next chunk after the target's checkpoint. Returns [`Done::Copied`].
    CopyChunk,
    /// Copies the current state of rows in the change table. Returns [`Done::Drained`], with 0 if the source
    /// has moved.
    ///
    /// On a reverse plan this is the reverse copy, which writes under the target's `moved` fence. It returns
    /// [`Done::WindowClosed`] if the source is no longer marked.
    ///
    /// It also verifies a table again that was replaced or emptied, and returns an unfinished
    /// [`Done::Cleaned`] meanwhile.
    DrainChanges,
    /// [`Self::DrainChanges`] under the exclusive lock of the source's fence, so that no writer can add
    /// changes meanwhile.
    DrainExclusively {
        /// It begins no further batch after this time.
        millis: u64,
    },
    /// Compares one chunk of the range and repairs any difference. Returns [`Done::Verified`].
    Verify {
        /// The store's cursor, empty at the start.
        after: Vec<u8>,
    },
    /// Source: `open` → `closing(n)`. On a reverse plan, returns [`Done::WindowClosed`] if the source is no
    /// longer marked.
    Close {
        /// The cutover's number, `n`.
        attempt: u32,
    },
    /// Source, in one transaction: if it is still `closing(n)` and the change table is empty, `moved`. For a
    /// reversible plan the fence also records that it accepts the reverse copy. Returns [`Done::Moved`].
    Move {
        /// The cutover's number, `n`.
        attempt: u32,
    },
    /// Source: `closing(n)` → `open`. Returns `Done::Moved(true)` if the source has already moved.
    Reopen {
        /// The cutover's number, `n`.
        attempt: u32,
    },
    /// Target: `incoming` → `open`, once the source has moved. Any node may run it. If the source's fence
    /// accepts a reverse copy, the same transaction marks the target; a target that is already open is never
    /// marked again.
    ///
    /// On a reverse plan: `moved` → `open` at the plan's target epoch, unmarked.
    OpenTarget,
    /// Target, in one transaction that locks both fences exclusively: replaces the open fence that starts at
    /// the plan's first slot and the open fence that ends there with one unmarked fence at the plan's joined
    /// epoch. Succeeds without a change if the slot's fence already has that epoch or a higher one.
    Join,
    /// Source: replaces the open, unmarked fence over the plan's slots with two. The upper one starts at the
    /// plan's first slot and has its target epoch; the lower one keeps its epoch. Succeeds without a change
    /// if the slot's fence already has that epoch or a higher one.
    Divide,
    /// Source: deletes a chunk of the moved rows, and stops accepting a reverse copy. Refused while the
    /// target is still marked for this operation. Returns [`Done::Cleaned`].
    CleanSource,
    /// Source: removes the mark and the change table's rows, and resumes writes. It does not access the
    /// target. Returns `Done::Moved(true)` if the source has already moved.
    ///
    /// On a reverse plan this closes the rollback window, and `Done::Moved(true)` means that a rollback came
    /// first.
    UnmarkSource,
    /// Target: deletes a chunk of copied rows and, with the last, the fence row. Returns [`Done::Cleaned`].
    CleanTarget,
}

/// The result of a successful step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Done {
    /// The step has no further result.
    Ok,
    /// A chunk was copied.
    Copied {
        /// The number of rows copied.
        rows: u64,
        /// Whether this was the last chunk.
        finished: bool,
    },
    /// Changed rows were copied.
    Drained {
        /// The number of rows left in the change table.
        left: u64,
    },
    /// Source and target were compared.
    Verified {
        /// The chunk was equal. Otherwise it has been repaired and must be compared again.
        equal: bool,
        /// Rows compared.
        rows: u64,
        /// The cursor of the next chunk; `None` after the last.
        next: Option<Vec<u8>>,
    },
    /// Whether the source's fence is `moved`. It is `false` if the fence had left `closing(n)`, the change
    /// table was not empty, or the target may have lost part of the copy.
    Moved(bool),
    /// A chunk was deleted.
    Cleaned {
        /// Whether this was the last chunk.
        finished: bool,
    },
    /// A step of a reverse plan found its source open but no longer marked: the rollback window is closed.
    WindowClosed,
}

/// Why a step failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StepError {
    /// A transient failure. The step may or may not have taken effect.
    Retry(String),
    /// The database has seen a higher term, so another coordinator has taken over.
    OldTerm,
    /// A permanent failure.
    Never(String),
}
