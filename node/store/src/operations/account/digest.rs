//! Summaries of accounts, by which two data centres find the records that differ.

use std::collections::HashMap;

use tim_core::account_keys::KeysVersion;
use tim_core::border::account::{Provenance, Stamps};
use tim_core::id::{AccountId, Slot};
use tim_core::placement;

use super::encryption_keys::keys_version;
use super::record::{decode_tombstone, sent_of};
use crate::sql::column::Sealed;
use crate::sql::entity::{ACCOUNT, ACCOUNT_CONVERSATION, ACCOUNT_KEYS};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::roster::{DEVICE_CLASS, DEVICES};
use crate::tables::{account_row, device};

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

/// Returns the digests of the accounts in the slots `[from, to)`, ordered by slot and key. The caller checks
/// the fences.
pub(crate) async fn digests(
    transaction: &Transaction,
    from: Slot,
    to: Slot,
) -> Result<Vec<AccountDigest>, StoreError> {
    let database = &transaction.database;
    let range = || params![from, to];
    let text = format!(
        "SELECT account, conversation, CASE WHEN listed = {DEVICES} THEN sealed ELSE NULL END \
         FROM tim_account_conversation WHERE slot >= ? AND slot < ? AND listed IN ({DEVICE_CLASS}, {DEVICES}) \
         ORDER BY slot, account, conversation"
    );
    let rows: Vec<(RowKey, RowKey, Option<Sealed>)> = transaction
        .query(ACCOUNT_CONVERSATION.select(), &text, range())
        .await?;
    let mut classes: HashMap<RowKey, Vec<u8>> = HashMap::new();
    for (owner, key, devices) in rows {
        let summary = classes.entry(owner).or_default();
        summary.extend(key);
        if let Some(sealed) = devices {
            // Without the credentials, which change only together with a device or a stamp.
            let devices = device::decrypt(database, [&owner, &key], sealed)?;
            summary.extend(postcard::to_stdvec(&devices).unwrap_or_default());
            if !devices.sign_ons.is_empty() {
                summary.extend(postcard::to_stdvec(&devices.sign_ons).unwrap_or_default());
            }
        }
    }
    let text = "SELECT account, sealed FROM tim_account_keys WHERE slot >= ? AND slot < ?";
    let mut versions: HashMap<RowKey, KeysVersion> = HashMap::new();
    for (owner, sealed) in transaction.query(ACCOUNT_KEYS.select(), text, range()).await? {
        versions.insert(owner, keys_version(database, &owner, sealed)?.1);
    }
    let text = "SELECT slot, account, credential, \
                CASE WHEN LENGTH(credential) = 0 THEN profile ELSE NULL END FROM tim_account \
                WHERE slot >= ? AND slot < ? ORDER BY slot, account";
    let rows = transaction.query(ACCOUNT.select(), text, range()).await?;
    rows.into_iter()
        .map(|row| digest_of(database, row, &classes, &versions))
        .collect()
}

fn digest_of(
    database: &Database,
    (slot, key, credential, tombstone): (Slot, RowKey, Sealed, Option<Sealed>),
    classes: &HashMap<RowKey, Vec<u8>>,
    versions: &HashMap<RowKey, KeysVersion>,
) -> Result<AccountDigest, StoreError> {
    let (id, summary, stamps) = if let Some((credential, _, stamps, .., provenance)) =
        account_row::decrypt_credential(database, &key, credential)?
    {
        let stamps = stamps.unwrap_or_else(|| Stamps::initial(credential.created_ns, 0));
        let mut summary = stamps.fingerprint();
        summary.extend(credential.password_hash.bytes());
        summary.extend((provenance != Provenance::Unknown).then_some(provenance as u8));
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
        let tombstone = decode_tombstone(database, &key, tombstone.unwrap_or_default())?;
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
