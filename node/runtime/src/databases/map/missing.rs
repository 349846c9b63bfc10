//! Finds every range of the map that lacks a fence, for the status.

use super::Seen;
use crate::databases::Databases;
use crate::health::Component;
use std::collections::BTreeSet;
use tim_core::id::Slot;
use tim_core::map::PartitionMap;
use tim_core::placement::SLOT_COUNT;

/// Returns the first slots of the ranges that have a gap. An unreachable database is assumed to have its
/// slots.
fn missing(seen: &Seen, map: &PartitionMap) -> BTreeSet<Slot> {
    let fences = seen.fences.iter().map(|(_, _, fence)| fence);
    let serving: Vec<_> = fences.filter(|fence| fence.is_serving()).collect();
    let starts = map.ranges().iter().map(|range| range.from);
    starts
        .chain(serving.iter().map(|fence| fence.to))
        .filter(|slot| slot.0 < SLOT_COUNT && !serving.iter().any(|fence| fence.covers(*slot)))
        .filter(|slot| seen.patch(*slot, map, false).is_none())
        .map(|slot| map.range_of(slot).from)
        .collect()
}

impl Databases {
    /// Returns the first slots of the ranges of which no database holds all slots.
    pub fn missing_ranges(&self) -> BTreeSet<Slot> {
        self.missing.lock().clone()
    }

    /// Records them while a gap is reported.
    pub(super) fn record_missing(&self, seen: &Seen) {
        let reports = self.registry.reports();
        *self.missing.lock() = if reports.iter().any(|(place, ..)| *place == Component::Fences) {
            missing(seen, &self.map())
        } else {
            BTreeSet::new()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::id::{DatabaseName, Epoch, Term};
    use tim_core::map::{HomePlacement, Range};
    use tim_store::{Fence, FenceState};

    #[test]
    fn every_range_with_a_gap_is_missing_unless_its_database_is_unreachable() {
        let name = |name: &str| DatabaseName::new(name).unwrap();
        let epoch = Epoch(1);
        let homes = HomePlacement::PerDatabase;
        let ranges = [(0, "d0"), (100, "d1"), (200, "d0"), (300, "d2")].map(|(from, database)| Range {
            from: Slot(from),
            database: name(database),
            epoch,
            homes,
        });
        let fences = [(0, 100), (200, 250)].map(|(from, to)| Fence {
            from: Slot(from),
            to: Slot(to),
            epoch,
            state: FenceState::Open,
            moving: None,
            copying: false,
            term: Term(0),
            closings: 0,
        });
        let seen = Seen {
            fences: fences.map(|fence| (name("d0"), homes, fence)).into(),
            answered: vec![name("d0"), name("d1")],
            error: None,
        };
        let map = PartitionMap::new(ranges.into(), 1).unwrap();
        assert_eq!(missing(&seen, &map), BTreeSet::from([Slot(100), Slot(200)]));
    }
}
