//! An external database on which the administrator's statements run. It has a bounded pool, binds parameters
//! as text, and decodes a few result columns by their types. It holds none of the cluster's data, so there
//! are no migrations, encryption or fences.

mod rejection;
mod value;

use std::time::Duration;

use futures::TryStreamExt;
use sea_orm::{DbErr, RuntimeErr};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePool, SqlitePoolOptions};
use sqlx::{
    Column, ConnectOptions, Encode, Executor, IntoArguments, MySql, Postgres, SqlSafeStr as _, Sqlite,
    Statement as _, Type, TypeInfo as _,
};

use crate::sql::connection::{Driver, Isolation, Limits, Pool, Purpose};
use crate::sql::dsn::{BadDsn, Dsn, Engine, Target};
use crate::sql::error::DriverError;
use crate::sql::statement::placeholders;
use value::Decoder;

pub use value::{ForeignValue, Reads};

/// Why a query failed. The messages never contain a parameter.
#[derive(Debug, thiserror::Error)]
pub enum ForeignError {
    #[error("no response within {} ms", .0.as_millis())]
    Timeout(Duration),
    /// The database or the driver returned an error.
    #[error("{0}")]
    Refused(#[from] DbErr),
    /// A parameter or a row made the statement fail, with this error code. The database itself works.
    #[error("the database rejected a value ({0})")]
    Rejected(String),
    /// The result has too few columns.
    #[error("result column {0} is missing")]
    Column(usize),
    /// The result has more rows than this limit.
    #[error("more than {0} rows")]
    TooMany(usize),
}

/// Why a statement failed its check, which does not run it. The messages never contain a parameter.
#[derive(Debug, thiserror::Error)]
pub enum StatementError {
    /// The database is unreachable, so the statement is unchecked. A retry may help.
    #[error("{0}")]
    Unreachable(String),
    /// The DSN states no TLS mode, and the server has no TLS or no trusted certificate.
    #[error("{0}")]
    Untrusted(String),
    /// The database rejects the statement, until it or the tables are changed.
    #[error("{0}")]
    Refused(String),
    /// The result has only this many columns.
    #[error("the statement returns {0} columns")]
    Columns(usize),
    /// A column has a type that cannot be read for its purpose.
    #[error(
        "the {} result column has type {found}; expected {}",
        if *.column == 0 { "first" } else { "second" },
        .reads.expected()
    )]
    Type {
        /// Position of the column: 0 or 1.
        column: usize,
        /// The database's name for the type.
        found: String,
        /// The column's purpose.
        reads: Reads,
    },
}

impl From<sqlx::Error> for ForeignError {
    fn from(error: sqlx::Error) -> Self {
        match error.as_database_error().and_then(rejection::data_error_code) {
            Some(code) => Self::Rejected(code),
            None => Self::Refused(DbErr::Query(RuntimeErr::SqlxError(error.into()))),
        }
    }
}

impl From<sqlx::Error> for StatementError {
    fn from(error: sqlx::Error) -> Self {
        match error {
            sqlx::Error::Database(error) => Self::Refused(error.message().to_owned()),
            other => Self::Unreachable(other.to_string()),
        }
    }
}

impl From<DriverError> for ForeignError {
    fn from(error: DriverError) -> Self {
        Self::Refused(DbErr::Conn(RuntimeErr::Internal(error.to_string())))
    }
}

impl From<DriverError> for StatementError {
    fn from(error: DriverError) -> Self {
        Self::Unreachable(error.to_string())
    }
}

#[derive(Debug, Clone)]
enum Connections {
    Sqlite(SqlitePool),
    Server(Pool),
}

/// A connection pool for an external database. Cloning is cheap.
#[derive(Debug, Clone)]
pub struct Foreign {
    pool: Connections,
    engine: Engine,
    timeout: Duration,
    rows_max: usize,
    states_ssl_mode: bool,
}

impl Foreign {
    /// Creates a pool without connecting. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// The DSN is invalid.
    pub fn open(dsn: &str, connections: u32, timeout: Duration, rows_max: usize) -> Result<Self, BadDsn> {
        let dsn = dsn.parse::<Dsn>()?.verified_by_default();
        let pool = match &dsn.target {
            Target::Sqlite(path) => {
                let options = SqliteConnectOptions::new()
                    .filename(path)
                    .busy_timeout(timeout)
                    .disable_statement_logging();
                // Without the driver's task that closes idle connections, as for partition databases.
                let pool = SqlitePoolOptions::new()
                    .max_connections(connections)
                    .acquire_timeout(timeout)
                    .idle_timeout(None)
                    .max_lifetime(None);
                Connections::Sqlite(pool.connect_lazy_with(options))
            }
            Target::Server(server) => {
                let limits = Limits {
                    connections,
                    connect: timeout,
                    statement: timeout,
                };
                Connections::Server(Pool::new(server, limits, Purpose::External, None))
            }
        };
        Ok(Self {
            pool,
            engine: dsn.engine(),
            timeout,
            rows_max,
            states_ssl_mode: matches!(&dsn.target, Target::Server(server) if server.states_ssl_mode),
        })
    }

    /// Runs a query and returns the first `columns` columns of each row. Parameters are bound, never
    /// interpolated.
    pub async fn rows(
        &self,
        text: &str,
        parameters: &[&str],
        columns: usize,
    ) -> Result<Vec<Vec<ForeignValue>>, ForeignError> {
        let text = placeholders(self.engine, text);
        let most = self.rows_max;
        let read = async {
            let mut lease = match &self.pool {
                Connections::Sqlite(pool) => {
                    let mut connection = pool.acquire().await.map_err(DriverError::from)?;
                    return answer::<Sqlite>(&mut connection, text, parameters, columns, most).await;
                }
                Connections::Server(pool) => pool.begin(Isolation::Session).await?,
            };
            let rows = match lease.driver()? {
                Driver::Postgres(driver) => answer::<Postgres>(driver, text, parameters, columns, most).await,
                Driver::MySql(driver) => answer::<MySql>(driver, text, parameters, columns, most).await,
            };
            match &rows {
                Ok(_) => lease.commit().await?,
                // Ending the transaction would wait for the remaining rows.
                Err(ForeignError::TooMany(_)) => {}
                Err(_) => drop(lease.rollback().await),
            }
            rows
        };
        // A timeout drops the future, and with it the connection.
        let read = tokio::time::timeout(self.timeout, Box::pin(read));
        read.await.map_err(|_| ForeignError::Timeout(self.timeout))?
    }

    /// Checks that the database accepts a statement with this many parameters, and that its result has the
    /// columns in `reads`. The statement is prepared, not run. Types that are unknown until it runs, as of
    /// SQLite's expressions, are not checked.
    pub async fn check(&self, text: &str, parameters: usize, reads: &[Reads]) -> Result<(), StatementError> {
        let text = placeholders(self.engine, text);
        let prepared = async {
            let mut lease = match &self.pool {
                Connections::Sqlite(pool) => {
                    let mut connection = pool.acquire().await.map_err(DriverError::from)?;
                    return prepare::<Sqlite>(&mut connection, text, parameters, reads).await;
                }
                Connections::Server(pool) => match pool.begin(Isolation::Session).await {
                    Err(error) if error.is_tls() && !self.states_ssl_mode => {
                        return Err(StatementError::Untrusted(error.to_string()));
                    }
                    lease => lease?,
                },
            };
            let prepared = match lease.driver()? {
                Driver::Postgres(driver) => prepare::<Postgres>(driver, text, parameters, reads).await,
                Driver::MySql(driver) => prepare::<MySql>(driver, text, parameters, reads).await,
            };
            lease.rollback().await?;
            prepared
        };
        let late = || StatementError::Unreachable(ForeignError::Timeout(self.timeout).to_string());
        tokio::time::timeout(self.timeout, Box::pin(prepared))
            .await
            .map_err(|_| late())?
    }

    /// Closes every connection.
    pub async fn close(&self) {
        match &self.pool {
            Connections::Sqlite(pool) => pool.close().await,
            Connections::Server(pool) => pool.close().await,
        }
    }
}

/// Streams the rows of a query, and fails if there are more than `most`.
async fn answer<D>(
    connection: &mut D::Connection,
    text: String,
    parameters: &[&str],
    columns: usize,
    most: usize,
) -> Result<Vec<Vec<ForeignValue>>, ForeignError>
where
    D: Decoder,
    for<'a> String: Type<D> + Encode<'a, D>,
    D::Arguments: IntoArguments<D>,
    for<'c> &'c mut D::Connection: Executor<'c, Database = D>,
{
    let mut query = sqlx::query(sqlx::AssertSqlSafe(text));
    for parameter in parameters {
        query = query.bind((*parameter).to_owned());
    }
    let mut answer = query.fetch(connection);
    let mut rows = Vec::new();
    while let Some(row) = answer.try_next().await? {
        if rows.len() == most {
            return Err(ForeignError::TooMany(most));
        }
        let value = |column| match D::decode(&row, column) {
            Err(sqlx::Error::ColumnIndexOutOfBounds { .. }) => Err(ForeignError::Column(column + 1)),
            decoded => Ok(decoded.unwrap_or(ForeignValue::Unsupported)),
        };
        let values: Result<_, _> = (0..columns).map(value).collect();
        rows.push(values?);
    }
    Ok(rows)
}

/// Prepares a statement with text parameters and checks its result columns.
async fn prepare<D>(
    connection: &mut D::Connection,
    text: String,
    parameters: usize,
    reads: &[Reads],
) -> Result<(), StatementError>
where
    D: Decoder,
    String: Type<D>,
    for<'c> &'c mut D::Connection: Executor<'c, Database = D>,
{
    let types = vec![<String as Type<D>>::type_info(); parameters];
    let text = sqlx::AssertSqlSafe(text).into_sql_str();
    let statement = connection.prepare_with(text, &types).await?;
    let columns = statement.columns();
    if columns.len() < reads.len() {
        return Err(StatementError::Columns(columns.len()));
    }
    for (column, (of, &reads)) in columns.iter().map(Column::type_info).zip(reads).enumerate() {
        if !of.is_null() && !D::encoding(of).is_some_and(|encoding| reads.accepts(encoding)) {
            let found = of.name().to_owned();
            return Err(StatementError::Type { column, found, reads });
        }
    }
    Ok(())
}
