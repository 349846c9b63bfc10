//! The storage key generations of a database, which every transaction checks together with its fences.

mod writes;

use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::KeyTag;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};

pub(crate) use writes::{convert_sealed, key_of};

pub(crate) const TABLE: &str = "tim_storage_key";

/// Appended to the columns of the fence query. Unlike a join, subqueries do not lock the row on MySQL.
pub(crate) const FENCE_COLUMNS: &str =
    "(SELECT required FROM tim_storage_key WHERE id = 1), (SELECT active FROM tim_storage_key WHERE id = 1)";

/// The key generations of a database. The first key of the ring is generation 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyState {
    /// Nodes need this key to use the database.
    pub required: u32,
    /// Writes use this key.
    pub active: u32,
    /// No row has an older key.
    pub completed: u32,
}

impl KeyState {
    const INITIAL: Self = Self {
        required: 1,
        active: 1,
        completed: 1,
    };
}

impl Database {
    /// Checks the values of [`FENCE_COLUMNS`]. Returns the required and the active generation.
    pub(crate) fn adopt_key(
        &self,
        required: Option<i64>,
        active: Option<i64>,
    ) -> Result<(u32, u32), StoreError> {
        let required = required.map(|tag| KeyTag(tag as u64));
        if let Some(tag) = required.filter(|tag| self.keys().seal.tag(tag.generation()) != Some(*tag)) {
            return Err(self.missing_key(tag.generation()));
        }
        let active = active.map_or(1, |active| active as u32);
        self.inner.active_key.store(active, Ordering::Relaxed);
        self.inner.shared.ticket_key.fetch_max(active, Ordering::Relaxed);
        Ok((required.map_or(1, KeyTag::generation), active))
    }

    pub(crate) fn missing_key(&self, generation: u32) -> StoreError {
        let database = self.name().clone();
        if generation <= self.keys().seal.retired {
            StoreError::StorageKeyRetired { database, generation }
        } else {
            StoreError::StorageKeyMissing { database, generation }
        }
    }

    pub(crate) async fn refresh_key_state(&self) -> Result<KeyState, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.check_key_state().await
        })
        .await
    }
}

impl Transaction {
    /// Fails unless a value with an unknown key is really corrupt. Scans take no fence, and may discard
    /// corrupt rows. `keys_before` is the size of the ring when the transaction began.
    #[tim_macros::boxed]
    pub(crate) async fn rule_out_missing_key(&self, keys_before: u32) -> Result<(), StoreError> {
        if self.check_key_state().await?.required > keys_before {
            return Err(StoreError::Contention {
                database: self.database.name().clone(),
                attempts: 1,
            });
        }
        Ok(())
    }

    /// Starts a new database with the oldest key that is not retired.
    pub(crate) async fn skip_retired_keys(&self) -> Result<(), StoreError> {
        let keys = &self.database.keys().seal;
        let Some(tag) = keys.tag(keys.retired + 1).filter(|_| keys.retired > 0) else {
            return Ok(());
        };
        let text = "INSERT INTO tim_storage_key (id, required, active, completed, table_code, last_slot, last_key) \
                    VALUES (1, ?, ?, ?, 0, 0, ?)";
        let generation = i64::from(tag.generation());
        let values = params![tag.0.cast_signed(), generation, generation, Vec::<u8>::new()];
        self.run(summary("INSERT", TABLE), text, values).await.map(drop)
    }

    /// Reads and adopts the state. Fails if this node lacks the required key, or has retired one that rows
    /// may still have.
    pub(crate) async fn check_key_state(&self) -> Result<KeyState, StoreError> {
        let text = "SELECT required, active, completed FROM tim_storage_key WHERE id = 1";
        self.adopt_key_state(self.first(summary("SELECT", TABLE), text, Vec::new()).await?)
    }

    /// [`Self::check_key_state`] for its three columns.
    pub(crate) fn adopt_key_state(&self, row: Option<(i64, i64, u64)>) -> Result<KeyState, StoreError> {
        let database = &self.database;
        let mut state = KeyState::INITIAL;
        if let Some((required, active, completed)) = row {
            (state.required, state.active) = database.adopt_key(Some(required), Some(active))?;
            state.completed = completed as u32;
        }
        if state.completed <= database.keys().seal.retired {
            return Err(database.missing_key(state.completed));
        }
        let known = database.inner.key_state.write();
        *known.unwrap_or_else(PoisonError::into_inner) = Some(state);
        Ok(state)
    }
}
