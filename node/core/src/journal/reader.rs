//! A node's position in one journal.
//!
//! A row gets its ID before it commits, so a lower ID can appear after a higher one, or never. The reader
//! therefore keeps asking for the *gaps* below its highest ID.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Record, Update};
use crate::mutation::Mutations;
use crate::time::Moment;

/// How long a row is kept after a later one has committed.
pub const RETENTION_MS: u64 = 10 * 60_000;

/// The most rows from [`Query::from`] on in one page.
pub const PAGE_ROWS: usize = 256;

/// The number of rows among which a new reader looks for gaps.
pub const START_ROWS: usize = 16_384;

/// Far more than a database has commits in flight. Beyond it, the oldest gaps count as aborted.
const GAPS_MAX: usize = 1_024;

/// The most invalidations, delivery records and recipients in one update. A reader that is further behind
/// starts over.
const UPDATE_ITEMS_MAX: usize = 1 << 19;

/// The most that a pause between commits ages a gap. While a synchronous standby is missing, all commits
/// wait.
const PAUSE_MS_MAX: u64 = RETENTION_MS / 10;

/// A row of the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// At least 1.
    pub id: u64,
    /// A random number, which distinguishes it from a row that got the same ID after a loss of commits.
    pub tag: u64,
    /// The distance between consecutive IDs when it was written. It is 1 except on some MySQL clusters.
    pub step: u64,
    /// `None` if it is unreadable, or the query does not need it.
    pub record: Option<Record>,
}

/// The rows that a reader needs next, from one snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Query {
    /// Selects the first [`PAGE_ROWS`] rows from this ID on, which itself needs no record. `None` selects the
    /// last [`START_ROWS`] rows, without records.
    pub from: Option<u64>,
    /// Also selects all rows with these IDs.
    pub gaps: Vec<Range<u64>>,
    began: Moment,
}

impl Query {
    /// Runs it on committed rows in memory, by ID.
    #[must_use]
    pub fn select(&self, journal: &BTreeMap<u64, Row>) -> Vec<Row> {
        let Some(from) = self.from else {
            return journal.values().rev().take(START_ROWS).cloned().collect();
        };
        let late = self.gaps.iter().flat_map(|gap| journal.range(gap.clone()));
        let rows = late.chain(journal.range(from..).take(PAGE_ROWS));
        rows.map(|(_, row)| row.clone()).collect()
    }
}

/// A row that has been read. The default stands before the first row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Seen {
    id: u64,
    tag: u64,
    step: u64,
}

impl From<&Row> for Seen {
    fn from(&Row { id, tag, step, .. }: &Row) -> Self {
        Self { id, tag, step }
    }
}

/// The IDs between two rows.
#[derive(Debug, Clone, Copy)]
struct Gap {
    below: Seen,
    above: Seen,
    /// [`Position::active_ms`] when it was found.
    found_ms: u64,
}

impl Gap {
    fn ids(&self) -> Range<u64> {
        self.below.id + 1..self.above.id
    }

    fn is_open(&self) -> bool {
        let distance = self.above.id - self.below.id;
        distance > 1 && (self.below.step, self.above.step) != (distance, distance)
    }
}

#[derive(Debug, Clone)]
struct Position {
    rewind_epoch: u64,
    last: Seen,
    /// In ascending order.
    gaps: Vec<Gap>,
    /// When the last query began.
    read_at: Moment,
    /// When `last` changed.
    grown_at: Moment,
    /// A clock that stops while nothing commits.
    active_ms: u64,
    /// The pages since the last update.
    unreported: Record,
}

impl Position {
    fn start(began: Moment, rewind_epoch: u64, rows: &[Row]) -> Self {
        let oldest = rows.first().filter(|_| rows.len() >= START_ROWS);
        let mut position = Self {
            rewind_epoch,
            last: oldest.map(Seen::from).unwrap_or_default(),
            gaps: Vec::new(),
            read_at: began,
            grown_at: began,
            active_ms: 0,
            unreported: Record::default(),
        };
        for row in rows {
            position.pass(row.into());
        }
        position.expire_gaps();
        position
    }

    /// Returns whether the journal still has all rows that this reader has not seen.
    fn is_continued_by(&self, rows: &[Row], now: Moment) -> bool {
        // A row may have been both committed and trimmed meanwhile.
        let was_away = now.since_ms(self.read_at) >= RETENTION_MS / 2;
        if self.last.id == 0 {
            return !was_away || rows.first().is_none_or(|row| row.id == 1);
        }
        (!was_away || self.gaps.is_empty()) && rows.iter().any(|row| Seen::from(row) == self.last)
    }

    /// Returns `None` if the changes cannot be reported.
    fn advance(mut self, began: Moment, rows: Vec<Row>) -> Option<Self> {
        self.read_at = began;
        if rows.last().is_some_and(|row| row.id > self.last.id) {
            self.active_ms += began.since_ms(self.grown_at).min(PAUSE_MS_MAX);
            self.grown_at = began;
        }
        for row in rows {
            if self.pass(Seen::from(&row)) {
                self.unreported.append(row.record?);
            }
        }
        self.expire_gaps();
        (self.unreported.items() <= UPDATE_ITEMS_MAX).then_some(self)
    }

    /// Records a row as read. Returns whether it is new.
    fn pass(&mut self, row: Seen) -> bool {
        if row.id > self.last.id {
            let gap = Gap {
                below: std::mem::replace(&mut self.last, row),
                above: row,
                found_ms: self.active_ms,
            };
            self.gaps.extend(Some(gap).filter(Gap::is_open));
            return true;
        }
        let Some(index) = self.gaps.iter().position(|gap| gap.ids().contains(&row.id)) else {
            return false;
        };
        let gap = self.gaps[index];
        let parts = [Gap { above: row, ..gap }, Gap { below: row, ..gap }];
        self.gaps
            .splice(index..=index, parts.into_iter().filter(Gap::is_open));
        true
    }

    fn expire_gaps(&mut self) {
        self.gaps
            .retain(|gap| self.active_ms - gap.found_ms < RETENTION_MS);
        self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
    }
}

/// Follows one journal. Run [`Self::query`] and pass its rows to [`Self::accept`], until that returns an
/// update.
///
/// Only one query may run at a time. It can fail or be abandoned without any loss.
#[derive(Debug, Clone, Default)]
pub struct Reader {
    /// `None` if the next update is a reset.
    position: Option<Position>,
    mutations: Mutations,
}

impl Reader {
    /// Creates a reader with planted bugs.
    #[must_use]
    pub fn with_mutations(mutations: Mutations) -> Self {
        Self {
            position: None,
            mutations,
        }
    }

    #[must_use]
    pub fn query(&self, now: Moment) -> Query {
        let position = self.position.as_ref();
        let gaps = position.filter(|_| !self.mutations.ignore_gaps());
        Query {
            from: position.map(|position| position.last.id),
            gaps: gaps.map_or_else(Vec::new, |position| position.gaps.iter().map(Gap::ids).collect()),
            began: now,
        }
    }

    /// Takes the rows of the last query, in any order. Returns `None` if another query is needed.
    ///
    /// A new `rewind_epoch` causes a reset: a cache may hold the result of a lost commit whose row was never
    /// read.
    pub fn accept(
        &mut self,
        now: Moment,
        query: &Query,
        rewind_epoch: u64,
        mut rows: Vec<Row>,
    ) -> Option<Update> {
        rows.sort_unstable_by_key(|row| row.id);
        let Some(from) = query.from else {
            self.position = Some(Position::start(query.began, rewind_epoch, &rows));
            return Some(Update::Reset);
        };
        let position = self.position.take()?;
        if position.rewind_epoch != rewind_epoch || !position.is_continued_by(&rows, now) {
            return None;
        }
        let is_at_end = rows.iter().filter(|row| row.id >= from).count() < PAGE_ROWS;
        let position = self.position.insert(position.advance(query.began, rows)?);
        is_at_end.then(|| Update::Changed(std::mem::take(&mut position.unreported)))
    }
}
