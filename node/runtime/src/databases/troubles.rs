//! What is wrong with which database, from what operations at it have met.

use crate::board::{Board, Effect, Place};
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use tim_catalogue::{Report, storage as causes};
use tim_core::id::DatabaseName;
use tim_core::time::Moment;
use tim_store::StoreError;

/// While a disk is full one message in this time is let through: only a write can tell that there is room again.
const PROBE_INTERVAL_MS: u64 = 1_000;

/// A database that is slow, or loses connections, for less keeps messages waiting in their homes, which try again, and
/// refuses none.
const REFUSE_AFTER_MS: u64 = 5_000;

/// Errors that the probe cannot reproduce count as resolved when none has occurred for this long.
const QUIET_MS: u64 = 15_000;

/// What is known of a trouble.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The server refuses connections, or what it holds cannot be used: it stays so until something is done.
    Certain,
    /// One operation met it; the next one may succeed.
    MayPass,
    /// Reads go on, only a write can show that it is over.
    OnlyWrites,
    /// The probe's write failed. Reads go on, and only a probe can show that it is over.
    Unwritable,
    /// Statements fail although the probe may pass. Refuses nothing, because the cause may be a single row.
    Rejected,
}

impl Evidence {
    /// What an error shows about its database, if anything.
    pub(super) fn of(error: &StoreError) -> Option<Self> {
        match error {
            // Other writers, or one row: the database itself is well.
            StoreError::Contention { .. }
            | StoreError::DamagedRow { .. }
            | StoreError::RowTooNew { .. }
            | StoreError::TooLarge { .. }
            | StoreError::StaleTerm { .. }
            | StoreError::StepRefused { .. }
            | StoreError::FenceRefused { .. } => None,
            StoreError::Engine { .. } | StoreError::CommitInDoubt { .. } => Some(Self::Rejected),
            StoreError::CommitStalled { .. } => Some(Self::Unwritable),
            StoreError::DiskFull { .. } => Some(Self::OnlyWrites),
            StoreError::Unreachable { reason, .. } if reason.is_refusal() => Some(Self::Certain),
            // One connection of many may be broken, or waited for too long.
            StoreError::Unreachable { .. } | StoreError::Timeout { .. } => Some(Self::MayPass),
            _ => Some(Self::Certain),
        }
    }
}

/// Reports an error of an open database. A stalled server times out requests and reconnects in turn, and both get one code.
fn report_of(error: &StoreError) -> Report {
    match error {
        StoreError::Unreachable { reason, .. } if reason.is_connect_timeout() => {
            Report::new(&causes::TIMEOUT, error.to_string())
        }
        _ => error.report(),
    }
}

/// How many operations on a database have succeeded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Answers {
    reads: u64,
    writes: u64,
}

#[derive(Debug)]
struct Trouble {
    report: Report,
    /// Nothing has succeeded since.
    since: Moment,
    evidence: Evidence,
    /// When it was last seen, or a write was last let through.
    last_probe: Moment,
}

/// Troubles by database.
#[derive(Debug)]
pub(super) struct Troubles {
    board: Arc<Board>,
    troubles: Mutex<HashMap<DatabaseName, Trouble>>,
    /// How many there are, so that nobody takes the lock while all is well.
    count: AtomicUsize,
    /// Reads and writes that succeeded, by database.
    answers: RwLock<HashMap<DatabaseName, [AtomicU64; 2]>>,
}

impl Troubles {
    pub(super) fn new(board: Arc<Board>) -> Self {
        Self {
            board,
            troubles: Mutex::default(),
            count: AtomicUsize::new(0),
            answers: RwLock::default(),
        }
    }

    /// Whether all databases are well.
    pub(super) fn is_quiet(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    /// An operation failed.
    pub(super) fn failed(&self, database: &DatabaseName, error: &StoreError, wrote: bool, now: Moment) {
        let evidence = match (Evidence::of(error), error) {
            (Some(evidence), _) => evidence,
            // Every retry has failed: something holds a lock, such as a commit that hangs or another SQLite process.
            (None, StoreError::Contention { .. }) if wrote => Evidence::Rejected,
            (None, _) => {
                tracing::warn!(code = error.cause().code, database = %database, "{}", error.report());
                return;
            }
        };
        let mut troubles = self.troubles.lock();
        let known = troubles.get(database);
        let is_known_better = known.is_some_and(|known| match (known.evidence, evidence) {
            // A failed read says nothing new about whether messages can be stored.
            (Evidence::Rejected, Evidence::Rejected) => !wrote,
            (Evidence::Unwritable, _) | (Evidence::Certain, Evidence::MayPass) | (_, Evidence::Rejected) => {
                true
            }
            // That a server refuses connections also shows as operations that time out.
            _ => *error.cause() == causes::TIMEOUT && *known.report.cause() == causes::UNREACHABLE,
        });
        if !is_known_better {
            self.raise(&mut troubles, database, report_of(error), evidence, now);
        }
    }

    /// A probe has ended. `before` is [`Self::answers`] at its start.
    pub(super) fn probed(
        &self,
        database: &DatabaseName,
        result: &Result<(), StoreError>,
        before: Answers,
        now: Moment,
    ) {
        let Err(error) = result else {
            return self.clear_if(database, |trouble| match trouble.evidence {
                Evidence::OnlyWrites => false,
                Evidence::Rejected => now.since_ms(trouble.last_probe) >= QUIET_MS,
                Evidence::Certain | Evidence::MayPass | Evidence::Unwritable => true,
            });
        };
        let after = self.answers(database);
        let evidence = match error {
            // The database is only busy.
            StoreError::Contention { .. } if after.writes != before.writes => return,
            StoreError::Contention { .. } | StoreError::Engine { .. } | StoreError::AccessDenied { .. } => {
                Evidence::Unwritable
            }
            _ => Evidence::of(error).unwrap_or(Evidence::Certain),
        };
        if evidence != Evidence::MayPass || after == before {
            self.raise(
                &mut self.troubles.lock(),
                database,
                report_of(error),
                evidence,
                now,
            );
        }
    }

    /// A database is in trouble, as somebody found out who looked for it.
    pub(super) fn told(&self, database: &DatabaseName, report: Report, evidence: Evidence) {
        self.raise(
            &mut self.troubles.lock(),
            database,
            report,
            evidence,
            crate::clock::now(),
        );
    }

    /// Takes the locked map, so that the board says what is known here.
    fn raise(
        &self,
        troubles: &mut HashMap<DatabaseName, Trouble>,
        database: &DatabaseName,
        report: Report,
        evidence: Evidence,
        now: Moment,
    ) {
        // Rejected statements do not count towards the time after which a timeout refuses messages.
        let continues =
            |known: &&Trouble| (known.evidence == Evidence::Rejected) == (evidence == Evidence::Rejected);
        let since = troubles
            .get(database)
            .filter(continues)
            .map_or(now, |known| known.since);
        let effect = match evidence {
            Evidence::OnlyWrites => Effect::Told,
            Evidence::Rejected if now.since_ms(since) < REFUSE_AFTER_MS => Effect::Told,
            _ => Effect::Partial,
        };
        let trouble = Trouble {
            report: report.clone(),
            since,
            evidence,
            last_probe: now,
        };
        troubles.insert(database.clone(), trouble);
        self.count.store(troubles.len(), Ordering::Relaxed);
        self.board
            .raise(Place::Database(database.as_str().to_owned()), effect, report);
    }

    /// An operation succeeded.
    pub(super) fn answered(&self, database: &DatabaseName, wrote: bool) {
        self.count_answer(database, wrote);
        self.clear_if(database, |trouble| match trouble.evidence {
            Evidence::Certain | Evidence::MayPass => true,
            Evidence::OnlyWrites | Evidence::Rejected => wrote,
            Evidence::Unwritable => false,
        });
    }

    fn clear_if(&self, database: &DatabaseName, is_over: impl FnOnce(&Trouble) -> bool) {
        if self.is_quiet() {
            return;
        }
        let mut troubles = self.troubles.lock();
        if troubles.get(database).is_some_and(is_over) {
            troubles.remove(database);
            self.count.store(troubles.len(), Ordering::Relaxed);
            self.board.clear(&Place::Database(database.as_str().to_owned()));
        }
    }

    /// Clears the errors of the databases for which `keep` returns false.
    pub(super) fn retain(&self, keep: impl Fn(&DatabaseName) -> bool) {
        let mut troubles = self.troubles.lock();
        for (database, _) in troubles.extract_if(|database, _| !keep(database)) {
            self.board.clear(&Place::Database(database.as_str().to_owned()));
        }
        self.count.store(troubles.len(), Ordering::Relaxed);
    }

    fn count_answer(&self, database: &DatabaseName, wrote: bool) {
        if let Some(counts) = self.answers.read().get(database) {
            counts[usize::from(wrote)].fetch_add(1, Ordering::Relaxed);
            return;
        }
        let mut answers = self.answers.write();
        let counts = answers.entry(database.clone()).or_default();
        counts[usize::from(wrote)].fetch_add(1, Ordering::Relaxed);
    }

    /// How many operations have succeeded so far: while it grows a database is not silent.
    pub(super) fn answers(&self, database: &DatabaseName) -> Answers {
        let answers = self.answers.read();
        answers
            .get(database)
            .map_or_else(Answers::default, |[reads, writes]| Answers {
                reads: reads.load(Ordering::Relaxed),
                writes: writes.load(Ordering::Relaxed),
            })
    }

    /// What is wrong with a database.
    pub(super) fn at(&self, database: &DatabaseName) -> Option<Report> {
        self.troubles
            .lock()
            .get(database)
            .map(|trouble| trouble.report.clone())
    }

    /// Why a write is better not tried, except now and then.
    pub(super) fn refuses_writes(&self, database: &DatabaseName, now: Moment) -> Option<Report> {
        let mut troubles = self.troubles.lock();
        let trouble = troubles.get_mut(database)?;
        let refuses = match trouble.evidence {
            Evidence::Certain => true,
            Evidence::MayPass | Evidence::Unwritable => now.since_ms(trouble.since) >= REFUSE_AFTER_MS,
            Evidence::Rejected => false,
            Evidence::OnlyWrites if now.since_ms(trouble.last_probe) >= PROBE_INTERVAL_MS => {
                trouble.last_probe = now;
                false
            }
            Evidence::OnlyWrites => true,
        };
        refuses.then(|| trouble.report.clone())
    }

    /// Whether a read is better not tried: whoever looks after the database finds out when it answers again.
    pub(super) fn refuses_reads(&self, database: &DatabaseName, now: Moment) -> bool {
        if self.is_quiet() {
            return false;
        }
        let troubles = self.troubles.lock();
        troubles
            .get(database)
            .is_some_and(|trouble| match trouble.evidence {
                Evidence::Certain => true,
                Evidence::MayPass => now.since_ms(trouble.since) >= REFUSE_AFTER_MS,
                Evidence::OnlyWrites | Evidence::Unwritable | Evidence::Rejected => false,
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_store::DriverError;

    fn database() -> DatabaseName {
        DatabaseName::new("d0").unwrap()
    }

    #[test]
    fn a_full_disk_is_over_only_when_a_write_succeeds() {
        let board = Arc::new(Board::default());
        let troubles = Troubles::new(board.clone());
        let full = StoreError::DiskFull {
            database: database(),
            place: "/data/d0.db".to_owned(),
        };
        troubles.failed(&database(), &full, true, crate::clock::now());
        assert!(board.is_ready(), "reads go on");
        assert!(!troubles.refuses_reads(&database(), crate::clock::now()));
        assert!(
            troubles
                .refuses_writes(&database(), crate::clock::now())
                .is_some()
        );
        troubles.answered(&database(), false);
        assert!(troubles.at(&database()).is_some());
        troubles.answered(&database(), true);
        assert!(troubles.at(&database()).is_none() && troubles.is_quiet());
        assert!(board.reports().is_empty());
    }

    fn rejected() -> StoreError {
        StoreError::Engine {
            database: database(),
            reason: DriverError::timeout(),
        }
    }

    #[test]
    fn unknown_errors_are_reported_at_once_and_cost_readiness_when_no_write_succeeds() {
        let board = Arc::new(Board::default());
        let troubles = Troubles::new(board.clone());
        let start = crate::clock::now();
        troubles.failed(&database(), &rejected(), true, start);
        assert!(board.is_ready() && board.reports().len() == 1);
        let later = start.plus_ms(REFUSE_AFTER_MS);
        troubles.failed(&database(), &rejected(), false, later);
        assert!(board.is_ready(), "failed reads do not count");
        troubles.answered(&database(), false);
        troubles.probed(&database(), &Ok(()), Answers::default(), later);
        troubles.failed(&database(), &rejected(), true, later);
        assert!(!board.is_ready());
        assert!(troubles.refuses_writes(&database(), later).is_none());
        troubles.probed(&database(), &Ok(()), Answers::default(), later.plus_ms(QUIET_MS));
        assert!(
            board.reports().is_empty(),
            "an unready node gets no writes to recover by"
        );
        let locked = StoreError::Contention {
            database: database(),
            attempts: 6,
        };
        troubles.failed(&database(), &locked, true, later);
        assert_eq!(board.reports().len(), 1);
        troubles.answered(&database(), true);
        assert!(board.reports().is_empty());
    }

    #[test]
    fn failed_probe_is_cleared_only_by_a_probe_and_leaves_reads_alone() {
        let board = Arc::new(Board::default());
        let troubles = Troubles::new(board.clone());
        let now = crate::clock::now();
        troubles.probed(&database(), &Err(rejected()), Answers::default(), now);
        troubles.answered(&database(), true);
        assert!(!board.is_ready());
        let later = now.plus_ms(REFUSE_AFTER_MS);
        assert!(troubles.refuses_writes(&database(), later).is_some());
        assert!(!troubles.refuses_reads(&database(), later));
        troubles.probed(&database(), &Ok(()), Answers::default(), later);
        assert!(board.is_ready());
    }

    #[test]
    fn slow_probe_is_no_outage_while_other_requests_succeed() {
        let troubles = Troubles::new(Arc::default());
        let slow = Err(StoreError::Timeout {
            database: database(),
            reason: DriverError::timeout(),
        });
        let before = troubles.answers(&database());
        troubles.answered(&database(), false);
        troubles.probed(&database(), &slow, before, crate::clock::now());
        assert!(troubles.is_quiet());
        troubles.probed(
            &database(),
            &slow,
            troubles.answers(&database()),
            crate::clock::now(),
        );
        assert!(!troubles.is_quiet());
    }

    #[test]
    fn a_hiccup_makes_the_node_unready_but_refuses_nothing_until_it_lasts() {
        let board = Arc::new(Board::default());
        let troubles = Troubles::new(board.clone());
        let silent = StoreError::Timeout {
            database: database(),
            reason: DriverError::timeout(),
        };
        let broken = Report::new(&causes::UNREACHABLE, "database d0 (db1:5432) does not answer");
        let meet: [&dyn Fn(); 2] = [
            &|| troubles.failed(&database(), &silent, true, crate::clock::now()),
            &|| {
                troubles.told(&database(), broken.clone(), Evidence::MayPass);
            },
        ];
        for hiccup in meet {
            hiccup();
            assert!(!board.is_ready());
            let now = crate::clock::now();
            assert!(
                troubles.refuses_writes(&database(), now).is_none(),
                "it may be over at once"
            );
            hiccup();
            let later = now.plus_ms(REFUSE_AFTER_MS);
            assert!(troubles.refuses_writes(&database(), later).is_some());
            assert!(troubles.refuses_reads(&database(), later));
            troubles.answered(&database(), false);
            assert!(board.is_ready());
        }
    }

    #[test]
    fn a_server_that_refuses_connections_refuses_at_once_whatever_operations_meet() {
        let troubles = Troubles::new(Arc::default());
        let refused = Report::new(&causes::UNREACHABLE, "database d0 (db1:5432) refuses connections");
        troubles.told(&database(), refused.clone(), Evidence::Certain);
        let silent = StoreError::Timeout {
            database: database(),
            reason: DriverError::timeout(),
        };
        troubles.failed(&database(), &silent, true, crate::clock::now());
        assert_eq!(
            troubles.refuses_writes(&database(), crate::clock::now()),
            Some(refused)
        );
    }
}
