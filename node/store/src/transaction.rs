//! One transaction at one database: statements with limits and spans, fences, change notes, and an end whose outcome
//! is known or honestly unknown.

mod backoff;
mod sqlite;

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use sea_orm::{
    ConnectionTrait, DatabaseTransaction, DbErr, QueryResult, SqliteTransactionMode, Statement,
    TransactionOptions, TransactionTrait, Value,
};
use tim_core::id::Slot;
use tokio::time::timeout;
use tracing::Instrument;

pub(crate) use backoff::Backoff;
use sqlite::SqliteTransaction;

use crate::connection::STATEMENT_LIMIT;
use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::{Access, Fence};
use crate::schema::{CHANGE, Table};
use crate::statement::{Cell, MAX_FEW_ROWS, Manner, Row, piece};
use crate::store::Database;

/// Added to the server's own limit before we stop waiting for its answer.
const ANSWER_MARGIN: Duration = Duration::from_secs(2);

/// What a statement is called in spans: `db.query.summary` of the OpenTelemetry conventions.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Summary {
    pub(crate) operation: &'static str,
    pub(crate) table: &'static str,
}

/// A statement on `table`.
pub(crate) const fn summary(operation: &'static str, table: &'static str) -> Summary {
    Summary { operation, table }
}

/// How it is carried out.
enum Inner {
    /// By the driver.
    Driver(DatabaseTransaction),
    /// By turns of SQLite's thread.
    Sqlite(SqliteTransaction),
}

/// A transaction under way.
pub(crate) struct Transaction {
    inner: Inner,
    pub(crate) database: Database,
    /// The fences taken so far.
    pub(crate) fences: Vec<Fence>,
    changes: Vec<Row>,
}

impl Transaction {
    pub(crate) fn engine(&self) -> Engine {
        self.database.engine()
    }

    /// Runs a query; `?` are the parameters.
    pub(crate) async fn rows(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Vec<QueryResult>, StoreError> {
        self.explain(summary, text, &values).await?;
        self.rows_unexplained(summary, text, values).await
    }

    /// [`Self::rows`] of a text whose parts were explained.
    pub(crate) async fn rows_unexplained(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<Vec<QueryResult>, StoreError> {
        self.database.count_statement();
        let asked = self.ask(self.database.statement(text, values));
        self.limited(summary, asked).await
    }

    async fn ask(&self, statement: Statement) -> Result<Vec<QueryResult>, DbErr> {
        match &self.inner {
            Inner::Driver(inner) => inner.query_all_raw(statement).await,
            Inner::Sqlite(inner) => Ok(inner.turn(statement).await?.rows),
        }
    }

    /// Notes the plan of a statement where that was asked for.
    #[cfg_attr(
        not(feature = "explain"),
        allow(
            clippy::unused_async,
            unused_variables,
            reason = "without the feature there is nothing to ask"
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
            .explain(summary, text, values, |statement| self.ask(statement))
            .await?;
        Ok(())
    }

    /// Runs a statement; the number of rows it touched.
    pub(crate) async fn run(
        &self,
        summary: Summary,
        text: &str,
        values: Vec<Value>,
    ) -> Result<u64, StoreError> {
        self.explain(summary, text, &values).await?;
        self.database.count_statement();
        let statement = self.database.statement(text, values);
        let ran = async {
            match &self.inner {
                Inner::Driver(inner) => Ok(inner.execute_raw(statement).await?.rows_affected()),
                Inner::Sqlite(inner) => Ok(inner.turn(statement).await?.touched),
            }
        };
        self.limited(summary, ran).await
    }

    /// Runs a statement before the next one whose answer counts, or with the commit: at a server at once.
    async fn run_later(&self, summary: Summary, text: &str, values: Vec<Value>) -> Result<(), StoreError> {
        let Inner::Sqlite(inner) = &self.inner else {
            self.run(summary, text, values).await?;
            return Ok(());
        };
        self.explain(summary, text, &values).await?;
        self.database.count_statement();
        inner.later(self.database.statement(text, values)).await;
        Ok(())
    }

    /// The driver's transaction, as the migrations need it.
    ///
    /// # Errors
    /// One that was not begun by the driver has none; nothing was changed.
    pub(crate) fn driver(&self) -> Result<&DatabaseTransaction, DbErr> {
        match &self.inner {
            Inner::Driver(inner) => Ok(inner),
            Inner::Sqlite(_) => Err(DbErr::Custom("it was not begun by the driver".to_owned())),
        }
    }

    /// Runs a statement of a server that cannot be prepared.
    pub(crate) async fn run_plain(&self, summary: Summary, text: &str) -> Result<(), StoreError> {
        let ran = async {
            match &self.inner {
                Inner::Driver(inner) => inner.execute_unprepared(text).await.map(drop),
                Inner::Sqlite(inner) => {
                    let statement = self.database.statement(text, Vec::new());
                    inner.turn(statement).await.map(drop)
                }
            }
        };
        self.limited(summary, ran).await
    }

    /// Writes rows; those that are there with the same or a higher version stay. Notes the changes where a copy is
    /// under way.
    pub(crate) async fn upsert(&mut self, table: &'static Table, rows: Vec<Row>) -> Result<(), StoreError> {
        self.note_changes(table, &rows);
        self.write(table, rows, Manner::Upsert).await?;
        Ok(())
    }

    /// Writes rows that are not there yet, which was seen under the locks that this transaction holds.
    ///
    /// # Errors
    /// [`StoreError::Contention`], or what the engine says, where one is there all the same.
    pub(crate) async fn insert_new(
        &mut self,
        table: &'static Table,
        rows: Vec<Row>,
    ) -> Result<(), StoreError> {
        let expected = rows.len() as u64;
        if let Inner::Sqlite(_) = &self.inner {
            self.note_changes(table, &rows);
            self.write(table, rows, Manner::New).await?;
        } else if self.insert_absent(table, rows).await? != expected {
            // No statement may abort the transaction of a server, so it is given up here, to be decided anew.
            return Err(StoreError::Contention {
                database: self.database.name().clone(),
                attempts: 1,
            });
        }
        Ok(())
    }

    /// Writes rows that are not there yet; how many were not.
    pub(crate) async fn insert_absent(
        &mut self,
        table: &'static Table,
        rows: Vec<Row>,
    ) -> Result<u64, StoreError> {
        self.note_changes(table, &rows);
        self.write(table, rows, Manner::Absent).await
    }

    /// Writes rows without noting them: copies, and the notes themselves.
    pub(crate) async fn upsert_quietly(
        &self,
        table: &'static Table,
        rows: Vec<Row>,
    ) -> Result<(), StoreError> {
        self.write(table, rows, Manner::Upsert).await?;
        Ok(())
    }

    /// Writes rows; how many were touched, of those whose number counts.
    async fn write(
        &self,
        table: &'static Table,
        mut rows: Vec<Row>,
        manner: Manner,
    ) -> Result<u64, StoreError> {
        // One order for all writers, so that two batches cannot wait for each other.
        rows.sort_unstable_by(|one, other| one[..table.key_columns].cmp(&other[..table.key_columns]));
        let mut touched = 0;
        while !rows.is_empty() {
            let piece = piece(&rows);
            let rest = rows.split_off(piece);
            let (text, values) = table.write(manner, self.engine(), std::mem::replace(&mut rows, rest));
            let summary = summary("INSERT", table.name);
            // Many rows are not kept in memory until the end.
            if manner.counts() || piece > MAX_FEW_ROWS {
                touched += self.run(summary, &text, values).await?;
            } else {
                self.run_later(summary, &text, values).await?;
            }
        }
        Ok(touched)
    }

    /// Notes a row that was written by a statement of its own; `row` holds at least the key.
    pub(crate) fn note_change(&mut self, table: &'static Table, row: &[Cell], version: i64) {
        let mut noted = row.to_vec();
        noted.push(Cell::Number(version));
        self.note_changes(table, &[noted]);
    }

    fn note_changes(&mut self, table: &'static Table, rows: &[Row]) {
        if !self.fences.iter().any(|fence| fence.copying) {
            return;
        }
        for row in rows {
            let slot = row.first().map_or(0, Cell::as_number);
            let noted = u32::try_from(slot)
                .is_ok_and(|slot| self.fences.iter().any(|fence| fence.notes_changes(Slot(slot))));
            if noted {
                self.changes.push(vec![
                    Cell::Number(slot),
                    Cell::Number(i64::from(table.code)),
                    Cell::Bytes(table.row_key(row)),
                    row.last().cloned().unwrap_or(Cell::Nothing),
                ]);
            }
        }
    }

    /// Commits.
    ///
    /// # Errors
    /// [`StoreError::CommitInDoubt`] when the answer was lost; anything else means that nothing was changed.
    pub(crate) async fn commit(mut self) -> Result<(), StoreError> {
        let changes = std::mem::take(&mut self.changes);
        if !changes.is_empty() {
            // A row may have been written twice; the engines refuse one key twice in one upsert.
            let mut changes = changes;
            changes.sort_by(|one, other| {
                (
                    one[0].as_number(),
                    one[1].as_number(),
                    one[2].as_bytes(),
                    -one[3].as_number(),
                )
                    .cmp(&(
                        other[0].as_number(),
                        other[1].as_number(),
                        other[2].as_bytes(),
                        -other[3].as_number(),
                    ))
            });
            changes.dedup_by(|later, first| later[..3] == first[..3]);
            self.upsert_quietly(&CHANGE, changes).await?;
        }
        let Self { inner, database, .. } = self;
        let span = database.statement_span(summary("COMMIT", ""));
        database.count_statement();
        let commit = async {
            match inner {
                Inner::Driver(inner) => inner.commit().await,
                Inner::Sqlite(inner) => inner.commit().await,
            }
        };
        match timeout(STATEMENT_LIMIT + ANSWER_MARGIN, commit.instrument(span)).await {
            Err(_) => Err(StoreError::CommitInDoubt {
                database: database.name().clone(),
                source: None,
            }),
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(database.commit_error(error)),
        }
    }

    /// Gives the transaction up. Its outcome is certain: nothing.
    pub(crate) async fn rollback(self) {
        let Self { inner, database, .. } = self;
        let rollback = async {
            match inner {
                Inner::Driver(inner) => inner.rollback().await,
                Inner::Sqlite(inner) => inner.rollback().await,
            }
        };
        // A failure here changes nothing: what was not committed goes with the connection.
        if timeout(STATEMENT_LIMIT, rollback).await.is_err() {
            tracing::debug!(database = %database.name(), "a rollback was not answered in time");
        }
    }

    async fn limited<T>(
        &self,
        summary: Summary,
        work: impl Future<Output = Result<T, DbErr>>,
    ) -> Result<T, StoreError> {
        let span = self.database.statement_span(summary);
        match timeout(STATEMENT_LIMIT + ANSWER_MARGIN, work.instrument(span)).await {
            Err(_) => Err(StoreError::Timeout {
                database: self.database.name().clone(),
            }),
            Ok(result) => result.map_err(|error| self.database.error(error)),
        }
    }
}

/// Work inside a transaction; called again with a fresh one when the first met other writers.
pub(crate) type Work<'a, T> =
    dyn Fn(Transaction) -> BoxFuture<'a, Result<(Transaction, T), StoreError>> + Sync + 'a;

impl Database {
    /// Begins a transaction: for writing with SQLite's file held from its first statement on, for reading as one snapshot there.
    pub(crate) async fn begin(&self, access: Access) -> Result<Transaction, StoreError> {
        if self.engine() != Engine::Sqlite {
            return self.begin_by_driver(access, TransactionOptions::default()).await;
        }
        self.count_statement();
        let span = self.statement_span(summary("BEGIN", ""));
        let begun = SqliteTransaction::begin(self.pools().of(access), access).instrument(span);
        let begun = begun.await.map_err(|error| self.error(error))?;
        Ok(self.transaction(Inner::Sqlite(begun)))
    }

    /// Begins a transaction of the driver, for what needs one and at any isolation level of a server.
    pub(crate) async fn begin_by_driver(
        &self,
        access: Access,
        options: TransactionOptions,
    ) -> Result<Transaction, StoreError> {
        let options = TransactionOptions {
            sqlite_transaction_mode: (self.engine() == Engine::Sqlite).then_some(match access {
                Access::Write => SqliteTransactionMode::Immediate,
                Access::Read => SqliteTransactionMode::Deferred,
            }),
            ..options
        };
        self.count_statement();
        let span = self.statement_span(summary("BEGIN", ""));
        let pool = self.pools().of(access);
        // A task of its own, as sqlx 0.9.0 does not take back a BEGIN whose answer nobody awaits any more: the connection would
        // return to the pool inside of a transaction. One that has begun and is dropped is rolled back.
        let begin = tokio::spawn(async move { pool.begin_with_options(options).await }.instrument(span));
        match timeout(STATEMENT_LIMIT + ANSWER_MARGIN, begin).await {
            Ok(Ok(Ok(begun))) => Ok(self.transaction(Inner::Driver(begun))),
            Ok(Ok(Err(error))) => Err(self.error(error)),
            // No answer in time, or none ever: the process ends.
            Err(_) | Ok(Err(_)) => Err(StoreError::Timeout {
                database: self.name().clone(),
            }),
        }
    }

    fn transaction(&self, inner: Inner) -> Transaction {
        Transaction {
            inner,
            database: self.clone(),
            fences: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Runs `work` in a transaction and commits; repeats it while it meets other writers or a connection that died
    /// before the commit.
    pub(crate) async fn transact<'a, T: Send>(
        &'a self,
        access: Access,
        work: &Work<'a, T>,
    ) -> Result<T, StoreError> {
        let mut backoff = Backoff::new(self.engine());
        loop {
            let error = match self.attempt(access, work).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            backoff.next(self, error).await?;
        }
    }

    async fn attempt<'a, T: Send>(&'a self, access: Access, work: &Work<'a, T>) -> Result<T, StoreError> {
        let transaction = self.begin(access).await?;
        // On an error the transaction is dropped inside, which rolls it back before the connection is used again.
        let (transaction, value) = work(transaction).await?;
        match access {
            Access::Write => transaction.commit().await?,
            Access::Read => transaction.rollback().await,
        }
        Ok(value)
    }
}

/// Shared by the handles of one database.
pub(crate) fn count(counter: &std::sync::atomic::AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
