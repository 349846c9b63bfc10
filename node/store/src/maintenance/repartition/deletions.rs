//! Reads the deletion records of a range that is being copied.

use std::collections::BTreeSet;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::schema::{CHANGE, Table};
use crate::sql::statement::Row;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, deletion_version};

/// Returns whether a copy of this database's rows still has one that was deleted up to a time.
#[tim_macros::boxed]
pub async fn has_uncopied_deletions(database: &Database, until_ms: i64) -> Result<bool, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let text = "SELECT slot FROM tim_change WHERE table_code < 0 AND version < ? LIMIT 1";
            let values = params![deletion_version(until_ms.saturating_add(1))];
            let found = transaction.rows_unexplained(CHANGE.select(), text, values);
            Ok(!found.await?.is_empty())
        })
        .await
}

/// Returns those of a table's primary keys whose copy a drain is going to replace or delete.
pub(super) async fn with_deletion_record(
    transaction: &Transaction,
    table: &'static Table,
    keys: &[Row],
) -> Result<BTreeSet<Row>, StoreError> {
    if keys.is_empty() {
        return Ok(BTreeSet::new());
    }
    let wanted: Vec<Row> = keys.iter().map(|key| table.deletion_key(key)).collect();
    let records = transaction.rows_by_key(&CHANGE, &wanted).await?;
    let found: BTreeSet<_> = records.iter().map(|record| CHANGE.key_of(record)).collect();
    let has_record = |key: &&Row| found.contains(table.deletion_key(key).as_slice());
    Ok(keys.iter().filter(has_record).cloned().collect())
}
