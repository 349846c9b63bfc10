//! One connection to PostgreSQL or MySQL behind one interface.

use std::time::Duration;

use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use sea_orm::QueryResult;
use sea_orm::sea_query::Values;
use sea_query_sqlx::SqlxValues;
use sqlx::mysql::MySqlQueryResult;
use sqlx::postgres::PgQueryResult;
use sqlx::{AssertSqlSafe, Connection as _, Either, Executor as _, MySqlConnection, PgConnection};

use super::{routing, within};

/// Longest wait for sending the goodbye message before the socket is closed anyway.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) enum Driver {
    Postgres(PgConnection),
    MySql(MySqlConnection),
}

/// The isolation level of a transaction on a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// The session's level: read committed for a partition database.
    Session,
    /// Repeatable read.
    Snapshot,
}

/// The result of one or several statements.
#[derive(Debug, Default)]
pub(crate) struct Response {
    pub(crate) rows: Vec<QueryResult>,
    /// Rows affected by the last statement.
    pub(crate) touched: u64,
    /// The length of `rows` after each statement, and the rows that it affected.
    ends: Vec<(usize, u64)>,
}

impl Response {
    /// Records the end of a statement and the number of rows that it affected.
    pub(crate) fn end_statement(&mut self, touched: u64) {
        self.touched = touched;
        self.ends.push((self.rows.len(), touched));
    }

    /// Removes the last statement and returns its result.
    pub(crate) fn pop_statement(&mut self) -> Self {
        let (_, touched) = self.ends.pop().unwrap_or_default();
        let start = self.ends.last().map_or(0, |(end, _)| *end);
        Self {
            rows: self.rows.split_off(start),
            touched,
            ends: Vec::new(),
        }
    }

    /// A text column of the last row.
    pub(super) fn text(&self, column: usize) -> Option<String> {
        self.rows.last()?.try_get_by_index(column).ok()
    }

    /// A column of the last row that holds a number as text.
    pub(super) fn number(&self, column: usize) -> Option<u64> {
        self.text(column)?.parse().ok()
    }

    /// Whether the first column of the last row is `on`.
    pub(super) fn is_on(&self) -> bool {
        self.text(0).is_some_and(|text| text == "on")
    }
}

impl Driver {
    /// Runs a prepared statement or, without `values`, any number of plain ones. `cache` keeps it prepared.
    pub(super) async fn run(
        &mut self,
        text: String,
        values: Option<Values>,
        cache: bool,
    ) -> Result<Response, sqlx::Error> {
        match self {
            Self::Postgres(connection) => {
                let text = AssertSqlSafe(routing::for_primary(text));
                let results = match values {
                    Some(values) => {
                        connection.fetch_many(sqlx::query_with(text, SqlxValues(values)).persistent(cache))
                    }
                    None => connection.fetch_many(text),
                };
                collect(results, PgQueryResult::rows_affected).await
            }
            Self::MySql(connection) => {
                let text = AssertSqlSafe(text);
                let results = match values {
                    Some(values) => {
                        connection.fetch_many(sqlx::query_with(text, SqlxValues(values)).persistent(cache))
                    }
                    None => connection.fetch_many(text),
                };
                collect(results, MySqlQueryResult::rows_affected).await
            }
        }
    }

    /// Runs plain statements.
    pub(super) async fn plain(&mut self, text: impl Into<String>) -> Result<Response, sqlx::Error> {
        self.run(text.into(), None, false).await
    }

    /// Deallocates the named prepared statements on PostgreSQL.
    pub(super) async fn deallocate(&mut self) -> Result<(), sqlx::Error> {
        match self {
            Self::Postgres(connection) if connection.cached_statements_size() > 0 => {
                connection.clear_cached_statements().await
            }
            _ => Ok(()),
        }
    }

    /// A query that returns `on` if the server rejects writes.
    pub(super) fn read_only_query(&self) -> &'static str {
        match self {
            Self::Postgres(_) => "SHOW transaction_read_only",
            // Checked explicitly, because privileged users can write to a replica despite `read_only`.
            Self::MySql(_) => {
                "SELECT IF(CAST(@@read_only AS CHAR) IN ('0', 'OFF') AND @@innodb_read_only = 0, 'off', 'on')"
            }
        }
    }

    /// Closes the connection in a way that the server does not log as aborted.
    pub(super) async fn close(self) {
        let closing = async {
            match self {
                Self::Postgres(connection) => connection.close().await,
                Self::MySql(connection) => connection.close().await,
            }
        };
        if let Some(Err(error)) = within(CLOSE_LIMIT, Box::pin(closing)).await {
            tracing::debug!(%error, "failed to close a database connection cleanly");
        }
    }
}

async fn collect<Done, Row: Into<QueryResult>>(
    mut results: BoxStream<'_, Result<Either<Done, Row>, sqlx::Error>>,
    affected: fn(&Done) -> u64,
) -> Result<Response, sqlx::Error> {
    let mut response = Response::default();
    while let Some(result) = results.try_next().await? {
        match result {
            Either::Left(done) => response.end_statement(affected(&done)),
            Either::Right(row) => response.rows.push(row.into()),
        }
    }
    Ok(response)
}
