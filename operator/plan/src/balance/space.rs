//! What fits into the databases, and an order of moves in which it fits at every moment.

use std::collections::BTreeMap;

use tim_crds::cluster::Range;

use super::Histogram;
use crate::{layout::steps, repartition::Movement};

/// The fraction of its capacity above which a database is full. The rest is a reserve for chat.
pub const USABLE: f64 = 0.9;

/// The capacity of each database in bytes. One that is missing has no known limit.
pub type Capacities = BTreeMap<String, f64>;

/// The measured data, and the room for it.
#[derive(Debug, Clone, Copy)]
pub struct Space<'a> {
    pub bytes: Histogram<'a>,
    pub capacities: &'a Capacities,
}

/// The bytes in each database.
type Sizes = BTreeMap<String, f64>;

impl Space<'_> {
    pub fn capacity(self, database: &str) -> f64 {
        self.capacities.get(database).copied().unwrap_or(f64::INFINITY)
    }

    /// Returns the first database that one of the steps would make full.
    pub fn overfilled<'s>(self, map: &[Range], steps: &'s [Movement]) -> Option<&'s str> {
        let mut sizes = self.sizes(map);
        let step = steps.iter().find(|step| !self.apply(&mut sizes, step))?;
        Some(&step.target)
    }

    /// Returns the intervals of slots that change their database, in an order that makes no database full.
    /// Returns `None` if it finds no such order.
    pub fn order(self, map: &[Range], layout: &[Range]) -> Option<Vec<(u32, u32)>> {
        let mut pending = steps(map, layout);
        pending.retain(Movement::moves_data);
        // The fullest sources come first.
        let mut sizes = self.sizes(map);
        let fill = |step: &Movement| {
            sizes
                .get(&step.source)
                .map_or(0.0, |size| size / self.capacity(&step.source))
        };
        pending.sort_by_key(|step| fill(step) <= USABLE);
        let mut intervals = Vec::new();
        while !pending.is_empty() {
            let next = pending.iter().position(|step| self.apply(&mut sizes, step))?;
            let step = pending.remove(next);
            intervals.push((step.from, step.until));
        }
        Some(intervals)
    }

    fn sizes(self, map: &[Range]) -> Sizes {
        let names = self.capacities.keys();
        names
            .map(|name| (name.clone(), self.bytes.of(map, name)))
            .collect()
    }

    /// Records a step if it fits, and returns whether it does. The source's rows count until the step's
    /// cleanup, which ends before another step uses that database.
    fn apply(self, sizes: &mut Sizes, step: &Movement) -> bool {
        let bytes = self.bytes.between(step.from, step.until);
        if !step.moves_data() || bytes == 0.0 {
            return true;
        }
        if let Some(size) = sizes.get_mut(&step.target) {
            if *size + bytes > USABLE * self.capacity(&step.target) {
                return false;
            }
            *size += bytes;
        }
        if let Some(size) = sizes.get_mut(&step.source) {
            *size -= bytes;
        }
        true
    }
}
