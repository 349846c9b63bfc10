//! A blocking connection to any of the three engines.

use std::path::Path;
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::stream::BoxStream;
use rusqlite::OpenFlags;
use rusqlite::types::ValueRef;
use sqlx::mysql::{MySql, MySqlConnection, MySqlRow};
use sqlx::postgres::{PgConnection, PgRow};
use sqlx::{AssertSqlSafe, Column as _, ConnectOptions as _, Row as _, TypeInfo as _};
use tokio::runtime::Runtime;

use crate::dsn::Target;

/// A result ends with the row that exceeds this size.
const RESULT_BYTES_MAX: usize = 8 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// For a query on a server, or for a lock on a SQLite file.
const QUERY_TIMEOUT: Duration = Duration::from_secs(120);

/// A column's value. NULL is zero or empty.
pub(crate) enum Cell {
    Integer(i64),
    Bytes(Vec<u8>),
}

/// A row. A column of another type reads as zero or as empty, because `timoffline.chatid` differs between
/// engines.
pub(crate) struct Row(pub(crate) Vec<Cell>);

impl Row {
    pub(crate) fn integer(&self, column: usize) -> i64 {
        match self.0.get(column) {
            Some(Cell::Integer(number)) => *number,
            _ => 0,
        }
    }

    pub(crate) fn bytes(&self, column: usize) -> &[u8] {
        match self.0.get(column) {
            Some(Cell::Bytes(bytes)) => bytes,
            _ => &[],
        }
    }
}

/// A server's connection has a runtime of its own, so that it does not depend on the caller's.
pub(crate) enum Connection {
    Sqlite(Box<rusqlite::Connection>),
    Postgres(PgConnection, Box<Runtime>),
    MySql(MySqlConnection, Box<Runtime>),
}

impl Connection {
    pub(crate) fn open(target: &Target) -> Result<Self, String> {
        match target {
            Target::Sqlite(path) => open_sqlite(path).map_err(|error| error.to_string()),
            Target::Postgres(options) => {
                let runtime = runtime()?;
                let connection = wait(&runtime, CONNECT_TIMEOUT, Box::pin(options.connect()))?;
                Ok(Self::Postgres(connection, runtime))
            }
            Target::MySql(options) => {
                let runtime = runtime()?;
                let connection = wait(&runtime, CONNECT_TIMEOUT, Box::pin(options.connect()))?;
                Ok(Self::MySql(connection, runtime))
            }
        }
    }

    /// Returns the first rows of a query, up to `RESULT_BYTES_MAX`. No lock or snapshot is held afterwards.
    /// Only constants and integers may be formatted into `sql`.
    pub(crate) fn query(&mut self, sql: String) -> Result<Vec<Row>, String> {
        match self {
            Self::Sqlite(connection) => query_sqlite(connection, &sql).map_err(|error| error.to_string()),
            Self::Postgres(connection, runtime) => {
                let rows = sqlx::query(AssertSqlSafe(sql))
                    .persistent(false)
                    .fetch(connection);
                wait(runtime, QUERY_TIMEOUT, collect(rows, postgres_cell))
            }
            Self::MySql(connection, runtime) => {
                let rows = sqlx::query(AssertSqlSafe(sql))
                    .persistent(false)
                    .fetch(connection);
                wait(runtime, QUERY_TIMEOUT, collect(rows, mysql_cell))
            }
        }
    }
}

#[derive(Default)]
struct Page {
    rows: Vec<Row>,
    bytes: usize,
}

impl Page {
    fn has_room(&self) -> bool {
        self.bytes < RESULT_BYTES_MAX
    }

    fn push<E>(&mut self, columns: usize, cell: impl Fn(usize) -> Result<Cell, E>) -> Result<(), E> {
        let mut cells = Vec::with_capacity(columns);
        for column in 0..columns {
            let value = cell(column)?;
            if let Cell::Bytes(bytes) = &value {
                self.bytes += bytes.len();
            }
            cells.push(value);
        }
        self.rows.push(Row(cells));
        Ok(())
    }
}

fn open_sqlite(path: &Path) -> rusqlite::Result<Connection> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = rusqlite::Connection::open_with_flags(path, flags)?;
    connection.busy_timeout(QUERY_TIMEOUT)?;
    Ok(Connection::Sqlite(Box::new(connection)))
}

fn query_sqlite(connection: &rusqlite::Connection, sql: &str) -> rusqlite::Result<Vec<Row>> {
    let mut statement = connection.prepare(sql)?;
    let columns = statement.column_count();
    let mut rows = statement.query(())?;
    let mut page = Page::default();
    while page.has_room()
        && let Some(row) = rows.next()?
    {
        page.push(columns, |column| row.get_ref(column).map(sqlite_cell))?;
    }
    Ok(page.rows)
}

fn runtime() -> Result<Box<Runtime>, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map(Box::new).map_err(|error| error.to_string())
}

fn wait<T>(
    runtime: &Runtime,
    limit: Duration,
    work: impl Future<Output = sqlx::Result<T>>,
) -> Result<T, String> {
    // The timer must be created inside the runtime.
    match runtime.block_on(async { tokio::time::timeout(limit, work).await }) {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err(format!("no response within {} s", limit.as_secs())),
    }
}

async fn collect<R: sqlx::Row>(
    mut rows: BoxStream<'_, sqlx::Result<R>>,
    cell: fn(&R, usize) -> sqlx::Result<Cell>,
) -> sqlx::Result<Vec<Row>> {
    let mut page = Page::default();
    while page.has_room()
        && let Some(row) = rows.try_next().await?
    {
        page.push(row.len(), |column| cell(&row, column))?;
    }
    Ok(page.rows)
}

fn sqlite_cell(value: ValueRef<'_>) -> Cell {
    match value {
        ValueRef::Integer(number) => Cell::Integer(number),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => Cell::Bytes(bytes.to_vec()),
        ValueRef::Null | ValueRef::Real(_) => Cell::Bytes(Vec::new()),
    }
}

fn postgres_cell(row: &PgRow, column: usize) -> sqlx::Result<Cell> {
    if matches!(
        row.try_column(column)?.type_info().name(),
        "INT2" | "INT4" | "INT8"
    ) {
        let number: Option<i64> = row.try_get_unchecked(column)?;
        return Ok(Cell::Integer(number.unwrap_or_default()));
    }
    let bytes: Option<Vec<u8>> = row.try_get_unchecked(column)?;
    Ok(Cell::Bytes(bytes.unwrap_or_default()))
}

fn mysql_cell(row: &MySqlRow, column: usize) -> sqlx::Result<Cell> {
    if <i64 as sqlx::Type<MySql>>::compatible(row.try_column(column)?.type_info()) {
        let number: Option<i64> = row.try_get_unchecked(column)?;
        return Ok(Cell::Integer(number.unwrap_or_default()));
    }
    let bytes: Option<Vec<u8>> = row.try_get_unchecked(column)?;
    Ok(Cell::Bytes(bytes.unwrap_or_default()))
}
