//! Summaries of accounts, by which two data centres find the records that differ.

use std::collections::HashMap;

use sea_orm::Value;
use tim_core::account_keys::KeysVersion;
use tim_core::border::account::Stamps;
use tim_core::id::{AccountId, Slot};
use tim_core::placement;

use super::record::sent_of;
use crate::column::Sealed;
use crate::entity::{ACCOUNT, ACCOUNT_CONVERSATION, ACCOUNT_KEYS};
use crate::error::StoreError;
use crate::keys::RowKey;
use crate::roster::{DEVICE_CLASS, DEVICES};
use crate::store::Database;
use crate::transaction::Transaction;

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
        let text = format!(
            "SELECT account, conversation, CASE WHEN listed = {DEVICES} THEN sealed ELSE NULL END \
             FROM tim_account_conversation WHERE slot >= ? AND slot < ? AND listed IN ({DEVICE_CLASS}, {DEVICES}) \
             ORDER BY slot, account, conversation"
        );
        let rows: Vec<(RowKey, RowKey, Option<Sealed>)> =
            self.query(ACCOUNT_CONVERSATION.select(), &text, range()).await?;
        let mut classes: HashMap<RowKey, Vec<u8>> = HashMap::new();
        for (owner, key, devices) in rows {
            let summary = classes.entry(owner).or_default();
            summary.extend(key);
            if let Some(sealed) = devices {
                // Without the credentials, which change only together with a device or a stamp.
                let devices = self.database.open_devices([&owner, &key], sealed)?;
                summary.extend(postcard::to_stdvec(&devices).unwrap_or_default());
                if !devices.sign_ons.is_empty() {
                    summary.extend(postcard::to_stdvec(&devices.sign_ons).unwrap_or_default());
                }
            }
        }
        let text = "SELECT account, sealed FROM tim_account_keys WHERE slot >= ? AND slot < ?";
        let mut versions: HashMap<RowKey, KeysVersion> = HashMap::new();
        for (owner, sealed) in self.query(ACCOUNT_KEYS.select(), text, range()).await? {
            versions.insert(owner, self.database.keys_version(&owner, sealed)?.1);
        }
        let text = "SELECT slot, account, credential, \
                    CASE WHEN LENGTH(credential) = 0 THEN profile ELSE NULL END FROM tim_account \
                    WHERE slot >= ? AND slot < ? ORDER BY slot, account";
        let rows = self.query(ACCOUNT.select(), text, range()).await?;
        rows.into_iter()
            .map(|row| self.database.account_digest(row, &classes, &versions))
            .collect()
    }
}

impl Database {
    fn account_digest(
        &self,
        (slot, key, credential, tombstone): (Slot, RowKey, Sealed, Option<Sealed>),
        classes: &HashMap<RowKey, Vec<u8>>,
        versions: &HashMap<RowKey, KeysVersion>,
    ) -> Result<AccountDigest, StoreError> {
        let (id, summary, stamps) =
            if let Some((credential, _, stamps, ..)) = self.decrypt_credential(&key, credential)? {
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
                let tombstone = self.tombstone(&key, tombstone.unwrap_or_default())?;
                let summary = vec![sent_of(tombstone.as_ref()) as u8];
                (tombstone.map(|(id, _)| id), summary, [u64::MAX; 4])
            };
        Ok(AccountDigest {
            slot,
            key,
            id,
            hash: placement::hash(&summary),
            stamps,
        })
    }
}
