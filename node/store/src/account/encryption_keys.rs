//! An account's end-to-end encryption keys: one row in its partition. Writers lock the account's row first.

use bytes::Bytes;
use tim_core::account_keys::{AccountKeys, KeyGeneration, KeysUpdate, KeysVersion};
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::admit::Admitted;
use crate::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::entity::{self, ACCOUNT_KEYS};
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::seal::Place;
use crate::store::Database;
use crate::transaction::Transaction;

/// The most accounts that [`Database::pending_rekeys`] returns.
const PENDING_MAX: u32 = 1_000;

/// The result of [`Database::put_account_keys`].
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

impl Database {
    /// Returns an account's keys.
    pub async fn account_keys(
        &self,
        epoch: Epoch,
        id: &AccountId,
    ) -> Result<Option<AccountKeys>, StoreError> {
        self.read(async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Read).await?;
            transaction.account_keys(id).await
        })
        .await
    }

    /// Returns the key record of each account in one query, without reading the vaults.
    pub async fn key_records(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Option<Bytes>>>, StoreError> {
        let wanted = &self.wanted_accounts(accounts);
        self.read(async |transaction| {
            let (rows, mut found) = transaction
                .admit_rows(wanted, &ACCOUNT_KEYS, "t.record", "")
                .await?;
            for (index, record) in rows {
                found[index] = Ok(Some(self.key_bytes("record", &wanted[index].keys[0], record)?));
            }
            Ok(found)
        })
        .await
    }

    /// Replaces an account's keys if they still match the update's token. Safe to repeat.
    pub async fn put_account_keys(
        &self,
        epoch: Epoch,
        id: &AccountId,
        update: &KeysUpdate,
    ) -> Result<PutKeys, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            transaction.put_keys(id, update).await
        })
        .await
    }

    /// Stores a foreign address's key record without a vault. Only [`Self::key_records`] returns it. It never replaces
    /// keys with a vault. Safe to repeat.
    pub async fn cache_key_record(
        &self,
        epoch: Epoch,
        id: &AccountId,
        record: &Bytes,
    ) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            let lock = transaction.row_lock();
            let exists = transaction.account(id, lock).await?.is_some();
            let before = transaction.keys_row(id, lock).await?;
            if exists
                && before
                    .as_ref()
                    .is_none_or(|row| row.keys.version == KeysVersion::CACHED)
            {
                let keys = AccountKeys {
                    version: KeysVersion::CACHED,
                    record: record.clone(),
                    vault: Bytes::new(),
                };
                let version = before.map_or(1, |row| row.version + 1);
                transaction.write_keys(id, &keys, false, version).await?;
            }
            Ok(())
        })
        .await
    }

    /// Returns up to 1,000 accounts whose encrypted conversations still need new key epochs.
    pub async fn pending_rekeys(&self) -> Result<Vec<(AccountId, KeyGeneration)>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            let mut values = Vec::new();
            let served = transaction.and_served(&mut values).await?;
            let text = format!(
                "SELECT account, sealed FROM tim_account_keys WHERE pending = 1{served} \
                 ORDER BY pending, slot, account LIMIT {PENDING_MAX}"
            );
            let rows: Vec<(RowKey, Sealed)> = transaction.query(ACCOUNT_KEYS.select(), &text, values).await?;
            let mut pending = Vec::with_capacity(rows.len());
            for (key, sealed) in rows {
                let (id, version) = self.keys_version(&key, sealed)?;
                pending.push((id, version.generation()));
            }
            Ok(pending)
        })
        .await
    }

    /// Records that an account's conversations have new key epochs, unless its keys have another generation by now.
    /// Safe to repeat.
    pub async fn finish_rekey(
        &self,
        epoch: Epoch,
        id: &AccountId,
        generation: KeyGeneration,
    ) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Write).await?;
            // A single lock cannot deadlock, so the account's row is not needed.
            if let Some(row) = transaction.keys_row(id, transaction.row_lock()).await?
                && row.rekey_pending
                && row.keys.version.generation() == generation
            {
                transaction
                    .write_keys(id, &row.keys, false, row.version + 1)
                    .await?;
            }
            Ok(())
        })
        .await
    }

    /// Decodes the `sealed` column at `index`.
    pub(super) fn keys_version(
        &self,
        key: &RowKey,
        sealed: Sealed,
    ) -> Result<(AccountId, KeysVersion), StoreError> {
        self.decrypt(place("sealed", &[key]), sealed)
    }

    fn key_bytes(&self, column: &'static str, key: &RowKey, sealed: Sealed) -> Result<Bytes, StoreError> {
        self.open_sealed(place(column, &[key]), sealed).map(Bytes::from)
    }
}

impl Transaction {
    pub(super) async fn account_keys(&self, id: &AccountId) -> Result<Option<AccountKeys>, StoreError> {
        let keys = self.keys_row(id, "").await?.map(|row| row.keys);
        Ok(keys.filter(|keys| keys.version != KeysVersion::CACHED))
    }

    /// Stores keys from another data centre. A new generation needs new key epochs here too, because local senders may have started
    /// sessions with the old record after the other data centre's epochs arrived.
    pub(super) async fn write_merged_keys(
        &mut self,
        id: &AccountId,
        keys: &AccountKeys,
    ) -> Result<(), StoreError> {
        let before = self.keys_row(id, self.row_lock()).await?;
        let rekey_pending = before.as_ref().is_none_or(|row| {
            row.rekey_pending || row.keys.version.generation() != keys.version.generation()
        });
        let version = before.map_or(1, |row| row.version + 1);
        self.write_keys(id, keys, rekey_pending, version).await
    }

    async fn put_keys(&mut self, id: &AccountId, update: &KeysUpdate) -> Result<PutKeys, StoreError> {
        let lock = self.row_lock();
        if self.account(id, lock).await?.is_none() {
            return Ok(PutKeys::NoAccount);
        }
        let before = self.keys_row(id, lock).await?;
        let current = before.as_ref().map(|row| row.keys.version);
        let current = current.filter(|version| *version != KeysVersion::CACHED);
        let Ok(version) = update.apply(current) else {
            return Ok(PutKeys::StaleToken);
        };
        let mut rekey_pending = before.as_ref().is_some_and(|row| row.rekey_pending);
        if current != Some(version) {
            rekey_pending |= update.rekey;
            let keys = AccountKeys {
                version,
                record: update.record.clone(),
                vault: update.vault.clone(),
            };
            let row_version = before.map_or(1, |row| row.version + 1);
            self.write_keys(id, &keys, rekey_pending, row_version).await?;
            self.owe_account(id, None).await?;
        }
        Ok(PutKeys::Stored {
            version,
            rekey_pending,
        })
    }

    async fn keys_row(&self, id: &AccountId, lock: &str) -> Result<Option<KeysRow>, StoreError> {
        let key = self.database.keys().account(id);
        let slot = placement::slot(id.as_bytes());
        let Some(row) = self.find_with::<entity::AccountKeys>((slot, key), lock).await? else {
            return Ok(None);
        };
        Ok(Some(KeysRow {
            keys: AccountKeys {
                version: self.database.keys_version(&key, row.sealed)?.1,
                record: self.database.key_bytes("record", &key, row.record)?,
                vault: self.database.key_bytes("vault", &key, row.vault)?,
            },
            rekey_pending: row.pending.0,
            version: row.version,
        }))
    }

    async fn write_keys(
        &mut self,
        id: &AccountId,
        keys: &AccountKeys,
        rekey_pending: bool,
        version: i64,
    ) -> Result<(), StoreError> {
        let key = self.database.keys().account(id);
        let row = entity::AccountKeys {
            slot: RowSlot(placement::slot(id.as_bytes())),
            account: KeyedId(key),
            pending: Flag(rekey_pending),
            sealed: self
                .database
                .encrypt(place("sealed", &[&key]), &(id, keys.version))?,
            record: self.database.seal(place("record", &[&key]), &keys.record)?,
            vault: self.database.seal(place("vault", &[&key]), &keys.vault)?,
            version,
        };
        self.upsert(vec![row]).await
    }
}
