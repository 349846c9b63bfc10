//! Encrypts (*seals*) content and identities before they reach a database (invariant I8).
//!
//! The cipher is AES-256-GCM with one key per row, derived by HKDF-Expand from the storage key's seal secret,
//! the table and the row's key. A random 96-bit nonce is safe for about 2^32 encryptions per key. A row is
//! encrypted only a few times, and message keys are random, so no cluster reaches that limit. The additional
//! data repeats the table and row, so a value that was moved to another row fails to decrypt.
//!
//! An encrypted value is: version (1 byte) ‖ key ID (4) ‖ nonce (12) ‖ ciphertext ‖ tag (16). The version is
//! the feature level at which the value was written. From level 2 on it ends the additional data, so it
//! cannot be changed.

use std::fmt;
use std::sync::OnceLock;

use aws_lc_rs::{aead, hkdf};
use tim_core::feature::FeatureLevel;
use zeroize::Zeroizing;

use crate::sql::keys::{BadStorageKeys, KeyTag, MAX_STORAGE_KEYS, RowKey, StorageKey, derive};
use crate::sql::schema::Table;

const KEY_ID_BYTES: usize = 4;
const NONCE_START: usize = 1 + KEY_ID_BYTES;
const BODY_START: usize = NONCE_START + aead::NONCE_LEN;

/// Bytes that encryption adds to a value.
pub const SEAL_OVERHEAD_BYTES: usize = BODY_START + 16;

/// The largest plaintext of one value. It fits every engine's column, and a statement with it fits in a
/// packet.
pub const MAX_SEALED_BYTES: usize = 8 << 20;

const LABEL_SEAL: &[u8] = b"tim store seal v1";
const LABEL_KEY_ID: &[u8] = b"tim store key id v1";

/// Why a value cannot be decrypted: it has another key, belongs to another row, or is damaged. Retrying does
/// not help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unsealable {
    #[error("unknown encryption format")]
    Form,
    #[error("written at feature level {0}")]
    TooNew(u8),
    #[error("unknown encryption key")]
    Key,
    #[error("decryption failed")]
    Broken,
}

impl Unsealable {
    pub(crate) fn reason(self) -> &'static str {
        match self {
            Self::Form | Self::TooNew(_) => "unknown encryption format",
            Self::Key => "unknown encryption key",
            Self::Broken => "decryption failed",
        }
    }
}

/// The cell that an encrypted value belongs to: its table, its column and the keys that identify its row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Place<'a> {
    pub(crate) table: &'static Table,
    pub(crate) column: &'static str,
    pub(crate) keys: &'a [&'a RowKey],
}

impl Place<'_> {
    /// Encodes it unambiguously: table and column end with a zero byte, and keys have a fixed length.
    fn bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(80);
        bytes.extend_from_slice(self.table.name.as_bytes());
        bytes.push(0);
        bytes.extend_from_slice(self.column.as_bytes());
        bytes.push(0);
        for key in self.keys {
            bytes.extend_from_slice(key.as_slice());
        }
        bytes
    }
}

fn additional_data(mut place: Vec<u8>, level: FeatureLevel) -> aead::Aad<Vec<u8>> {
    // Values of level 1 were encrypted without their level.
    if level > FeatureLevel(1) {
        place.push(level.0);
    }
    aead::Aad::from(place)
}

/// The generations of the seal secret, numbered from 1. They are only appended, so readers need no lock.
pub(crate) struct SealKeys {
    generations: Box<[OnceLock<Generation>]>,
    /// Generations up to this one count as unknown.
    pub(crate) retired: u32,
}

struct Generation {
    id: [u8; KEY_ID_BYTES],
    secret: hkdf::Prk,
}

impl fmt::Debug for SealKeys {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "SealKeys({} generations)", self.count())
    }
}

impl SealKeys {
    pub(crate) fn new(ring: &[StorageKey]) -> Result<Self, BadStorageKeys> {
        let generations = (0..MAX_STORAGE_KEYS).map(|_| OnceLock::new()).collect();
        let keys = Self {
            generations,
            retired: 0,
        };
        keys.extend(ring)?;
        Ok(keys)
    }

    /// Adds the keys by which `ring` is longer, and returns the tag of its last. Must not run concurrently
    /// with itself.
    pub(crate) fn extend(&self, ring: &[StorageKey]) -> Result<KeyTag, BadStorageKeys> {
        let count = ring.len();
        if count > MAX_STORAGE_KEYS {
            return Err(BadStorageKeys::Count { count });
        }
        let mut derived: Vec<Generation> = Vec::with_capacity(count);
        for key in ring {
            let generation = Generation::new(key)?;
            if derived.iter().any(|other| other.id == generation.id) {
                return Err(BadStorageKeys::Twice);
            }
            derived.push(generation);
        }
        for (generation, loaded) in self.loaded() {
            let id = derived.get(generation as usize - 1).map(|key| key.id);
            // A retired key may be overwritten, except the first, from which IDs derive.
            if id != Some(loaded.id) && !(2..=self.retired).contains(&generation) {
                return Err(BadStorageKeys::Replaced { generation });
            }
        }
        for (cell, generation) in self.generations.iter().zip(derived) {
            cell.get_or_init(|| generation);
        }
        self.tag(count as u32).ok_or(BadStorageKeys::Count { count })
    }

    fn loaded(&self) -> impl Iterator<Item = (u32, &Generation)> {
        (1..).zip(self.generations.iter().map_while(OnceLock::get))
    }

    fn get(&self, generation: u32) -> Option<&Generation> {
        let index = generation.checked_sub(1).filter(|index| *index >= self.retired)?;
        self.generations.get(index as usize)?.get()
    }

    pub(crate) fn count(&self) -> u32 {
        self.loaded().count() as u32
    }

    pub(crate) fn tag(&self, generation: u32) -> Option<KeyTag> {
        let id = u32::from_be_bytes(self.get(generation)?.id);
        Some(KeyTag((u64::from(generation) << 32) | u64::from(id)))
    }

    /// Derives a key for another purpose than a row. `info` must not start with the name of a table.
    pub(crate) fn expand(&self, generation: u32, info: &[u8]) -> Option<Zeroizing<[u8; 32]>> {
        self.get(generation)?.expand(info).ok()
    }

    /// Returns the generation that an encrypted value names, if it is loaded and not retired.
    pub(crate) fn generation_of(&self, sealed: &[u8]) -> Option<u32> {
        let id = sealed.get(1..NONCE_START)?;
        let mut usable = self.loaded().skip(self.retired as usize);
        let (generation, _) = usable.find(|(_, key)| key.id == id)?;
        Some(generation)
    }

    /// Re-encrypts a value with another generation. It keeps its feature level, which decides how it is
    /// decoded.
    pub(crate) fn reseal(
        &self,
        generation: u32,
        place: Place<'_>,
        sealed: &[u8],
    ) -> Result<Vec<u8>, Unsealable> {
        let plain = self.open(place, sealed.to_vec())?;
        self.seal(generation, FeatureLevel(sealed[0]), place, &plain)
    }

    pub(crate) fn seal(
        &self,
        generation: u32,
        level: FeatureLevel,
        place: Place<'_>,
        plain: &[u8],
    ) -> Result<Vec<u8>, Unsealable> {
        let generation = self.get(generation).ok_or(Unsealable::Key)?;
        let place = place.bytes();
        let key = generation.row_key(&place)?;
        let nonce: [u8; aead::NONCE_LEN] = rand::random();
        let mut sealed = Vec::with_capacity(plain.len() + SEAL_OVERHEAD_BYTES);
        sealed.push(level.0);
        sealed.extend_from_slice(&generation.id);
        sealed.extend_from_slice(&nonce);
        sealed.extend_from_slice(plain);
        let tag = key
            .seal_in_place_separate_tag(
                aead::Nonce::assume_unique_for_key(nonce),
                additional_data(place, level),
                &mut sealed[BODY_START..],
            )
            .map_err(|_| Unsealable::Broken)?;
        sealed.extend_from_slice(tag.as_ref());
        Ok(sealed)
    }

    /// Decrypts a value that a loaded generation has encrypted for this cell.
    pub(crate) fn open(&self, place: Place<'_>, mut sealed: Vec<u8>) -> Result<Vec<u8>, Unsealable> {
        if sealed.len() < SEAL_OVERHEAD_BYTES || sealed[0] == 0 {
            return Err(Unsealable::Form);
        }
        let level = FeatureLevel(sealed[0]);
        if level > FeatureLevel::SUPPORTED {
            return Err(Unsealable::TooNew(level.0));
        }
        let generation = self.generation_of(&sealed).and_then(|number| self.get(number));
        let generation = generation.ok_or(Unsealable::Key)?;
        let place = place.bytes();
        let key = generation.row_key(&place)?;
        let mut nonce = [0; aead::NONCE_LEN];
        nonce.copy_from_slice(&sealed[NONCE_START..BODY_START]);
        let length = key
            .open_in_place(
                aead::Nonce::assume_unique_for_key(nonce),
                additional_data(place, level),
                &mut sealed[BODY_START..],
            )
            .map_err(|_| Unsealable::Broken)?
            .len();
        sealed.truncate(BODY_START + length);
        sealed.drain(..BODY_START);
        Ok(sealed)
    }
}

impl Generation {
    fn new(key: &StorageKey) -> Result<Self, BadStorageKeys> {
        let mut id = [0; KEY_ID_BYTES];
        id.copy_from_slice(&derive(key.as_slice(), LABEL_KEY_ID)?[..KEY_ID_BYTES]);
        let secret = derive(key.as_slice(), LABEL_SEAL)?;
        let secret = hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, secret.as_slice());
        Ok(Self { id, secret })
    }

    fn expand(&self, info: &[u8]) -> Result<Zeroizing<[u8; 32]>, Unsealable> {
        let mut key = Zeroizing::new([0; 32]);
        self.secret
            .expand(&[info], hkdf::HKDF_SHA256)
            .and_then(|material| material.fill(key.as_mut_slice()))
            .map_err(|_| Unsealable::Broken)?;
        Ok(key)
    }

    fn row_key(&self, place: &[u8]) -> Result<aead::LessSafeKey, Unsealable> {
        let key = self.expand(place)?;
        aead::UnboundKey::new(&aead::AES_256_GCM, key.as_slice())
            .map(aead::LessSafeKey::new)
            .map_err(|_| Unsealable::Broken)
    }
}

/// Names the column `sealed` of the row with these keys.
pub(crate) fn place<'a>(table: &'static Table, keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table,
        column: "sealed",
        keys,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::{ACCOUNT, MESSAGE};
    use proptest::prelude::*;

    fn keys(bytes: &[u8]) -> SealKeys {
        let keys: Vec<_> = bytes.iter().map(|byte| Zeroizing::new([*byte; 32])).collect();
        SealKeys::new(&keys).unwrap()
    }

    fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
        Place {
            table: &MESSAGE,
            column: "sealed",
            keys,
        }
    }

    proptest! {
        #[test]
        fn value_decrypts_only_in_its_own_cell(
            plain: Vec<u8>, conversation: RowKey, message: RowKey, other: RowKey, flipped: prop::sample::Index,
            level in 1..=FeatureLevel::SUPPORTED.0,
        ) {
            prop_assume!(message != other);
            let sealer = keys(&[1]);
            let sealed = sealer.seal(1, FeatureLevel(level), place(&[&conversation, &message]), &plain).unwrap();
            prop_assert_eq!(sealed.len(), plain.len() + SEAL_OVERHEAD_BYTES);
            let opened = sealer.open(place(&[&conversation, &message]), sealed.clone());
            prop_assert_eq!(opened.as_ref(), Ok(&plain));
            prop_assert!(sealer.open(place(&[&conversation, &other]), sealed.clone()).is_err());
            let elsewhere = Place { table: &ACCOUNT, column: "sealed", keys: &[&conversation, &message] };
            prop_assert!(sealer.open(elsewhere, sealed.clone()).is_err());
            prop_assert!(keys(&[2]).open(place(&[&conversation, &message]), sealed.clone()).is_err());
            let mut damaged = sealed;
            let position = flipped.index(damaged.len());
            damaged[position] ^= 1;
            prop_assert!(sealer.open(place(&[&conversation, &message]), damaged).is_err());
        }
    }

    #[test]
    fn version_is_authenticated() {
        let keys = keys(&[1]);
        let row = [7; 16];
        for (written, claimed, error) in [
            (1, 2, Unsealable::Broken),
            (2, 1, Unsealable::Broken),
            (2, 0, Unsealable::Form),
            (200, 200, Unsealable::TooNew(200)),
        ] {
            let mut sealed = keys
                .seal(1, FeatureLevel(written), place(&[&row]), b"text")
                .unwrap();
            assert_eq!(sealed[0], written);
            sealed[0] = claimed;
            assert_eq!(keys.open(place(&[&row]), sealed), Err(error));
        }
    }

    #[test]
    fn ring_only_grows() {
        let ring =
            |bytes: &[u8]| -> Vec<StorageKey> { bytes.iter().map(|byte| [*byte; 32].into()).collect() };
        let loaded = keys(&[1, 2]);
        for (bytes, generation) in [(&[1][..], 2), (&[1, 3], 2), (&[2, 1, 3], 1), (&[], 1)] {
            assert_eq!(
                loaded.extend(&ring(bytes)),
                Err(BadStorageKeys::Replaced { generation })
            );
        }
        assert_eq!(loaded.extend(&ring(&[1, 2, 3, 1])), Err(BadStorageKeys::Twice));
        assert_eq!(loaded.count(), 2);
        assert_eq!(loaded.extend(&ring(&[1, 2, 3])).map(KeyTag::generation), Ok(3));
    }

    #[test]
    fn new_generation_encrypts_and_old_one_still_decrypts() {
        let row = [7; 16];
        let old = keys(&[1])
            .seal(1, FeatureLevel::BASE, place(&[&row]), b"text")
            .unwrap();
        let both = keys(&[1, 2]);
        assert_eq!(both.open(place(&[&row]), old).unwrap(), b"text");
        let new = both.seal(2, FeatureLevel::BASE, place(&[&row]), b"text").unwrap();
        assert_eq!(keys(&[2]).open(place(&[&row]), new.clone()).unwrap(), b"text");
        assert_eq!(keys(&[1]).open(place(&[&row]), new), Err(Unsealable::Key));
        assert_eq!(both.open(place(&[&row]), vec![1; 8]), Err(Unsealable::Form));
    }
}
