//! Decides whether a database has gone back in time, as after a restore or the promotion of an asynchronous
//! standby.
//!
//! Each database has one [`Timeline`] row. It names the server that last wrote it, and holds a
//! [`HighWaterMark`]. A database is not used while either differs from what the node expects. Unless its
//! [`continuity`] is proven, [`Timeline::settled`] then declares a rewind by raising the *epoch*, which
//! spreads to the other databases and stays unrepaired until one node has scanned the conversations. The
//! [`Ledger`] records whether the loss is final.

pub mod continuity;
mod ledger;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::id::{DatabaseName, Slot};
use crate::placement::SLOT_COUNT;

use continuity::Continuity;
pub use ledger::{Ledger, Record, State};

/// The longest time for which a switchover can be announced.
pub const SWITCHOVER_MAX: Duration = Duration::from_hours(1);
/// How far the high-water mark jumps on a new server. The former primary then lacks it, even if it had ticks
/// that no node has seen.
const PROMOTION_TICKS: u64 = 1_024;

/// The server ID with which a restore declares itself.
pub const RESTORED: &str = "restored";
/// The server ID with which a node reports that the database lacks one of its commits.
pub const INCOMPLETE: &str = "incomplete";
/// The server ID of a logical copy, whose own server may happen to have the original's ID.
pub const COPIED: &str = "logical copy";

const TICK_BITS: u32 = 31;
/// For this long, a rewind may be undoing the repair of the previous one.
const REPAIR_SETTLES_MS: i64 = 3_600_000;

/// A position in a database's history: an epoch, and a counter that rises every few seconds while the
/// database is written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HighWaterMark(pub u64);

impl HighWaterMark {
    /// Returns the lowest mark of an epoch. It is above the default.
    #[must_use]
    pub fn first(epoch: u64) -> Self {
        Self(epoch << TICK_BITS | 1)
    }

    /// Returns the rewind epoch: 0, or the Unix time in seconds at which the cluster's latest rewind was
    /// declared.
    #[must_use]
    pub fn epoch(self) -> u64 {
        self.0 >> TICK_BITS
    }
}

/// The server that holds a database.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Server {
    /// `COPY INSTANCE`. The first word changes if a dump is loaded, and the second in a failover.
    pub id: String,
    /// Whether its commits wait for a standby.
    pub is_synchronous: bool,
}

/// The evidence of a rewind, the strongest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A backup or a dump was restored.
    Restore = 1,
    /// The high-water mark has fallen, or an acknowledged commit is missing.
    LostCommits = 2,
    /// Another server has taken over, and nothing shows that it had the last commits.
    Failover = 3,
    /// The newer database has replaced the copy that an earlier rewind adopted.
    Return = 4,
}

impl Cause {
    /// Returns the cause that is stored under a number.
    #[must_use]
    pub fn from_code(code: i16) -> Option<Self> {
        let all = [Self::Restore, Self::LostCommits, Self::Failover, Self::Return];
        all.into_iter().find(|cause| *cause as i16 == code)
    }

    /// Returns its name in the status.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Restore => "restore",
            Self::LostCommits => "lostCommits",
            Self::Failover => "failover",
            Self::Return => "return",
        }
    }
}

/// A rewind of one database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rewind {
    /// The epoch that it began.
    pub epoch: u64,
    pub cause: Cause,
    /// The database has all commits up to this Unix time in milliseconds; 0 if that is unknown.
    pub intact_ms: i64,
}

/// The repair of the cluster, as one database or all of them record it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Repair {
    /// The epoch to repair.
    pub epoch: u64,
    /// The latest epoch whose repair is complete.
    pub completed: u64,
    /// Conversations that have changed since this Unix time in milliseconds need it.
    pub since_ms: i64,
    /// The slots below this one have been scanned.
    pub scanned: Slot,
}

impl Default for Repair {
    fn default() -> Self {
        Self {
            epoch: 0,
            completed: 0,
            since_ms: i64::MAX,
            scanned: Slot(0),
        }
    }
}

impl Repair {
    /// Returns whether the repair has yet to complete.
    #[must_use]
    pub fn is_pending(&self) -> bool {
        self.completed < self.epoch
    }

    /// Returns the progress from 0 to 1.
    #[must_use]
    pub fn progress(&self) -> f64 {
        if self.is_pending() {
            f64::from(self.scanned.0) / f64::from(SLOT_COUNT)
        } else {
            1.0
        }
    }

    /// Combines two records. The order does not matter.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let completed = self.completed.max(other.completed);
        match self.epoch.cmp(&other.epoch) {
            std::cmp::Ordering::Less => Self { completed, ..other },
            std::cmp::Ordering::Greater => Self { completed, ..self },
            std::cmp::Ordering::Equal => Self {
                epoch: self.epoch,
                completed,
                since_ms: self.since_ms.min(other.since_ms),
                scanned: self.scanned.max(other.scanned),
            },
        }
    }

    /// Returns the repair of a later epoch. It includes this one unless that was complete well before
    /// `since_ms`.
    fn followed_by(self, epoch: u64, since_ms: i64) -> Self {
        let settled_ms = self.epoch.cast_signed() * 1_000 + REPAIR_SETTLES_MS;
        let is_included = self.is_pending() || since_ms < settled_ms;
        Self {
            epoch,
            completed: self.completed,
            since_ms: if is_included {
                since_ms.min(self.since_ms)
            } else {
                since_ms
            },
            scanned: Slot(0),
        }
    }
}

/// What a node knows apart from a database's row.
#[derive(Debug, Clone)]
pub struct Known {
    pub database: DatabaseName,
    pub ledger: Ledger,
    /// The highest mark that the database has had.
    pub mark: HighWaterMark,
    /// The records of all databases, merged.
    pub repair: Repair,
    /// Whether the database has a fence.
    pub has_fences: bool,
    /// Whether the partition map gives it a range.
    pub is_in_map: bool,
    /// What the nodes' receipts show of a database on another server.
    pub continuity: Continuity,
    /// The Unix time in milliseconds.
    pub now_ms: i64,
}

impl Known {
    /// Returns the high-water mark that the database must have.
    #[must_use]
    pub fn required_mark(&self) -> HighWaterMark {
        self.mark.max(self.ledger.floor(&self.database))
    }
}

/// A database's row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timeline {
    pub mark: HighWaterMark,
    /// When the high-water mark last rose, in Unix milliseconds; 0 if it never has.
    pub marked_ms: i64,
    pub server: Server,
    /// Its own latest rewind, combined with one in the hour before.
    pub rewind: Option<Rewind>,
    /// Its epoch is that of the high-water mark.
    pub repair: Repair,
    /// Its copy of the cluster's records.
    pub ledger: Ledger,
    /// Until this Unix time in milliseconds, the next change of server is a planned switchover.
    pub switchover_until_ms: i64,
}

impl Timeline {
    /// Returns the row of a database that has none.
    #[must_use]
    pub fn new(server: Server, repair: Repair) -> Self {
        Self {
            mark: HighWaterMark::first(repair.epoch),
            marked_ms: 0,
            server,
            rewind: None,
            repair,
            ledger: Ledger::default(),
            switchover_until_ms: 0,
        }
    }

    /// Returns the row of a database that holds its part of a backup. One point in time needs no repair.
    #[must_use]
    pub fn restored(database: &DatabaseName, server: Server, epoch: u64, intact_ms: i64) -> Self {
        let repair = Repair {
            epoch,
            completed: epoch,
            ..Repair::default()
        };
        let rewind = Rewind {
            epoch,
            cause: Cause::Restore,
            intact_ms,
        };
        let record = Record {
            state: State::Confirmed,
            replayed: Some(0),
            ..Record::new(database.clone(), rewind)
        };
        Self {
            marked_ms: epoch.cast_signed() * 1_000,
            rewind: Some(rewind),
            ledger: Ledger::from_iter([record]),
            ..Self::new(server, repair)
        }
    }

    /// Returns whether the database may be used.
    #[must_use]
    pub fn is_intact(&self, server: &Server, known: HighWaterMark) -> bool {
        self.server.id == server.id && self.mark >= known
    }

    /// Adds the record of a rewind that a restore or an older node has declared. Such a repair, once
    /// complete, is final.
    pub fn record_own_rewind(&mut self, database: &DatabaseName) {
        if let Some(rewind) = self
            .rewind
            .filter(|rewind| self.ledger.find(database, rewind.epoch).is_none())
        {
            let mut record = Record::new(database.clone(), rewind);
            if self.repair.completed >= rewind.epoch {
                record.state = State::Confirmed;
            }
            self.ledger.merge(&[record]);
        }
    }

    /// Returns whether the database should hold a range, but has only its tables, and nothing shows that it
    /// was restored.
    #[must_use]
    pub fn is_blank(&self, server: &Server, known: &Known) -> bool {
        let is_behind = self.server.id == server.id && self.mark < known.required_mark();
        is_behind && known.is_in_map && !known.has_fences
    }

    /// Returns the row that the database should have. It is intact, and settling it again changes nothing.
    #[must_use]
    pub fn settled(&self, server: &Server, known: &Known) -> Self {
        let mark = known.required_mark();
        let mut next = Self {
            server: server.clone(),
            mark: self.mark.max(mark),
            ..self.clone()
        };
        next.ledger.merge(known.ledger.records());
        let latest = known.repair.epoch.max(next.mark.epoch());
        let undone = self.undone(server, known);
        if let Some(cause) = undone
            .map(|_| Cause::Return)
            .or_else(|| self.cause(server, mark, known, &known.continuity))
        {
            let epoch = (known.now_ms / 1_000).unsigned_abs().max(latest + 1);
            let (rewind, since_ms) = self.declared(epoch, cause, known);
            let mut record = Record::new(known.database.clone(), rewind);
            record.abandoned = next.mark;
            record.replayed = Some(0);
            record.replay_from_ms = self.replay_from_ms(&known.database);
            if undone.is_some_and(|first| !next.ledger.undo(&known.database, first)) {
                record.state = State::Undone;
            }
            next.ledger.merge(&[record]);
            next.rewind = Some(rewind);
            next.repair = self.repair.merge(known.repair).followed_by(epoch, since_ms);
            next.marked_ms = known.now_ms;
        } else if latest > self.repair.epoch {
            next.repair = self.repair.followed_by(latest, known.repair.since_ms);
        }
        if self.server.id != server.id {
            next.mark.0 += PROMOTION_TICKS;
            next.switchover_until_ms = 0;
        }
        next.repair.completed = next.repair.completed.max(known.repair.completed);
        next.mark = next.mark.max(HighWaterMark::first(next.repair.epoch));
        next
    }

    /// Returns the epoch of the unconfirmed rewind that left this branch, if the branch has lost nothing
    /// since.
    fn undone(&self, server: &Server, known: &Known) -> Option<u64> {
        let left = known.ledger.unconfirmed().find(|record| {
            record.database == known.database
                && record.rewind.cause != Cause::Return
                && (HighWaterMark(1)..=self.mark).contains(&record.abandoned)
                && self.mark.epoch() < record.rewind.epoch
                && self
                    .cause(server, record.abandoned, known, &Continuity::default())
                    .is_none()
        });
        left.map(|record| record.rewind.epoch)
    }

    /// Returns the time after which this copy may lack withdrawals. Its own ledger shows its replays.
    fn replay_from_ms(&self, database: &DatabaseName) -> i64 {
        let lacking = self
            .ledger
            .awaiting_replay()
            .filter(|record| record.involves(database));
        lacking
            .map(|record| record.replay_from_ms)
            .fold(self.marked_ms, i64::min)
    }

    /// Returns a new rewind, and the time from which its repair must scan.
    fn declared(&self, epoch: u64, cause: Cause, known: &Known) -> (Rewind, i64) {
        let mut rewind = Rewind {
            epoch,
            cause,
            intact_ms: self.marked_ms,
        };
        let Some(earlier) = self
            .rewind
            .filter(|earlier| ![cause, earlier.cause].contains(&Cause::Return))
        else {
            return (rewind, self.marked_ms);
        };
        // A copy that is adopted for the second time lacks what it lacked at first.
        let record = known.ledger.find(&known.database, earlier.epoch);
        let is_repeated = record.is_some_and(|record| record.state == State::Undone);
        // A failover soon after a restore must not hide how much that has lost.
        if is_repeated || epoch - earlier.epoch < REPAIR_SETTLES_MS.unsigned_abs() / 1_000 {
            rewind.cause = cause.min(earlier.cause);
            rewind.intact_ms = self.marked_ms.min(earlier.intact_ms);
        }
        (
            rewind,
            if is_repeated {
                rewind.intact_ms
            } else {
                self.marked_ms
            },
        )
    }

    /// Returns the evidence that the database lacks commits of the branch that has had `mark`.
    fn cause(
        &self,
        server: &Server,
        mark: HighWaterMark,
        known: &Known,
        continuity: &Continuity,
    ) -> Option<Cause> {
        let is_same_server = self.server.id == server.id;
        // An empty database on the same server is new, or the DSN is wrong. Either way it has not gone back.
        let is_used = known.has_fences || (!is_same_server && (known.is_in_map || self.mark < mark));
        let copies = self.server.id.split_once(' ').zip(server.id.split_once(' '));
        // Without a known mark, this could be a copy from an earlier time at which all nodes were stopped.
        let is_proven = *continuity == Continuity::Proven
            && (HighWaterMark(1)..=self.mark).contains(&mark)
            && ![RESTORED, INCOMPLETE].contains(&self.server.id.as_str());
        if !is_used || is_proven {
            None
        } else if self.server.id == RESTORED || copies.is_some_and(|(old, new)| old.0 != new.0) {
            Some(Cause::Restore)
        } else if self.mark < mark || self.server.id == INCOMPLETE || *continuity == Continuity::Broken {
            Some(Cause::LostCommits)
        } else {
            let has_waited = self.server.is_synchronous || known.now_ms < self.switchover_until_ms;
            // Without a known mark, this could be a point-in-time recovery.
            let is_lossless = is_same_server || (has_waited && mark > HighWaterMark::default());
            (!is_lossless).then_some(Cause::Failover)
        }
    }
}

/// The cluster's latest rewind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    pub repair: Repair,
    /// The databases that went back then, or within the hour before.
    pub databases: Vec<(DatabaseName, Rewind)>,
    pub ledger: Ledger,
}

impl Summary {
    /// Returns whether data may be deleted or overwritten because a row is absent.
    #[must_use]
    pub fn trusts_absence(&self) -> bool {
        !self.repair.is_pending() && self.ledger.unconfirmed().next().is_none()
    }

    /// Returns [`State::Unconfirmed`] if any record is, or the latest has not been read yet. Otherwise the
    /// state of the latest.
    #[must_use]
    pub fn state(&self) -> State {
        match self.ledger.unconfirmed().next().or(self.latest()) {
            Some(record) => record.state,
            None if self.repair.is_pending() => State::Unconfirmed,
            None => State::Confirmed,
        }
    }

    /// Returns whether an administrator or the grace period has confirmed the current epoch.
    #[must_use]
    pub fn is_acknowledged(&self) -> bool {
        self.latest().is_some_and(|record| record.is_acknowledged)
    }

    /// Returns the record of the current epoch, if it is known.
    #[must_use]
    pub fn latest(&self) -> Option<&Record> {
        self.ledger
            .records()
            .last()
            .filter(|record| record.rewind.epoch >= self.repair.epoch)
    }

    /// Returns whether the latest or an unconfirmed record is of a database that lacks the writes of its
    /// copy.
    #[must_use]
    pub fn is_diverged(&self) -> bool {
        self.ledger
            .unconfirmed()
            .chain(self.latest())
            .any(Record::is_diverged)
    }

    /// Combines the rows of all databases, without their ledgers.
    pub fn of<'a>(rows: impl IntoIterator<Item = (&'a DatabaseName, &'a Timeline)>) -> Self {
        let mut summary = Self::default();
        for (name, row) in rows {
            summary.repair = summary.repair.merge(row.repair);
            summary
                .databases
                .extend(row.rewind.map(|rewind| (name.clone(), rewind)));
        }
        let oldest = summary
            .repair
            .epoch
            .saturating_sub(REPAIR_SETTLES_MS.unsigned_abs() / 1_000);
        summary.databases.retain(|(_, rewind)| rewind.epoch >= oldest);
        summary
    }
}
