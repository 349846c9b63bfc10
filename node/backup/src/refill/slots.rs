//! Finds the parts of a backup that can hold the rows of some slots.

use tim_backup_format::{Catalogue, Manifest};
use tim_core::id::DatabaseName;
use tim_core::map::PartitionMap;
use tim_core::placement::SLOT_COUNT;
use tim_store::backup::{Cell, Origin, origin};

/// Ranges, each as its first slot and the first after it.
#[derive(Debug)]
pub(super) struct Slots(Vec<(u32, u32)>);

impl Slots {
    pub(super) fn of(map: &PartitionMap, database: &DatabaseName) -> Self {
        let ranges = map.ranges_of(database);
        Self(
            ranges
                .map(|range| (range.from.0, map.end_of(range.from).0))
                .collect(),
        )
    }

    pub(super) fn count(&self) -> u32 {
        self.count_within((0, SLOT_COUNT))
    }

    fn count_within(&self, (from, until): (u32, u32)) -> u32 {
        let common = |own: &(u32, u32)| own.1.min(until).saturating_sub(own.0.max(from));
        self.0.iter().map(common).sum()
    }

    pub(super) fn count_rows(&self, rows: &[Vec<Cell>]) -> u64 {
        let is_own = |row: &&Vec<Cell>| match row.first() {
            Some(&Cell::Number(slot)) => self.count_within((slot as u32, slot as u32 + 1)) > 0,
            _ => false,
        };
        rows.iter().filter(is_own).count() as u64
    }

    /// Returns whether none of them was lost when the backup was taken.
    pub(super) fn are_in(&self, manifest: &Manifest) -> bool {
        let ranges = manifest.layout.values().flatten();
        manifest.layout.is_empty()
            || ranges.map(|range| self.count_within(*range)).sum::<u32>() == self.count()
    }

    /// Removes the chunks that cannot have a row of these slots.
    pub(super) fn narrow(&self, catalogue: &mut Catalogue, manifest: &Manifest) {
        // The table and the first slot of the following chunk in key order.
        let mut following = None;
        for ((table, position), chunk) in std::mem::take(&mut catalogue.chunks).into_iter().rev() {
            let is_needed = match origin(&position) {
                Some(Origin::Slot(from)) => {
                    let until = match (chunk.next.as_deref().and_then(origin), following) {
                        (Some(Origin::Slot(last)), _) => last + 1,
                        // It ends with its range, and the following chunk is in a later one.
                        (_, Some((of, start))) if of == table => start,
                        _ => SLOT_COUNT,
                    };
                    following = Some((table, from));
                    self.count_within((from, until)) > 0
                }
                Some(Origin::Database(name)) => manifest
                    .layout
                    .get(name)
                    .is_none_or(|ranges| ranges.iter().any(|range| self.count_within(*range) > 0)),
                None => true,
            };
            if is_needed {
                catalogue.chunks.insert((table, position), chunk);
            }
        }
    }
}
