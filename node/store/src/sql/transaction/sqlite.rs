//! A SQLite transaction that needs only one round trip (*turn*) per query.
//!
//! Each connection runs in its own thread, so a statement costs two context switches. On a busy machine they
//! dominate a small transaction, and the driver's transactions spend extra round trips on their start and
//! end. Here `BEGIN` is sent with the first query, writes are deferred until the next one, and the last
//! writes are sent with `COMMIT`. A group commit takes two round trips instead of six.
//!
//! The driver is unaware of such a transaction, so dropping an open one closes its connection, which ends it.
//! After an error it is rolled back explicitly, to keep the connection: while another process writes to the
//! file, `BEGIN` fails many times a second.

use std::time::Duration;

use futures::TryStreamExt;
use sea_orm::sea_query::Values;
use sea_orm::{ConnAcquireErr, DatabaseConnection, DbErr, RuntimeErr, Statement};
use sea_query_sqlx::SqlxValues;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Either, Executor, Sqlite};
use tokio::sync::Mutex;

use crate::sql::connection::Response;
use crate::sql::fence::Access;

/// SQLite's error message if there is nothing to roll back.
const NO_TRANSACTION: &str = "no transaction is active";
/// Part of SQLite's error message for a table, column or index that does not exist.
const MISSING_OBJECT: &str = "no such ";
/// How long the rollback after such an error may take.
const ROLLBACK_LIMIT: Duration = Duration::from_millis(500);

/// One transaction. Its round trips are serialised.
pub(super) struct SqliteTransaction {
    held: Mutex<Held>,
}

struct Held {
    connection: PoolConnection<Sqlite>,
    /// The deferred statements, which begin the next text.
    waiting: Vec<Statement>,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Nothing has been sent.
    Ahead,
    /// A statement has been sent, so the transaction is open or about to be.
    Open,
    /// SQLite has confirmed the end of the transaction.
    Over,
    /// There is no transaction. Each statement reads its own snapshot.
    Unlocked,
}

impl SqliteTransaction {
    /// Acquires a connection from `pool`, which must be a SQLite pool. The transaction begins with the first
    /// round trip.
    pub(super) async fn begin(pool: DatabaseConnection, access: Access) -> Result<Self, DbErr> {
        let connection = pool.get_sqlite_connection_pool().acquire().await;
        let begin = match access {
            Access::Write => "BEGIN IMMEDIATE",
            Access::Read => "BEGIN",
        };
        Ok(Self {
            held: Mutex::new(Held {
                connection: connection.map_err(not_acquired)?,
                waiting: vec![Statement::from_string(sea_orm::DbBackend::Sqlite, begin)],
                stage: Stage::Ahead,
            }),
        })
    }

    /// Omits `BEGIN`, so that no end is needed either. Call it before the first statement.
    pub(super) fn unlocked(mut self) -> Self {
        let held = self.held.get_mut();
        held.waiting.clear();
        held.stage = Stage::Unlocked;
        self
    }

    /// Runs the deferred statements and then `statement`.
    pub(super) async fn turn(&self, statement: Statement) -> Result<Response, DbErr> {
        self.held.lock().await.turn(statement).await
    }

    /// Defers a statement whose result is not needed until the next round trip.
    pub(super) async fn later(&self, statement: Statement) {
        self.held.lock().await.waiting.push(statement);
    }

    /// Runs the deferred statements and commits.
    pub(super) async fn commit(self) -> Result<(), DbErr> {
        let mut held = self.held.into_inner();
        held.end("COMMIT").await
    }

    /// Discards the deferred statements and rolls back.
    pub(super) async fn rollback(self) -> Result<(), DbErr> {
        let mut held = self.held.into_inner();
        if held.stage == Stage::Ahead {
            return Ok(());
        }
        held.waiting.clear();
        held.end("ROLLBACK").await
    }
}

impl Held {
    async fn end(&mut self, verb: &'static str) -> Result<(), DbErr> {
        let end = Statement::from_string(sea_orm::DbBackend::Sqlite, verb);
        self.turn(end).await?;
        self.stage = Stage::Over;
        Ok(())
    }

    async fn turn(&mut self, statement: Statement) -> Result<Response, DbErr> {
        let answered = self.run(statement).await;
        match &answered {
            Ok(_) => {}
            Err(error) if error.to_string().contains(MISSING_OBJECT) => self.roll_back_or_close().await,
            Err(_) => self.roll_back_after_error().await,
        }
        answered
    }

    /// The thread of sqlx 0.9 can panic after it has reported that a cached statement no longer compiles. It
    /// never responds to a statement that was queued meanwhile, and that timeout would hide the real error.
    #[tim_macros::boxed]
    async fn roll_back_or_close(&mut self) {
        let _ = tokio::time::timeout(ROLLBACK_LIMIT, self.roll_back_after_error()).await;
        if self.stage != Stage::Over {
            self.stage = Stage::Over;
            self.connection.close_on_drop();
        }
    }

    /// Rolls back after an error. The transaction is unusable afterwards.
    async fn roll_back_after_error(&mut self) {
        let is_over = match self.connection.execute("ROLLBACK").await {
            Ok(_) => true,
            // `BEGIN` failed, or SQLite has rolled back by itself, as on a full disk.
            Err(sqlx::Error::Database(error)) => error.message().contains(NO_TRANSACTION),
            Err(_) => false,
        };
        if is_over {
            self.stage = Stage::Over;
        }
    }

    async fn run(&mut self, statement: Statement) -> Result<Response, DbErr> {
        if self.stage == Stage::Over {
            // Outside a transaction, the statement would commit by itself.
            return Err(DbErr::Custom("the transaction is over".to_owned()));
        }
        if self.stage == Stage::Ahead {
            self.stage = Stage::Open;
        }
        let mut text = String::new();
        let mut values = Vec::new();
        for (place, one) in self.waiting.drain(..).chain([statement]).enumerate() {
            if place > 0 {
                text.push_str("; ");
            }
            text.push_str(&one.sql);
            values.extend(one.values.into_iter().flat_map(|values| values.0));
        }
        let arguments = SqlxValues(Values(values));
        let query = sqlx::query_with(AssertSqlSafe(text), arguments);
        let mut answers = self.connection.fetch_many(query);
        let mut turn = Response::default();
        while let Some(answer) = answers.try_next().await.map_err(refused)? {
            match answer {
                Either::Left(done) => turn.end_statement(done.rows_affected()),
                Either::Right(row) => turn.rows.push(row.into()),
            }
        }
        Ok(turn)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.stage == Stage::Open {
            self.connection.close_on_drop();
        }
    }
}

fn refused(error: sqlx::Error) -> DbErr {
    DbErr::Query(RuntimeErr::SqlxError(error.into()))
}

fn not_acquired(error: sqlx::Error) -> DbErr {
    match error {
        sqlx::Error::PoolTimedOut => DbErr::ConnectionAcquire(ConnAcquireErr::Timeout),
        sqlx::Error::PoolClosed => DbErr::ConnectionAcquire(ConnAcquireErr::ConnectionClosed),
        other => DbErr::Conn(RuntimeErr::SqlxError(other.into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sea_orm::{DbBackend, SqlxSqliteConnector, Value};
    use sqlx::ConnectOptions;
    use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};

    /// Returns a pool of one connection to a file with an empty table.
    async fn file() -> (tempfile::TempDir, DatabaseConnection) {
        let folder = tempfile::tempdir().unwrap();
        let options = SqliteConnectOptions::new()
            .filename(folder.path().join("file"))
            .journal_mode(sqlx::sqlite::SqliteJournalMode::Wal)
            .busy_timeout(Duration::from_millis(2))
            .create_if_missing(true);
        let pool = SqlitePoolOptions::new()
            .max_connections(1)
            .connect_lazy_with(options);
        let pool = SqlxSqliteConnector::from_sqlx_sqlite_pool(pool);
        let made = begin(&pool).await;
        made.later(say("CREATE TABLE seen (number INTEGER PRIMARY KEY)"))
            .await;
        made.commit().await.unwrap();
        (folder, pool)
    }

    async fn begin(pool: &DatabaseConnection) -> SqliteTransaction {
        SqliteTransaction::begin(pool.clone(), Access::Write)
            .await
            .unwrap()
    }

    fn say(text: &str) -> Statement {
        Statement::from_string(DbBackend::Sqlite, text)
    }

    fn insert(number: i64) -> Statement {
        let text = "INSERT INTO seen VALUES (?)";
        Statement::from_sql_and_values(DbBackend::Sqlite, text, [Value::from(number)])
    }

    async fn seen(pool: &DatabaseConnection) -> Vec<i64> {
        let reading = SqliteTransaction::begin(pool.clone(), Access::Read)
            .await
            .unwrap();
        let turn = reading
            .turn(say("SELECT number FROM seen ORDER BY number"))
            .await
            .unwrap();
        reading.rollback().await.unwrap();
        turn.rows
            .iter()
            .map(|row| row.try_get_by_index(0).unwrap())
            .collect()
    }

    #[tokio::test]
    async fn deferred_statements_run_in_order_before_a_query_or_commit() {
        let (_folder, pool) = file().await;
        let writing = begin(&pool).await;
        writing.later(insert(1)).await;
        writing.later(insert(2)).await;
        let turn = writing
            .turn(say("UPDATE seen SET number = number + 10 WHERE number = 2"))
            .await
            .unwrap();
        assert_eq!(turn.touched, 1, "only the last statement is counted");
        writing.later(insert(3)).await;
        writing.commit().await.unwrap();
        assert_eq!(seen(&pool).await, [1, 3, 12]);
    }

    #[tokio::test]
    async fn drop_and_rollback_leave_no_rows_or_locks() {
        let (_folder, pool) = file().await;
        let dropped = begin(&pool).await;
        dropped.turn(insert(1)).await.unwrap();
        drop(dropped);
        let rolled_back = begin(&pool).await;
        rolled_back.turn(insert(2)).await.unwrap();
        rolled_back.later(insert(3)).await;
        rolled_back.rollback().await.unwrap();
        let never_begun = begin(&pool).await;
        never_begun.later(insert(4)).await;
        never_begun.rollback().await.unwrap();
        assert_eq!(seen(&pool).await, [0_i64; 0]);
    }

    #[tokio::test]
    async fn error_during_commit_rolls_everything_back() {
        let (_folder, pool) = file().await;
        let writing = begin(&pool).await;
        for number in [1, 2, 1] {
            writing.later(insert(number)).await;
        }
        writing.commit().await.unwrap_err();
        assert_eq!(seen(&pool).await, [0_i64; 0]);
    }

    #[tokio::test]
    async fn error_ends_the_transaction_and_keeps_the_connection() {
        let (folder, pool) = file().await;
        let options = SqliteConnectOptions::new().filename(folder.path().join("file"));
        let mut other = options.connect().await.unwrap();
        // A temporary table is visible only to the connection that created it.
        let marked = begin(&pool).await;
        marked.later(say("CREATE TEMP TABLE mark (number INTEGER)")).await;
        marked.commit().await.unwrap();
        other.execute("BEGIN IMMEDIATE").await.unwrap();
        let kept_out = begin(&pool).await;
        kept_out.turn(say("SELECT 1")).await.map(drop).unwrap_err();
        drop(kept_out);
        other.execute("ROLLBACK").await.unwrap();
        let wrong = begin(&pool).await;
        wrong.later(insert(1)).await;
        wrong.turn(say("nonsense")).await.map(drop).unwrap_err();
        wrong.turn(insert(1)).await.map(drop).unwrap_err();
        drop(wrong);
        let writing = begin(&pool).await;
        writing.later(insert(2)).await;
        writing.commit().await.unwrap();
        assert_eq!(seen(&pool).await, [2]);
        let marked = begin(&pool).await;
        marked.turn(say("SELECT number FROM mark")).await.unwrap();
    }

    #[tokio::test]
    async fn connection_is_reused() {
        let (_folder, pool) = file().await;
        let sqlx = pool.get_sqlite_connection_pool();
        for number in 0..3 {
            let writing = begin(&pool).await;
            writing.turn(say("SELECT 1")).await.unwrap();
            writing.later(insert(number)).await;
            writing.commit().await.unwrap();
            assert_eq!(sqlx.size(), 1);
        }
    }
}
