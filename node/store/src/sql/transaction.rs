//! A transaction on one database. It runs statements with timeouts and spans, holds fences, records changes
//! for a repartition, and reports when the outcome of its commit is unknown.
//!
//! The methods that every operation awaits are boxed. Otherwise each crate that calls the store would compile
//! them again, and prove for each of its own futures that the pool and the drivers are `Send`.

mod backoff;
mod bulk;
mod delete;
mod guard;
mod journal;
mod pipeline;
mod select;
mod sqlite;
mod unlocked;
mod write;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use sea_orm::{DbErr, QueryResult, Statement, Value};
use tim_core::id::Slot;
use tim_core::rewind::HighWaterMark;
use tokio::sync::Mutex;
use tracing::Instrument;

pub(crate) use backoff::Backoff;
pub(crate) use delete::deletion_version;
pub(crate) use journal::with_journal_place;
use pipeline::Pipeline;
pub(crate) use pipeline::Reader;
use sqlite::SqliteTransaction;

use crate::sql::connection::{Connections, Isolation, Lease, Response, within};
use crate::sql::dsn::Engine;
use crate::sql::error::{Changed, DriverError, StoreError};
use crate::sql::fence::{Access, Fence};
use crate::sql::invalidations::{Write, Written};
use crate::sql::large_reads::LargeReads;
use crate::sql::meter::RowMeter;
use crate::sql::queue::Permit;
use crate::sql::schema::{CHANGE, Table};
use crate::sql::statement::{Cell, MAX_FEW_ROWS, OnConflict, Row, piece};
use crate::sql::store::Database;
use crate::sql::withdrawal::Withdrawal;

/// What a statement does. The two names form `db.query.summary` of the OpenTelemetry conventions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Summary {
    pub(crate) operation: &'static str,
    pub(crate) table: &'static str,
    /// The write from which the journal's invalidations are derived.
    pub(super) write: Option<(&'static Table, Write)>,
}

/// Names a statement that writes to no [`Table`], such as one on the fences. It invalidates nothing.
pub(crate) const fn summary(operation: &'static str, table: &'static str) -> Summary {
    Summary {
        operation,
        table,
        write: None,
    }
}

impl Table {
    pub(crate) fn select(&self) -> Summary {
        summary("SELECT", self.name)
    }

    pub(crate) fn insert(&'static self) -> Summary {
        self.writing("INSERT", Write::Insert)
    }

    pub(crate) fn update(&'static self) -> Summary {
        self.writing("UPDATE", Write::Update)
    }

    /// Only for rows that no database serves, or that never move. The transaction's own methods delete the
    /// others, and record that for a repartition.
    pub(crate) fn unrecorded_delete(&'static self) -> Summary {
        self.writing("DELETE", Write::Delete)
    }

    fn writing(&'static self, operation: &'static str, write: Write) -> Summary {
        Summary {
            operation,
            table: self.name,
            write: Some((self, write)),
        }
    }
}

/// The connection of a transaction.
enum Inner {
    /// A pooled connection to PostgreSQL or MySQL.
    Server(Mutex<Lease>),
    Sqlite(SqliteTransaction),
}

/// An open transaction.
pub(crate) struct Transaction {
    inner: Inner,
    /// Dropped after `inner`, so that the next request finds the connection idle.
    permit: Permit,
    pub(crate) database: Database,
    /// The fences taken so far.
    pub(crate) fences: Vec<Fence>,
    /// The generation of the key that writes use, as read with the fences.
    pub(crate) active_key: u32,
    /// The database's highest known mark before the transaction began. A lower one shows a rewind.
    pub(crate) mark: HighWaterMark,
    /// The highest written version by key of the change table, in the ranges that are being copied.
    changes: BTreeMap<Row, i64>,
    /// The keys in the change table of the rows that were deleted in those ranges.
    deleted: std::sync::Mutex<BTreeSet<Row>>,
    pub(crate) written: Written,
    /// The changes that go to the withdrawal log after the commit.
    pub(crate) withdrawals: Vec<Withdrawal>,
    pub(crate) large_reads: LargeReads,
    /// Its statements run outside a transaction; see [`Database::read`].
    pub(crate) is_unlocked: bool,
    /// It is repeated if the cached fences turn out to be outdated.
    pub(crate) may_assume_fences: bool,
    pub(crate) pipeline: Pipeline,
}

impl Transaction {
    pub(crate) fn engine(&self) -> Engine {
        self.database.engine()
    }

    fn is_pipelined(&self) -> bool {
        self.engine() == Engine::Postgres
    }

    /// Runs a query with `?` as placeholders.
    #[tim_macros::boxed]
    pub(crate) async fn rows(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Vec<QueryResult>, StoreError> {
        self.explain(summary, text, &values).await?;
        self.rows_unexplained(summary, text, values).await
    }

    /// [`Self::rows`] for a text whose statements have been explained.
    pub(crate) async fn rows_unexplained(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Vec<QueryResult>, StoreError> {
        Ok(self.run_unexplained(summary, text, values).await?.rows)
    }

    /// Runs a text whose statements were explained.
    pub(crate) async fn run_unexplained(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Response, StoreError> {
        self.database.count_statement();
        self.traced(summary, self.database.statement(text, values)).await
    }

    /// Runs a statement. One without a list of values is not prepared.
    async fn execute(&self, statement: Statement) -> Result<Response, DriverError> {
        match &self.inner {
            Inner::Server(lease) if self.is_pipelined() => self.pipelined(lease, statement).await,
            _ => self.execute_alone(statement).await,
        }
    }

    /// Bypasses the [`Pipeline`].
    async fn execute_alone(&self, statement: Statement) -> Result<Response, DriverError> {
        match &self.inner {
            Inner::Server(lease) => lease.lock().await.run(statement.sql, statement.values).await,
            Inner::Sqlite(inner) => self.database.limited(inner.turn(statement)).await,
        }
    }

    async fn traced(&self, summary: Summary, statement: Statement) -> Result<Response, StoreError> {
        let span = self.database.statement_span(summary);
        let response = self.execute(statement).instrument(span).await;
        let response = response.map_err(|error| self.database.driver_error(error))?;
        self.database.count_rows(response.rows.len());
        RowMeter::record(if summary.operation == "SELECT" {
            response.rows.len() as u64
        } else {
            response.touched
        });
        if response.touched > 0 || !response.rows.is_empty() {
            self.written.statement(summary);
        }
        Ok(response)
    }

    /// Records a statement's plan if recording is on.
    #[cfg_attr(
        not(feature = "explain"),
        allow(
            clippy::unused_async,
            unused_variables,
            reason = "without the feature the body is empty"
        )
    )]
    pub(crate) async fn explain(
        &self,
        summary: Summary,
        text: &str,
        values: &[Value],
    ) -> Result<(), StoreError> {
        #[cfg(feature = "explain")]
        self.database
            .explain(summary, text, values, |statement| async {
                Ok(self.execute_alone(statement).await?.rows)
            })
            .await?;
        Ok(())
    }

    /// Runs a statement and returns the number of affected rows.
    #[tim_macros::boxed]
    pub(crate) async fn run(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<u64, StoreError> {
        self.explain(summary, text, &values).await?;
        Ok(self.run_unexplained(summary, text, values).await?.touched)
    }

    /// Defers a statement until the next query or the commit, which then reports its error. MySQL runs it at
    /// once.
    #[tim_macros::boxed]
    pub(crate) async fn run_later(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<(), StoreError> {
        if self.engine() == Engine::MySql {
            return self.run(summary, text, values).await.map(drop);
        }
        let reader = if summary.operation != "SELECT" && self.pipeline.is_guarded() {
            Reader::Guard(None)
        } else {
            Reader::Nobody
        };
        self.defer(summary, text, values, reader).await
    }

    /// [`Self::run_later`] on SQLite or PostgreSQL. Only the latter has a `reader`.
    pub(crate) async fn defer(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
        reader: Reader,
    ) -> Result<(), StoreError> {
        self.explain(summary, text, &values).await?;
        self.written.statement(summary);
        let statement = self.database.statement(text, values);
        if let Inner::Sqlite(inner) = &self.inner {
            self.database.count_statement();
            inner.later(statement).await;
        } else if !self.pipeline.push(statement, reader) {
            self.flush()
                .instrument(self.database.statement_span(summary))
                .await?;
        }
        Ok(())
    }

    /// Runs statements without preparing them.
    #[tim_macros::boxed]
    pub(crate) async fn run_plain(&self, summary: Summary, text: &str) -> Result<(), StoreError> {
        if self.is_unlocked {
            return Err(self.needs_transaction());
        }
        let statement = Statement::from_string(self.database.backend(), text);
        self.traced(summary, statement).await.map(drop)
    }

    /// Fails with [`StoreError::ReadOnly`] if the server has become read-only.
    #[tim_macros::boxed]
    pub(crate) async fn check_writable(&self) -> Result<(), StoreError> {
        let Inner::Server(lease) = &self.inner else {
            return Ok(());
        };
        let checked = lease.lock().await.check_writable().await;
        checked.map_err(|error| self.database.driver_error(error))
    }

    /// Releases the session's named locks on MySQL once the transaction has ended, however it ends.
    pub(crate) async fn release_named_locks_at_end(&self) {
        if let Inner::Server(lease) = &self.inner {
            lease.lock().await.release_named_locks_at_end();
        }
    }

    /// Writes rows without change records: the copies of a repartition, and the records themselves.
    pub(crate) async fn upsert_unrecorded(
        &self,
        table: &'static Table,
        rows: Vec<Row>,
    ) -> Result<(), StoreError> {
        self.admit_copies(table, &rows).await?;
        self.write_verbatim(table, rows, OnConflict::Upsert).await?;
        Ok(())
    }

    /// Writes rows of any table, and records the changes. Returns the number of affected rows, which is
    /// complete only if [`OnConflict::counts`].
    pub(crate) async fn write(
        &mut self,
        table: &'static Table,
        mut rows: Vec<Row>,
        on_conflict: OnConflict,
    ) -> Result<u64, StoreError> {
        self.note_changes(table, &rows);
        self.written.queue(table, &rows);
        self.use_active_key(table, &mut rows);
        self.write_verbatim(table, rows, on_conflict).await
    }

    #[tim_macros::boxed]
    async fn write_verbatim(
        &self,
        table: &'static Table,
        mut rows: Vec<Row>,
        on_conflict: OnConflict,
    ) -> Result<u64, StoreError> {
        // One lock order for all writers, so that two batches cannot deadlock.
        rows.sort_unstable_by(|one, other| one[..table.key_columns].cmp(&other[..table.key_columns]));
        let mut touched = 0;
        while !rows.is_empty() {
            let piece = piece(self.engine(), &rows);
            let rest = rows.split_off(piece);
            let (text, values) = table.write(on_conflict, self.engine(), std::mem::replace(&mut rows, rest));
            let summary = table.insert();
            // Large writes are not deferred, so that they do not stay in memory until the commit.
            if on_conflict.counts() || (piece > MAX_FEW_ROWS && !self.is_pipelined()) {
                touched += self.run(summary, &text, values).await?;
            } else {
                self.run_later(summary, &text, values).await?;
            }
        }
        Ok(touched)
    }

    fn is_copying(&self) -> bool {
        self.fences.iter().any(|fence| fence.copying)
    }

    fn is_copied(&self, row: &[Cell]) -> bool {
        let slot = u32::try_from(row.first().map_or(0, Cell::as_number));
        slot.is_ok_and(|slot| self.fences.iter().any(|fence| fence.notes_changes(Slot(slot))))
    }

    fn note_changes(&mut self, table: &'static Table, rows: &[Row]) {
        if !self.is_copying() {
            return;
        }
        for row in rows {
            if let [_, .., Cell::Number(version)] = &row[..]
                && self.is_copied(row)
            {
                let highest = self.changes.entry(table.change_key(row)).or_insert(*version);
                *highest = (*highest).max(*version);
            }
        }
    }

    /// Writes the change records and the journal, and commits.
    ///
    /// # Errors
    /// [`StoreError::CommitInDoubt`] if the response was lost. After any other error, nothing was changed.
    #[tim_macros::boxed]
    pub(crate) async fn commit(mut self) -> Result<(), StoreError> {
        if self.withdrawals.is_empty() {
            return self.commit_rows().await;
        }
        let withdrawals = std::mem::take(&mut self.withdrawals);
        let database = self.database.clone();
        let committed = self.commit_rows().await;
        // The retry of a commit in doubt may find nothing left to change.
        if committed
            .as_ref()
            .err()
            .is_none_or(|error| error.changed() == Changed::Perhaps)
        {
            database.inner.shared.log_withdrawals(withdrawals).await;
        }
        committed
    }

    async fn commit_rows(mut self) -> Result<(), StoreError> {
        let deleted = std::mem::take(self.deleted.get_mut().unwrap_or_else(PoisonError::into_inner));
        if !deleted.is_empty() {
            // Its statements depend on each other.
            self.pipeline.set_guarded(false);
            self.record_with_deletions(deleted).await?;
        }
        let changes = std::mem::take(&mut self.changes);
        if !changes.is_empty() {
            let record = |(key, version)| [key, vec![Cell::Number(version)]].concat();
            let changes = changes.into_iter().map(record).collect();
            self.upsert_unrecorded(&CHANGE, changes).await?;
            // A copy must not hold a version that its source has lost.
            self.written.needs_no_receipt = false;
        }
        if self.written.has_slots() {
            self.note_writes();
        }
        let receipt = self.begin_receipt()?;
        let tag = receipt.as_ref().map(|receipt| receipt.tag);
        let journal = self.write_journal(tag).await?;
        let is_guarded = self.merge_guarded_writes();
        if self.is_pipelined()
            && !is_guarded
            && let Inner::Server(lease) = &mut self.inner
            && (self.pipeline.needs_check() || !lease.get_mut().admit_writing_commit())
        {
            self.flush().await?;
        }
        let receipt = receipt.map(|receipt| receipt.sent(&self));
        let Self {
            inner,
            database,
            pipeline,
            ..
        } = self;
        let (writes, _) = pipeline.take();
        let span = database.statement_span(summary("COMMIT", ""));
        let committed = match inner {
            Inner::Server(lease) => {
                let lease = lease.into_inner();
                database.count_statements(writes.len() + usize::from(!lease.is_deferred()));
                lease.commit_after(writes, journal).instrument(span).await
            }
            Inner::Sqlite(inner) => {
                database.count_statement();
                let committed = database.limited(inner.commit()).instrument(span).await;
                committed.map(|()| Response::default())
            }
        };
        let checked = match &committed {
            Ok(response) if is_guarded => guard::checked_mark(response),
            _ => None,
        };
        if let Some(mark) = checked {
            database.adopt_high_water_mark(mark);
        }
        let committed = committed
            .map(drop)
            .map_err(|error| database.commit_error(pipeline.classify(error)));
        if let Some(receipt) = receipt {
            receipt.finish(&committed, checked);
        }
        committed
    }

    /// Rolls back. Nothing is changed, even if that fails.
    #[tim_macros::boxed]
    pub(crate) async fn rollback(self) {
        let Self {
            inner,
            database,
            permit: _permit,
            ..
        } = self;
        let rolled_back = match inner {
            Inner::Server(lease) => lease.into_inner().rollback().await,
            Inner::Sqlite(inner) => database.limited(inner.rollback()).await,
        };
        // The server discards an uncommitted transaction when its connection closes.
        if let Err(error) = rolled_back {
            tracing::debug!(database = %database.name(), %error, "failed to roll back");
        }
    }
}

/// An async closure whose future is `Send`, which a bound on [`AsyncFnOnce`] cannot express.
pub(crate) trait SendBody<'t, T>: FnOnce(&'t mut Transaction) -> Self::Future {
    type Future: Future<Output = Result<T, StoreError>> + Send;
}

impl<'t, T, B, F> SendBody<'t, T> for B
where
    B: FnOnce(&'t mut Transaction) -> F,
    F: Future<Output = Result<T, StoreError>> + Send,
{
    type Future = F;
}

/// The body of a transaction with its type erased, so that the retry loop is not compiled once per body.
trait Work<T>: Send + Sync {
    fn run<'t>(&'t self, transaction: &'t mut Transaction) -> BoxFuture<'t, Result<T, StoreError>>
    where
        T: 't;
}

impl<T, B: for<'t> SendBody<'t, T> + Copy + Send + Sync> Work<T> for B {
    fn run<'t>(&'t self, transaction: &'t mut Transaction) -> BoxFuture<'t, Result<T, StoreError>>
    where
        T: 't,
    {
        Box::pin((*self)(transaction))
    }
}

impl Database {
    /// Begins a transaction. On SQLite, a writer locks the file from its first statement on, and a reader
    /// sees one snapshot.
    pub(crate) async fn begin(&self, access: Access) -> Result<Transaction, StoreError> {
        self.begin_isolated(access, Isolation::Session).await
    }

    /// Begins a transaction at an isolation level. On SQLite every transaction reads one snapshot.
    #[tim_macros::boxed]
    pub(crate) async fn begin_isolated(
        &self,
        access: Access,
        isolation: Isolation,
    ) -> Result<Transaction, StoreError> {
        let permit = self.connection_permit(access).await?;
        self.begin_permitted(permit, access, isolation).await
    }

    /// [`Self::begin`] for a caller that retries. Its first attempt trusts a recently used connection and the
    /// cached fences, and fails at its first statement if either is wrong. The caller must pass its result
    /// through [`Transaction::confirmed`].
    #[tim_macros::boxed]
    pub(crate) async fn begin_attempt(
        &self,
        access: Access,
        backoff: &Backoff,
        permit: Option<Permit>,
    ) -> Result<Transaction, StoreError> {
        let permit = match permit {
            Some(permit) => permit,
            None => self.connection_permit(access).await?,
        };
        let mut transaction = match backoff.is_first().then(|| self.recent_lease()).flatten() {
            Some(lease) => {
                let inner = Inner::Server(Mutex::new(lease.deferred()));
                self.transaction(inner, permit, self.high_water_mark(), access)
            }
            None => self.begin_permitted(permit, access, Isolation::Session).await?,
        };
        transaction.may_assume_fences = backoff.is_first() && transaction.is_pipelined();
        Ok(transaction)
    }

    #[tim_macros::boxed]
    async fn begin_permitted(
        &self,
        permit: Permit,
        access: Access,
        isolation: Isolation,
    ) -> Result<Transaction, StoreError> {
        self.count_statement();
        let mark = self.high_water_mark();
        let span = self.statement_span(summary("BEGIN", ""));
        let inner = match &self.inner.connections {
            Connections::Server(pool) => {
                let begun = pool.begin(isolation).instrument(span).await;
                let begun = begun.map_err(|error| self.driver_error(error));
                Inner::Server(Mutex::new(
                    begun.inspect_err(|error| self.inner.queues.fail_waiting(error))?,
                ))
            }
            Connections::Sqlite(pools) => {
                let begun = SqliteTransaction::begin(pools.of(access), access)
                    .instrument(span)
                    .await;
                Inner::Sqlite(begun.map_err(|error| self.error(error))?)
            }
        };
        Ok(self.transaction(inner, permit, mark, access))
    }

    /// Applies the statement timeout to work on SQLite.
    async fn limited<T>(&self, work: impl Future<Output = Result<T, DbErr>>) -> Result<T, DriverError> {
        match within(self.inner.limits.response(), Box::pin(work)).await {
            Some(result) => Ok(result?),
            None => Err(DriverError::timeout()),
        }
    }

    fn transaction(
        &self,
        mut inner: Inner,
        mut permit: Permit,
        mark: HighWaterMark,
        access: Access,
    ) -> Transaction {
        permit.acquired(match &mut inner {
            Inner::Server(lease) => lease.get_mut().acquired,
            Inner::Sqlite(_) => tokio::time::Instant::now(),
        });
        Transaction {
            inner,
            permit,
            mark,
            database: self.clone(),
            fences: Vec::new(),
            active_key: self.inner.active_key.load(Ordering::Relaxed),
            changes: BTreeMap::new(),
            deleted: std::sync::Mutex::default(),
            written: Written::default(),
            withdrawals: Vec::new(),
            large_reads: LargeReads::new(access),
            is_unlocked: false,
            may_assume_fences: false,
            pipeline: Pipeline::default(),
        }
    }

    /// Runs `body` in a transaction and commits it. An error of `body`, or dropping the future, rolls back.
    ///
    /// It retries after contention, or if the connection broke before the commit. Each attempt runs a copy of
    /// `body`, which therefore can only borrow what it captures.
    pub(crate) fn transact<'a, T: Send + 'a, B>(
        &'a self,
        access: Access,
        body: B,
    ) -> BoxFuture<'a, Result<T, StoreError>>
    where
        // Lets the compiler infer the closure's signature.
        B: AsyncFnOnce(&mut Transaction) -> Result<T, StoreError>,
        B: for<'t> SendBody<'t, T> + Copy + Send + Sync + 'a,
    {
        Box::pin(self.retry(access, Box::new(body), None))
    }

    /// `permit` serves the first attempt.
    async fn retry<T>(
        &self,
        access: Access,
        work: Box<dyn Work<T> + '_>,
        mut permit: Option<Permit>,
    ) -> Result<T, StoreError> {
        let mut backoff = Backoff::new(self.engine());
        loop {
            let error = match self.attempt(access, &*work, &backoff, permit.take()).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            backoff.next(self, error).await?;
        }
    }

    async fn attempt<T>(
        &self,
        access: Access,
        work: &dyn Work<T>,
        backoff: &Backoff,
        permit: Option<Permit>,
    ) -> Result<T, StoreError> {
        let mut transaction = self.begin_attempt(access, backoff, permit).await?;
        let unknown_keys = || self.inner.unknown_keys.load(Ordering::Relaxed);
        let unknown_before = unknown_keys();
        let keys_before = self.keys().seal.count();
        // An error drops the transaction, which rolls it back before the connection is reused.
        let result = work.run(&mut transaction).await;
        let value = transaction.confirmed(result).await?;
        if unknown_keys() != unknown_before {
            transaction.rule_out_missing_key(keys_before).await?;
        }
        match access {
            Access::Write => transaction.commit().await?,
            Access::Read => transaction.rollback().await,
        }
        Ok(value)
    }
}

/// Increments a counter that the handles of one database share.
pub(crate) fn count(counter: &std::sync::atomic::AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
