//! Derives a health problem from the outcomes of requests. Every entry point passes its requests through
//! [`HealthRegistry::watch_request`], and [`streaks`] decides which kinds keep failing.

mod streaks;
#[cfg(test)]
mod tests;
mod trace;

pub use trace::{Call, Callee};
pub(crate) use trace::{note_error, note_result};

use super::{Component, Effect, HealthRegistry};
use crate::clock;
use futures::FutureExt as _;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use streaks::{Failure, Streaks};
use tim_catalogue::{Cause, Report, administration, node, storage};
use tim_core::id::DatabaseName;
use trace::{Calls, Trace};

/// The most causes, and the most kinds per cause, that the status names. The metric has all.
const CAUSES_NAMED_MAX: usize = 3;
const KINDS_NAMED_MAX: usize = 5;

/// A kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestKind {
    Client(&'static str),
    Admin(&'static str),
}

impl fmt::Display for RequestKind {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(name) => formatter.write_str(name),
            Self::Admin(name) => write!(formatter, "admin.{name}"),
        }
    }
}

/// How a request has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    /// The client's own mistake, which says nothing about health.
    Refused,
    /// A server error.
    Failed(&'static Cause),
    /// It has failed on each database that returned an error, and succeeded on the others.
    OfDatabases,
}

impl Outcome {
    /// Classifies a response of which only the HTTP status is known.
    pub fn of_http(status: u16) -> Self {
        match status {
            ..400 => Self::Succeeded,
            400..500 => Self::Refused,
            500.. => Self::OfDatabases,
        }
    }
}

/// A kind, and the database at fault, if any.
type Key = (RequestKind, Option<DatabaseName>);

/// A kind of request that keeps failing.
#[derive(Debug, Clone, PartialEq)]
pub struct Failing {
    pub kind: RequestKind,
    pub database: Option<DatabaseName>,
    pub cause: Report,
}

#[derive(Debug, Default)]
pub(super) struct Requests {
    streaks: Mutex<Streaks<Key>>,
    /// Lets a success skip the lock while nothing fails.
    has_streaks: AtomicBool,
    calls: Mutex<Calls>,
}

/// Returns whether a server error is a fault. Clients can reach limits by themselves, and deliberate waits
/// have their own reports.
fn is_fault(cause: &Cause) -> bool {
    ![
        node::OVERLOADED.code,
        storage::TOO_LARGE.code,
        node::STARTING.code,
        node::DRAINING.code,
        storage::SERVER_CHANGED.code,
        storage::REPLAY_PENDING.code,
        storage::REWOUND.code,
        storage::REWIND_UNCONFIRMED.code,
        administration::INDEX_INCOMPLETE.code,
    ]
    .contains(&cause.code)
}

impl Requests {
    fn change<T>(&self, change: impl FnOnce(&mut Streaks<Key>) -> T) -> T {
        let mut streaks = self.streaks.lock();
        let result = change(&mut streaks);
        self.has_streaks.store(!streaks.is_empty(), Ordering::Relaxed);
        result
    }

    fn failed(&self, key: Key, report: Report) {
        if is_fault(report.cause()) {
            self.change(|streaks| streaks.failed(key, Failure::Error(report), clock::now()));
        }
    }

    fn succeeded(&self, trace: &Trace) {
        if self.has_streaks.load(Ordering::Relaxed) {
            self.change(|streaks| {
                for database in trace.working().cloned().map(Some).chain([None]) {
                    streaks.succeeded(&(trace.kind, database));
                }
            });
        }
    }

    /// Records the outcome of the current request.
    fn finish(&self, outcome: Outcome) {
        trace::with(|trace| match outcome {
            Outcome::Refused => {}
            Outcome::Succeeded => self.succeeded(trace),
            Outcome::OfDatabases => {
                self.succeeded(trace);
                for (database, report) in trace.errors() {
                    self.failed((trace.kind, Some(database.clone())), report.clone());
                }
            }
            Outcome::Failed(cause) => match trace.errors().find(|(_, report)| report.cause() == cause) {
                Some((database, report)) => self.failed((trace.kind, Some(database.clone())), report.clone()),
                None if trace.is_throttled => {}
                // The request's own error text may name an account.
                None => self.failed((trace.kind, None), Report::new(cause, cause.what)),
            },
        });
    }
}

impl HealthRegistry {
    /// Runs a request, and records the outcome that `classify` finds in its result.
    pub fn watch_request<F: Future>(
        self: &Arc<Self>,
        kind: RequestKind,
        request: F,
        classify: fn(&F::Output) -> Outcome,
    ) -> impl Future<Output = F::Output> + use<F> {
        let health = Arc::clone(self);
        trace::scope(
            kind,
            request.inspect(move |result| health.requests.finish(classify(result))),
        )
    }

    /// Runs database work that many clients wait for. They see no error, because the node retries it.
    pub(crate) fn watch_batch<F: Future>(
        self: &Arc<Self>,
        kind: &'static str,
        batch: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        self.watch_request(RequestKind::Client(kind), batch, |_| Outcome::OfDatabases)
    }

    /// Discards the failures that the outage of a whole database may have caused, once it has ended.
    pub(crate) fn outage_ended(&self, database: &DatabaseName) {
        let is_resolved = |(_, blamed): &Key| blamed.as_ref().is_none_or(|blamed| blamed == database);
        self.requests.change(|streaks| streaks.end(is_resolved));
        self.report_requests();
    }

    /// Returns the kinds of request that keep failing.
    pub fn failing_requests(&self) -> Vec<Failing> {
        self.requests.change(|streaks| {
            let failing = streaks
                .failing(clock::now())
                .map(|((kind, database), cause)| Failing {
                    kind: *kind,
                    database: database.clone(),
                    cause: cause.clone(),
                });
            failing.collect()
        })
    }

    /// Counts the requests that hang, and updates the problem. Call it every second.
    pub fn review_requests(&self) {
        self.requests.count_overdue_calls();
        self.report_requests();
    }

    fn report_requests(&self) {
        self.observe(
            Component::Requests,
            Effect::Told,
            summary(&self.failing_requests()),
        );
    }
}

fn summary(failing: &[Failing]) -> Option<Report> {
    let mut by_cause = BTreeMap::<String, Vec<String>>::new();
    for Failing { kind, cause, .. } in failing {
        by_cause
            .entry(cause.condition_message())
            .or_default()
            .push(kind.to_string());
    }
    let parts = Vec::from_iter(by_cause.iter().map(|(cause, kinds)| {
        let kinds = abridged(kinds, KINDS_NAMED_MAX, ", ");
        format!("{kinds} requests keep failing: {}", cause.trim_end_matches('.'))
    }));
    (!parts.is_empty())
        .then(|| Report::new(&node::REQUESTS_FAILING, abridged(&parts, CAUSES_NAMED_MAX, "; ")))
}

fn abridged(items: &[String], count_max: usize, separator: &str) -> String {
    if items.len() <= count_max {
        return items.join(separator);
    }
    format!("{}{separator}and more", items[..count_max].join(separator))
}
