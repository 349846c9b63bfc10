//! SQL on a node's SQLite file, without the store's code.

use super::WAIT_TIMEOUT;
use sqlx::sqlite::{SqliteConnectOptions, SqliteConnection, SqliteRow};
use sqlx::{ConnectOptions as _, Connection as _, Row as _, TypeInfo as _, ValueRef as _};
use std::path::Path;

/// One value of a row.
pub struct Cell {
    pub is_binary: bool,
    /// Numbers are in decimal, and NULL is the word.
    pub bytes: Vec<u8>,
}

impl Cell {
    fn of(row: &SqliteRow, column: usize) -> Self {
        let value = row.try_get_raw(column).unwrap();
        let kind = value.type_info();
        let bytes = match kind.name() {
            _ if value.is_null() => b"NULL".to_vec(),
            "BLOB" | "TEXT" => row.get_unchecked(column),
            _ => row.get_unchecked::<i64, _>(column).to_string().into_bytes(),
        };
        let is_binary = kind.name() == "BLOB" && !value.is_null();
        Self { is_binary, bytes }
    }

    pub fn text(&self) -> &str {
        str::from_utf8(&self.bytes).unwrap()
    }
}

/// Runs one statement and returns its rows. It blocks the thread, so no virtual time passes.
pub fn query(file: &Path, sql: &str) -> Vec<Vec<Cell>> {
    let options = SqliteConnectOptions::new()
        .filename(file)
        .busy_timeout(WAIT_TIMEOUT);
    let rows = futures::executor::block_on(Box::pin(async {
        let mut connection = options.connect().await.unwrap();
        let rows = sqlx::query(sqlx::AssertSqlSafe(sql))
            .fetch_all(&mut connection)
            .await;
        connection.close().await.unwrap();
        rows.unwrap()
    }));
    let cells = |row: &SqliteRow| (0..row.len()).map(|column| Cell::of(row, column)).collect();
    rows.iter().map(cells).collect()
}

/// Adds up the number that a query returns for each database in a cluster's data directory.
pub fn sum(data: &Path, sql: &str) -> usize {
    let files = std::fs::read_dir(data)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let databases = files.filter(|file| file.extension().is_some_and(|extension| extension == "db"));
    databases
        .map(|file| query(&file, sql)[0][0].text().parse::<usize>().unwrap())
        .sum()
}

/// The write lock of a file. Reads continue while it is held.
pub struct WriteLock(SqliteConnection);

impl WriteLock {
    pub async fn take(file: &Path) -> Self {
        let options = SqliteConnectOptions::new()
            .filename(file)
            .busy_timeout(WAIT_TIMEOUT);
        let mut lock = Self(Box::pin(options.connect()).await.unwrap());
        lock.run("BEGIN IMMEDIATE").await;
        lock
    }

    pub async fn release(mut self) {
        self.run("ROLLBACK").await;
        Box::pin(self.0.close()).await.unwrap();
    }

    async fn run(&mut self, sql: &str) {
        let query = sqlx::query(sqlx::AssertSqlSafe(sql));
        Box::pin(query.execute(&mut self.0)).await.unwrap();
    }
}
