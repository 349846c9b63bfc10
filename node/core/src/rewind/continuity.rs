//! Proves that a database has every commit that the nodes have acknowledged.
//!
//! A replica, a dump or a crashed server holds the commits up to some point. It is therefore complete if it
//! has the last commits of every process that wrote. The database lists those processes as [`Writer`]s, and
//! each keeps [`Receipts`] for its last commits.

mod stopped;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::{HighWaterMark, PROMOTION_TICKS};
use crate::journal::RETENTION_MS;
use crate::time::Moment;

pub use stopped::{StoppedWriter, StoppedWriters};

/// Tags have no index, so a search reads through at most this many IDs of the journal.
pub const SEARCHED_IDS: u64 = 1_000_000;
/// The most commits that wait for a read of the journal, or for a search after it.
const UNREAD_MAX: usize = 16_384;

/// For this long after a commit with an unknown outcome, a retry may acknowledge it without writing anything.
const DOUBT_MS: u64 = 30_000;

/// Whether a database has every acknowledged commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Continuity {
    Proven,
    /// It lacks at least one.
    Broken,
    /// The last commits of these nodes cannot be checked. The set is empty if the writers themselves are
    /// unknown.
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
    /// Decides from a database's writers and the claimed tags that it has. The caller compares the high-water
    /// marks.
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
    /// When the high-water mark had last risen, in Unix milliseconds; 0 if that is unknown.
    pub marked_ms: i64,
    /// The lowest ID that the row can have; 0 if that is unknown.
    pub lowest_id: u64,
    /// `None` if it comes from another process.
    pub at: Option<Moment>,
}

impl Receipt {
    /// Returns whether a search that misses it proves a loss, in a journal with these IDs. Otherwise it may
    /// have been trimmed.
    #[must_use]
    pub fn must_be_within(&self, ids: &RangeInclusive<u64>, now: Moment) -> bool {
        let is_searched = *ids.start() <= self.lowest_id.max(1) && *ids.end() < self.lowest_id + SEARCHED_IDS;
        is_searched || (self.lowest_id == 0 && self.is_recent(now))
    }

    fn is_recent(&self, now: Moment) -> bool {
        self.at.is_some_and(|at| now.since_ms(at) < RETENTION_MS / 2)
    }

    /// Returns whether `mark` is on the same server and in the same epoch. A change of either makes the
    /// high-water mark jump.
    fn is_near(&self, mark: HighWaterMark) -> bool {
        self.mark.0.abs_diff(mark.0) < PROMOTION_TICKS / 2
    }
}

/// The number of commits that had been acknowledged at some moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(u64);

/// The last commits of one process in one database.
///
/// A commit covers those that were acknowledged before it was sent, so at most one receipt per connection
/// remains. That is wrong if the server lost commits in between, which a proxy can hide. Each commit must
/// therefore also appear in a read of the journal.
#[derive(Debug, Clone, Default)]
pub struct Receipts {
    uncovered: Vec<(Position, Receipt)>,
    next: Position,
    /// The newest row of any writer that this process has read.
    read: Option<Receipt>,
    /// The commits that no read of the journal has shown, by tag. `None` while one is in flight.
    unread: BTreeMap<u64, Option<(Position, Receipt)>>,
    /// The rows that a read of the journal should have shown.
    missed: Vec<Receipt>,
    /// The receipts that other processes have left with this one.
    pub stopped: StoppedWriters,
    in_flight: usize,
    doubted_at: Option<Moment>,
}

impl Receipts {
    #[must_use]
    pub fn position(&self) -> Position {
        self.next
    }

    /// Records that a commit is about to be sent. [`Self::end`] must follow.
    pub fn begin(&mut self, tag: u64) -> Position {
        if self.unread.len() < UNREAD_MAX {
            self.unread.insert(tag, None);
        }
        self.in_flight += 1;
        self.next
    }

    /// Records the success of the commit that began at `began`.
    pub fn add(&mut self, began: Position, receipt: Receipt) {
        self.cover(began, receipt.mark);
        self.uncovered.push((self.next, receipt));
        if let Some(unread) = self.unread.get_mut(&receipt.tag) {
            *unread = Some((self.next, receipt));
        }
        self.next.0 += 1;
    }

    /// Ends a commit. `doubted_at` is the present time if its outcome is unknown.
    pub fn end(&mut self, tag: u64, doubted_at: Option<Moment>) {
        if self.unread.get(&tag) == Some(&None) {
            self.unread.remove(&tag);
        }
        self.in_flight -= 1;
        self.doubted_at = doubted_at.or(self.doubted_at);
    }

    /// Drops the receipts that are covered by a commit that began at `began`, on the server that has `mark`.
    pub fn cover(&mut self, began: Position, mark: HighWaterMark) {
        self.uncovered
            .retain(|(position, receipt)| *position >= began || !receipt.is_near(mark));
    }

    /// Records a page of the journal that was read from the ID `from` on, with the tags of its rows and its
    /// newest row.
    pub fn note_page(&mut self, from: u64, tags: impl Iterator<Item = u64>, newest: Option<Receipt>) {
        let mut expected = self.read.take_if(|read| read.lowest_id >= from);
        for tag in tags {
            self.unread.remove(&tag);
            expected.take_if(|read| read.tag == tag);
        }
        self.missed.extend(expected);
        self.missed.truncate(UNREAD_MAX);
        self.read = newest.or(self.read);
    }

    /// Records that a read that began at `began` has reached the journal's end.
    pub fn note_end_of_journal(&mut self, began: Position) {
        self.unread.retain(|_, unread| {
            let missed = unread.filter(|(position, _)| *position < began);
            self.missed.extend(missed.map(|(_, receipt)| receipt));
            missed.is_none()
        });
        self.missed.truncate(UNREAD_MAX);
    }

    /// Returns [`Receipt::lowest_id`] for a commit that is about to be sent. A rewind takes the IDs back.
    #[must_use]
    pub fn next_id(&self, mark: HighWaterMark) -> u64 {
        let read = self.read.filter(|read| read.mark.epoch() == mark.epoch());
        read.map_or(0, |read| read.lowest_id + 1)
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
        self.uncovered.first().and_then(|(_, receipt)| receipt.at)
    }

    /// Returns the receipts that no later commit covers, so that they must be looked up: those from before
    /// the last jump of the high-water mark, and those that a read has missed.
    #[must_use]
    pub fn unconfirmed(&self, mark: HighWaterMark) -> Vec<Receipt> {
        let own = self.uncovered.iter().map(|(_, receipt)| receipt);
        own.filter(|receipt| !receipt.is_near(mark))
            .chain(&self.missed)
            .copied()
            .collect()
    }

    /// Drops the receipts of [`Self::unconfirmed`] that have been found.
    pub fn confirm(&mut self, tags: &BTreeSet<u64>, mark: HighWaterMark) {
        self.uncovered
            .retain(|(_, receipt)| receipt.is_near(mark) || !tags.contains(&receipt.tag));
        self.missed.retain(|receipt| !tags.contains(&receipt.tag));
    }

    /// Drops receipts whose absence proves nothing.
    pub fn remove(&mut self, tags: &BTreeSet<u64>) {
        self.uncovered.retain(|(_, receipt)| !tags.contains(&receipt.tag));
        self.read.take_if(|receipt| tags.contains(&receipt.tag));
        self.unread.retain(|tag, _| !tags.contains(tag));
        self.missed.retain(|receipt| !tags.contains(&receipt.tag));
        self.stopped.remove_receipts(tags);
    }

    /// Returns this process's receipts that a database must have.
    #[must_use]
    pub fn all(&self) -> Vec<Receipt> {
        let own = self.uncovered.iter().map(|(_, receipt)| *receipt);
        own.chain(self.read).chain(self.missed.iter().copied()).collect()
    }

    /// Returns [`Self::all`], and the receipts of the stopped writers.
    #[must_use]
    pub fn held(&self) -> Vec<Receipt> {
        let stopped = self.stopped.writers().iter().flat_map(|writer| &writer.receipts);
        self.all().into_iter().chain(stopped.copied()).collect()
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
            if receipt.is_recent(now) {
                claim.tags.push(receipt.tag);
            } else {
                claim.old_tags.push(receipt.tag);
            }
        }
        claim
    }
}
