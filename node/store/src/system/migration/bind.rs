//! The binding of a database: one row with the cluster ID, the database's name and a check value of the
//! storage key.

use tim_core::feature::upgrade::StoredLevel;

use super::level_column::{self, observe_level};
use super::{REFILL_MARKER, RESTORE_MARKER, SCHEMA_VERSION, empty};
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::transaction::{Transaction, summary};

/// The lowest schema version that a node must support to use the current schema.
const SCHEMA_MINIMUM: i64 = 1;

/// Returns whether the database is bound to this cluster, and adopts its feature level.
pub(crate) async fn check_binding(transaction: &Transaction) -> Result<bool, StoreError> {
    let text = "SELECT cluster, name, key_check, schema_minimum FROM tim_binding WHERE id = 1";
    let rows = transaction
        .rows(summary("SELECT", "tim_binding"), text, Vec::new())
        .await?;
    let Some(row) = rows.first() else {
        return Ok(false);
    };
    adopt_binding(transaction, transaction.database.decode(row)?).map(|()| true)
}

/// [`check_binding`] for its columns.
pub(crate) fn adopt_binding(
    transaction: &Transaction,
    columns: (String, String, Vec<u8>, i64),
) -> Result<(), StoreError> {
    let (bound_to, name, key_check, schema_minimum) = columns;
    let database = transaction.database.name().clone();
    let cluster = &transaction.database.inner.shared.cluster;
    if bound_to != *cluster {
        if bound_to.starts_with(REFILL_MARKER) {
            return Err(empty(
                &transaction.database,
                "is lost, and its refill is running or was interrupted",
            ));
        }
        if bound_to.starts_with(RESTORE_MARKER) {
            return Err(StoreError::RestoreUnfinished { database });
        }
        return Err(StoreError::ForeignCluster {
            database,
            bound_to,
            cluster: cluster.clone(),
        });
    }
    let bound_to = name;
    if bound_to != database.as_str() {
        return Err(StoreError::ForeignName { database, bound_to });
    }
    if key_check != transaction.database.keys().check_value() {
        return Err(StoreError::WrongStorageKey { database });
    }
    let (stored, needed) = level_column::decode_level(schema_minimum);
    if needed > SCHEMA_VERSION {
        return Err(StoreError::SchemaTooNew {
            database,
            needed,
            known: SCHEMA_VERSION,
        });
    }
    observe_level(&transaction.database, stored)
}

/// Binds the database to this cluster, unless it is bound already.
pub(super) async fn bind(transaction: &Transaction) -> Result<(), StoreError> {
    let database = &transaction.database;
    if check_binding(transaction).await? {
        return Ok(());
    }
    let text =
        "INSERT INTO tim_binding (id, cluster, name, key_check, schema_minimum) VALUES (1, ?, ?, ?, ?)";
    let stored = StoredLevel::at(database.features().level());
    let values = params![
        database.inner.shared.cluster.as_str(),
        database.name().as_str(),
        database.keys().check_value(),
        level_column::encode_level(stored) + SCHEMA_MINIMUM
    ];
    transaction
        .run(summary("INSERT", "tim_binding"), text, values)
        .await?;
    transaction.skip_retired_keys().await?;
    observe_level(database, stored)
}
