//! Keeps the keys that lose a merge, until a device has merged their vault into the stored one.
//!
//! Nodes cannot combine two encrypted vaults. They only tell a concurrent write from an outdated copy, by
//! remembering which keys each write has included.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{AccountKeys, KeysUpdate, KeysVersion, RECORD_BYTES_MAX, VAULT_BYTES_MAX};
use crate::feature::FeatureLevel;

/// The most displaced keys of an account. Those with the lowest versions are dropped.
pub const DISPLACED_MAX: usize = 4;
/// The limit of their total size, which the largest keys fit.
const DISPLACED_BYTES_MAX: usize = RECORD_BYTES_MAX + VAULT_BYTES_MAX;
/// A copy that has missed more writes counts as concurrent, which costs a device one needless merge.
const INCLUDED_MAX: usize = 64;

/// Keys that have lost a merge to a concurrent write.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DisplacedKeys {
    pub version: KeysVersion,
    /// The signed public keys.
    pub record: Bytes,
    /// The encrypted private state.
    pub vault: Bytes,
}

impl DisplacedKeys {
    fn bytes(&self) -> usize {
        self.record.len() + self.vault.len()
    }
}

/// What an account's present keys include, and what they lack.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyHistory {
    /// The IDs of the keys that a write has replaced or merged, each with that write's logical time.
    included: BTreeMap<u128, u64>,
    /// The highest version first.
    displaced: Vec<DisplacedKeys>,
}

impl std::fmt::Debug for KeyHistory {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let displaced = self.displaced.iter().map(|keys| keys.version);
        formatter.debug_list().entries(displaced).finish()
    }
}

impl KeyHistory {
    /// The level from which it is stored.
    pub const LEVEL: FeatureLevel = FeatureLevel(8);

    /// Returns the keys whose vaults no device has merged yet.
    #[must_use]
    pub fn displaced(&self) -> &[DisplacedKeys] {
        &self.displaced
    }

    /// Returns no bytes for an empty history.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        if *self == Self::default() {
            return Vec::new();
        }
        // Writing to a vector cannot fail.
        postcard::to_extend(self, Vec::new()).unwrap_or_default()
    }

    /// Returns `None` if the bytes are damaged or exceed a limit.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        let history: Self = postcard::from_bytes(bytes).ok()?;
        let is_valid = history.included.len() <= INCLUDED_MAX
            && history.displaced.len() <= DISPLACED_MAX
            && history.displaced.iter().map(DisplacedKeys::bytes).sum::<usize>() <= DISPLACED_BYTES_MAX;
        is_valid.then_some(history)
    }

    /// Returns the history of `present`, within the limits. Removed keys, whose record is empty, keep nothing
    /// and are not kept.
    fn of(present: &AccountKeys, included: BTreeMap<u128, u64>, others: BTreeSet<DisplacedKeys>) -> Self {
        let mut latest = Vec::from_iter(included);
        latest.sort_by_key(|&(id, time)| Reverse((time, id)));
        latest.truncate(INCLUDED_MAX);
        let included = BTreeMap::from_iter(latest);
        let is_lacking = |keys: &DisplacedKeys| {
            let id = keys.version.id();
            let is_removal = present.record.is_empty() || keys.record.is_empty();
            !is_removal && id != present.version.id() && !included.contains_key(&id)
        };
        let mut bytes = 0;
        let fits = |keys: &DisplacedKeys| {
            bytes += keys.bytes();
            bytes <= DISPLACED_BYTES_MAX
        };
        let lacking = others.into_iter().rev().filter(is_lacking);
        let displaced = lacking.take(DISPLACED_MAX).take_while(fits).collect();
        Self { included, displaced }
    }
}

impl AccountKeys {
    /// Returns the keys after an update. `version` is the result of [`KeysUpdate::apply`].
    #[must_use]
    pub fn updated(before: Option<Self>, update: KeysUpdate, version: KeysVersion) -> Self {
        let mut keys = Self {
            version,
            record: update.record,
            vault: update.vault,
            history: KeyHistory::default(),
        };
        let Some(before) = before else {
            return keys;
        };
        let KeyHistory {
            mut included,
            displaced,
        } = before.history;
        let time = included.values().max().map_or(0, |time| time.saturating_add(1));
        let merged = (displaced.iter().map(|other| other.version))
            .filter(|other| keys.record.is_empty() || update.merged.contains(&other.token()));
        let ids = merged.chain([before.version]).map(|other| other.id());
        included.extend(ids.filter(|id| *id != version.id()).map(|id| (id, time)));
        keys.history = KeyHistory::of(&keys, included, BTreeSet::from_iter(displaced));
        keys
    }

    /// Returns the greater keys. The others are displaced, unless a write has included them.
    #[must_use]
    pub fn merge(&self, other: &Self) -> Self {
        let mut included = BTreeMap::<u128, u64>::new();
        let mut all = BTreeSet::new();
        for keys in [self, other] {
            for (id, time) in &keys.history.included {
                let latest = included.entry(*id).or_default();
                *latest = (*latest).max(*time);
            }
            all.extend(keys.history.displaced.iter().cloned());
            all.insert(DisplacedKeys {
                version: keys.version,
                record: keys.record.clone(),
                vault: keys.vault.clone(),
            });
        }
        let mut merged = self.max(other).clone();
        merged.history = KeyHistory::of(&merged, included, all);
        merged
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The test's vault is a set of bytes. A device that `merges` adds those of the displaced vaults.
    fn write(keys: Option<&AccountKeys>, added: &[u8], merges: bool) -> AccountKeys {
        let displaced = keys
            .filter(|_| merges)
            .map_or(&[][..], |keys| keys.history.displaced());
        let vaults = (keys.iter().map(|keys| &keys.vault)).chain(displaced.iter().map(|other| &other.vault));
        let content: BTreeSet<u8> = vaults.flat_map(|vault| vault.to_vec()).collect();
        let update = KeysUpdate {
            token: keys.map(|keys| keys.version.token()),
            record: "record".into(),
            vault: content.into_iter().chain(added.iter().copied()).collect(),
            rekey: false,
            merged: displaced.iter().map(|other| other.version.token()).collect(),
        };
        let version = update.apply(keys.map(|keys| keys.version)).unwrap();
        AccountKeys::updated(keys.cloned(), update, version)
    }

    proptest! {
        /// Each step writes at one of three sites, with a device that may be too old to merge, and may then
        /// deliver another site's keys. Histories that reach the limit of displaced keys are skipped.
        #[test]
        fn every_write_reaches_the_vault_that_a_device_merges(
            steps in prop::collection::vec((0..3_usize, any::<bool>(), prop::option::of(0..3_usize)), 0..12),
        ) {
            let first = write(None, &[0], false);
            let mut sites = [first.clone(), first.clone(), first];
            let mut sent = sites.to_vec();
            for (number, (site, merges, from)) in (1..).zip(&steps) {
                sites[*site] = write(Some(&sites[*site]), &[number], *merges);
                sent.push(sites[*site].clone());
                if let Some(from) = from {
                    sites[*site] = sites[*site].merge(&sites[*from]);
                }
                prop_assume!(sites[*site].history.displaced().len() < DISPLACED_MAX);
            }
            let [east, west, north] = &sites;
            let all = east.merge(west).merge(north);
            prop_assume!(all.history.displaced().len() < DISPLACED_MAX);
            let reversed = north.merge(west).merge(east);
            prop_assume!(north.merge(west).history.displaced().len() < DISPLACED_MAX);
            prop_assume!(east.merge(west).history.displaced().len() < DISPLACED_MAX);
            prop_assert_eq!(&reversed, &all);
            prop_assert_eq!(KeyHistory::decode(&all.history.encode()), Some(all.history.clone()));

            let merged = write(Some(&all), &[u8::MAX], true);
            prop_assert_eq!(merged.vault.len(), steps.len() + 2);
            prop_assert!(merged.history.displaced().is_empty());
            for late in &sent {
                prop_assert_eq!(&merged.merge(late), &merged);
            }
        }
    }

    #[test]
    fn history_stays_within_its_limits_and_ends_with_the_keys() {
        let first = write(None, &[0], false);
        let latest = (1..100).fold(first.clone(), |keys, number| write(Some(&keys), &[number], false));
        for (bytes, kept) in [(1, DISPLACED_MAX), (VAULT_BYTES_MAX - 1, 1)] {
            let fork = |number| write(Some(&first), &vec![number; bytes], false);
            let all = (100..106).fold(latest.clone(), |keys, number| keys.merge(&fork(number)));
            assert_eq!(all.history.displaced().len(), kept);
            assert_eq!(
                KeyHistory::decode(&all.history.encode()),
                Some(all.history.clone())
            );

            let removal = KeysUpdate {
                token: Some(all.version.token()),
                record: Bytes::new(),
                vault: Bytes::new(),
                rekey: true,
                merged: Vec::new(),
            };
            let version = removal.apply(Some(all.version)).unwrap();
            let removed = AccountKeys::updated(Some(all), removal, version);
            assert!(removed.merge(&fork(106)).history.displaced().is_empty());
        }
    }
}
