//! Stores a database's [`RecordedTime`] as row 0 of `tim_account_rule`, which released nodes ignore.

use tim_core::expiry::RecordedTime;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::system::migration;

const ROW: i16 = 0;

fn decode(row: &[u8]) -> Option<RecordedTime> {
    let (now, rest) = row.split_first_chunk()?;
    Some(RecordedTime {
        now_ms: i64::from_be_bytes(*now),
        confirmed_ms: i64::from_be_bytes(*rest.first_chunk()?),
    })
}

/// Returns `None` until a node has recorded the time.
pub async fn recorded_time(database: &Database) -> Result<Option<RecordedTime>, StoreError> {
    let row = database.transact(Access::Read, async |transaction| {
        migration::rule_row(transaction, ROW).await
    });
    Ok(row.await?.as_deref().and_then(decode))
}

/// Returns the server's clock in Unix milliseconds, or 0 for SQLite, which has none of its own.
pub async fn server_clock_ms(database: &Database) -> Result<i64, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            super::rewind::server_clock_ms(transaction).await
        })
        .await
}

/// Replaces the record. Safe to repeat.
pub async fn record_time(database: &Database, time: RecordedTime) -> Result<(), StoreError> {
    let row = &[time.now_ms.to_be_bytes(), time.confirmed_ms.to_be_bytes()].concat();
    database
        .transact(Access::Write, async |transaction| {
            migration::write_rule_row(transaction, ROW, row).await
        })
        .await
}
