//! The health of each database, derived from the outcomes of operations and probes.

use crate::health::{Component, Effect, HealthRegistry};
use parking_lot::{Mutex, RwLock};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use tim_catalogue::{Report, storage as causes};
use tim_core::id::DatabaseName;
use tim_core::time::Moment;
use tim_store::StoreError;

/// While a disk is full, one message per interval is let through, because only a write can show that space is
/// available again.
const PROBE_INTERVAL_MS: u64 = 1_000;

/// How long a database may be slow or lose connections before messages are refused. Until then they wait in
/// their homes, which retry.
const REFUSE_AFTER_MS: u64 = 5_000;

/// Errors that the probe cannot reproduce count as resolved when none has occurred for this long.
const QUIET_MS: u64 = 15_000;

/// How long after the last rejected message only a stored one shows that space is available. The node may
/// have no homes by then. It exceeds the delay of the alert.
const MESSAGE_AWAITED_MS: u64 = 300_000;

/// The kind of a database's failure, which decides what is refused and what clears it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The server refuses connections, or its content is unusable. This needs action.
    Certain,
    /// One operation failed. The next may succeed.
    Transient,
    /// Writes fail. Reads continue, and only a successful write clears it.
    OnlyWrites,
    /// A message found no space. Other rows may still fit, so only a stored message clears it.
    NoSpaceForMessages,
    /// The probe's write failed. Reads continue, and only a successful probe clears it.
    Unwritable,
    /// The server is in read-only mode. Reads continue, and only a successful probe clears it.
    ReadOnlyMode,
    /// Statements fail although the probe may pass. Refuses nothing, because the cause may be a single row.
    Rejected,
}

impl Evidence {
    /// Classifies an error. Returns `None` if it does not concern the database's health.
    pub(super) fn of(error: &StoreError) -> Option<Self> {
        match error {
            // These concern other writers or a single row.
            StoreError::Contention { .. }
            | StoreError::Overloaded { .. }
            | StoreError::DamagedRow { .. }
            | StoreError::RowTooNew { .. }
            | StoreError::TooLarge { .. }
            | StoreError::TooManyWithheld { .. }
            | StoreError::RepairPending
            | StoreError::ReplayPending { .. }
            | StoreError::RewindUnconfirmed
            | StoreError::StaleTerm { .. }
            | StoreError::StepRefused { .. }
            | StoreError::FenceRefused { .. } => None,
            StoreError::Engine { .. } | StoreError::CommitInDoubt { .. } => Some(Self::Rejected),
            StoreError::CommitStalled { .. } => Some(Self::Unwritable),
            _ if error.is_read_only_mode() => Some(Self::ReadOnlyMode),
            StoreError::DiskFull { .. } => Some(Self::OnlyWrites),
            StoreError::Unreachable { reason, .. } if reason.is_refusal() => Some(Self::Certain),
            // Only one connection may be broken or have timed out.
            StoreError::Unreachable { .. }
            | StoreError::Timeout { .. }
            | StoreError::ServerChanged { .. } => Some(Self::Transient),
            _ => Some(Self::Certain),
        }
    }
}

/// Reports an error of an open database. A stalled server times out requests and reconnects in turn, and both
/// get one code.
fn report_of(error: &StoreError) -> Report {
    match error {
        StoreError::Unreachable { reason, .. } if reason.is_connect_timeout() => {
            Report::new(&causes::TIMEOUT, error.to_string())
        }
        _ => error.report(),
    }
}

fn warn(database: &DatabaseName, error: &StoreError) {
    tracing::warn!(code = error.cause().code, database = %database, "{}", error.report());
}

/// How many operations on a database have succeeded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Successes {
    reads: u64,
    writes: u64,
}

#[derive(Debug)]
struct Failure {
    report: Report,
    /// The start of the failure.
    since: Moment,
    evidence: Evidence,
    /// Whether the rejected statements include a commit of messages.
    rejects_messages: bool,
    last_seen: Moment,
    /// When the failure was last seen, or a write was last let through.
    last_probe: Moment,
}

/// The current failure of each database.
#[derive(Debug)]
pub(super) struct DatabaseHealth {
    pub(super) registry: Arc<HealthRegistry>,
    /// The value of `storage.ready_when_read_only`.
    pub(super) ready_when_read_only: AtomicBool,
    failures: Mutex<HashMap<DatabaseName, Failure>>,
    /// The number of failures, so that no lock is taken while all databases are healthy.
    count: AtomicUsize,
    /// Reads and writes that succeeded, by database.
    answers: RwLock<HashMap<DatabaseName, [AtomicU64; 2]>>,
}

impl DatabaseHealth {
    pub(super) fn new(registry: Arc<HealthRegistry>) -> Self {
        Self {
            registry,
            ready_when_read_only: AtomicBool::new(false),
            failures: Mutex::default(),
            count: AtomicUsize::new(0),
            answers: RwLock::default(),
        }
    }

    /// Returns whether all databases are healthy.
    pub(super) fn is_healthy(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    /// Returns whether a database has failed and not responded since.
    pub(super) fn is_unresponsive(&self, database: &DatabaseName) -> bool {
        let fails_reads =
            |failure: &Failure| matches!(failure.evidence, Evidence::Certain | Evidence::Transient);
        !self.is_healthy() && self.failures.lock().get(database).is_some_and(fails_reads)
    }

    /// Returns the databases whose failure may be this node's alone. A full disk or a rejected statement is
    /// not.
    pub(super) fn unusable(&self) -> Vec<DatabaseName> {
        let failures = self.failures.lock();
        failures
            .iter()
            .filter(|(_, failure)| {
                matches!(
                    failure.evidence,
                    Evidence::Certain | Evidence::Transient | Evidence::Unwritable
                )
            })
            .map(|(database, _)| database.clone())
            .collect()
    }

    /// Records a failed operation.
    pub(super) fn failed(&self, database: &DatabaseName, error: &StoreError, wrote: bool, now: Moment) {
        let evidence = match (Evidence::of(error), error) {
            _ if error.is_closed() => return,
            // It concerns one table. The probe covers the message tables, and the outcomes of requests cover
            // the others.
            (_, StoreError::AccessDenied { reason, .. }) if reason.lacks_privilege() => {
                return warn(database, error);
            }
            (Some(evidence), _) => evidence,
            // Every retry has failed: something holds a lock, such as a commit that hangs or another SQLite
            // process.
            (None, StoreError::Contention { .. }) if wrote => Evidence::Rejected,
            (None, _) => return warn(database, error),
        };
        let mut failures = self.failures.lock();
        let known = failures.get(database);
        let is_known_better = known.is_some_and(|known| match (known.evidence, evidence) {
            // A failed read does not show whether messages can be stored.
            (Evidence::Rejected, Evidence::Rejected) => !wrote,
            (Evidence::Unwritable, _)
            | (Evidence::Certain, Evidence::Transient)
            | (Evidence::NoSpaceForMessages, Evidence::OnlyWrites)
            | (_, Evidence::Rejected) => true,
            // A server that refuses connections also makes operations time out.
            _ => *error.cause() == causes::TIMEOUT && *known.report.cause() == causes::UNREACHABLE,
        });
        if !is_known_better {
            self.raise(&mut failures, database, report_of(error), evidence, now);
        }
    }

    /// Records that the last rejected statement was to store messages. Only then can rejections make the node
    /// unready, because a failure of another table leaves chat working.
    pub(super) fn rejected_message(&self, database: &DatabaseName) {
        if let Some(failure) = self.failures.lock().get_mut(database) {
            failure.rejects_messages = true;
        }
    }

    /// Records that a message has been stored.
    pub(super) fn stored_message(&self, database: &DatabaseName) {
        self.clear_if(database, |failure| {
            failure.evidence == Evidence::NoSpaceForMessages
        });
    }

    /// Lets any write clear a full disk once no message has been rejected for [`MESSAGE_AWAITED_MS`].
    fn stop_awaiting_message(&self, database: &DatabaseName, now: Moment) {
        if let Some(failure) = self.failures.lock().get_mut(database)
            && failure.evidence == Evidence::NoSpaceForMessages
            && now.since_ms(failure.last_seen) >= MESSAGE_AWAITED_MS
        {
            failure.evidence = Evidence::OnlyWrites;
        }
    }

    /// Records the result of a probe. `before` is [`Self::answers`] at its start.
    pub(super) fn probed(
        &self,
        database: &DatabaseName,
        result: &Result<(), StoreError>,
        before: Successes,
        now: Moment,
    ) {
        let Err(error) = result else {
            self.stop_awaiting_message(database, now);
            return self.clear_if(database, |failure| match failure.evidence {
                Evidence::OnlyWrites | Evidence::NoSpaceForMessages => false,
                Evidence::Rejected => now.since_ms(failure.last_probe) >= QUIET_MS,
                Evidence::Certain | Evidence::Transient | Evidence::Unwritable | Evidence::ReadOnlyMode => {
                    true
                }
            });
        };
        let after = self.answers(database);
        let evidence = match error {
            _ if error.is_closed() => return,
            // The database is only busy.
            StoreError::Contention { .. } if after.writes != before.writes => return,
            StoreError::Contention { .. } | StoreError::Engine { .. } | StoreError::AccessDenied { .. } => {
                Evidence::Unwritable
            }
            _ => Evidence::of(error).unwrap_or(Evidence::Certain),
        };
        if evidence != Evidence::Transient || after == before {
            self.raise(
                &mut self.failures.lock(),
                database,
                report_of(error),
                evidence,
                now,
            );
        }
    }

    /// Records a failure that the caller has classified.
    pub(super) fn record_failure(&self, database: &DatabaseName, report: Report, evidence: Evidence) {
        self.raise(
            &mut self.failures.lock(),
            database,
            report,
            evidence,
            crate::clock::now(),
        );
    }

    /// Records a failure. It takes the locked map, so that the health registry stays consistent with it.
    fn raise(
        &self,
        failures: &mut HashMap<DatabaseName, Failure>,
        database: &DatabaseName,
        report: Report,
        evidence: Evidence,
        now: Moment,
    ) {
        // Rejected statements do not count towards the time after which a timeout refuses messages.
        let continues =
            |known: &&Failure| (known.evidence == Evidence::Rejected) == (evidence == Evidence::Rejected);
        let known = failures.get(database).filter(continues);
        let since = known.map_or(now, |known| known.since);
        let rejects_messages = known.is_some_and(|known| known.rejects_messages);
        let effect = match evidence {
            Evidence::OnlyWrites | Evidence::NoSpaceForMessages => Effect::Told,
            Evidence::ReadOnlyMode if self.ready_when_read_only.load(Ordering::Relaxed) => Effect::Told,
            Evidence::Rejected if !rejects_messages || now.since_ms(since) < REFUSE_AFTER_MS => Effect::Told,
            _ => Effect::Partial,
        };
        let failure = Failure {
            report: report.clone(),
            since,
            evidence,
            rejects_messages,
            last_seen: now,
            last_probe: now,
        };
        failures.insert(database.clone(), failure);
        self.count.store(failures.len(), Ordering::Relaxed);
        self.registry
            .raise(Component::Database(database.as_str().to_owned()), effect, report);
    }

    /// Records a successful operation.
    pub(super) fn answered(&self, database: &DatabaseName, wrote: bool) {
        self.count_answer(database, wrote);
        self.clear_if(database, |failure| match failure.evidence {
            Evidence::Certain | Evidence::Transient => true,
            Evidence::OnlyWrites | Evidence::Rejected => wrote,
            Evidence::Unwritable | Evidence::NoSpaceForMessages | Evidence::ReadOnlyMode => false,
        });
    }

    fn clear_if(&self, database: &DatabaseName, is_over: impl FnOnce(&Failure) -> bool) {
        if self.is_healthy() {
            return;
        }
        let mut failures = self.failures.lock();
        if failures.get(database).is_some_and(is_over) {
            // One failing table also causes rejections and brief failures, whose end does not show that it
            // works again.
            let was_outage = |failure: Failure| {
                failure.evidence != Evidence::Rejected
                    && crate::clock::now().since_ms(failure.since) >= REFUSE_AFTER_MS
            };
            if failures.remove(database).is_some_and(was_outage) {
                self.registry.outage_ended(database);
            }
            self.count.store(failures.len(), Ordering::Relaxed);
            self.registry
                .clear(&Component::Database(database.as_str().to_owned()));
        }
    }

    /// Clears the errors of the databases for which `keep` returns false.
    pub(super) fn retain(&self, keep: impl Fn(&DatabaseName) -> bool) {
        let mut failures = self.failures.lock();
        for (database, _) in failures.extract_if(|database, _| !keep(database)) {
            self.registry
                .clear(&Component::Database(database.as_str().to_owned()));
        }
        self.count.store(failures.len(), Ordering::Relaxed);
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

    /// Returns how many operations have succeeded. While the counts grow, the database is responding.
    pub(super) fn answers(&self, database: &DatabaseName) -> Successes {
        let answers = self.answers.read();
        answers
            .get(database)
            .map_or_else(Successes::default, |[reads, writes]| Successes {
                reads: reads.load(Ordering::Relaxed),
                writes: writes.load(Ordering::Relaxed),
            })
    }

    /// Returns the current error of a database, if any.
    pub(super) fn at(&self, database: &DatabaseName) -> Option<Report> {
        self.failures
            .lock()
            .get(database)
            .map(|failure| failure.report.clone())
    }

    /// Returns the error with which a write should fail at once. On a full disk, one write per
    /// [`PROBE_INTERVAL_MS`] passes.
    pub(super) fn refuses_writes(&self, database: &DatabaseName, now: Moment) -> Option<Report> {
        let mut failures = self.failures.lock();
        let failure = failures.get_mut(database)?;
        let refuses = match failure.evidence {
            Evidence::Certain | Evidence::ReadOnlyMode => true,
            Evidence::Transient | Evidence::Unwritable => now.since_ms(failure.since) >= REFUSE_AFTER_MS,
            Evidence::Rejected => false,
            Evidence::OnlyWrites | Evidence::NoSpaceForMessages => {
                // The messages that pass may be stored by other nodes, which clears nothing here.
                let passes = now.since_ms(failure.last_probe) >= PROBE_INTERVAL_MS
                    || now.since_ms(failure.last_seen) >= REFUSE_AFTER_MS;
                if passes {
                    failure.last_probe = now;
                }
                !passes
            }
        };
        refuses.then(|| failure.report.clone())
    }

    /// Returns whether a read should fail at once. The probe detects the database's recovery.
    pub(super) fn refuses_reads(&self, database: &DatabaseName, now: Moment) -> bool {
        if self.is_healthy() {
            return false;
        }
        let failures = self.failures.lock();
        failures
            .get(database)
            .is_some_and(|failure| match failure.evidence {
                Evidence::Certain => true,
                Evidence::Transient => now.since_ms(failure.since) >= REFUSE_AFTER_MS,
                Evidence::OnlyWrites
                | Evidence::NoSpaceForMessages
                | Evidence::Unwritable
                | Evidence::ReadOnlyMode
                | Evidence::Rejected => false,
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

    #[tokio::test]
    async fn pool_that_the_node_has_closed_is_no_failure() {
        let store = tim_store::Store::new(tim_store::StoreConfig {
            cluster: "test".to_owned(),
            keys: tim_store::StorageKeys::single([1; 32].into()).unwrap(),
        });
        let health = DatabaseHealth::new(Arc::default());
        let name = DatabaseName::new("d0").unwrap();
        for dsn in ["postgres://tim@127.0.0.1:1/tim", "sqlite:/nonexistent/d0.db"] {
            let database = store
                .add(name.clone(), dsn, tim_store::Limits::default())
                .unwrap();
            database.close().await;
            let error = tim_store::migration::ping(&database).await.unwrap_err();
            health.failed(&name, &error, true, crate::clock::now());
            health.probed(&name, &Err(error), Successes::default(), crate::clock::now());
            assert!(health.is_healthy(), "{:?}", health.at(&name));
        }
    }

    #[test]
    fn disk_full_error_is_cleared_only_by_a_write() {
        let registry = Arc::new(HealthRegistry::default());
        let health = DatabaseHealth::new(registry.clone());
        let full = StoreError::DiskFull {
            database: database(),
            place: "/data/d0.db".to_owned(),
        };
        health.failed(&database(), &full, true, crate::clock::now());
        assert!(registry.is_ready(), "reads go on");
        assert!(!health.refuses_reads(&database(), crate::clock::now()));
        assert!(health.refuses_writes(&database(), crate::clock::now()).is_some());
        health.answered(&database(), false);
        assert!(health.at(&database()).is_some());
        health.answered(&database(), true);
        assert!(health.at(&database()).is_none() && health.is_healthy());
        assert!(registry.reports().is_empty());
    }

    #[test]
    fn disk_that_rejected_a_message_is_full_until_one_is_stored_or_none_is_sent_for_long() {
        let health = DatabaseHealth::new(Arc::default());
        let name = database();
        let full = StoreError::DiskFull {
            database: database(),
            place: "db:5432".to_owned(),
        };
        let is_healthy_after_other_writes = |delay_ms| {
            health.record_failure(&name, full.report(), Evidence::NoSpaceForMessages);
            let now = crate::clock::now().plus_ms(delay_ms);
            health.failed(&name, &full, true, now);
            health.probed(&name, &Ok(()), Successes::default(), now);
            health.answered(&name, true);
            health.is_healthy()
        };
        assert!(!is_healthy_after_other_writes(120_000));
        let later = crate::clock::now().plus_ms(REFUSE_AFTER_MS);
        assert!((0..2).all(|_| health.refuses_writes(&name, later).is_none()));
        health.stored_message(&name);
        assert!(health.is_healthy());
        assert!(is_healthy_after_other_writes(MESSAGE_AWAITED_MS));
    }

    fn rejected() -> StoreError {
        StoreError::Engine {
            database: database(),
            reason: DriverError::timeout(),
        }
    }

    #[test]
    fn unknown_errors_are_reported_at_once_and_cost_readiness_when_no_message_is_stored() {
        let registry = Arc::new(HealthRegistry::default());
        let health = DatabaseHealth::new(registry.clone());
        let start = crate::clock::now();
        health.failed(&database(), &rejected(), true, start);
        assert!(registry.is_ready() && registry.reports().len() == 1);
        let later = start.plus_ms(REFUSE_AFTER_MS);
        health.failed(&database(), &rejected(), true, later);
        assert!(registry.is_ready(), "other tables do not count");
        health.rejected_message(&database());
        health.failed(&database(), &rejected(), false, later);
        assert!(registry.is_ready(), "failed reads do not count");
        health.answered(&database(), false);
        health.probed(&database(), &Ok(()), Successes::default(), later);
        health.failed(&database(), &rejected(), true, later);
        assert!(!registry.is_ready());
        assert!(health.refuses_writes(&database(), later).is_none());
        health.probed(
            &database(),
            &Ok(()),
            Successes::default(),
            later.plus_ms(QUIET_MS),
        );
        assert!(
            registry.reports().is_empty(),
            "an unready node gets no writes to recover by"
        );
        let locked = StoreError::Contention {
            database: database(),
            attempts: 6,
        };
        health.failed(&database(), &locked, true, later);
        assert_eq!(registry.reports().len(), 1);
        health.answered(&database(), true);
        assert!(registry.reports().is_empty());
    }

    #[test]
    fn failed_probe_is_cleared_only_by_a_probe_and_leaves_reads_alone() {
        let registry = Arc::new(HealthRegistry::default());
        let health = DatabaseHealth::new(registry.clone());
        let now = crate::clock::now();
        health.probed(&database(), &Err(rejected()), Successes::default(), now);
        health.answered(&database(), true);
        assert!(!registry.is_ready());
        let later = now.plus_ms(REFUSE_AFTER_MS);
        assert!(health.refuses_writes(&database(), later).is_some());
        assert!(!health.refuses_reads(&database(), later));
        health.probed(&database(), &Ok(()), Successes::default(), later);
        assert!(registry.is_ready());
    }

    #[test]
    fn slow_probe_is_no_outage_while_other_requests_succeed() {
        let health = DatabaseHealth::new(Arc::default());
        let slow = Err(StoreError::Timeout {
            database: database(),
            reason: DriverError::timeout(),
        });
        let before = health.answers(&database());
        health.answered(&database(), false);
        health.probed(&database(), &slow, before, crate::clock::now());
        assert!(health.is_healthy());
        health.probed(
            &database(),
            &slow,
            health.answers(&database()),
            crate::clock::now(),
        );
        assert!(!health.is_healthy());
    }

    #[test]
    fn timeout_costs_readiness_and_refuses_requests_only_if_it_lasts() {
        let registry = Arc::new(HealthRegistry::default());
        let health = DatabaseHealth::new(registry.clone());
        let silent = StoreError::Timeout {
            database: database(),
            reason: DriverError::timeout(),
        };
        let broken = Report::new(&causes::UNREACHABLE, "database d0 (db1:5432) does not answer");
        let meet: [&dyn Fn(); 2] = [
            &|| health.failed(&database(), &silent, true, crate::clock::now()),
            &|| {
                health.record_failure(&database(), broken.clone(), Evidence::Transient);
            },
        ];
        for hiccup in meet {
            hiccup();
            assert!(!registry.is_ready());
            let now = crate::clock::now();
            assert!(
                health.refuses_writes(&database(), now).is_none(),
                "it may be over at once"
            );
            hiccup();
            let later = now.plus_ms(REFUSE_AFTER_MS);
            assert!(health.refuses_writes(&database(), later).is_some());
            assert!(health.refuses_reads(&database(), later));
            health.answered(&database(), false);
            assert!(registry.is_ready());
        }
    }

    #[test]
    fn refused_connections_fail_writes_at_once_despite_later_timeouts() {
        let health = DatabaseHealth::new(Arc::default());
        let refused = Report::new(&causes::UNREACHABLE, "database d0 (db1:5432) refuses connections");
        health.record_failure(&database(), refused.clone(), Evidence::Certain);
        let silent = StoreError::Timeout {
            database: database(),
            reason: DriverError::timeout(),
        };
        health.failed(&database(), &silent, true, crate::clock::now());
        assert_eq!(
            health.refuses_writes(&database(), crate::clock::now()),
            Some(refused)
        );
    }
}
