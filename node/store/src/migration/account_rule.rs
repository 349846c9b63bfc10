//! Records the rule that derives account IDs from names. Under another rule, users would not find their accounts, and a
//! name that is taken could be registered again.
//!
//! The rule is row 1 of `tim_account_rule`. Released nodes read no other, so the table also holds the other recorded settings.

use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// Tables whose rows can be found only under the current rule.
const WITH_IDS: [&str; 2] = ["tim_account", "tim_conversation"];

impl Database {
    /// Records the cluster's rule.
    ///
    /// # Errors
    /// [`StoreError::OtherAccountIds`] if the stored IDs derive from another rule. That needs action.
    pub(super) async fn keep_account_rule(&self, rule: &RowKey) -> Result<(), StoreError> {
        let noted = self.transact(Access::Read, async |transaction| transaction.account_rule().await);
        if noted.await?.is_some_and(|noted| noted == *rule) {
            return Ok(());
        }
        self.transact(Access::Write, async |transaction| {
            let noted = transaction.account_rule().await?;
            let is_another = noted.is_some_and(|noted| noted != *rule);
            if is_another && transaction.has_ids().await? {
                return Err(StoreError::OtherAccountIds {
                    database: self.name().clone(),
                });
            }
            transaction.write_rule_row(1, rule).await
        })
        .await
    }
}

impl Transaction {
    pub(crate) async fn account_rule(&self) -> Result<Option<Vec<u8>>, StoreError> {
        self.rule_row(1).await
    }

    pub(crate) async fn rule_row(&self, id: i16) -> Result<Option<Vec<u8>>, StoreError> {
        let text = "SELECT rule FROM tim_account_rule WHERE id = ?";
        self.first(summary("SELECT", "tim_account_rule"), text, vec![id.into()])
            .await
    }

    pub(super) async fn has_ids(&self) -> Result<bool, StoreError> {
        for table in WITH_IDS {
            let text = format!("SELECT slot FROM {table} LIMIT 1");
            if !self
                .rows(summary("SELECT", table), &text, Vec::new())
                .await?
                .is_empty()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) async fn write_rule_row(&self, id: i16, rule: &[u8]) -> Result<(), StoreError> {
        let text = match self.engine() {
            Engine::MySql => "REPLACE INTO tim_account_rule (id, rule) VALUES (?, ?)",
            Engine::Sqlite | Engine::Postgres => {
                "INSERT INTO tim_account_rule (id, rule) VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET rule = excluded.rule"
            }
        };
        self.run(
            summary("INSERT", "tim_account_rule"),
            text,
            vec![id.into(), rule.to_vec().into()],
        )
        .await?;
        Ok(())
    }
}
