//! Proves that a database on another server has every commit that the nodes have acknowledged.
//!
//! A replica or a dump holds the commits up to some point. It is therefore complete if it has the last commits of every process
//! that wrote. The database lists those processes as [`Writer`]s, and each keeps [`Receipts`] for its last commits.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::{HighWaterMark, PROMOTION_TICKS};
use crate::journal::RETENTION_MS;
use crate::time::Moment;

/// For this long after a commit with an unknown outcome, a retry may acknowledge it without writing anything.
const DOUBT_MS: u64 = 30_000;

/// Whether a database has every acknowledged commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Continuity {
    Proven,
    /// It lacks at least one.
    Broken,
    /// The last commits of these nodes cannot be checked. The set is empty if the writers themselves are unknown.
    Unknown(BTreeSet<String>),
}

impl Default for Continuity {
    fn default() -> Self {
        Self::Unknown(BTreeSet::new())
    }
}

/// Whether a proof needs a writer's receipts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriterState {
    Active = 0,
    /// Its peers have lost contact with it. It makes itself active again if it still runs.
    Suspected = 1,
    /// It has stopped, so a database with this row has all its commits.
    Closed = 2,
}

/// The latest process of one node, as a database records it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Writer {
    pub node: String,
    /// A random number.
    pub process: u64,
    pub state: WriterState,
    /// The high-water mark to which the process raised the database when it last wrote this row.
    pub mark: HighWaterMark,
}

/// The journal rows that one process requires of a database.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Claim {
    pub process: u64,
    pub tags: Vec<u64>,
    /// The tags of rows that may have been trimmed, whose absence proves nothing.
    pub old_tags: Vec<u64>,
}

/// The live nodes by name, each with its claim if it has made one.
pub type Claims = Vec<(String, Option<Claim>)>;

impl Continuity {
    /// Decides from a database's writers and the claimed tags that it has. The caller compares the high-water marks.
    #[must_use]
    pub fn of(writers: &[Writer], claims: &Claims, found: &BTreeSet<u64>) -> Self {
        let has_all = |tags: &[u64]| tags.iter().all(|tag| found.contains(tag));
        let mut unchecked = BTreeSet::new();
        let mut checked = BTreeSet::new();
        for (node, claim) in claims {
            match claim {
                Some(claim) if !has_all(&claim.tags) => return Self::Broken,
                Some(claim) if has_all(&claim.old_tags) => checked.insert(claim.process),
                _ => unchecked.insert(node.clone()),
            };
        }
        for writer in writers {
            if writer.state != WriterState::Closed && !checked.contains(&writer.process) {
                unchecked.insert(writer.node.clone());
            }
        }
        if unchecked.is_empty() && !writers.is_empty() {
            Self::Proven
        } else {
            Self::Unknown(unchecked)
        }
    }
}

/// A committed journal row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    pub tag: u64,
    /// The high-water mark that its transaction read.
    pub mark: HighWaterMark,
    pub at: Moment,
}

impl Receipt {
    /// Returns whether `mark` is on the same server and in the same epoch. A change of either makes the high-water mark jump.
    fn is_near(&self, mark: HighWaterMark) -> bool {
        self.mark.0.abs_diff(mark.0) < PROMOTION_TICKS / 2
    }
}

/// The number of commits that had been acknowledged at some moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(u64);

/// The last commits of one process in one database.
///
/// A commit covers those that were acknowledged before it was sent, so at most one receipt per connection remains.
#[derive(Debug, Clone, Default)]
pub struct Receipts {
    uncovered: Vec<(Position, Receipt)>,
    next: Position,
    /// The newest row of any writer that this process has read.
    read: Option<Receipt>,
    in_flight: usize,
    doubted_at: Option<Moment>,
}

impl Receipts {
    #[must_use]
    pub fn position(&self) -> Position {
        self.next
    }

    /// Records that a commit is about to be sent. [`Self::end`] must follow.
    pub fn begin(&mut self) -> Position {
        self.in_flight += 1;
        self.next
    }

    /// Records the success of the commit that began at `began`.
    pub fn add(&mut self, began: Position, receipt: Receipt) {
        self.cover(began, receipt.mark);
        self.uncovered.push((self.next, receipt));
        self.next.0 += 1;
    }

    /// Ends a commit. `doubted_at` is the present time if its outcome is unknown.
    pub fn end(&mut self, doubted_at: Option<Moment>) {
        self.in_flight -= 1;
        self.doubted_at = doubted_at.or(self.doubted_at);
    }

    /// Drops the receipts that are covered by a commit that began at `began`, on the server that has `mark`.
    pub fn cover(&mut self, began: Position, mark: HighWaterMark) {
        self.uncovered
            .retain(|(position, receipt)| *position >= began || !receipt.is_near(mark));
    }

    pub fn note_read(&mut self, receipt: Receipt) {
        self.read = Some(receipt);
    }

    #[must_use]
    pub fn is_committing(&self) -> bool {
        self.in_flight > 0
    }

    /// Returns whether a transaction needs a receipt even if it has written nothing.
    #[must_use]
    pub fn is_in_doubt(&self, now: Moment) -> bool {
        self.doubted_at.is_some_and(|at| now.since_ms(at) < DOUBT_MS)
    }

    /// Returns when the oldest uncovered commit was acknowledged.
    #[must_use]
    pub fn oldest(&self) -> Option<Moment> {
        self.uncovered.first().map(|(_, receipt)| receipt.at)
    }

    /// Returns the receipts from before the last jump of the high-water mark. No later commit covers them, so they must be looked up.
    #[must_use]
    pub fn before_jump(&self, mark: HighWaterMark) -> Vec<Receipt> {
        let all = self.uncovered.iter().map(|(_, receipt)| *receipt);
        all.filter(|receipt| !receipt.is_near(mark)).collect()
    }

    /// Drops receipts that have been looked up.
    pub fn remove(&mut self, checked: &[Receipt]) {
        self.uncovered.retain(|(_, receipt)| !checked.contains(receipt));
    }

    /// Returns all receipts that a database must have.
    #[must_use]
    pub fn all(&self) -> Vec<Receipt> {
        let own = self.uncovered.iter().map(|(_, receipt)| *receipt);
        own.chain(self.read).collect()
    }
}

impl Claim {
    /// Leaves out the receipts below `floor`, whose loss a rewind has already declared.
    #[must_use]
    pub fn new(process: u64, receipts: &[Receipt], floor: HighWaterMark, now: Moment) -> Self {
        let mut claim = Self {
            process,
            ..Self::default()
        };
        for receipt in receipts.iter().filter(|receipt| receipt.mark >= floor) {
            if now.since_ms(receipt.at) < RETENTION_MS / 2 {
                claim.tags.push(receipt.tag);
            } else {
                claim.old_tags.push(receipt.tag);
            }
        }
        claim
    }
}
