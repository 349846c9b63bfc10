//! Lets a node use cached rows without querying the database, and without ever seeing stale ones.
//!
//! Each node appends a [`Mark`] to its [`ChangeLog`] for what a commit changes, from the moment that it sends the commit. A node that wants
//! to use its caches first reads the new marks of every node into its [`ChangeIndex`]. Such a *round* yields a [`Stamp`]. Rows that
//! were read after one round are current for a request that began before a later one, unless their mark arrived in between.

mod index;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

pub use index::{ChangeIndex, Stamp};

use crate::id::Slot;
use crate::placement::{self, SLOT_COUNT};
use crate::time::Moment;

/// A commit with an unknown outcome can still complete for this long.
const DOUBT_MS: u64 = 30_000;
/// The number of distinct marks.
const MARK_COUNT: u32 = 2 * SLOT_COUNT;

/// A kind of change to the conversations or accounts of one slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(u32);

impl Mark {
    /// Anything that a conversation's [`Summary`](crate::inbox::Summary) covers.
    #[must_use]
    pub fn activity(slot: Slot) -> Self {
        Self(slot.0)
    }

    /// The relations of a direct conversation, a room or its members, or which conversations an account has.
    #[must_use]
    pub fn membership(slot: Slot) -> Self {
        Self(SLOT_COUNT + slot.0)
    }

    /// [`Self::membership`] for the ID of a conversation or an account.
    #[must_use]
    pub fn membership_of(id: &[u8]) -> Self {
        Self::membership(placement::slot(id))
    }

    /// Returns the number that nodes exchange.
    #[must_use]
    pub fn code(self) -> u32 {
        self.0
    }

    /// Decodes [`Self::code`].
    #[must_use]
    pub fn from_code(code: u32) -> Option<Self> {
        (code < MARK_COUNT).then_some(Self(code))
    }
}

/// How far a log has been read. The default belongs to no log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Position {
    /// Identifies the log, and so differs after a restart. Never 0.
    pub run: u64,
    /// The number of marks before it.
    pub offset: u64,
}

/// The marks after a position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// Where the next read continues.
    pub next: Position,
    /// `None` if anything may have changed.
    pub marks: Option<Vec<Mark>>,
}

/// The recent commits of one node.
#[derive(Debug)]
pub struct ChangeLog {
    end: Position,
    marks: VecDeque<Mark>,
    marks_max: usize,
    /// The marks of the commits that have been sent, which are part of every page: another node can already find their rows, and report
    /// a retry as done.
    in_flight: BTreeMap<u64, Vec<Mark>>,
    last_commit: u64,
    /// The marks of commits with an unknown outcome, and until when each is part of every page.
    doubts: VecDeque<(Moment, Mark)>,
    /// Until when anything may change.
    overflow_until: Option<Moment>,
}

impl ChangeLog {
    /// Creates a log that keeps `marks_max` marks. `seed` must be random.
    #[must_use]
    pub fn new(seed: u64, marks_max: usize) -> Self {
        let run = (seed >> 1) + 1;
        Self {
            end: Position { run, offset: 0 },
            marks: VecDeque::new(),
            marks_max,
            in_flight: BTreeMap::new(),
            last_commit: 0,
            doubts: VecDeque::new(),
            overflow_until: None,
        }
    }

    /// Records that a commit is about to be sent, and returns its number.
    pub fn begin(&mut self, marks: Vec<Mark>) -> u64 {
        self.last_commit += 1;
        self.in_flight.insert(self.last_commit, marks);
        self.last_commit
    }

    /// Returns the marks of a commit that has ended. Unless it has failed, append them before the next read.
    pub fn end(&mut self, commit: u64) -> Vec<Mark> {
        self.in_flight.remove(&commit).unwrap_or_default()
    }

    /// Records that anything may have changed.
    pub fn restart(&mut self) {
        self.end.run += 1;
    }

    /// Records that anything may change within the next 30 s.
    pub fn doubt_all(&mut self, now: Moment) {
        self.overflow_until = Some(now.plus_ms(DOUBT_MS));
    }

    /// Records a commit.
    pub fn append(&mut self, marks: &[Mark]) {
        for mark in marks {
            if self.marks.len() == self.marks_max {
                self.marks.pop_front();
            }
            self.marks.push_back(*mark);
        }
        self.end.offset += marks.len() as u64;
    }

    /// Records a commit that was sent and has not been confirmed.
    pub fn append_in_doubt(&mut self, now: Moment, marks: &[Mark]) {
        self.settle(now);
        let until = now.plus_ms(DOUBT_MS);
        if self.doubts.len() + marks.len() > self.marks_max / 8 {
            self.doubt_all(now);
        } else {
            self.doubts.extend(marks.iter().map(|mark| (until, *mark)));
        }
    }

    /// Returns the distinct marks after `from`.
    pub fn read(&mut self, now: Moment, from: Position) -> Page {
        self.settle(now);
        let unread = self.end.offset.checked_sub(from.offset);
        let skipped = unread.and_then(|unread| (self.marks.len() as u64).checked_sub(unread));
        let is_complete = from.run == self.end.run && self.overflow_until.is_none();
        let marks = skipped.filter(|_| is_complete).map(|skipped| {
            let doubts = self
                .doubts
                .iter()
                .map(|(_, mark)| mark)
                .chain(self.in_flight.values().flatten());
            let mut marks: Vec<Mark> = self
                .marks
                .range(skipped as usize..)
                .chain(doubts)
                .copied()
                .collect();
            marks.sort_unstable();
            marks.dedup();
            marks
        });
        Page {
            next: self.end,
            marks,
        }
    }

    /// Reports expired doubts once more, because their commits may have completed since a reader's last page.
    fn settle(&mut self, now: Moment) {
        while let Some((_, mark)) = self.doubts.pop_front_if(|(until, _)| *until <= now) {
            self.append(&[mark]);
        }
        if self.overflow_until.take_if(|until| *until <= now).is_some() {
            self.restart();
        }
    }
}
