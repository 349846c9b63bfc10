//! Records the rule that derives account IDs from names. Under another rule, users would not find their
//! accounts, and a name that is taken could be registered again.
//!
//! The rule is row 1 of `tim_account_rule`. Released nodes read no other, so the table also holds the other
//! recorded settings.

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

/// Tables whose rows can be found only under the current rule.
const WITH_IDS: [&str; 2] = ["tim_account", "tim_conversation"];

/// Records the cluster's rule.
///
/// # Errors
/// [`StoreError::OtherAccountIds`] if the stored IDs derive from another rule. That needs action.
pub(super) async fn keep_account_rule(database: &Database, rule: &RowKey) -> Result<(), StoreError> {
    let noted = database.transact(Access::Read, async |transaction| account_rule(transaction).await);
    if noted.await?.is_some_and(|noted| noted == *rule) {
        return Ok(());
    }
    database
        .transact(Access::Write, async |transaction| {
            let noted = account_rule(transaction).await?;
            let is_another = noted.is_some_and(|noted| noted != *rule);
            if is_another && has_ids(transaction).await? {
                return Err(StoreError::OtherAccountIds {
                    database: database.name().clone(),
                });
            }
            write_rule_row(transaction, 1, rule).await
        })
        .await
}

pub(crate) async fn account_rule(transaction: &Transaction) -> Result<Option<Vec<u8>>, StoreError> {
    rule_row(transaction, 1).await
}

pub(crate) async fn rule_row(transaction: &Transaction, id: i16) -> Result<Option<Vec<u8>>, StoreError> {
    let text = "SELECT rule FROM tim_account_rule WHERE id = ?";
    transaction
        .first(summary("SELECT", "tim_account_rule"), text, params![id])
        .await
}

pub(super) async fn has_ids(transaction: &Transaction) -> Result<bool, StoreError> {
    for table in WITH_IDS {
        let text = format!("SELECT slot FROM {table} LIMIT 1");
        if !transaction
            .rows(summary("SELECT", table), &text, Vec::new())
            .await?
            .is_empty()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(crate) async fn write_rule_row(
    transaction: &Transaction,
    id: i16,
    rule: &[u8],
) -> Result<(), StoreError> {
    let text = match transaction.engine() {
        Engine::MySql => "REPLACE INTO tim_account_rule (id, rule) VALUES (?, ?)",
        Engine::Sqlite | Engine::Postgres => {
            "INSERT INTO tim_account_rule (id, rule) VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET rule = excluded.rule"
        }
    };
    transaction
        .run(summary("INSERT", "tim_account_rule"), text, params![id, rule])
        .await?;
    Ok(())
}
