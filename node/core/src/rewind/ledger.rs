//! The records of a cluster's rewinds. Every database, every node and the control group hold a copy, and
//! copies merge in any order.

use std::collections::BTreeMap;
use std::fmt;

use super::{Cause, HighWaterMark, Rewind};
use crate::id::{DatabaseName, Epoch};

/// The newest records that are kept of one database, and of all.
const DATABASE_RECORDS_MAX: usize = 16;
const RECORDS_MAX: usize = 256;
const ACKNOWLEDGED: &str = "acknowledged";
const REPLAYED: &str = "replayed=";
const REPLAY_FROM: &str = "from=";
const DAY_SECONDS: u64 = 86_400;

/// Whether a rewind's loss is final. Of two copies of a record, the later variant wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// The newer database may still return, so nothing is deleted because a row is absent.
    Unconfirmed,
    /// An administrator has acknowledged the loss, or the grace period has ended.
    Confirmed,
    /// The newer database has returned.
    Undone,
}

impl State {
    /// Returns its name in the status and in the stored record.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Unconfirmed => "unconfirmed",
            Self::Confirmed => "confirmed",
            Self::Undone => "undone",
        }
    }
}

/// One change of a database to another branch of its history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub database: DatabaseName,
    pub rewind: Rewind,
    pub state: State,
    /// Whether [`Ledger::confirm`] has covered it. A restore from a backup is confirmed without that.
    pub is_acknowledged: bool,
    /// The highest known mark of the branch that was left; the default if an older node declared the rewind.
    pub abandoned: HighWaterMark,
    /// Whether the new branch has taken users' writes.
    pub has_writes: bool,
    /// The databases that took over ranges which the new branch lacks, each with the highest epoch under
    /// which it did.
    pub stand_ins: BTreeMap<DatabaseName, Epoch>,
    /// For how many of the involved databases the withdrawal log has been replayed. `None` if a node without
    /// that log declared the rewind.
    pub replayed: Option<usize>,
    /// The Unix time in milliseconds after which the database may lack withdrawals. Unlike the intact time,
    /// it does not cover an earlier rewind whose replay the database has.
    pub replay_from_ms: i64,
}

impl Record {
    /// Returns an unconfirmed record.
    #[must_use]
    pub fn new(database: DatabaseName, rewind: Rewind) -> Self {
        Self {
            database,
            rewind,
            state: State::Unconfirmed,
            is_acknowledged: false,
            abandoned: HighWaterMark::default(),
            has_writes: false,
            stand_ins: BTreeMap::new(),
            replayed: None,
            replay_from_ms: rewind.intact_ms,
        }
    }

    /// Returns whether its databases stay closed until the withdrawal log has been replayed. A further
    /// stand-in needs another replay.
    #[must_use]
    pub fn awaits_replay(&self) -> bool {
        self.state != State::Undone && self.replayed.is_some_and(|count| count <= self.stand_ins.len())
    }

    /// Returns the record after a replay into all of its databases.
    #[must_use]
    pub fn after_replay(&self) -> Self {
        Self {
            replayed: Some(self.stand_ins.len() + 1),
            ..self.clone()
        }
    }

    /// Returns whether the newer database has returned, and lacks writes that its copy took meanwhile.
    #[must_use]
    pub fn is_diverged(&self) -> bool {
        self.rewind.cause == Cause::Return && self.state != State::Undone
    }

    /// Returns the Unix time in seconds at which an unconfirmed record's grace period ends. One of 0 days
    /// never does.
    #[must_use]
    pub fn confirms_at(&self, grace_days: u32) -> Option<u64> {
        // Only an administrator accepts an incomplete withdrawal log.
        let is_due = self.state == State::Unconfirmed && grace_days > 0 && !self.awaits_replay();
        is_due.then(|| self.rewind.epoch + u64::from(grace_days) * DAY_SECONDS)
    }

    /// Returns whether a database went back, or took over a range of the one that did.
    #[must_use]
    pub fn involves(&self, database: &DatabaseName) -> bool {
        self.database == *database || self.stand_ins.contains_key(database)
    }

    fn add_stand_in(&mut self, database: &DatabaseName, epoch: Epoch) {
        let highest = self.stand_ins.entry(database.clone()).or_insert(epoch);
        *highest = epoch.max(*highest);
    }

    fn merge(&mut self, other: &Self) {
        self.rewind.cause = self.rewind.cause.min(other.rewind.cause);
        self.rewind.intact_ms = self.rewind.intact_ms.min(other.rewind.intact_ms);
        self.state = self.state.max(other.state);
        self.abandoned = self.abandoned.max(other.abandoned);
        self.is_acknowledged |= other.is_acknowledged;
        self.has_writes |= other.has_writes;
        self.replayed = self.replayed.max(other.replayed);
        self.replay_from_ms = self.replay_from_ms.min(other.replay_from_ms);
        for (database, epoch) in &other.stand_ins {
            self.add_stand_in(database, *epoch);
        }
    }

    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        let database = DatabaseName::new(words.next()?).ok()?;
        let rewind = Rewind {
            epoch: words.next()?.parse::<u32>().ok()?.into(),
            cause: Cause::from_code(words.next()?.parse().ok()?)?,
            intact_ms: words.next()?.parse().ok()?,
        };
        let states = [State::Unconfirmed, State::Confirmed, State::Undone];
        let state = words.next()?;
        let stand_in = |word: &str| {
            let (name, epoch) = word.rsplit_once(':')?;
            Some((DatabaseName::new(name).ok()?, Epoch(epoch.parse().ok()?)))
        };
        Some(Self {
            database,
            rewind,
            state: states.into_iter().find(|known| known.name() == state)?,
            abandoned: HighWaterMark(words.next()?.parse().ok()?),
            has_writes: words.next()?.parse().ok()?,
            is_acknowledged: words.clone().any(|word| word == ACKNOWLEDGED),
            replayed: words
                .clone()
                .find_map(|word| word.strip_prefix(REPLAYED)?.parse().ok()),
            replay_from_ms: words
                .clone()
                .find_map(|word| word.strip_prefix(REPLAY_FROM)?.parse().ok())
                .unwrap_or(rewind.intact_ms),
            stand_ins: words.filter_map(stand_in).collect(),
        })
    }
}

/// The records, in the order of their epochs. It is stored as its [`fmt::Display`] text, with one line for
/// each.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ledger(Vec<Record>);

impl FromIterator<Record> for Ledger {
    fn from_iter<I: IntoIterator<Item = Record>>(records: I) -> Self {
        let mut merged = BTreeMap::<_, Record>::new();
        for record in records {
            let entry = merged.entry((record.rewind.epoch, record.database.clone()));
            entry.and_modify(|known| known.merge(&record)).or_insert(record);
        }
        let mut counts = BTreeMap::<DatabaseName, usize>::new();
        let newest = merged.into_values().rev().filter(|record| {
            let count = counts.entry(record.database.clone()).or_default();
            *count += 1;
            *count <= DATABASE_RECORDS_MAX
        });
        let mut records = Vec::from_iter(newest.take(RECORDS_MAX));
        records.reverse();
        Self(records)
    }
}

impl fmt::Display for Ledger {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for record in &self.0 {
            let rewind = record.rewind;
            let state = record.state.name();
            write!(
                formatter,
                "{} {} {} ",
                record.database, rewind.epoch, rewind.cause as i16
            )?;
            write!(
                formatter,
                "{} {state} {} {}",
                rewind.intact_ms, record.abandoned.0, record.has_writes
            )?;
            for (database, epoch) in &record.stand_ins {
                write!(formatter, " {database}:{}", epoch.0)?;
            }
            if record.is_acknowledged {
                write!(formatter, " {ACKNOWLEDGED}")?;
            }
            if let Some(count) = record.replayed {
                write!(formatter, " {REPLAYED}{count}")?;
            }
            if record.replay_from_ms != rewind.intact_ms {
                write!(formatter, " {REPLAY_FROM}{}", record.replay_from_ms)?;
            }
            writeln!(formatter)?;
        }
        Ok(())
    }
}

impl Ledger {
    /// Decodes the stored text. It skips a damaged line, which the other copies then replace.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        text.lines().filter_map(Record::parse).collect()
    }

    /// Returns all records, the oldest first.
    #[must_use]
    pub fn records(&self) -> &[Record] {
        &self.0
    }

    /// Returns the records of one database, the oldest first.
    pub fn of<'a>(&'a self, database: &'a DatabaseName) -> impl DoubleEndedIterator<Item = &'a Record> {
        self.0.iter().filter(move |record| record.database == *database)
    }

    /// Returns the unconfirmed records, the oldest first.
    pub fn unconfirmed(&self) -> impl Iterator<Item = &Record> {
        self.0.iter().filter(|record| record.state == State::Unconfirmed)
    }

    /// Returns the records that [await a replay](Record::awaits_replay), the oldest first.
    pub fn awaiting_replay(&self) -> impl Iterator<Item = &Record> {
        self.0.iter().filter(|record| record.awaits_replay())
    }

    /// Returns a database's record of an epoch.
    #[must_use]
    pub fn find(&self, database: &DatabaseName, epoch: u64) -> Option<&Record> {
        self.0
            .iter()
            .find(|record| record.database == *database && record.rewind.epoch == epoch)
    }

    /// Adds records, or what they know beyond those that it has.
    pub fn merge(&mut self, records: &[Record]) {
        *self = self.0.iter().chain(records).cloned().collect();
    }

    /// Confirms the unconfirmed records up to an epoch.
    pub fn confirm(&mut self, epoch: u64) {
        for record in self.0.iter_mut().filter(|record| record.rewind.epoch <= epoch) {
            record.state = record.state.max(State::Confirmed);
            record.is_acknowledged = true;
        }
    }

    /// Records that a database has taken a user's write under an epoch.
    pub fn note_writes(&mut self, database: &DatabaseName, epoch: u64) {
        for record in self.0.iter_mut().filter(|record| record.database == *database) {
            record.has_writes |= record.state == State::Unconfirmed && record.rewind.epoch <= epoch;
        }
    }

    /// Records that `stand_in` serves a range under `epoch` because `database` lacks it.
    pub fn note_stand_in(&mut self, database: &DatabaseName, stand_in: &DatabaseName, epoch: Epoch) {
        let records = self.0.iter_mut().rev();
        let rewinds =
            records.filter(|record| record.database == *database && record.rewind.cause != Cause::Return);
        for (age, record) in rewinds.enumerate() {
            // The latest may have been undone since the fences were read.
            if age == 0 || record.state == State::Unconfirmed {
                record.add_stand_in(stand_in, epoch);
            }
        }
    }

    /// Returns whether `database` has returned, and a fence of `holder` with this epoch has only stood in for
    /// it.
    #[must_use]
    pub fn reclaims(&self, database: &DatabaseName, holder: &DatabaseName, epoch: Epoch) -> bool {
        let has_stood_in = |record: &Record| {
            record.state == State::Undone
                && record
                    .stand_ins
                    .get(holder)
                    .is_some_and(|highest| epoch <= *highest)
        };
        let latest = self.of(database).next_back();
        latest.is_some_and(|record| record.rewind.cause == Cause::Return)
            && self.of(database).any(has_stood_in)
    }

    /// Returns whether a rewind after an epoch involves a database.
    #[must_use]
    pub fn involves_after(&self, database: &DatabaseName, epoch: u64) -> bool {
        self.0
            .iter()
            .any(|record| record.rewind.epoch > epoch && record.involves(database))
    }

    /// Returns the lowest mark on a database's current branch.
    #[must_use]
    pub fn floor(&self, database: &DatabaseName) -> HighWaterMark {
        let latest = self.of(database).next_back();
        latest.map_or_else(HighWaterMark::default, |record| {
            HighWaterMark::first(record.rewind.epoch)
        })
    }

    /// Undoes a database's rewinds from an epoch on. Returns whether their branches may hold users' writes.
    pub(super) fn undo(&mut self, database: &DatabaseName, epoch: u64) -> bool {
        let mut has_writes = false;
        for record in &mut self.0 {
            if record.database == *database && record.rewind.epoch >= epoch {
                has_writes |= record.has_writes || !record.stand_ins.is_empty();
                record.state = State::Undone;
            }
        }
        has_writes
    }
}
