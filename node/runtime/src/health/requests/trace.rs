//! What a running request has used, and what it waits for. Clients get only an error's code, so the
//! database's name and message travel in a task-local value.

use super::streaks::Failure;
use super::{HealthRegistry, Key, RequestKind, Requests};
use crate::clock;
use std::cell::RefCell;
use std::collections::BTreeMap;
use tim_catalogue::{Cause, Report, storage};
use tim_core::id::DatabaseName;
use tim_core::time::Moment;
use tim_store::StoreError;
use tokio::task::futures::TaskLocalFuture;

/// A call counts as unanswered once it has run this long.
const OVERDUE_MS: u64 = 2_000;
/// A cancelled call counts as unanswered if it has run this long. A client that leaves sooner shows nothing.
const ABANDONED_MS: u64 = 1_000;

tokio::task_local! {
    static TRACE: RefCell<Trace>;
}

pub(super) struct Trace {
    pub(super) kind: RequestKind,
    /// Each database that was used, with its last error.
    databases: Vec<(DatabaseName, Option<Report>)>,
    /// Whether it has exceeded its share of a database, which has the error code of a timeout.
    pub(super) is_throttled: bool,
}

impl Trace {
    pub(super) fn errors(&self) -> impl Iterator<Item = (&DatabaseName, &Report)> {
        self.databases
            .iter()
            .filter_map(|(name, error)| Some((name, error.as_ref()?)))
    }

    pub(super) fn working(&self) -> impl Iterator<Item = &DatabaseName> {
        self.databases
            .iter()
            .filter_map(|(name, error)| error.is_none().then_some(name))
    }

    fn note(&mut self, database: &DatabaseName, error: Option<Report>) {
        match self.databases.iter_mut().find(|(name, _)| name == database) {
            Some((_, known)) => *known = error.or(known.take()),
            None => self.databases.push((database.clone(), error)),
        }
    }
}

pub(super) fn scope<F: Future>(kind: RequestKind, request: F) -> TaskLocalFuture<RefCell<Trace>, F> {
    let trace = Trace {
        kind,
        databases: Vec::new(),
        is_throttled: false,
    };
    TRACE.scope(RefCell::new(trace), request)
}

/// Returns `None` outside a request, as in a background job.
pub(super) fn with<T>(access: impl FnOnce(&mut Trace) -> T) -> Option<T> {
    TRACE.try_with(|trace| access(&mut trace.borrow_mut())).ok()
}

/// Records the result of a database operation for the current request.
pub(crate) fn note_result(database: &DatabaseName, error: Option<&StoreError>) {
    with(|trace| match error {
        Some(StoreError::Overloaded { .. }) => trace.is_throttled = true,
        // The first is retried with a newer map, and the second concerns only one room.
        Some(StoreError::FenceRefused { .. } | StoreError::TooManyWithheld { .. }) => {}
        _ => trace.note(database, error.map(StoreError::report)),
    });
}

/// Like [`note_result`], for an error that another task has met.
pub(crate) fn note_error(database: &DatabaseName, report: &Report) {
    with(|trace| trace.note(database, Some(report.clone())));
}

/// What a request waits for.
#[derive(Debug, Clone)]
pub enum Callee {
    Database(DatabaseName),
    /// An external service, by the error that its outage causes.
    Service(&'static Cause),
}

#[derive(Debug, Clone)]
pub(super) struct Wait {
    kind: RequestKind,
    callee: Callee,
    since: Moment,
}

impl Wait {
    fn key(&self) -> Key {
        match &self.callee {
            Callee::Database(name) => (self.kind, Some(name.clone())),
            Callee::Service(_) => (self.kind, None),
        }
    }
}

/// The calls in progress, oldest first.
#[derive(Debug, Default)]
pub(super) struct Calls {
    count: u64,
    pub(super) waits: BTreeMap<u64, Wait>,
}

/// A request's wait for a database or service. If it is dropped before [`Self::end`], the request has given
/// up.
#[derive(Debug)]
#[must_use]
pub struct Call<'a> {
    requests: &'a Requests,
    number: Option<u64>,
}

impl HealthRegistry {
    /// Records that the current request begins to wait. Only such waits count as hanging, so a slow client
    /// never does.
    pub fn begin_call(&self, callee: Callee) -> Call<'_> {
        let requests = &self.requests;
        let number = with(|trace| {
            let kind = trace.kind;
            let since = clock::now();
            let mut calls = requests.calls.lock();
            calls.count += 1;
            let number = calls.count;
            calls.waits.insert(number, Wait { kind, callee, since });
            number
        });
        Call { requests, number }
    }
}

impl Call<'_> {
    /// Ends the wait. An error counts only if the request then fails with it.
    pub fn end(mut self, is_ok: bool) {
        if let Some(wait) = self.take_if_long().filter(|_| is_ok) {
            self.requests.change(|streaks| streaks.responded(&wait.key()));
        }
    }

    fn take_if_long(&mut self) -> Option<Wait> {
        let number = self.number.take()?;
        let wait = self.requests.calls.lock().waits.remove(&number)?;
        (clock::now().since_ms(wait.since) >= ABANDONED_MS).then_some(wait)
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if let Some(wait) = self.take_if_long() {
            self.requests.unanswered(&wait);
        }
    }
}

impl Requests {
    pub(super) fn count_overdue_calls(&self) {
        let now = clock::now();
        let calls = self.calls.lock();
        let mut overdue = BTreeMap::new();
        for wait in calls
            .waits
            .values()
            .take_while(|wait| now.since_ms(wait.since) >= OVERDUE_MS)
        {
            overdue.entry(wait.key()).or_insert(wait);
        }
        // The lock is still held, so that no call is counted after its end.
        overdue.into_values().for_each(|wait| self.unanswered(wait));
    }

    fn unanswered(&self, wait: &Wait) {
        let report = match &wait.callee {
            Callee::Database(name) => Report::new(
                &storage::TIMEOUT,
                format!("database {name} does not respond to them; a table may be locked"),
            ),
            Callee::Service(cause) => Report::new(cause, cause.what),
        };
        self.change(|streaks| streaks.failed(wait.key(), Failure::Unanswered(report), clock::now()));
    }
}
