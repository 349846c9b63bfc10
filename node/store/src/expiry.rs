//! Stores a database's [`RecordedTime`] as row 0 of `tim_account_rule`, which released nodes ignore.

use tim_core::expiry::RecordedTime;

use crate::error::StoreError;
use crate::fence::Access;
use crate::store::Database;

const ROW: i16 = 0;

fn decode(row: &[u8]) -> Option<RecordedTime> {
    let (now, rest) = row.split_first_chunk()?;
    Some(RecordedTime {
        now_ms: i64::from_be_bytes(*now),
        confirmed_ms: i64::from_be_bytes(*rest.first_chunk()?),
    })
}

impl Database {
    /// Returns `None` until a node has recorded the time.
    pub async fn recorded_time(&self) -> Result<Option<RecordedTime>, StoreError> {
        let row = self.transact(Access::Read, async |transaction| transaction.rule_row(ROW).await);
        Ok(row.await?.as_deref().and_then(decode))
    }

    /// Replaces the record. Safe to repeat.
    pub async fn record_time(&self, time: RecordedTime) -> Result<(), StoreError> {
        let row = &[time.now_ms.to_be_bytes(), time.confirmed_ms.to_be_bytes()].concat();
        self.transact(Access::Write, async |transaction| {
            transaction.write_rule_row(ROW, row).await
        })
        .await
    }
}
