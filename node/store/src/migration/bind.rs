//! The binding of a database: one row with the cluster ID, the database's name and a check value of the storage key.

use tim_core::feature::upgrade::StoredLevel;

use super::{RESTORE_MARKER, SCHEMA_VERSION};
use crate::error::StoreError;
use crate::level;
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// The lowest schema version that a node must support to use the current schema.
const SCHEMA_MINIMUM: i64 = 1;

impl Database {
    pub(crate) fn damaged(&self, table: &'static str) -> StoreError {
        StoreError::DamagedRow {
            database: self.name().clone(),
            table,
            reason: "a row is missing or not readable",
        }
    }
}

impl Transaction {
    /// Returns whether the database is bound to this cluster, and adopts its feature level.
    pub(crate) async fn check_binding(&self) -> Result<bool, StoreError> {
        let text = "SELECT cluster, name, key_check, schema_minimum FROM tim_binding WHERE id = 1";
        let rows = self
            .rows(summary("SELECT", "tim_binding"), text, Vec::new())
            .await?;
        let Some(row) = rows.first() else {
            return Ok(false);
        };
        self.adopt_binding(self.database.decode(row)?).map(|()| true)
    }

    /// [`Self::check_binding`] for its columns.
    pub(crate) fn adopt_binding(&self, columns: (String, String, Vec<u8>, i64)) -> Result<(), StoreError> {
        let (bound_to, name, key_check, schema_minimum) = columns;
        let database = self.database.name().clone();
        let cluster = &self.database.inner.shared.cluster;
        if bound_to != *cluster {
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
        if key_check != self.database.keys().check_value() {
            return Err(StoreError::WrongStorageKey { database });
        }
        let (stored, needed) = level::decode(schema_minimum);
        if needed > SCHEMA_VERSION {
            return Err(StoreError::SchemaTooNew {
                database,
                needed,
                known: SCHEMA_VERSION,
            });
        }
        self.database.observe_level(stored)
    }

    /// Binds the database to this cluster, unless it is bound already.
    pub(super) async fn bind(&self) -> Result<(), StoreError> {
        if self.check_binding().await? {
            return Ok(());
        }
        let text =
            "INSERT INTO tim_binding (id, cluster, name, key_check, schema_minimum) VALUES (1, ?, ?, ?, ?)";
        let stored = StoredLevel::at(self.database.features().level());
        let values = vec![
            self.database.inner.shared.cluster.as_str().into(),
            self.database.name().as_str().into(),
            self.database.keys().check_value().to_vec().into(),
            (level::encode(stored) + SCHEMA_MINIMUM).into(),
        ];
        self.run(summary("INSERT", "tim_binding"), text, values).await?;
        self.skip_retired_keys().await?;
        self.database.observe_level(stored)
    }
}
