//! Storage key rotation in one database.
//!
//! The row of `tim_storage_key` holds three generations of the key ring, which rise in this order; without the row all are 1.
//!
//! | column | meaning |
//! |---|---|
//! | `required` | A node without this key cannot pass a fence. |
//! | `active` | Every write uses this key. |
//! | `completed` | No row has an older key. |
//!
//! Transactions read the first two together with their fences. Before the next one rises, each fence is taken exclusively, so
//! that no transaction that saw the earlier value is still running.

mod reencrypt;
mod writes;

use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use sea_orm::{DbErr, QueryResult};

use crate::dsn::Engine;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::{BadStorageKeys, KeyTag, StorageKey};
use crate::read;
use crate::store::{Database, Store};
use crate::transaction::{Transaction, summary};

const TABLE: &str = "tim_storage_key";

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

/// The result of [`Database::rotate`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RotationStep {
    /// A key became required or active.
    Switched,
    /// One batch was scanned.
    Reencrypted {
        /// The table.
        table: &'static str,
        /// Rows that had an older key.
        rows: u64,
    },
    /// A repartition is copying from or to the database.
    Paused,
    /// Every row has the active key.
    Done,
}

impl Store {
    /// Adopts the keys that were appended to the ring. Returns the tag of the newest.
    ///
    /// # Errors
    /// The ring is invalid, or does not begin with the keys already loaded. Nothing was changed.
    pub fn extend_keys(&self, ring: &[StorageKey]) -> Result<KeyTag, BadStorageKeys> {
        self.shared.keys.seal.extend(ring)
    }

    /// Returns the number of loaded keys.
    #[must_use]
    pub fn key_count(&self) -> u32 {
        self.shared.keys.seal.count()
    }
}

impl Database {
    /// Returns the state as of the last [`Self::prepare`], [`Self::probe`] or [`Self::rotate`].
    #[must_use]
    pub fn key_state(&self) -> Option<KeyState> {
        *self
            .inner
            .key_state
            .read()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes one step towards `generation`, or towards a higher one that the database already requires. Several nodes may
    /// call it at once, and it can be cancelled at any point.
    ///
    /// # Errors
    /// [`StoreError::StorageKeyMissing`], or any of the database. Progress is kept.
    pub async fn rotate(&self, generation: u32) -> Result<RotationStep, StoreError> {
        let state = self.refresh_key_state().await?;
        if state.required < generation {
            self.require_key(generation).await?;
        } else if state.active < state.required {
            self.await_transactions().await?;
            self.activate_key(state.required).await?;
        } else if state.completed < state.active {
            return Box::pin(self.reencrypt_batch(state.active)).await;
        } else {
            return Ok(RotationStep::Done);
        }
        Ok(RotationStep::Switched)
    }

    pub(crate) async fn refresh_key_state(&self) -> Result<KeyState, StoreError> {
        self.transact(Access::Read, &|transaction| {
            Box::pin(async move {
                let state = transaction.check_key_state().await?;
                Ok((transaction, state))
            })
        })
        .await
    }

    async fn require_key(&self, generation: u32) -> Result<(), StoreError> {
        let tag = self.keys().seal.tag(generation);
        let tag = tag.ok_or_else(|| self.missing_key(generation))?.0 as i64;
        let conflict = match self.engine() {
            Engine::MySql => "ON DUPLICATE KEY UPDATE id = id",
            Engine::Sqlite | Engine::Postgres => "ON CONFLICT DO NOTHING",
        };
        let insert = &format!(
            "INSERT INTO tim_storage_key (id, required, active, completed, table_code, last_slot, last_key) \
             VALUES (1, 0, 1, 1, 0, 0, ?) {conflict}"
        );
        self.transact(Access::Write, &move |transaction| {
            Box::pin(async move {
                let values = vec![Vec::<u8>::new().into()];
                transaction.run(summary("INSERT", TABLE), insert, values).await?;
                // A tag begins with its generation, which therefore only rises.
                let text = "UPDATE tim_storage_key SET required = ? WHERE id = 1 AND required < ?";
                let values = vec![tag.into(), (i64::from(generation) << 32).into()];
                transaction.run(summary("UPDATE", TABLE), text, values).await?;
                Ok((transaction, ()))
            })
        })
        .await
    }

    async fn activate_key(&self, generation: u32) -> Result<(), StoreError> {
        self.transact(Access::Write, &move |transaction| {
            Box::pin(async move {
                let text =
                    "UPDATE tim_storage_key SET active = ?, table_code = 0 WHERE id = 1 AND active < ?";
                let values = vec![i64::from(generation).into(); 2];
                transaction.run(summary("UPDATE", TABLE), text, values).await?;
                Ok((transaction, ()))
            })
        })
        .await
    }

    /// Returns once every transaction that holds a fence now has ended.
    async fn await_transactions(&self) -> Result<(), StoreError> {
        for fence in self.fences().await? {
            let from = fence.from;
            self.transact(Access::Write, &move |mut transaction| {
                Box::pin(async move {
                    transaction.limit_raise().await?;
                    transaction.raise(from).await?;
                    Ok((transaction, ()))
                })
            })
            .await?;
        }
        Ok(())
    }

    /// Checks the columns of [`FENCE_COLUMNS`], which begin at `column`. Returns the required and the active generation.
    pub(crate) fn adopt_key(&self, row: &QueryResult, column: usize) -> Result<(u32, u32), StoreError> {
        let number = |column| row.try_get_by_index::<Option<i64>>(column);
        let error = |error: DbErr| self.error(error);
        let (required, active) = (number(column).map_err(error)?, number(column + 1).map_err(error)?);
        let required = required.map(|tag| KeyTag(tag as u64));
        if let Some(tag) = required.filter(|tag| self.keys().seal.tag(tag.generation()) != Some(*tag)) {
            return Err(self.missing_key(tag.generation()));
        }
        let active = active.map_or(1, |active| active as u32);
        self.inner.active_key.store(active, Ordering::Relaxed);
        self.inner.shared.ticket_key.fetch_max(active, Ordering::Relaxed);
        Ok((required.map_or(1, KeyTag::generation), active))
    }

    fn missing_key(&self, generation: u32) -> StoreError {
        StoreError::StorageKeyMissing {
            database: self.name().clone(),
            generation,
        }
    }
}

impl Transaction {
    /// Fails unless a value with an unknown key is really corrupt. Scans take no fence, and may discard corrupt rows.
    /// `keys_before` is the size of the ring when the transaction began.
    pub(crate) async fn rule_out_missing_key(&self, keys_before: u32) -> Result<(), StoreError> {
        if self.check_key_state().await?.required > keys_before {
            return Err(StoreError::Contention {
                database: self.database.name().clone(),
                attempts: 1,
            });
        }
        Ok(())
    }

    /// Reads and adopts the state. Fails if this node lacks the required key.
    pub(crate) async fn check_key_state(&self) -> Result<KeyState, StoreError> {
        let database = &self.database;
        let text = "SELECT required, active, completed FROM tim_storage_key WHERE id = 1";
        let rows = self.rows(summary("SELECT", TABLE), text, Vec::new()).await?;
        let mut state = KeyState::INITIAL;
        if let Some(row) = rows.first() {
            (state.required, state.active) = database.adopt_key(row, 0)?;
            state.completed = read::number(row, 2).map_err(|error| database.error(error))? as u32;
        }
        let known = database.inner.key_state.write();
        *known.unwrap_or_else(PoisonError::into_inner) = Some(state);
        Ok(state)
    }
}
