//! Database statistics: size, schema version and message count. They are queried rarely, and never on the
//! message path.

use std::time::Duration;

use crate::sql::decode::FromColumns;
use crate::sql::dsn::Engine;
use crate::sql::error::{DriverError, StoreError};
use crate::sql::fence::{STATE_CLOSING, STATE_OPEN};
use crate::sql::store::Database;
use crate::sql::transaction::summary;

/// The most conversations whose heads are summed. With more, the query would be slow, so the count stays
/// unknown.
pub const COUNTED_CONVERSATIONS_MAX: u64 = 500_000;

/// Returns the database's size, including indexes. MySQL and MariaDB estimate it. Fails with
/// [`StoreError::Timeout`] after `timeout`.
pub async fn size_bytes(database: &Database, timeout: Duration) -> Result<u64, StoreError> {
    let (table, text) = match database.engine() {
        Engine::Sqlite => (
            "",
            "SELECT page_count * page_size FROM pragma_page_count(), pragma_page_size()",
        ),
        Engine::Postgres => ("", "SELECT pg_database_size(current_database())"),
        Engine::MySql => (
            "tables",
            "SELECT CAST(COALESCE(SUM(data_length + index_length), 0) AS SIGNED) \
             FROM information_schema.tables WHERE table_schema = DATABASE()",
        ),
    };
    read(database, timeout, table, text).await
}

/// Returns a figure that rises with new rows even while they reuse the space of deleted ones, which
/// [`size_bytes`] does not. Its unit depends on the engine. Fails with [`StoreError::Timeout`] after
/// `timeout`.
pub async fn occupancy(database: &Database, timeout: Duration) -> Result<u64, StoreError> {
    let (table, text) = match database.engine() {
        Engine::Sqlite => (
            "",
            "SELECT page_count - freelist_count FROM pragma_page_count(), pragma_freelist_count()",
        ),
        Engine::Postgres => (
            "pg_stat_user_tables",
            "SELECT CAST(COALESCE(SUM(n_live_tup), 0) AS bigint) FROM pg_stat_user_tables",
        ),
        Engine::MySql => (
            "tables",
            "SELECT CAST(COALESCE(SUM(table_rows), 0) AS SIGNED) \
             FROM information_schema.tables WHERE table_schema = DATABASE()",
        ),
    };
    read(database, timeout, table, text).await
}

/// Returns the schema version, which is the number of applied migrations. Fails with [`StoreError::Timeout`]
/// after `timeout`.
pub async fn schema_number(database: &Database, timeout: Duration) -> Result<u64, StoreError> {
    read(
        database,
        timeout,
        "tim_migration",
        "SELECT COUNT(*) FROM tim_migration",
    )
    .await
}

/// Returns the number of messages, including friend requests. Fails with [`StoreError::Timeout`] after
/// `timeout`.
///
/// Returns `None` where counting is expensive: in a large SQLite file, and on a server, where every node
/// would run the same query.
pub async fn message_count(database: &Database, timeout: Duration) -> Result<Option<u64>, StoreError> {
    if database.engine() != Engine::Sqlite {
        return Ok(None);
    }
    let text = format!(
        "SELECT COUNT(*), COALESCE(SUM(head), 0) \
         FROM (SELECT head FROM tim_conversation WHERE EXISTS (SELECT 1 FROM tim_fence \
         WHERE from_slot <= slot AND slot < to_slot AND state IN ({STATE_OPEN}, {STATE_CLOSING})) LIMIT {})",
        COUNTED_CONVERSATIONS_MAX + 1
    );
    let (conversations, messages): (u64, u64) = read(database, timeout, "tim_conversation", &text).await?;
    Ok((conversations <= COUNTED_CONVERSATIONS_MAX).then_some(messages))
}

/// Returns a query's only row.
async fn read<T: FromColumns + Default + Send>(
    database: &Database,
    timeout: Duration,
    table: &'static str,
    text: &str,
) -> Result<T, StoreError> {
    let read = database.read_once(async |transaction| {
        let row = transaction.first::<T>(summary("SELECT", table), text, Vec::new());
        Ok(row.await?.unwrap_or_default())
    });
    tokio::time::timeout(timeout, read)
        .await
        .unwrap_or_else(|_| Err(database.driver_error(DriverError::timeout())))
}
