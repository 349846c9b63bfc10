//! Lets a node use cached rows without ever seeing stale ones.
//!
//! A cached value carries a [`CacheVersion`] from before it was read. It is current for a request if a read
//! of its database's journal has begun after the request did, and no invalidation of the value has arrived
//! since the cache version.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use super::{Kind, Target, Update};
use crate::id::{DatabaseName, Slot};
use crate::map::PartitionMap;
use crate::placement::{self, SLOT_COUNT};

/// The bits of a hash below those of its slot.
const SLOT_SHIFT: u32 = u64::BITS - SLOT_COUNT.ilog2();
/// Distinct invalidations in each of a kind's two generations, which then takes 18 MB.
const GENERATION_SIZE: usize = 900_000;

/// Returns the key for changes in a conversation that only one account's summary covers. It is in the
/// conversation's slot.
#[must_use]
pub fn member_key(conversation: u64, account: u64) -> u64 {
    conversation ^ (account & ((1 << SLOT_SHIFT) - 1))
}

fn slot_of(key: u64) -> Slot {
    Slot((key >> SLOT_SHIFT) as u32)
}

/// A point in the history of one [`Index`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct CacheVersion(u64);

#[derive(Debug, Default)]
struct Generation {
    keys: HashMap<u64, CacheVersion>,
    slots: HashMap<u32, CacheVersion>,
    newest: CacheVersion,
}

/// When the recent invalidations of one kind last arrived.
#[derive(Debug, Default)]
struct Invalidations {
    young: Generation,
    old: Generation,
    /// The newest invalidation that has been evicted.
    floor: CacheVersion,
}

impl Invalidations {
    fn insert(&mut self, target: Target, cache_version: CacheVersion, generation_size: usize) {
        if self.young.keys.len() + self.young.slots.len() >= generation_size {
            self.floor = self.old.newest;
            self.old = std::mem::take(&mut self.young);
        }
        self.young.newest = cache_version;
        match target {
            Target::Key(key) => self.young.keys.insert(key, cache_version),
            Target::Slot(slot) => self.young.slots.insert(slot.0, cache_version),
        };
    }

    fn has_arrived(&self, key: u64, since: CacheVersion) -> bool {
        [&self.young, &self.old].into_iter().any(|invalidations| {
            invalidations.newest > since
                && invalidations
                    .keys
                    .get(&key)
                    .max(invalidations.slots.get(&slot_of(key).0))
                    > Some(&since)
        })
    }
}

/// The state of one database's journal.
#[derive(Debug, Default)]
struct Source {
    /// When the last successful read began.
    read: CacheVersion,
    /// When anything may last have changed.
    reset: CacheVersion,
}

/// What a node has learnt from the journals, for [`Kind::Activity`] and [`Kind::Membership`].
#[derive(Debug)]
pub struct Index {
    now: CacheVersion,
    map: Arc<PartitionMap>,
    rewind_epoch: u64,
    sources: BTreeMap<DatabaseName, Source>,
    activity: Invalidations,
    membership: Invalidations,
    generation_size: usize,
}

impl Index {
    #[must_use]
    pub fn new(map: Arc<PartitionMap>) -> Self {
        Self {
            now: CacheVersion::default(),
            map,
            rewind_epoch: 0,
            sources: BTreeMap::new(),
            activity: Invalidations::default(),
            membership: Invalidations::default(),
            generation_size: GENERATION_SIZE,
        }
    }

    /// Returns the cache version for a request that begins now, or for rows that are read from now on with
    /// this map or a later one.
    pub fn cache_version(&mut self, map: &Arc<PartitionMap>, rewind_epoch: u64) -> CacheVersion {
        let is_rewound = rewind_epoch != self.rewind_epoch;
        if is_rewound || !Arc::ptr_eq(map, &self.map) {
            self.now.0 += 1;
            for (database, source) in &mut self.sources {
                // The last invalidations of the slots that it has gained are in another journal.
                if is_rewound || map.has_new_slots(database, &self.map) {
                    source.reset = self.now;
                }
            }
            self.map = Arc::clone(map);
            self.rewind_epoch = rewind_epoch;
        }
        self.now
    }

    /// Call it before reading a journal, and pass the result to [`Self::apply`].
    pub fn begin_read(&mut self) -> CacheVersion {
        self.now.0 += 1;
        self.now
    }

    /// Records the result of a read. Reads of one journal must not overlap.
    pub fn apply(&mut self, database: &DatabaseName, began: CacheVersion, update: &Update) {
        self.now.0 += 1;
        let source = self.sources.entry(database.clone()).or_default();
        source.read = began;
        let Update::Changed(record) = update else {
            source.reset = self.now;
            return;
        };
        for delivery in &record.deliveries {
            let target = Target::Key(placement::hash(&delivery.conversation.0));
            self.activity.insert(target, self.now, self.generation_size);
        }
        for invalidation in &record.invalidations {
            let invalidations = match invalidation.kind {
                Kind::Activity | Kind::Entries => &mut self.activity,
                Kind::Membership => &mut self.membership,
                _ => continue,
            };
            invalidations.insert(invalidation.target, self.now, self.generation_size);
        }
    }

    /// Returns whether a key's rows have changed between `since` and the start of a `request`, or `None` if
    /// that is unknown. Later changes may count too.
    #[must_use]
    pub fn has_changed(
        &self,
        kind: Kind,
        key: u64,
        since: CacheVersion,
        request: CacheVersion,
    ) -> Option<bool> {
        let invalidations = match kind {
            Kind::Activity => &self.activity,
            Kind::Membership => &self.membership,
            _ => return None,
        };
        let source = self.sources.get(&self.map.range_of(slot_of(key)).database)?;
        let is_known = source.read > request && source.reset.max(invalidations.floor) <= since;
        is_known.then(|| invalidations.has_arrived(key, since))
    }
}
