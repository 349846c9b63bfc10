//! Measures a rate over a sliding second.

use crate::time::Moment;

const SECOND_MS: u64 = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Rate {
    second: u64,
    /// The events in that second, and in the one before.
    counts: [u64; 2],
}

impl Rate {
    pub(crate) fn add(&mut self, now: Moment, events: u64) {
        self.counts = self.counts_at(now);
        // Another thread may have read the clock later, and come first.
        self.second = self.second.max(now.0 / SECOND_MS);
        self.counts[0] += events;
    }

    /// Assumes that the events of the previous second were evenly spread.
    pub(crate) fn per_second(&self, now: Moment) -> u64 {
        let [current, previous] = self.counts_at(now);
        current + previous * (SECOND_MS - now.0 % SECOND_MS) / SECOND_MS
    }

    fn counts_at(&self, now: Moment) -> [u64; 2] {
        match (now.0 / SECOND_MS).saturating_sub(self.second) {
            0 => self.counts,
            1 => [0, self.counts[0]],
            _ => [0, 0],
        }
    }
}
