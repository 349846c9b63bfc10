//! Summaries of accounts, by which two data centres find the records that differ.

use std::collections::HashMap;

use sea_orm::{QueryResult, Value};
use tim_core::account_keys::KeysVersion;
use tim_core::border::account::Stamps;
use tim_core::id::{AccountId, Slot};
use tim_core::placement;

use super::record::sent_of;
use crate::error::StoreError;
use crate::keys::RowKey;
use crate::read;
use crate::roster::{DEVICE_CLASS, DEVICES};
use crate::schema::{ACCOUNT, ACCOUNT_CONVERSATION, ACCOUNT_KEYS};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

/// A summary of an account's record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccountDigest {
    pub slot: Slot,
    /// The key of its row, which is the same in every data centre.
    pub key: [u8; 16],
    /// `None` if it was deleted before replication began.
    pub id: Option<AccountId>,
    /// Equal in data centres that have the same record.
    pub hash: u64,
    /// See [`Stamps::progress`] and [`KeysVersion::progress`]. All are `u64::MAX` for a deleted account.
    pub stamps: [u64; 4],
}

impl Transaction {
    /// Returns the digests of the accounts in the slots `[from, to)`, ordered by slot and key. The caller checks the fences.
    pub(crate) async fn account_digests(
        &self,
        from: Slot,
        to: Slot,
    ) -> Result<Vec<AccountDigest>, StoreError> {
        let range = || -> Vec<Value> { vec![(from.0 as i32).into(), (to.0 as i32).into()] };
        let error = |error| self.database.error(error);
        let text = format!(
            "SELECT account, conversation, CASE WHEN listed = {DEVICES} THEN sealed ELSE NULL END \
             FROM tim_account_conversation WHERE slot >= ? AND slot < ? AND listed IN ({DEVICE_CLASS}, {DEVICES}) \
             ORDER BY slot, account, conversation"
        );
        let listed = summary("SELECT", ACCOUNT_CONVERSATION.name);
        let mut classes: HashMap<RowKey, Vec<u8>> = HashMap::new();
        for row in self.rows(listed, &text, range()).await? {
            let owner = read::key(&row, 0).map_err(error)?;
            let key = read::key(&row, 1).map_err(error)?;
            let summary = classes.entry(owner).or_default();
            summary.extend(key);
            if let Some(sealed) = row.try_get_by_index::<Option<Vec<u8>>>(2).map_err(error)? {
                // Without the credentials, which change only together with a device or a stamp.
                let devices = self.database.open_devices([&owner, &key], sealed)?;
                summary.extend(postcard::to_stdvec(&devices).unwrap_or_default());
            }
        }
        let text = "SELECT account, sealed FROM tim_account_keys WHERE slot >= ? AND slot < ?";
        let mut versions: HashMap<RowKey, KeysVersion> = HashMap::new();
        for row in self
            .rows(summary("SELECT", ACCOUNT_KEYS.name), text, range())
            .await?
        {
            let owner = read::key(&row, 0).map_err(error)?;
            versions.insert(owner, self.database.keys_version(&owner, &row, 1)?.1);
        }
        let text = "SELECT slot, account, credential, \
                    CASE WHEN LENGTH(credential) = 0 THEN profile ELSE NULL END FROM tim_account \
                    WHERE slot >= ? AND slot < ? ORDER BY slot, account";
        let rows = self.rows(summary("SELECT", ACCOUNT.name), text, range()).await?;
        rows.iter()
            .map(|row| self.database.account_digest(row, &classes, &versions))
            .collect()
    }
}

impl Database {
    fn account_digest(
        &self,
        row: &QueryResult,
        classes: &HashMap<RowKey, Vec<u8>>,
        versions: &HashMap<RowKey, KeysVersion>,
    ) -> Result<AccountDigest, StoreError> {
        let slot = row
            .try_get_by_index::<i32>(0)
            .map_err(|error| self.error(error))?;
        let key = read::key(row, 1).map_err(|error| self.error(error))?;
        let (id, summary, stamps) =
            if let Some((credential, _, stamps, ..)) = self.opened_credential(&key, row, 2)? {
                let stamps = stamps.unwrap_or_else(|| Stamps::initial(credential.created_ns, 0));
                let mut summary = stamps.fingerprint();
                summary.extend(credential.password_hash.bytes());
                summary.extend(classes.get(&key).into_iter().flatten());
                let keys = versions.get(&key);
                summary.extend(
                    keys.and_then(|keys| postcard::to_stdvec(keys).ok())
                        .unwrap_or_default(),
                );
                let [password, profile, block] = stamps.progress();
                let progress = [password, profile, block, keys.map_or(0, KeysVersion::progress)];
                (Some(credential.id), summary, progress)
            } else {
                let tombstone = self.tombstone(&key, row, 3)?;
                let summary = vec![sent_of(tombstone.as_ref()) as u8];
                (tombstone.map(|(id, _)| id), summary, [u64::MAX; 4])
            };
        Ok(AccountDigest {
            slot: Slot(slot.cast_unsigned()),
            key,
            id,
            hash: placement::hash(&summary),
            stamps,
        })
    }
}
