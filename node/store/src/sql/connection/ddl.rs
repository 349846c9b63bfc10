//! Runs one long schema change outside a transaction, on a connection of its own.

use std::path::Path;
use std::time::Duration;

use sqlx::sqlite::SqliteConnectOptions;
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _};

use super::handshake::Connector;
use super::{Driver, Limits, Lineage, Purpose, within};
use crate::sql::dsn::{Server, Target};
use crate::sql::error::DriverError;

/// Longest time that one statement may take.
const DURATION_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The pace of a `VACUUM`. Other statements always run at full speed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Speed {
    Full,
    /// With the default pauses of PostgreSQL's autovacuum.
    Autovacuum,
}

/// Runs `text` without the pool's statement timeout, waiting at most `lock_wait` for each lock.
///
/// Behind a PostgreSQL pooler nothing can be set for a statement outside a transaction. The role's defaults
/// apply there, and the caller must cancel a statement that waits too long.
#[tim_macros::boxed]
pub(crate) async fn run_ddl(
    target: &Target,
    lineage: Lineage,
    limits: Limits,
    lock_wait: Duration,
    speed: Speed,
    text: &str,
) -> Result<(), DriverError> {
    let run = async {
        match target {
            Target::Sqlite(path) => Ok(on_sqlite(path, lock_wait, text).await?),
            Target::Server(server) => on_server(server, lineage, limits, lock_wait, speed, text).await,
        }
    };
    let outcome = within(DURATION_MAX, Box::pin(run)).await;
    outcome.unwrap_or_else(|| Err(DriverError::timeout()))
}

/// Unlike the pool's connections, this one sorts in temporary files instead of memory.
async fn on_sqlite(path: &Path, lock_wait: Duration, text: &str) -> Result<(), sqlx::Error> {
    let options = SqliteConnectOptions::new()
        .filename(path)
        .busy_timeout(lock_wait)
        .pragma("fullfsync", "ON")
        .pragma("secure_delete", "ON")
        .disable_statement_logging();
    let mut connection = options.connect().await?;
    connection.execute(AssertSqlSafe(text.to_owned())).await?;
    connection.close().await
}

async fn on_server(
    server: &Server,
    lineage: Lineage,
    limits: Limits,
    lock_wait: Duration,
    speed: Speed,
    text: &str,
) -> Result<(), DriverError> {
    let limits = Limits {
        statement: DURATION_MAX,
        ..limits
    };
    let connector = Connector::new(server, limits, Purpose::Partition, Some(lineage));
    let mut connection = connector.connect().await?;
    if !connection.stateless {
        let setting = match connection.driver {
            Driver::Postgres(_) => format!("SET lock_timeout = {}", lock_wait.as_millis()),
            Driver::MySql(_) => format!("SET SESSION lock_wait_timeout = {}", lock_wait.as_secs().max(1)),
        };
        connection.driver.plain(setting).await?;
        if speed == Speed::Autovacuum {
            connection.driver.plain("SET vacuum_cost_delay = 2").await?;
        }
    }
    let outcome = connection.driver.plain(text).await;
    connection.driver.close().await;
    Ok(outcome.map(drop)?)
}
