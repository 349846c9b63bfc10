//! Derives a layout from the databases' weights and capacities, and the measured load. [`crate::layout`]
//! plans the steps towards it.

mod assign;
mod space;

use std::collections::BTreeMap;

use tim_crds::{SLOT_COUNT, cluster::Range};

use assign::{Assignment, Database, Piece};
pub use space::{Capacities, Space, USABLE};

/// The weight of each database. One that is missing has weight 0.
pub type Weights = BTreeMap<String, u32>;

/// A quantity for each of equally wide buckets of slots. Their number is a power of two.
#[derive(Debug, Clone, Copy)]
pub struct Histogram<'a>(pub &'a [u64]);

impl Histogram<'_> {
    /// Returns the number of slots in a bucket.
    pub fn width(self) -> u32 {
        SLOT_COUNT / self.0.len() as u32
    }

    /// Returns the quantity in the slots `[from, until)`. A part of a bucket counts in proportion.
    pub fn between(self, from: u32, until: u32) -> f64 {
        let width = self.width();
        let part = |bucket: u32| {
            let slots = until.min((bucket + 1) * width) - from.max(bucket * width);
            self.0[bucket as usize] as f64 * f64::from(slots) / f64::from(width)
        };
        (from / width..until.div_ceil(width)).map(part).sum()
    }

    pub fn total(self) -> f64 {
        self.0.iter().sum::<u64>() as f64
    }

    /// Returns the quantity that a sorted layout gives a database.
    pub fn of(self, layout: &[Range], database: &str) -> f64 {
        let own = with_ends(layout).filter(|(range, _)| range.database == database);
        own.fold(0.0, |sum, (range, until)| sum + self.between(range.from, until))
    }
}

fn with_ends(layout: &[Range]) -> impl Iterator<Item = (&Range, u32)> {
    let ends = layout.iter().skip(1).map(|next| next.from);
    layout.iter().zip(ends.chain([SLOT_COUNT]))
}

/// How a partition map compares with the weights.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Every database is close to its share, as far as the capacities allow.
    Even,
    /// A database is far from its share, and no move would help.
    Uneven,
    /// This layout is better, and [`Space::order`] finds a way to it.
    Better(Vec<Range>),
}

/// Compares the sorted `map` with the weights and capacities. Every bucket of `load` must be above 0.
pub fn assess(map: &[Range], weights: &Weights, load: Histogram<'_>, space: Space<'_>) -> Verdict {
    if weights.values().all(|weight| *weight == 0) {
        return Verdict::Uneven;
    }
    let mut names: Vec<&String> = weights
        .keys()
        .chain(map.iter().map(|range| &range.database))
        .collect();
    names.sort();
    names.dedup();
    let mut starts = Vec::new();
    let mut pieces = Vec::new();
    let mut owners = Vec::new();
    let width = load.width();
    for (range, end) in with_ends(map) {
        let owner = names.partition_point(|name| **name < range.database);
        for bucket in range.from / width..end.div_ceil(width) {
            let from = range.from.max(bucket * width);
            let until = end.min((bucket + 1) * width);
            starts.push(from);
            pieces.push(Piece {
                load: load.between(from, until),
                bytes: space.bytes.between(from, until),
            });
            owners.push(owner);
        }
    }
    let database = |name: &&String| Database {
        weight: weights.get(*name).copied().unwrap_or(0).into(),
        capacity: space.capacity(name),
    };
    let databases: Vec<Database> = names.iter().map(database).collect();
    let current = Assignment::new(&pieces, &databases, owners);
    let layout = |assignment: &Assignment<'_>| -> Vec<Range> {
        let mut ranges: Vec<(&u32, &usize)> = starts.iter().zip(&assignment.owners).collect();
        ranges.dedup_by_key(|(_, owner)| **owner);
        let ranges = ranges.into_iter().map(|(from, owner)| Range {
            from: *from,
            database: names[*owner].clone(),
        });
        ranges.collect()
    };
    match current.improved(|better| space.order(map, &layout(better)).is_some()) {
        Some(better) => Verdict::Better(layout(&better)),
        None if current.is_even() => Verdict::Even,
        None => Verdict::Uneven,
    }
}

#[cfg(test)]
mod tests;
