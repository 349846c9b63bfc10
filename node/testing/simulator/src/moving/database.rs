//! A model of one range in a database: the fence row, versioned rows and the change table.

use std::collections::BTreeMap;

use tim_core::repartition::{Done, StepError};

/// The number of a move.
pub(super) type Operation = u32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Open,
    Closing(u32),
    Moved,
    Incoming,
}

/// The fence row of the range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Fence {
    pub(super) state: State,
    pub(super) epoch: u64,
    /// The move that wrote it last.
    pub(super) operation: Operation,
    pub(super) copying: bool,
    pub(super) term: u64,
    pub(super) closings: u32,
}

/// A row of the range. During a copy, a deleted row remains as a tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) version: u64,
    pub(super) deleted: bool,
}

/// The progress of the copy, stored with the copied rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) operation: Operation,
    pub(super) next_key: u32,
}

#[derive(Debug, Default)]
pub(super) struct Database {
    pub(super) fence: Option<Fence>,
    pub(super) rows: BTreeMap<u32, Row>,
    /// The change table: keys with the version that was written.
    pub(super) notes: BTreeMap<u32, u64>,
    pub(super) checkpoint: Option<Checkpoint>,
    /// Number of transactions that hold the fence in shared mode.
    pub(super) held: usize,
}

/// Returns the error for a fence that does not allow a step. It stops the step, and is not a violation.
pub(super) fn refused(reason: &str) -> StepError {
    StepError::Never(reason.to_owned())
}

impl Database {
    pub(super) fn ours(&self, operation: Operation) -> Option<&Fence> {
        self.fence.as_ref().filter(|fence| fence.operation == operation)
    }

    pub(super) fn has_moved(&self, operation: Operation) -> bool {
        self.ours(operation)
            .is_some_and(|fence| fence.state == State::Moved)
    }

    /// Refuses an older term and records a newer one.
    pub(super) fn announce(&mut self, term: u64) -> Result<(), StepError> {
        match &mut self.fence {
            Some(fence) if fence.term > term => Err(StepError::OldTerm),
            Some(fence) => {
                fence.term = term;
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Fails unless the target is incoming for this operation and term.
    pub(super) fn takes_copies(&self, operation: Operation, term: u64) -> Result<(), StepError> {
        match self.ours(operation) {
            Some(fence) if fence.term > term => Err(StepError::OldTerm),
            Some(fence) if fence.state == State::Incoming && fence.term == term => Ok(()),
            _ => Err(refused("the target is not incoming for this move and term")),
        }
    }

    /// Writes copied rows. A lower version never overwrites a higher one.
    pub(super) fn copy_in(&mut self, rows: &[(u32, Row)]) {
        for (key, row) in rows {
            let held = self.rows.entry(*key).or_insert(*row);
            if held.version < row.version {
                *held = *row;
            }
        }
    }

    /// Returns up to `count` rows, starting at key `from`.
    pub(super) fn piece(&self, from: u32, count: usize) -> Vec<(u32, Row)> {
        self.rows
            .range(from..)
            .take(count)
            .map(|(key, row)| (*key, *row))
            .collect()
    }

    /// Deletes up to `count` rows, and clears the change table once none is left.
    pub(super) fn clean(&mut self, count: usize) -> Done {
        for _ in 0..count {
            self.rows.pop_first();
        }
        let finished = self.rows.is_empty();
        if finished {
            self.notes.clear();
        }
        Done::Cleaned { finished }
    }
}
