//! Storage key rotation in one database.
//!
//! The row of `tim_storage_key` holds three generations of the key ring, which rise in this order; without
//! the row all are 1.
//!
//! | column | meaning |
//! |---|---|
//! | `required` | A node without this key cannot pass a fence. |
//! | `active` | Every write uses this key. |
//! | `completed` | No row has an older key. |
//!
//! Transactions read the first two together with their fences. Before the next one rises, each fence is taken
//! exclusively, so that no transaction that saw the earlier value is still running.

mod progress;
mod reencrypt;

use std::sync::PoisonError;

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::key_state::TABLE;
use crate::sql::keys::{BadStorageKeys, KeyTag, StorageKey};
use crate::sql::param::params;
use crate::sql::store::{Database, Store};
use crate::sql::transaction::summary;
use reencrypt::reencrypt_batch;

pub use crate::sql::key_state::KeyState;

/// The result of [`rotate`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RotationStep {
    /// A key became required or active.
    Switched,
    /// One batch was scanned.
    Reencrypted {
        table: &'static str,
        /// Rows that had an older key.
        rows: u64,
    },
    /// A repartition is copying from or to the database.
    Paused,
    /// Every row has the active key.
    Done,
}

/// Adopts the keys that were appended to the ring. Returns the tag of the newest.
///
/// # Errors
/// The ring is invalid, or does not begin with the keys already loaded. Nothing was changed.
pub fn extend_keys(store: &Store, ring: &[StorageKey]) -> Result<KeyTag, BadStorageKeys> {
    store.shared.keys.seal.extend(ring)
}

/// Returns the number of loaded keys.
#[must_use]
pub fn key_count(store: &Store) -> u32 {
    store.shared.keys.seal.count()
}

/// Returns the state as of the last [`crate::migration::prepare`], [`crate::probe::run`] or [`rotate`].
#[must_use]
pub fn key_state(database: &Database) -> Option<KeyState> {
    *database
        .inner
        .key_state
        .read()
        .unwrap_or_else(PoisonError::into_inner)
}

/// Takes one step towards `generation`, or towards a higher one that the database already requires. Several
/// nodes may call it at once, and it can be cancelled at any point. Progress is kept after an error.
///
/// # Errors
/// [`StoreError::StorageKeyMissing`] if this node lacks the key.
pub async fn rotate(database: &Database, generation: u32) -> Result<RotationStep, StoreError> {
    let state = database.refresh_key_state().await?;
    if state.required < generation {
        require_key(database, generation).await?;
    } else if state.active < state.required {
        await_transactions(database).await?;
        activate_key(database, state.required).await?;
    } else if state.completed < state.active {
        return Box::pin(reencrypt_batch(database, state.active)).await;
    } else {
        return Ok(RotationStep::Done);
    }
    Ok(RotationStep::Switched)
}

async fn require_key(database: &Database, generation: u32) -> Result<(), StoreError> {
    let tag = database.keys().seal.tag(generation);
    let tag = tag.ok_or_else(|| database.missing_key(generation))?.0 as i64;
    let conflict = match database.engine() {
        Engine::MySql => "ON DUPLICATE KEY UPDATE id = id",
        Engine::Sqlite | Engine::Postgres => "ON CONFLICT DO NOTHING",
    };
    let insert = &format!(
        "INSERT INTO tim_storage_key (id, required, active, completed, table_code, last_slot, last_key) \
         VALUES (1, 0, 1, 1, 0, 0, ?) {conflict}"
    );
    database
        .transact(Access::Write, async |transaction| {
            let values = params![Vec::<u8>::new()];
            transaction.run(summary("INSERT", TABLE), insert, values).await?;
            // A tag begins with its generation, which therefore only rises.
            let text = "UPDATE tim_storage_key SET required = ? WHERE id = 1 AND required < ?";
            let values = params![tag, i64::from(generation) << 32];
            transaction.run(summary("UPDATE", TABLE), text, values).await?;
            Ok(())
        })
        .await
}

async fn activate_key(database: &Database, generation: u32) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let text = "UPDATE tim_storage_key SET active = ?, table_code = 0 WHERE id = 1 AND active < ?";
            let values = vec![i64::from(generation).into(); 2];
            transaction.run(summary("UPDATE", TABLE), text, values).await?;
            Ok(())
        })
        .await
}

/// Returns once every transaction that holds a fence now has ended.
async fn await_transactions(database: &Database) -> Result<(), StoreError> {
    for fence in database.fences().await? {
        let from = fence.from;
        database
            .transact(Access::Write, async |transaction| {
                transaction.limit_raise().await?;
                transaction.raise(from).await?;
                Ok(())
            })
            .await?;
    }
    Ok(())
}
