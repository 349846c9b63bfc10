//! Records that a cluster was founded empty at [`RECORDED_FROM`] or above, as an empty row of
//! `tim_account_rule`. Such a cluster has no users who rely on the rules of an older release.
//!
//! A backup carries the row in its manifest. Released nodes do not read it.

use tim_core::feature::FeatureLevel;

use super::account_rule::{rule_row, write_rule_row};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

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
    database
        .transact(Access::Read, async |transaction| {
            has_founding_record_in(transaction).await
        })
        .await
}

pub(crate) async fn has_founding_record_in(transaction: &Transaction) -> Result<bool, StoreError> {
    Ok(rule_row(transaction, ROW).await?.is_some())
}

/// Gives a restored database the record if its backup has it, and removes that of an earlier attempt if not.
pub(crate) async fn restore_founding_record(
    transaction: &Transaction,
    is_recorded: bool,
) -> Result<(), StoreError> {
    if is_recorded {
        return write_rule_row(transaction, ROW, &[]).await;
    }
    if has_founding_record_in(transaction).await? {
        let text = "DELETE FROM tim_account_rule WHERE id = ?";
        transaction
            .run(summary("DELETE", "tim_account_rule"), text, params![ROW])
            .await?;
    }
    Ok(())
}
