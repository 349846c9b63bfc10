//! An account's end-to-end encryption keys: one row in its partition. Writers lock the account's row first.
//!
//! An empty record, which no client can store, marks removed keys. Only replication reads it.
//! The history of the keys follows the vault in its column, and its length is the last field of `sealed`.

use bytes::Bytes;
use tim_core::account_keys::{AccountKeys, KeyGeneration, KeyHistory, KeysUpdate, KeysVersion};
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use super::record::owe;
use crate::sql::admit::Admitted;
use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, ACCOUNT_KEYS};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;
use crate::system::job::{KeyCursor, Scanned};
use crate::tables::account_row;

/// The most accounts that [`pending_rekeys`] returns.
const PENDING_MAX: u32 = 1_000;

/// The result of [`put_keys`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PutKeys {
    /// The requested keys are durable.
    Stored {
        version: KeysVersion,
        /// Whether the account's encrypted conversations still need new key epochs.
        rekey_pending: bool,
    },
    /// The keys have changed since the token was issued. Nothing was written.
    StaleToken,
    /// The account does not exist. Nothing was written.
    NoAccount,
}

struct KeysRow {
    keys: AccountKeys,
    rekey_pending: bool,
    version: i64,
}

fn place<'a>(column: &'static str, keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT_KEYS,
        column,
        keys,
    }
}

/// Returns an account's keys.
pub async fn keys(
    database: &Database,
    epoch: Epoch,
    id: &AccountId,
) -> Result<Option<AccountKeys>, StoreError> {
    database
        .read(async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Read).await?;
            let keys = keys_in(transaction, id).await?;
            Ok(keys.filter(|keys| !keys.record.is_empty()))
        })
        .await
}

/// Returns the key record of each account in one query, without reading the vaults.
pub async fn key_records(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Option<Bytes>>>, StoreError> {
    let wanted = &database.wanted_accounts(accounts);
    database
        .read(async |transaction| {
            let (rows, mut found) = transaction
                .admit_rows(wanted, &ACCOUNT_KEYS, "t.record", "")
                .await?;
            for (index, record) in rows {
                let record = key_bytes(database, "record", &wanted[index].keys[0], record)?;
                found[index] = Ok(Some(record).filter(|record| !record.is_empty()));
            }
            Ok(found)
        })
        .await
}

/// Replaces an account's keys if they still match the update's token. Safe to repeat.
pub async fn put_keys(
    database: &Database,
    epoch: Epoch,
    id: &AccountId,
    update: &KeysUpdate,
) -> Result<PutKeys, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            put_keys_in(transaction, id, update).await
        })
        .await
}

/// Stores a foreign address's key record without a vault. Only [`key_records`] returns it. It never replaces
/// keys with a vault. Safe to repeat.
pub async fn cache_key_record(
    database: &Database,
    epoch: Epoch,
    id: &AccountId,
    record: &Bytes,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            let lock = transaction.row_lock();
            let exists = account_row::find(transaction, id, lock).await?.is_some();
            let before = keys_row(transaction, id, lock).await?;
            if exists
                && before
                    .as_ref()
                    .is_none_or(|row| row.keys.version == KeysVersion::CACHED)
            {
                let keys = AccountKeys {
                    version: KeysVersion::CACHED,
                    record: record.clone(),
                    vault: Bytes::new(),
                    history: KeyHistory::default(),
                };
                let version = before.map_or(1, |row| row.version + 1);
                write_keys(transaction, id, &keys, false, version).await?;
            }
            Ok(())
        })
        .await
}

/// Returns the next 1,000 accounts whose encrypted conversations still need new key epochs.
pub async fn pending_rekeys(
    database: &Database,
    after: Option<KeyCursor>,
) -> Result<Vec<Scanned<(AccountId, KeyGeneration)>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            let (slot, key) = KeyCursor::bounds(after);
            let mut values = params![slot, slot, key];
            let served = transaction.and_served(&mut values).await?;
            let text = format!(
                "SELECT slot, account, sealed FROM tim_account_keys WHERE pending = 1 AND slot >= ? \
                 AND (slot > ? OR account > ?){served} ORDER BY pending, slot, account LIMIT {PENDING_MAX}"
            );
            let mut pending = Vec::new();
            for (slot, key, sealed) in transaction.query(ACCOUNT_KEYS.select(), &text, values).await? {
                let item =
                    keys_version(database, &key, sealed).map(|(id, version)| (id, version.generation()));
                pending.push(Scanned::new(slot, key, item));
            }
            Ok(pending)
        })
        .await
}

/// Records that an account's conversations have new key epochs, unless its keys have another generation by
/// now. Safe to repeat.
pub async fn finish_rekey(
    database: &Database,
    epoch: Epoch,
    id: &AccountId,
    generation: KeyGeneration,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            // A single lock cannot deadlock, so the account's row is not needed.
            if let Some(row) = keys_row(transaction, id, transaction.row_lock()).await?
                && row.rekey_pending
                && row.keys.version.generation() == generation
            {
                write_keys(transaction, id, &row.keys, false, row.version + 1).await?;
            }
            Ok(())
        })
        .await
}

/// Decodes the `sealed` column at `index`.
pub(super) fn keys_version(
    database: &Database,
    key: &RowKey,
    sealed: Sealed,
) -> Result<(AccountId, KeysVersion), StoreError> {
    database.decrypt(place("sealed", &[key]), sealed)
}

fn key_bytes(
    database: &Database,
    column: &'static str,
    key: &RowKey,
    sealed: Sealed,
) -> Result<Bytes, StoreError> {
    database
        .open_sealed(place(column, &[key]), sealed)
        .map(Bytes::from)
}

pub(super) async fn keys_in(
    transaction: &Transaction,
    id: &AccountId,
) -> Result<Option<AccountKeys>, StoreError> {
    let keys = keys_row(transaction, id, "").await?.map(|row| row.keys);
    Ok(keys.filter(|keys| keys.version != KeysVersion::CACHED))
}

/// Stores keys from another data centre. A new generation needs new key epochs here too, because local
/// senders may have started sessions with the old record after the other data centre's epochs arrived.
pub(super) async fn write_merged_keys(
    transaction: &mut Transaction,
    id: &AccountId,
    keys: &AccountKeys,
) -> Result<(), StoreError> {
    let before = keys_row(transaction, id, transaction.row_lock()).await?;
    let rekey_pending = before
        .as_ref()
        .is_none_or(|row| row.rekey_pending || row.keys.version.generation() != keys.version.generation());
    log_replaced(transaction, id, before.as_ref().map(|row| row.keys.version), keys);
    let version = before.map_or(1, |row| row.version + 1);
    write_keys(transaction, id, keys, rekey_pending, version).await
}

/// Only a new generation ends a device's access. Other writes are frequent, and devices repeat them.
fn log_replaced(
    transaction: &mut Transaction,
    id: &AccountId,
    before: Option<KeysVersion>,
    keys: &AccountKeys,
) {
    if before.is_some_and(|before| before.generation() != keys.version.generation()) {
        let withdrawal = Withdrawal::Keys(id.clone(), Box::new(keys.clone()));
        transaction.withdrawals.push(withdrawal);
    }
}

pub(super) fn keeps_history(database: &Database) -> bool {
    database.features().level() >= KeyHistory::LEVEL
}

async fn put_keys_in(
    transaction: &mut Transaction,
    id: &AccountId,
    update: &KeysUpdate,
) -> Result<PutKeys, StoreError> {
    let lock = transaction.row_lock();
    if account_row::find(transaction, id, lock).await?.is_none() {
        return Ok(PutKeys::NoAccount);
    }
    let before = keys_row(transaction, id, lock).await?;
    let current = before.as_ref().map(|row| row.keys.version);
    let current = current.filter(|version| *version != KeysVersion::CACHED);
    let mut update = update.clone();
    // First keys replace removed ones, and must outrank them in a merge.
    if update.token.is_none() && before.as_ref().is_some_and(|row| row.keys.record.is_empty()) {
        update.token = current.as_ref().map(KeysVersion::token);
    }
    let Ok(version) = update.apply(current) else {
        return Ok(PutKeys::StaleToken);
    };
    let mut rekey_pending = before.as_ref().is_some_and(|row| row.rekey_pending);
    if current != Some(version) {
        rekey_pending |= update.rekey;
        let row_version = before.as_ref().map_or(1, |row| row.version + 1);
        let replaced = before.map(|row| row.keys).filter(|_| current.is_some());
        let keys = AccountKeys::updated(replaced, update, version);
        log_replaced(transaction, id, current, &keys);
        write_keys(transaction, id, &keys, rekey_pending, row_version).await?;
        owe(transaction, id, None).await?;
    }
    Ok(PutKeys::Stored {
        version,
        rekey_pending,
    })
}

async fn keys_row(
    transaction: &Transaction,
    id: &AccountId,
    lock: &str,
) -> Result<Option<KeysRow>, StoreError> {
    let database = &transaction.database;
    let key = database.keys().account(id);
    let slot = placement::slot(id.as_bytes());
    let Some(row) = transaction
        .find_with::<entity::AccountKeys>((slot, key), lock)
        .await?
    else {
        return Ok(None);
    };
    let undecodable = || database.undecodable(&ACCOUNT_KEYS);
    let plain = database.open_sealed(place("sealed", &[&key]), row.sealed)?;
    let mut fields = Fields(&plain);
    let (_, version): (AccountId, KeysVersion) = fields.required().map_err(|_| undecodable())?;
    let history_bytes: usize = fields.added().map_err(|_| undecodable())?;
    let mut vault = key_bytes(database, "vault", &key, row.vault)?;
    let history = vault.split_off(vault.len().checked_sub(history_bytes).ok_or_else(undecodable)?);
    Ok(Some(KeysRow {
        keys: AccountKeys {
            version,
            record: key_bytes(database, "record", &key, row.record)?,
            vault,
            history: KeyHistory::decode(&history).ok_or_else(undecodable)?,
        },
        rekey_pending: row.pending.0,
        version: row.version,
    }))
}

async fn write_keys(
    transaction: &mut Transaction,
    id: &AccountId,
    keys: &AccountKeys,
    rekey_pending: bool,
    version: i64,
) -> Result<(), StoreError> {
    let database = &transaction.database;
    let key = database.keys().account(id);
    let history = if keeps_history(database) {
        keys.history.encode()
    } else {
        Vec::new()
    };
    let sealed = match history.len() {
        0 => database.encrypt(place("sealed", &[&key]), &(id, keys.version))?,
        bytes => database.encrypt(place("sealed", &[&key]), &(id, keys.version, bytes))?,
    };
    let vault = [&keys.vault[..], &history[..]].concat();
    let row = entity::AccountKeys {
        slot: RowSlot(placement::slot(id.as_bytes())),
        account: KeyedId(key),
        pending: Flag(rekey_pending),
        sealed,
        record: database.seal(place("record", &[&key]), &keys.record)?,
        vault: database.seal(place("vault", &[&key]), &vault)?,
        version,
    };
    transaction.upsert(vec![row]).await
}
