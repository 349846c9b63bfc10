//! Records the settings that protect the data: one empty row of `tim_account_rule` for the number of each, from 2.

use std::collections::BTreeSet;

use crate::error::StoreError;
use crate::fence::Access;
use crate::store::{Database, Protections, Store};
use crate::transaction::{Transaction, summary};

const TABLE: &str = "tim_account_rule";

impl Store {
    /// Makes [`Database::prepare`] check and update the record. Only the first call has an effect.
    pub fn protect(&self, protections: Protections) {
        self.shared.protections.get_or_init(|| protections);
    }

    /// Lists the settings of a backup's record that the configuration omits, if there are any.
    #[must_use]
    pub fn omitted_protections(&self, recorded: &BTreeSet<u16>) -> Option<String> {
        self.shared.protections.get()?(recorded).err()
    }
}

impl Database {
    /// Replaces the record by that of the configuration.
    ///
    /// # Errors
    /// [`StoreError::ProtectionOmitted`], which needs action.
    #[tim_macros::boxed]
    pub async fn keep_protections(&self) -> Result<(), StoreError> {
        let Some(protections) = self.inner.shared.protections.get() else {
            return Ok(());
        };
        let read = self.transact(Access::Read, async |transaction| transaction.protections().await);
        let recorded = &read.await?;
        let wanted = &protections(recorded).map_err(|omitted| StoreError::ProtectionOmitted {
            database: self.name().clone(),
            omitted,
        })?;
        if wanted == recorded {
            return Ok(());
        }
        // Only the difference is written, so a row that another node has added meanwhile stays.
        self.transact(Access::Write, async |transaction| {
            for number in wanted - recorded {
                transaction.write_rule_row(number.cast_signed(), &[]).await?;
            }
            for number in recorded - wanted {
                let (text, values) = (
                    "DELETE FROM tim_account_rule WHERE id = ?",
                    vec![number.cast_signed().into()],
                );
                transaction.run(summary("DELETE", TABLE), text, values).await?;
            }
            Ok(())
        })
        .await
    }
}

impl Transaction {
    pub(crate) async fn protections(&self) -> Result<BTreeSet<u16>, StoreError> {
        let text = "SELECT id FROM tim_account_rule WHERE id > 1";
        let ids = self.query(summary("SELECT", TABLE), text, Vec::new()).await?;
        Ok(ids.into_iter().map(i16::cast_unsigned).collect())
    }
}
