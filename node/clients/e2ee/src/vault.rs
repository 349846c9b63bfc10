//! What an account's devices share: readers, pins, private contacts, and the names of devices and contacts.

mod pin;
mod private;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::address::master_of;
use crate::crypto::{self, Olm, Secret, labelled};
use crate::encoding::{Bytes, Key, from_json, to_json};
use crate::record::Record;
use crate::{Chat, Error};

pub(crate) use pin::{Pin, Standing};
pub(crate) use private::{Pairing, Peer, Readers};

/// The server's 1 MiB, less room for the boxes.
const PLAINTEXT_BYTES_MAX: usize = 1_000_000;
/// A superseded vault adds earlier readers only while this device has fewer.
const SUPERSEDED_READERS_MAX: usize = 128;
/// The largest pickle or device name that a superseded vault adds.
const SUPERSEDED_ENTRY_BYTES_MAX: usize = 1_024;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Vault {
    pub readers: Readers,
    pub devices: BTreeMap<Key, DeviceName>,
    pub contacts: BTreeMap<String, Pin>,
    /// The lowest encrypted `mid` of each encrypted direct conversation.
    pub peers: BTreeMap<String, Option<i64>>,
    pub rooms: BTreeMap<String, RoomPin>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub names: BTreeMap<String, ContactName>,
}

/// A private name. The greater one wins a merge, and an empty one records a removal.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ContactName {
    pub version: u64,
    pub name: String,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct DeviceName {
    pub id: String,
    pub name: String,
    pub added_ms: u64,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RoomPin {
    pub founder: String,
    pub version: u64,
    pub digest: Option<Key>,
}

impl Vault {
    /// Adds what `other` knows. Where the two conflict and neither is newer, this copy stays as it is.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (key, pickle) in &other.readers.pickles {
            self.readers.pickles.entry(*key).or_insert_with(|| pickle.clone());
        }
        for (key, name) in &other.devices {
            self.devices.entry(*key).or_insert_with(|| name.clone());
        }
        let pairings = other.readers.pairings.values();
        pairings.for_each(|pairing| self.readers.add(pairing));
        for (account, pin) in &other.contacts {
            self.pin(account, pin.master).merge(pin);
        }
        for (peer, mid) in &other.peers {
            self.mark_encrypted(peer, *mid);
        }
        for (room, theirs) in &other.rooms {
            let ours = self.rooms.entry(room.clone()).or_insert_with(|| theirs.clone());
            if ours.founder == theirs.founder && ours.version < theirs.version {
                ours.clone_from(theirs);
            }
        }
        for (account, theirs) in &other.names {
            let ours = self.names.entry(account.clone()).or_default();
            if *ours < *theirs {
                ours.clone_from(theirs);
            }
        }
    }

    /// Adds the reader and the device names of `record` from its vault, which a removed device can have
    /// filled.
    ///
    /// Also adds a limited number of other readers, because a fork can have several generations.
    pub(crate) fn merge_superseded(&mut self, record: &Record, other: &Self) {
        let pickles = &mut self.readers.pickles;
        for (key, pickle) in &other.readers.pickles {
            if (*key == record.reader.fallback || pickles.len() < SUPERSEDED_READERS_MAX)
                && !pickles.contains_key(key)
                && pickle.len() <= SUPERSEDED_ENTRY_BYTES_MAX
                && Olm::from_pickle(pickle).is_some_and(|reader| reader.address().fallback == *key)
            {
                pickles.insert(*key, pickle.clone());
            }
        }
        for device in &record.devices {
            if let Some(name) = other.devices.get(&device.key)
                && to_json(name).len() <= SUPERSEDED_ENTRY_BYTES_MAX
            {
                self.devices.entry(device.key).or_insert_with(|| name.clone());
            }
        }
    }

    /// Returns the pin of `account`. On first use, pins `master`, or the key of an address.
    pub(crate) fn pin(&mut self, account: &str, master: Key) -> &mut Pin {
        self.contacts
            .entry(account.to_owned())
            .or_insert_with(|| Pin::new(master_of(account).unwrap_or(master)))
    }

    /// Checks a record against its account's pin, and raises the pin.
    pub(crate) fn observe(&mut self, record: &Record) -> Result<(), Error> {
        self.pin(&record.account, record.master).observe(record)
    }

    /// Whether a removed device can know a record's reader: a later generation is known, or another record
    /// has removed one of its devices.
    pub(crate) fn is_superseded(&self, record: &Record) -> bool {
        let pin = self.contacts.get(&record.account);
        pin.is_some_and(|pin| {
            record.generation < pin.generation
                || record
                    .devices
                    .iter()
                    .any(|device| pin.removed.contains(&device.key))
        })
    }

    /// Returns a vault with nothing but the pin of `account`.
    pub(crate) fn only_pin(&self, account: &str) -> Self {
        let mut vault = Self::default();
        if let Some(pin) = self.contacts.get(account) {
            vault.contacts.insert(account.to_owned(), pin.clone());
        }
        vault
    }

    pub(crate) fn mark_encrypted(&mut self, peer: &str, mid: Option<i64>) {
        let lowest = self.peers.entry(peer.to_owned()).or_default();
        *lowest = lowest.iter().copied().chain(mid).min();
    }

    pub(crate) fn is_encrypted(&self, chat: &Chat) -> bool {
        match chat {
            Chat::Peer(peer) => self.peers.contains_key(peer),
            Chat::Room(room) => self.rooms.contains_key(room),
        }
    }

    /// Whether a plain message at `mid` may predate the conversation's encryption.
    pub(crate) fn allows_plain(&self, chat: &Chat, mid: i64) -> bool {
        match chat {
            Chat::Peer(peer) => self
                .peers
                .get(peer)
                .copied()
                .flatten()
                .is_none_or(|lowest| mid < lowest),
            Chat::Room(room) => !self.rooms.contains_key(room),
        }
    }

    /// Makes an oversized vault fit, so that other accounts cannot block a device's removal by filling it.
    pub(crate) fn shrink(&mut self, own: &str) {
        if to_json(self).len() > PLAINTEXT_BYTES_MAX {
            let peers = &self.peers;
            self.contacts
                .retain(|account, pin| account == own || pin.verified || peers.contains_key(account));
        }
        if to_json(self).len() > PLAINTEXT_BYTES_MAX {
            self.contacts.values_mut().for_each(|pin| pin.removed.clear());
            self.names.retain(|_, entry| !entry.name.is_empty());
            self.readers.pairings.retain(|_, pairing| !pairing.blocked);
        }
    }

    /// Encrypts the vault, and boxes its key for each device of `record`.
    pub(crate) fn encrypt(&self, key: &Secret, record: &Record, sender: &Olm) -> Result<Vec<u8>, Error> {
        let plaintext = Zeroizing::new(to_json(self));
        if plaintext.len() > PLAINTEXT_BYTES_MAX {
            return Err(Error::VaultFull);
        }
        let mut boxes = BTreeMap::new();
        for device in &record.devices {
            let boxed = sender.make_box(device.address, key.as_slice());
            boxes.insert(
                device.key,
                Bytes(boxed.ok_or_else(|| Error::InvalidRecord(record.account.clone()))?),
            );
        }
        let boxes = to_json(&boxes);
        let length = u32::try_from(boxes.len())
            .map_err(|_| Error::VaultFull)?
            .to_be_bytes();
        let nonce: [u8; 24] = crypto::random();
        let ciphertext = crypto::encrypt(key, &nonce, &labelled("vault", &[]), &plaintext);
        Ok([
            length.as_slice(),
            boxes.as_slice(),
            nonce.as_slice(),
            ciphertext.as_slice(),
        ]
        .concat())
    }

    pub(crate) fn decrypt(key: &Secret, encrypted: &[u8]) -> Option<Self> {
        let (nonce, ciphertext) = split(encrypted)?.1.split_first_chunk::<24>()?;
        from_json(&Zeroizing::new(crypto::decrypt(
            key,
            nonce,
            &labelled("vault", &[]),
            ciphertext,
        )?))
    }

    /// Returns the vault key from the box of `device`, if it is the key that `record` commits to.
    pub(crate) fn unbox_key(device: &mut Olm, record: &Record, encrypted: &[u8]) -> Option<Secret> {
        let boxes: BTreeMap<Key, Bytes> = from_json(split(encrypted)?.0)?;
        let boxed = boxes.get(&device.signing_key())?;
        let key = Zeroizing::new(<[u8; 32]>::try_from(device.open_box(&boxed.0)?.as_slice()).ok()?);
        record.commits_to(&key).then_some(key)
    }
}

/// Splits an encrypted vault after its boxes.
fn split(encrypted: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = encrypted.split_first_chunk::<4>()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
}
