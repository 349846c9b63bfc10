//! The record that binds a cluster's databases to a data centre. Every database holds a copy; its contents
//! are opaque here.

use super::account_rule::has_ids;
use super::bind::check_binding;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::param;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::{Transaction, summary};

const TABLE: &str = "tim_data_center";

/// Returns a value that is equal for equal storage keys, and reveals nothing else about the key.
#[must_use]
pub fn storage_key_check(store: &Store) -> &[u8] {
    store.shared.keys.check_value()
}

/// See [`crate::StorageKeys::login_names`].
#[must_use]
pub fn login_names_key(store: &Store) -> [u8; 16] {
    store.shared.keys.login_names()
}

/// Returns this database's copy of the record, and adopts the feature level at which it was written.
pub async fn data_center_record(database: &Database) -> Result<Option<Vec<u8>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let record = data_center_record_in(transaction).await?;
            if record.is_some() {
                check_binding(transaction).await?;
            }
            Ok(record)
        })
        .await
}

/// Writes `wanted` if the copy still is `expected`. Read it again to learn the outcome. Safe to repeat.
pub async fn swap_data_center_record(
    database: &Database,
    expected: Option<&[u8]>,
    wanted: &[u8],
) -> Result<(), StoreError> {
    let (operation, text) = match (expected, database.engine()) {
        (Some(_), _) => (
            "UPDATE",
            "UPDATE tim_data_center SET record = ? WHERE id = 1 AND record = ?",
        ),
        (None, Engine::MySql) => (
            "INSERT",
            "INSERT INTO tim_data_center (id, record) VALUES (1, ?) ON DUPLICATE KEY UPDATE id = id",
        ),
        (None, Engine::Sqlite | Engine::Postgres) => (
            "INSERT",
            "INSERT INTO tim_data_center (id, record) VALUES (1, ?) ON CONFLICT DO NOTHING",
        ),
    };
    database
        .transact(Access::Write, async |transaction| {
            let values = std::iter::once(wanted).chain(expected);
            let values = values.map(param).collect();
            transaction.run(summary(operation, TABLE), text, values).await?;
            Ok(())
        })
        .await
}

/// Returns whether the database holds any account or conversation.
pub async fn holds_data(database: &Database) -> Result<bool, StoreError> {
    database
        .transact(Access::Read, async |transaction| has_ids(transaction).await)
        .await
}

pub(crate) async fn data_center_record_in(transaction: &Transaction) -> Result<Option<Vec<u8>>, StoreError> {
    let text = "SELECT record FROM tim_data_center WHERE id = 1";
    transaction
        .first(summary("SELECT", TABLE), text, Vec::new())
        .await
}
