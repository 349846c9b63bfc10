//! Records that a cluster was founded empty at [`RECORDED_FROM`] or above, as an empty row of
//! `tim_account_rule`. Such a cluster has no users who rely on the rules of an older release.
//!
//! Backups omit the row, because they may hold older users. Released nodes do not read it.

use tim_core::feature::FeatureLevel;

use super::account_rule::{rule_row, write_rule_row};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;

const ROW: i16 = -8;
const RECORDED_FROM: FeatureLevel = FeatureLevel(8);

/// Writes the record if the cluster is being founded at a `level` that has one. Safe to repeat.
pub async fn record_founding(database: &Database, level: FeatureLevel) -> Result<(), StoreError> {
    if level < RECORDED_FROM {
        return Ok(());
    }
    database
        .transact(Access::Write, async |transaction| {
            write_rule_row(transaction, ROW, &[]).await
        })
        .await
}

/// Returns whether this database has the record. One that was added later does not.
pub async fn has_founding_record(database: &Database) -> Result<bool, StoreError> {
    let row = database.transact(Access::Read, async |transaction| rule_row(transaction, ROW).await);
    Ok(row.await?.is_some())
}
