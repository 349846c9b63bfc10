//! A set of slots, which limits a search to some conversations.

use std::ops::Range;

use crate::id::{ConversationId, DatabaseName, Slot};
use crate::map::PartitionMap;
use crate::placement::{self, SLOT_COUNT};

/// A set with more ranges is widened to one.
const RANGES_MAX: usize = 16_384;

/// Disjoint ranges of slots, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Slots(Vec<Range<u32>>);

impl Slots {
    #[must_use]
    pub fn all() -> Self {
        Self::merged(std::iter::once(0..SLOT_COUNT))
    }

    /// Returns the slots that a database serves.
    #[must_use]
    pub fn of_database(map: &PartitionMap, database: &DatabaseName) -> Self {
        let ranges = map.ranges_of(database);
        Self::merged(ranges.map(|range| range.from.0..map.end_of(range.from).0))
    }

    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::merged(self.0.iter().chain(&other.0).cloned())
    }

    #[must_use]
    pub fn contains(&self, conversation: &ConversationId) -> bool {
        let slot = placement::slot(&conversation.0).0;
        let index = self.0.partition_point(|range| range.end <= slot);
        self.0.get(index).is_some_and(|range| range.start <= slot)
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn merged(ranges: impl Iterator<Item = Range<u32>>) -> Self {
        let mut ranges = Vec::from_iter(ranges);
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        if ranges.len() > RANGES_MAX {
            ranges[0].end = ranges[ranges.len() - 1].end;
            ranges.truncate(1);
        }
        Self(ranges)
    }
}

impl FromIterator<Slot> for Slots {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        Self::merged(slots.into_iter().map(|slot| slot.0..slot.0.saturating_add(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_merged_and_bounded() {
        let some = Slots::from_iter([7, 2, 1, 2].map(Slot));
        assert_eq!(some.0, [1..3, 7..8]);
        assert_eq!(some.union(&Slots::all()), Slots::all());
        let last = 2 * RANGES_MAX as u32;
        let scattered = Slots::from_iter((0..=last).step_by(2).map(Slot));
        assert_eq!(scattered, Slots::from_iter((0..=last).map(Slot)));
    }
}
