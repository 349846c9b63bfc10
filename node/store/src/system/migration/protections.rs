//! Records the settings that protect the data: one empty row of `tim_account_rule` for the number of each,
//! from 2.

use std::collections::BTreeSet;

use super::account_rule::write_rule_row;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::{Database, Protections, Store};
use crate::sql::transaction::{Transaction, summary};

const TABLE: &str = "tim_account_rule";
/// Leaves out the rows of the recorded time and of the account rule.
const IS_PROTECTION: &str = "id > 1";

/// Makes [`crate::migration::prepare`] check and update the record. Only the first call has an effect.
pub fn protect(store: &Store, protections: Protections) {
    store.shared.protections.get_or_init(|| protections);
}

/// Lists the settings of a backup's record that the configuration omits, if there are any.
#[must_use]
pub fn omitted_protections(store: &Store, recorded: &BTreeSet<u16>) -> Option<String> {
    store.shared.protections.get()?(recorded).err()
}

/// Replaces the record by that of the configuration.
///
/// # Errors
/// [`StoreError::ProtectionOmitted`], which needs action.
#[tim_macros::boxed]
pub async fn keep_protections(database: &Database) -> Result<(), StoreError> {
    let Some(protections) = database.inner.shared.protections.get() else {
        return Ok(());
    };
    let read = database.transact(Access::Read, async |transaction| {
        recorded_protections(transaction).await
    });
    let recorded = &read.await?;
    let wanted = &protections(recorded).map_err(|omitted| StoreError::ProtectionOmitted {
        database: database.name().clone(),
        omitted,
    })?;
    if wanted == recorded {
        return Ok(());
    }
    // Only the difference is written, so a row that another node has added meanwhile stays.
    database
        .transact(Access::Write, async |transaction| {
            for number in wanted - recorded {
                write_rule_row(transaction, number.cast_signed(), &[]).await?;
            }
            for number in recorded - wanted {
                let text = "DELETE FROM tim_account_rule WHERE id = ?";
                let values = params![number.cast_signed()];
                transaction.run(summary("DELETE", TABLE), text, values).await?;
            }
            Ok(())
        })
        .await
}

pub(crate) async fn recorded_protections(transaction: &Transaction) -> Result<BTreeSet<u16>, StoreError> {
    let text = &format!("SELECT id FROM {TABLE} WHERE {IS_PROTECTION}");
    let ids = transaction
        .query(summary("SELECT", TABLE), text, Vec::new())
        .await?;
    Ok(ids.into_iter().map(i16::cast_unsigned).collect())
}
