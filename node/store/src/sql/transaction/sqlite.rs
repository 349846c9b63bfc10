//! A transaction at SQLite in as few turns of its thread as it has questions.
//!
//! SQLite runs in a thread of its connection, and each statement costs a switch to it and one back: on a busy machine most of
//! what a small transaction takes. The driver's own transactions begin and end in turns of their own. Here `BEGIN` goes in front of
//! the first query, what is only written waits for the next text, and the last of it goes together with `COMMIT`: a group
//! commit is two turns instead of six.
//!
//! The driver does not know of such a transaction, so whoever drops one that is open closes its connection, which ends it. What
//! SQLite refuses is taken back first: a file that another process writes just now refuses `BEGIN` many times a second, and a
//! connection is worth keeping.

use futures::TryStreamExt;
use sea_orm::sea_query::Values;
use sea_orm::{ConnAcquireErr, DatabaseConnection, DbErr, RuntimeErr, Statement};
use sea_query_sqlx::SqlxValues;
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Either, Executor, Sqlite};
use tokio::sync::Mutex;

use crate::connection::Response;
use crate::fence::Access;

/// How SQLite says that there is nothing to roll back.
const NO_TRANSACTION: &str = "no transaction is active";

/// One transaction; its turns follow each other.
pub(super) struct SqliteTransaction {
    held: Mutex<Held>,
}

struct Held {
    connection: PoolConnection<Sqlite>,
    /// What the next text begins with.
    waiting: Vec<Statement>,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Nothing has been sent.
    Ahead,
    /// Something has been sent: SQLite has a transaction, or is about to.
    Open,
    /// It has answered that there is none any more.
    Over,
}

impl SqliteTransaction {
    /// Takes a connection; the transaction begins with the first text. `pool` has to be one of SQLite.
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

    /// Runs a statement, and before it what waits.
    pub(super) async fn turn(&self, statement: Statement) -> Result<Response, DbErr> {
        self.held.lock().await.turn(statement).await
    }

    /// Keeps a statement without an answer until the next turn.
    pub(super) async fn later(&self, statement: Statement) {
        self.held.lock().await.waiting.push(statement);
    }

    /// Runs what waits and commits.
    pub(super) async fn commit(self) -> Result<(), DbErr> {
        let mut held = self.held.into_inner();
        held.end("COMMIT").await
    }

    /// Gives up what waits and what was done.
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
        if answered.is_err() {
            self.take_back().await;
        }
        answered
    }

    /// After a refusal; nothing can be run any more.
    async fn take_back(&mut self) {
        let is_over = match self.connection.execute("ROLLBACK").await {
            Ok(_) => true,
            // Its BEGIN was refused, or SQLite has ended it by itself, as with a full disk.
            Err(sqlx::Error::Database(error)) => error.message().contains(NO_TRANSACTION),
            Err(_) => false,
        };
        if is_over {
            self.stage = Stage::Over;
        }
    }

    async fn run(&mut self, statement: Statement) -> Result<Response, DbErr> {
        if self.stage == Stage::Over {
            // Without a transaction a statement would stand for itself.
            return Err(DbErr::Custom("the transaction is over".to_owned()));
        }
        self.stage = Stage::Open;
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

    /// One connection to a file with an empty table.
    async fn file() -> (tempfile::TempDir, DatabaseConnection) {
        let folder = tempfile::tempdir().unwrap();
        let options = SqliteConnectOptions::new()
            .filename(folder.path().join("file"))
            .journal_mode(sqlx::sqlite::SqliteJournalMode::Wal)
            .busy_timeout(std::time::Duration::from_millis(2))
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
    async fn what_waits_goes_in_order_before_the_next_question_and_with_the_commit() {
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
    async fn one_that_is_dropped_or_rolled_back_leaves_nothing_and_blocks_nobody() {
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
    async fn what_is_refused_at_the_end_takes_all_of_it_back() {
        let (_folder, pool) = file().await;
        let writing = begin(&pool).await;
        for number in [1, 2, 1] {
            writing.later(insert(number)).await;
        }
        writing.commit().await.unwrap_err();
        assert_eq!(seen(&pool).await, [0_i64; 0]);
    }

    #[tokio::test]
    async fn a_refusal_leaves_nothing_open_and_the_connection_in_use() {
        let (folder, pool) = file().await;
        let options = SqliteConnectOptions::new().filename(folder.path().join("file"));
        let mut other = options.connect().await.unwrap();
        // Seen by the connection that made it alone.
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
    async fn a_connection_is_used_again() {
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
