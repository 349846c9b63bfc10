//! A compact map from sequence numbers to `mid`s.

use std::collections::BTreeMap;

/// Marks a sequence number without an entry.
const VACANT: i64 = i64::MIN;
/// Marks a message without a `mid`.
const UNNUMBERED: i64 = i64::MIN + 1;
/// The most vacant entries that one insertion adds, so that a corrupt sequence number cannot exhaust the
/// memory.
const GAP_MAX: usize = 256;

/// Takes eight bytes per message if the sequence numbers count up from 0.
#[derive(Debug, Default, Clone)]
pub(crate) struct Mids {
    dense: Vec<i64>,
    sparse: BTreeMap<u64, i64>,
}

impl Mids {
    /// Returns `Some(None)` for a message that was inserted without a `mid`.
    pub(crate) fn get(&self, sequence: u64) -> Option<Option<i64>> {
        let mid = match self.dense.get(usize::try_from(sequence).unwrap_or(usize::MAX)) {
            None | Some(&VACANT) => *self.sparse.get(&sequence)?,
            Some(&mid) => mid,
        };
        Some((mid != UNNUMBERED).then_some(mid))
    }

    pub(crate) fn insert(&mut self, sequence: u64, mid: Option<i64>) {
        let index = usize::try_from(sequence).unwrap_or(usize::MAX);
        let mid = mid.unwrap_or(UNNUMBERED);
        if index < self.dense.len() {
            self.dense[index] = mid;
        } else if index - self.dense.len() <= GAP_MAX {
            self.dense.resize(index, VACANT);
            self.dense.push(mid);
        } else {
            self.sparse.insert(sequence, mid);
        }
    }
}
