//! A chunk of a table, stored as layers that each add and remove rows. Its rows are numbered in the order in
//! which they were added.

use crate::{Error, Object};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A chunk with more layers is written again as one.
const LAYERS_MAX: usize = 32;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Chunk {
    /// Oldest first.
    pub layers: Vec<Layer>,
    /// The number of live rows, and the sum of their stamps.
    pub rows: u64,
    pub sum: u64,
    /// The live rows that do not decrypt.
    pub damaged_rows: u64,
    /// The time of the last snapshot that it was made equal to.
    pub point_ms: i64,
    /// All removed rows that the layers still hold were deleted or changed after this time.
    pub removed_since_ms: Option<i64>,
    /// The position of the next chunk, if that depends on this one.
    pub next: Option<Vec<u8>>,
    /// Whether an unfinished backup may skip it until its last pass.
    pub is_fresh: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layer {
    /// Holds a [`Delta`].
    pub delta: Object,
    /// Holds the added rows.
    pub rows: Option<Object>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    /// The numbers of earlier layers' rows.
    pub removed: Vec<usize>,
    /// The stamps of the added rows, in their order.
    pub added: Vec<u64>,
}

/// The stamp of each row in a chunk's layers, or `None` for a removed row.
#[derive(Debug, Default)]
pub struct Stamps(pub Vec<Option<u64>>);

/// How a chunk becomes equal to a snapshot.
#[derive(Debug)]
pub struct Update {
    /// The result, without the new layer.
    pub chunk: Chunk,
    /// The new layer, unless it is empty.
    pub delta: Option<Delta>,
    /// The ascending indexes of the snapshot's rows that it adds.
    pub wanted: Vec<usize>,
}

fn sum(stamps: &[u64]) -> u64 {
    stamps.iter().copied().fold(0, u64::wrapping_add)
}

impl Stamps {
    /// Applies the next layer.
    ///
    /// # Errors
    /// It removes a row that is not live.
    pub fn apply(&mut self, delta: Delta) -> Result<(), Error> {
        for number in delta.removed {
            let removed = self.0.get_mut(number).and_then(Option::take);
            removed.ok_or(Error::Damaged("it removes an absent row"))?;
        }
        self.0.extend(delta.added.into_iter().map(Some));
        Ok(())
    }

    /// Returns the numbers of the live rows that `current` lacks, and the indexes of those that only
    /// `current` has.
    fn difference(&self, current: &[u64]) -> (Vec<usize>, Vec<usize>) {
        let mut old = Vec::from_iter(
            self.0
                .iter()
                .zip(0..)
                .filter_map(|(stamp, number)| Some(((*stamp)?, number))),
        );
        let mut new = Vec::from_iter(current.iter().copied().zip(0..));
        old.sort_unstable_by_key(|(stamp, _)| *stamp);
        new.sort_unstable_by_key(|(stamp, _)| *stamp);
        let mut old = old.into_iter().peekable();
        let mut removed = Vec::new();
        let mut wanted = Vec::new();
        for (stamp, index) in new {
            while let Some((_, number)) = old.next_if(|(old, _)| *old < stamp) {
                removed.push(number);
            }
            if old.next_if(|(old, _)| *old == stamp).is_none() {
                wanted.push(index);
            }
        }
        removed.extend(old.map(|(_, number)| number));
        wanted.sort_unstable();
        (removed, wanted)
    }
}

impl Update {
    /// Copies all rows.
    #[must_use]
    pub fn rewrite(current: &[u64], point_ms: i64) -> Self {
        let delta = Delta {
            removed: Vec::new(),
            added: current.to_vec(),
        };
        Self {
            chunk: Chunk {
                rows: current.len() as u64,
                sum: sum(current),
                point_ms,
                ..Chunk::default()
            },
            delta: (!current.is_empty()).then_some(delta),
            wanted: (0..current.len()).collect(),
        }
    }
}

impl Chunk {
    /// Returns whether its live rows are those with these stamps.
    #[must_use]
    pub fn holds(&self, stamps: &[u64]) -> bool {
        self.rows == stamps.len() as u64 && self.sum == sum(stamps)
    }

    /// Returns whether it must be copied again even if no row has changed.
    #[must_use]
    pub fn needs_rewrite(&self, point_ms: i64, removed_age_max: Duration) -> bool {
        let age = self
            .removed_since_ms
            .map(|since| Duration::from_millis(point_ms.abs_diff(since)));
        // Every backup reads damaged rows again, to count and log them.
        age.is_some_and(|age| age >= removed_age_max) || self.damaged_rows > 0
    }

    /// Plans the change to the `current` rows. `stored` is not read if it [holds](Self::holds) them already.
    /// The result keeps no row that was removed `removed_age_max` before `point_ms`, or earlier.
    #[must_use]
    pub fn update(
        mut self,
        stored: &Stamps,
        current: &[u64],
        point_ms: i64,
        removed_age_max: Duration,
    ) -> Update {
        let mut delta = None;
        let mut wanted = Vec::new();
        if !self.holds(current) {
            let (removed, missing) = stored.difference(current);
            if self.layers.len() >= LAYERS_MAX || stored.0.len() + missing.len() >= 2 * current.len() {
                return Update::rewrite(current, point_ms);
            }
            if !removed.is_empty() {
                self.removed_since_ms.get_or_insert(self.point_ms);
            }
            let added = missing.iter().map(|index| current[*index]).collect();
            delta = Some(Delta { removed, added });
            wanted = missing;
        }
        if self.needs_rewrite(point_ms, removed_age_max) {
            return Update::rewrite(current, point_ms);
        }
        let chunk = Self {
            rows: current.len() as u64,
            sum: sum(current),
            point_ms,
            ..self
        };
        Update { chunk, delta, wanted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RunId;
    use std::collections::BTreeMap;

    #[test]
    fn layers_equal_each_snapshot_and_keep_removed_rows_for_a_limited_time() {
        let mut state = 1_u64;
        let mut random = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state >> 16
        };
        for age_max in [0, 7, 1_000] {
            let mut current = Vec::from_iter((0..40).map(|_| random()));
            let mut chunk = Chunk::default();
            let mut stored = Stamps::default();
            let mut held: Vec<u64> = Vec::new();
            let mut last_seen = BTreeMap::new();
            for now in 0..400 {
                if random() % 4 == 0 {
                    current.retain(|_| random() % 20 != 0);
                }
                if random() % 2 == 0 {
                    current.insert(random() as usize % (current.len() + 1), random());
                }
                last_seen.extend(current.iter().map(|stamp| (*stamp, now)));
                let update = chunk.update(&stored, &current, now, Duration::from_millis(age_max));
                chunk = update.chunk;
                if chunk.layers.is_empty() {
                    stored.0.clear();
                    held.clear();
                }
                if let Some(delta) = update.delta {
                    stored.apply(delta).unwrap();
                    held.extend(update.wanted.iter().map(|index| current[*index]));
                    let delta = Object {
                        run: RunId(0),
                        number: 0,
                        size: 0,
                    };
                    chunk.layers.push(Layer { delta, rows: None });
                }
                let live = Vec::from_iter(
                    held.iter()
                        .zip(&stored.0)
                        .filter_map(|(row, stamp)| stamp.map(|_| *row)),
                );
                assert!(live.len() == current.len() && current.iter().all(|row| live.contains(row)));
                assert!(held.iter().all(|row| now - last_seen[row] <= age_max as i64));
                assert!(chunk.layers.len() <= LAYERS_MAX && held.len() <= 2 * live.len());
            }
        }
    }
}
