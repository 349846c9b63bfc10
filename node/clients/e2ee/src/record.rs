//! An account's public directory entry.

use serde::{Deserialize, Serialize};

use crate::address::master_of;
use crate::crypto::{self, Address, Document, Olm, Signature, Signer, labelled};
use crate::encoding::Key;
use crate::{Error, RecoveryKey};

pub(crate) const DEVICES_MAX: usize = 8;
/// Keeps a record below the server's 16 KiB.
pub(crate) const REMOVED_MAX: usize = 128;
pub(crate) const PREVIOUS_MAX: usize = 16;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Record {
    pub account: String,
    pub master: Key,
    pub generation: u64,
    pub version: u64,
    pub reader: Address,
    pub salt: Key,
    pub vault_key_hash: Key,
    pub devices: Vec<DeviceKeys>,
    #[serde(default)]
    pub removed: Vec<Key>,
    /// The masters that resets have replaced, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub previous: Vec<Key>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct DeviceKeys {
    pub key: Key,
    pub certificate: Signature,
    pub address: Address,
}

impl Document for Record {
    const PURPOSE: &'static str = "record";

    fn signing_key(&self) -> Option<Key> {
        Some(self.master)
    }
}

impl Record {
    pub(crate) fn parse(account: &str, signed: &[u8]) -> Result<Self, Error> {
        Self::open(signed)
            .filter(|record| record.account == account)
            .filter(|record| master_of(account).is_none_or(|master| master == record.master))
            .ok_or_else(|| Error::InvalidRecord(account.to_owned()))
    }

    /// Orders the records of one master.
    pub(crate) const fn order(&self) -> (u64, u64) {
        (self.generation, self.version)
    }

    /// Whether a reset has replaced the master of `other` with this one. If each has replaced the other, the
    /// later reset counts.
    pub(crate) fn has_replaced(&self, other: &Self) -> bool {
        self.previous.contains(&other.master)
            && (!other.previous.contains(&self.master) || other.generation < self.generation)
    }

    /// Returns the signer of `device`, if that is a current device.
    pub(crate) fn signer(&self, device: Key) -> Option<Signer> {
        let certificate = self
            .devices
            .iter()
            .find(|listed| listed.key == device)?
            .certificate;
        Some(Signer {
            master: self.master,
            device,
            certificate,
        })
    }

    pub(crate) fn commits_to(&self, vault_key: &[u8; 32]) -> bool {
        hash_vault_key(vault_key) == self.vault_key_hash
    }

    pub(crate) fn add_device(&mut self, key: &RecoveryKey, device: &Olm) {
        let public = device.signing_key();
        if self.signer(public).is_none() {
            self.devices.push(DeviceKeys {
                key: public,
                certificate: key.certify(public),
                address: device.address(),
            });
        }
    }

    pub(crate) fn remove_device(&mut self, device: Key) {
        self.devices.retain(|listed| listed.key != device);
        append_missing(&mut self.removed, &[device], REMOVED_MAX);
    }

    /// Removes devices that any device can have invented. They fill only free slots, and are the first to be
    /// evicted.
    pub(crate) fn remove_unlisted(&mut self, devices: &[Key]) {
        let free = REMOVED_MAX.saturating_sub(self.removed.len());
        self.removed.splice(..0, devices.iter().copied().take(free));
    }

    /// Starts the next generation, and returns its reader.
    pub(crate) fn rotate(&mut self, key: &RecoveryKey) -> Olm {
        let reader = Olm::new();
        self.generation = self.generation.saturating_add(1);
        self.reader = reader.address();
        self.salt = Key(crypto::random());
        self.vault_key_hash = hash_vault_key(&key.vault_key(self.salt));
        reader
    }
}

fn hash_vault_key(vault_key: &[u8; 32]) -> Key {
    crypto::sha256(&labelled("vault key", vault_key))
}

/// Appends the keys that `list` lacks, and keeps the last `max`.
pub(crate) fn append_missing(list: &mut Vec<Key>, keys: &[Key], max: usize) {
    for key in keys {
        if !list.contains(key) {
            list.push(*key);
        }
    }
    list.drain(..list.len().saturating_sub(max));
}
