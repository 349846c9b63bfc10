//! An account's end-to-end encryption keys: a public record and an encrypted vault, which nodes store without
//! parsing.

mod history;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

pub use history::{DISPLACED_MAX, DisplacedKeys, KeyHistory};

/// The maximum size of a record in bytes.
pub const RECORD_BYTES_MAX: usize = 16 << 10;
/// The maximum size of a vault in bytes.
pub const VAULT_BYTES_MAX: usize = 1 << 20;

/// Identifies the latest change that required new key epochs. Concurrent changes in two data centres differ
/// in `record`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGeneration {
    count: u64,
    /// The hash of the record that began the generation.
    record: u128,
}

/// The version of an account's keys. The order of the fields is their precedence in a merge, so that a vault
/// update cannot undo a concurrent new device, and neither can undo a removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeysVersion {
    generations: u64,
    record_changes: u64,
    changes: u64,
    record_hash: u128,
    vault_hash: u128,
    generation_hash: u128,
}

impl KeysVersion {
    /// The version of a record that is cached from another cluster. Any keys that an account has stored are
    /// greater.
    pub const CACHED: Self = Self {
        generations: 0,
        record_changes: 0,
        changes: 0,
        record_hash: 0,
        vault_hash: 0,
        generation_hash: 0,
    };

    /// Returns the token for the next compare-and-swap. It depends only on the bytes, so it is valid in every
    /// data centre.
    #[must_use]
    pub fn token(&self) -> String {
        format!("{:032x}", self.id())
    }

    fn id(&self) -> u128 {
        let hashes = [self.record_hash.to_be_bytes(), self.vault_hash.to_be_bytes()];
        xxh3_128(hashes.as_flattened())
    }

    /// Returns the generation.
    #[must_use]
    pub fn generation(&self) -> KeyGeneration {
        KeyGeneration {
            count: self.generations,
            record: self.generation_hash,
        }
    }

    /// Returns a positive number that never falls in a merge.
    #[must_use]
    pub fn progress(&self) -> u64 {
        self.generations.min(u32::MAX.into()) << 32 | self.record_changes.min(u32::MAX.into())
    }
}

/// An account's keys. A [merge](Self::merge) takes the greater of two values whole, because the record
/// commits to the vault's key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AccountKeys {
    pub version: KeysVersion,
    /// The signed public keys.
    pub record: Bytes,
    /// The encrypted private state.
    pub vault: Bytes,
    /// It is sent beside the account's record, because 0.8.0 rejects a longer one.
    #[serde(skip)]
    pub history: KeyHistory,
}

impl std::fmt::Debug for AccountKeys {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "AccountKeys({:?})", self.version)
    }
}

impl AccountKeys {
    /// Returns whether the record and the vault are within their size limits.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.record.len() <= RECORD_BYTES_MAX && self.vault.len() <= VAULT_BYTES_MAX
    }
}

/// A request to replace an account's keys.
#[derive(Debug, Clone)]
pub struct KeysUpdate {
    /// The token of the keys that are replaced, or `None` to create the first ones.
    pub token: Option<String>,
    pub record: Bytes,
    pub vault: Bytes,
    /// Whether the account's encrypted conversations need new key epochs.
    pub rekey: bool,
    /// The tokens of the [displaced keys](KeyHistory::displaced) that the vault includes.
    pub merged: Vec<String>,
}

/// The keys have changed since the update's token was issued.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StaleToken;

impl KeysUpdate {
    /// Returns the version after the update. It equals `current` if the update is a retry or changes nothing.
    ///
    /// # Errors
    /// If the token is not that of `current`, unless the stored bytes are already the requested ones.
    pub fn apply(&self, current: Option<KeysVersion>) -> Result<KeysVersion, StaleToken> {
        let record_hash = xxh3_128(&self.record);
        let vault_hash = xxh3_128(&self.vault);
        let is_expected = self.token == current.as_ref().map(KeysVersion::token);
        let stored = current.filter(|old| (old.record_hash, old.vault_hash) == (record_hash, vault_hash));
        match stored {
            Some(stored) if !(is_expected && self.rekey) => return Ok(stored),
            _ if !is_expected => return Err(StaleToken),
            _ => {}
        }
        let before = |count: fn(KeysVersion) -> u64| current.map_or(0, count);
        let changes_record = current.is_none_or(|old| old.record_hash != record_hash);
        let same_generation = current.filter(|_| !self.rekey);
        Ok(KeysVersion {
            generations: before(|old| old.generations).saturating_add(self.rekey.into()),
            record_changes: before(|old| old.record_changes).saturating_add(changes_record.into()),
            changes: before(|old| old.changes).saturating_add(1),
            record_hash,
            vault_hash,
            generation_hash: same_generation.map_or(record_hash, |old| old.generation_hash),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(
        of: Option<KeysVersion>,
        (record, vault): (&'static str, &'static str),
        rekey: bool,
    ) -> KeysUpdate {
        KeysUpdate {
            token: of.as_ref().map(KeysVersion::token),
            record: record.into(),
            vault: vault.into(),
            rekey,
            merged: Vec::new(),
        }
    }

    fn after(version: KeysVersion, bytes: (&'static str, &'static str), rekey: bool) -> KeysVersion {
        update(Some(version), bytes, rekey).apply(Some(version)).unwrap()
    }

    fn first() -> KeysVersion {
        update(None, ("r", "v"), false).apply(None).unwrap()
    }

    #[test]
    fn stale_token_is_refused_unless_the_update_is_a_retry() {
        let removal = update(Some(first()), ("r2", "v2"), true);
        let second = removal.apply(Some(first())).unwrap();
        assert_eq!(removal.apply(Some(second)), Ok(second));
        assert_eq!(removal.apply(None), Err(StaleToken));
        for stale in [None, Some(first())] {
            assert_eq!(
                update(stale, ("r2", "v3"), false).apply(Some(second)),
                Err(StaleToken)
            );
        }
        assert_eq!(after(second, ("r2", "v2"), false), second);
        assert_ne!(
            after(second, ("r2", "v2"), true).generation(),
            second.generation()
        );
    }

    #[test]
    fn merge_prefers_a_new_generation_and_then_a_new_record() {
        let vaults = after(after(first(), ("r", "v2"), false), ("r", "v3"), false);
        let records = after(after(first(), ("r2", "v"), false), ("r3", "v"), false);
        let record = after(first(), ("r4", "v"), false);
        let [removal, concurrent] = ["r5", "r6"].map(|record| after(first(), (record, "v"), true));
        let ascending = [first(), vaults, record, records, removal];
        assert!(ascending.is_sorted() && ascending.map(|version| version.progress()).is_sorted());
        assert_eq!(records.generation(), first().generation());
        assert_ne!(removal.generation(), concurrent.generation());
    }
}
