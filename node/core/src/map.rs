//! The partition map: which database holds which slots, and the epoch of each range.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::{DatabaseName, Epoch, Slot};
use crate::placement::{self, SLOT_COUNT};

/// How the homes of a range's conversations are chosen. All nodes must agree, so it is part of the map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HomePlacement {
    /// All conversations of the database share one home: for SQLite, which has one writer.
    PerDatabase,
    /// Conversations are spread over the database's writers; see [`crate::homes`].
    PerConversation,
}

/// A range of slots from `from` to the next range's `from`, and the database that holds it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Range {
    /// First slot of the range.
    pub from: Slot,
    /// The database that holds it.
    pub database: DatabaseName,
    /// The range's version, which rises with each change to it.
    pub epoch: Epoch,
    /// How homes are chosen in it.
    pub homes: HomePlacement,
}

/// Why a list of ranges is not a valid partition map.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BadMap {
    /// No range begins at slot 0.
    #[error("no range begins at slot 0")]
    NoStart,
    /// Two ranges begin at one slot.
    #[error("two ranges begin at slot {0}")]
    Twice(Slot),
    /// A range begins after the last slot.
    #[error("slot {0} is out of range; the last slot is {last}", last = SLOT_COUNT - 1)]
    Beyond(Slot),
    /// A range already begins at the slot of a split.
    #[error("a range already starts at slot {0}")]
    NothingToSplit(Slot),
}

/// All ranges, in order and without gaps. It is never empty, because deserialisation validates it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "WrittenMap")]
pub struct PartitionMap {
    ranges: Vec<Range>,
    version: u64,
    #[serde(skip)]
    n_databases: usize,
}

/// A serialised map before validation.
#[derive(Deserialize)]
struct WrittenMap {
    ranges: Vec<Range>,
    version: u64,
}

impl TryFrom<WrittenMap> for PartitionMap {
    type Error = BadMap;

    fn try_from(written: WrittenMap) -> Result<Self, BadMap> {
        Self::new(written.ranges, written.version)
    }
}

impl PartitionMap {
    /// Builds a map from ranges in any order.
    ///
    /// # Errors
    /// [`BadMap`] if no range begins at slot 0, two begin at the same slot, or one begins after the last
    /// slot.
    pub fn new(mut ranges: Vec<Range>, version: u64) -> Result<Self, BadMap> {
        ranges.sort_by_key(|range| range.from);
        if ranges.first().is_none_or(|range| range.from != Slot(0)) {
            return Err(BadMap::NoStart);
        }
        for pair in ranges.windows(2) {
            if pair[0].from == pair[1].from {
                return Err(BadMap::Twice(pair[0].from));
            }
        }
        if let Some(range) = ranges.iter().find(|range| range.from.0 >= SLOT_COUNT) {
            return Err(BadMap::Beyond(range.from));
        }
        let mut map = Self {
            ranges,
            version,
            n_databases: 0,
        };
        map.n_databases = map.databases().len();
        Ok(map)
    }

    /// Divides all slots equally among the databases, in their order. Every range is at epoch 1.
    ///
    /// # Errors
    /// [`BadMap`] if there is no database, or there are more databases than slots.
    pub fn even(databases: &[(DatabaseName, HomePlacement)]) -> Result<Self, BadMap> {
        let count = databases.len().max(1) as u64;
        let ranges = databases
            .iter()
            .enumerate()
            .map(|(place, (database, homes))| Range {
                from: Slot((place as u64 * u64::from(SLOT_COUNT) / count) as u32),
                database: database.clone(),
                epoch: Epoch(1),
                homes: *homes,
            })
            .collect();
        Self::new(ranges, 1)
    }

    /// Returns the version. The control group's rises with every change. That of a map read from the fences
    /// is its highest epoch, which concurrent repartitions can share, so use [`Self::is_newer_than`].
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns whether it has a higher epoch than `other` for some slot, and a lower one for none.
    #[must_use]
    pub fn is_newer_than(&self, other: &Self) -> bool {
        let starts = self.ranges.iter().chain(&other.ranges).map(|range| range.from);
        let mut epochs = starts.map(|from| (self.range_of(from).epoch, other.range_of(from).epoch));
        // A mix of older and newer epochs means that each map lacks a change. The next read resolves it.
        epochs.clone().all(|(new, old)| new >= old) && epochs.any(|(new, old)| new > old)
    }

    /// Returns this map with a version above that of `previous`.
    #[must_use]
    pub fn succeeding(self, previous: &Self) -> Self {
        Self {
            version: self.version.max(previous.version.saturating_add(1)),
            ..self
        }
    }

    /// Returns the ranges in order.
    #[must_use]
    pub fn ranges(&self) -> &[Range] {
        &self.ranges
    }

    /// Returns the range that contains a slot.
    #[must_use]
    pub fn range_of(&self, slot: Slot) -> &Range {
        &self.ranges[self.place_of(slot)]
    }

    /// Returns the range that contains an account ID or conversation ID.
    #[must_use]
    pub fn range_of_id(&self, id: &[u8]) -> &Range {
        self.range_of(placement::slot(id))
    }

    /// Returns the first slot after the range that contains `slot`.
    #[must_use]
    pub fn end_of(&self, slot: Slot) -> Slot {
        self.ranges
            .get(self.place_of(slot) + 1)
            .map_or(Slot(SLOT_COUNT), |next| next.from)
    }

    /// Returns the ranges that a database holds.
    pub fn ranges_of<'a>(&'a self, database: &'a DatabaseName) -> impl Iterator<Item = &'a Range> {
        self.ranges
            .iter()
            .filter(move |range| range.database == *database)
    }

    /// Returns whether a database holds a slot that has moved since the `previous` map, even if it has moved
    /// back.
    #[must_use]
    pub fn has_new_slots(&self, database: &DatabaseName, previous: &Self) -> bool {
        self.ranges().iter().chain(previous.ranges()).any(|start| {
            let new = self.range_of(start.from);
            let old = previous.range_of(start.from);
            new.database == *database && (old.database != *database || old.epoch != new.epoch)
        })
    }

    /// Returns the distinct databases, in the order of their first range.
    #[must_use]
    pub fn databases(&self) -> Vec<&DatabaseName> {
        let mut seen = BTreeSet::new();
        let names = self.ranges.iter().map(|range| &range.database);
        names.filter(|name| seen.insert(*name)).collect()
    }

    /// Returns the length of [`Self::databases`] in constant time, because many requests need it.
    #[must_use]
    pub fn n_databases(&self) -> usize {
        self.n_databases
    }

    /// Returns the map after splitting a range at `at` and moving the upper part to `database`.
    ///
    /// The moved range gets `epoch`. The lower part keeps its own, so that a split fences only the slots that
    /// move.
    ///
    /// # Errors
    /// [`BadMap::NothingToSplit`] if a range already begins at `at`, and [`BadMap::Beyond`] if `at` is after
    /// the last slot.
    pub fn split(
        &self,
        at: Slot,
        database: DatabaseName,
        homes: HomePlacement,
        epoch: Epoch,
    ) -> Result<Self, BadMap> {
        if self.ranges.iter().any(|range| range.from == at) {
            return Err(BadMap::NothingToSplit(at));
        }
        let mut ranges = self.ranges.clone();
        ranges.push(Range {
            from: at,
            database,
            epoch,
            homes,
        });
        Self::new(ranges, self.version.saturating_add(1))
    }

    /// Returns the map in which `range` replaces whatever held the slots from its start to `until`. This
    /// describes a move, a rollback and a join.
    ///
    /// # Errors
    /// [`BadMap::Beyond`] if the range starts after the last slot.
    pub fn assign(&self, range: Range, until: Slot) -> Result<Self, BadMap> {
        // A map read from the fences has the highest epoch as its version, and must not look newer than this
        // one.
        let version = self.version.saturating_add(1).max(range.epoch.0);
        let mut ranges = self.ranges.clone();
        ranges.retain(|other| other.from < range.from || other.from > until);
        if until.0 < SLOT_COUNT {
            ranges.push(Range {
                from: until,
                ..self.range_of(until).clone()
            });
        }
        ranges.push(range);
        Self::new(ranges, version)
    }

    /// Returns the range that ends where the range of `slot` starts; `None` for the first range.
    #[must_use]
    pub fn range_below(&self, slot: Slot) -> Option<&Range> {
        self.ranges.get(self.place_of(slot).checked_sub(1)?)
    }

    fn place_of(&self, slot: Slot) -> usize {
        self.ranges
            .partition_point(|range| range.from <= slot)
            .saturating_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(name: &str) -> DatabaseName {
        DatabaseName::new(name).unwrap()
    }

    fn two() -> PartitionMap {
        let databases = [
            (name("d0"), HomePlacement::PerDatabase),
            (name("d1"), HomePlacement::PerDatabase),
        ];
        PartitionMap::even(&databases).unwrap()
    }

    #[test]
    fn bounds_belong_to_the_upper_range() {
        let map = two();
        assert_eq!(map.range_of(Slot(524_287)).database, name("d0"));
        assert_eq!(map.range_of(Slot(524_288)).database, name("d1"));
        assert_eq!(map.range_of(Slot(SLOT_COUNT - 1)).database, name("d1"));
        assert_eq!(map.end_of(Slot(5)), Slot(524_288));
        assert_eq!(map.end_of(Slot(524_288)), Slot(SLOT_COUNT));
    }

    #[test]
    fn a_split_moves_the_upper_part_only() {
        let map = two();
        let after = map
            .split(Slot(100), name("d2"), HomePlacement::PerConversation, Epoch(2))
            .unwrap();
        assert_eq!(after.version(), 2);
        assert_eq!(after.range_of(Slot(99)), map.range_of(Slot(99)));
        assert_eq!(after.range_of(Slot(100)).epoch, Epoch(2));
        assert_eq!(after.end_of(Slot(100)), Slot(524_288));
        assert_eq!(
            after.split(Slot(100), name("d3"), HomePlacement::PerDatabase, Epoch(3)),
            Err(BadMap::NothingToSplit(Slot(100)))
        );
        assert_eq!(after.n_databases(), 3);
        assert_eq!(after.databases(), [&name("d0"), &name("d2"), &name("d1")]);
    }

    #[test]
    fn bad_lists_are_refused() {
        let range = |from| Range {
            from: Slot(from),
            database: name("d0"),
            epoch: Epoch(1),
            homes: HomePlacement::PerDatabase,
        };
        assert_eq!(PartitionMap::new(vec![], 1), Err(BadMap::NoStart));
        assert_eq!(PartitionMap::new(vec![range(7)], 1), Err(BadMap::NoStart));
        assert_eq!(
            PartitionMap::new(vec![range(0), range(7), range(7)], 1),
            Err(BadMap::Twice(Slot(7)))
        );
        assert_eq!(
            PartitionMap::new(vec![range(0), range(SLOT_COUNT)], 1),
            Err(BadMap::Beyond(Slot(SLOT_COUNT)))
        );
    }

    #[test]
    fn map_round_trips_and_an_invalid_one_is_rejected() {
        let text = serde_json::to_string(&two()).unwrap();
        assert_eq!(serde_json::from_str::<PartitionMap>(&text).unwrap(), two());
        for bad in [
            r#"{"ranges":[],"version":1}"#.to_owned(),
            text.replacen("\"from\":0", "\"from\":7", 1),
            text.replace("524288", "0"),
            text.replace("524288", "4294967295"),
        ] {
            assert!(serde_json::from_str::<PartitionMap>(&bad).is_err(), "{bad}");
        }
    }
}
