//! Sends the statements of a PostgreSQL transaction in as few round trips as their dependencies allow.
//!
//! A statement waits in a queue until someone needs a result. `BEGIN`, the locks and the check of the fences
//! thus travel with the first query, and the last writes with `COMMIT`.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use sea_orm::{QueryResult, Statement};
use tokio::sync::oneshot;

use super::{Inner, Transaction};
use crate::sql::connection::{Lease, Response, fits_batch};
use crate::sql::error::{DriverError, Fault, StoreError};
use crate::sql::fence::Fence;
use crate::sql::queries::Query;

/// The most writes that wait for a round trip.
const QUEUE_MAX: usize = 32;

/// A read without a transaction checks its fences in its first round trips, one of which is usually its last.
/// A longer one checks them once more at its end.
const CHECKED_TRIPS: u32 = 2;

/// Who needs the result of a statement.
pub(crate) enum Reader {
    Nobody,
    Caller(oneshot::Sender<Result<Response, DriverError>>),
    /// The rows must show these fences, which were taken from the cache.
    FenceCheck(Vec<Fence>),
    /// A write that may become part of a guarded commit, with the number of rows that it must affect.
    Guard(Option<u64>),
}

#[derive(Default)]
pub(crate) struct Pipeline(Mutex<State>);

#[derive(Default)]
struct State {
    queue: Vec<(Statement, Reader)>,
    /// The number of running calls of [`Transaction::together`].
    joins: usize,
    trips: u32,
    /// The transaction relies on a fence, or on a number of rows, that no round trip has checked since.
    has_assumed: bool,
    /// Such a check has been sent and has not succeeded. Nothing may follow it.
    is_unconfirmed: bool,
    /// Whether a duplicate key means that a concurrent writer was faster.
    may_race: bool,
    /// See [`Transaction::guard_writes`].
    is_guarded: bool,
}

impl State {
    /// Returns whether a read without a transaction checks its fences in this round trip.
    fn begin_trip(&mut self) -> bool {
        self.trips += 1;
        self.trips <= CHECKED_TRIPS || self.queue.is_empty()
    }
}

impl Pipeline {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues a statement. Returns whether it may wait for later ones.
    pub(crate) fn push(&self, statement: Statement, reader: Reader) -> bool {
        let is_small = fits_batch(&statement);
        let mut state = self.state();
        state.queue.push((statement, reader));
        is_small && state.queue.len() < QUEUE_MAX
    }

    pub(super) fn retry_after_duplicate(&self) {
        self.state().may_race = true;
    }

    /// Whether the transaction relies on a cached fence that the database has not confirmed.
    pub(super) fn needs_check(&self) -> bool {
        let state = self.state();
        state.is_unconfirmed || state.has_assumed
    }

    pub(crate) fn require_check(&self) {
        self.state().has_assumed = true;
    }

    pub(super) fn set_guarded(&self, is_guarded: bool) {
        self.state().is_guarded = is_guarded;
    }

    pub(super) fn is_guarded(&self) -> bool {
        self.state().is_guarded
    }

    /// Whether checks are queued that a guard may take over.
    pub(super) fn has_checks_to_guard(&self) -> bool {
        let state = self.state();
        state.is_guarded && state.has_assumed && !state.is_unconfirmed
    }

    pub(super) fn take(&self) -> (Vec<Statement>, Vec<Reader>) {
        std::mem::take(&mut self.state().queue).into_iter().unzip()
    }

    /// Makes an error retryable if an outdated fence or a concurrent writer can explain it.
    pub(super) fn classify(&self, mut error: DriverError) -> DriverError {
        let state = self.state();
        let may_be_outdated = state.is_unconfirmed || (state.is_guarded && error.is_rejection());
        if (may_be_outdated && error.fault == Fault::Other) || (state.may_race && error.is_duplicate()) {
            error.fault = Fault::Contention;
        }
        error
    }
}

fn unconfirmed() -> DriverError {
    DriverError::new(Fault::Contention, "a cached value was not confirmed")
}

impl Transaction {
    /// Awaits two independent parts of this transaction. On PostgreSQL, their statements share round trips.
    pub(crate) async fn together<A, B>(
        &self,
        first: impl Future<Output = Result<A, StoreError>>,
        second: impl Future<Output = Result<B, StoreError>>,
    ) -> Result<(A, B), StoreError> {
        if !self.is_pipelined() {
            return Ok((first.await?, second.await?));
        }
        self.pipeline.state().joins += 1;
        // Both run to their end, because either may be sending the other's statements.
        let (first, second) = futures::future::join(first, second).await;
        self.pipeline.state().joins -= 1;
        Ok((first?, second?))
    }

    /// Runs queries in order, and returns the rows of each. On PostgreSQL, they share a round trip.
    #[tim_macros::boxed]
    pub(crate) async fn rows_of_each(
        &self,
        mut queries: Vec<Option<Query>>,
    ) -> Result<Vec<Vec<QueryResult>>, StoreError> {
        let Some(last) = queries.pop() else {
            return Ok(Vec::new());
        };
        let (mut all, rows) = if last.is_some() && queries.iter().any(Option::is_some) {
            self.together(self.rows_of_each(queries), self.rows_found(last))
                .await?
        } else {
            (self.rows_of_each(queries).await?, self.rows_found(last).await?)
        };
        all.push(rows);
        Ok(all)
    }

    /// Returns the result of a transaction's body once the database has confirmed the fences on which it is
    /// based. After [`Self::guard_writes`], the commit does that.
    pub(crate) async fn confirmed<T>(&self, result: Result<T, StoreError>) -> Result<T, StoreError> {
        // A read without a transaction is repeated after an error anyway.
        let has_failed = result.is_err() && (self.is_unlocked || self.pipeline.state().is_unconfirmed);
        let is_left_to_commit = result.is_ok() && self.pipeline.is_guarded();
        if self.pipeline.needs_check() && !has_failed && !is_left_to_commit {
            self.flush().await?;
        }
        result
    }

    /// Sends `BEGIN` and the queued statements to a server now.
    #[tim_macros::boxed]
    pub(crate) async fn flush(&self) -> Result<(), StoreError> {
        let Inner::Server(lease) = &self.inner else {
            return Ok(());
        };
        let sent = self.send_queue(&mut *lease.lock().await).await;
        sent.map_err(|error| self.database.driver_error(error))
    }

    /// Runs the queued statements and then `statement`, whose result it returns.
    #[tim_macros::boxed]
    pub(super) async fn pipelined(
        &self,
        lease: &tokio::sync::Mutex<Lease>,
        statement: Statement,
    ) -> Result<Response, DriverError> {
        let (sender, mut receiver) = oneshot::channel();
        self.pipeline.push(statement, Reader::Caller(sender));
        if self.pipeline.state().joins > 0 {
            let_siblings_run().await;
        }
        let mut lease = lease.lock().await;
        if receiver.is_empty() {
            self.send_queue(&mut lease).await?;
        }
        receiver.try_recv().map_err(|_| unconfirmed())?
    }

    async fn send_queue(&self, lease: &mut Lease) -> Result<(), DriverError> {
        if self.pipeline.state().is_unconfirmed {
            return Err(unconfirmed());
        }
        let is_checked = self.pipeline.state().begin_trip();
        if self.is_unlocked && is_checked {
            self.check_fences_later(self.fences.clone());
        }
        let needs_check = std::mem::take(&mut self.pipeline.state().has_assumed);
        self.pipeline.state().is_unconfirmed = needs_check;
        if self.is_unlocked && !is_checked && !self.fences.is_empty() {
            self.pipeline.require_check();
        }
        let (statements, readers) = self.pipeline.take();
        // A caller has counted its own statement.
        let deferred = readers
            .iter()
            .filter(|reader| !matches!(reader, Reader::Caller(_)));
        self.database
            .count_statements(deferred.count() + usize::from(lease.is_deferred()));
        let responses = lease.run_all(statements, self.large_reads.has_large_rows()).await;
        let mut responses = responses
            .map_err(|error| self.pipeline.classify(error))
            .and_then(|responses| {
                for (reader, response) in readers.iter().zip(&responses) {
                    let is_confirmed = match reader {
                        Reader::FenceCheck(assumed) => self.confirms(assumed, &response.rows),
                        Reader::Guard(Some(n_rows)) => response.touched == *n_rows,
                        Reader::Guard(None) | Reader::Nobody | Reader::Caller(_) => true,
                    };
                    if !is_confirmed {
                        return Err(unconfirmed());
                    }
                }
                self.pipeline.state().is_unconfirmed = false;
                Ok(responses.into_iter())
            });
        for reader in readers {
            let response = responses.as_mut().map(|all| all.next().unwrap_or_default());
            if let Reader::Caller(sender) = reader {
                let _ = sender.send(response.map_err(|error| error.clone()));
            }
        }
        responses.map(drop)
    }
}

/// Returns `Pending` once, so that the other futures of a join can queue their statements.
async fn let_siblings_run() {
    let mut has_yielded = false;
    let poll = |context: &mut std::task::Context<'_>| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    };
    std::future::poll_fn(poll).await;
}
