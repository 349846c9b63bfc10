//! Spaces out the queries that a node without a leader sends to all its peers.

use std::time::Duration;
use tim_core::backoff::{Backoff, Retries};
use tokio::time::Instant;

/// The longest interval, as a multiple of the first.
const INTERVAL_FACTOR_MAX: u32 = 8;

/// The times of a query that backs off while its `Inputs`, such as the gossip members, stay the same.
pub(super) struct Schedule<Inputs> {
    retries: Retries,
    /// The inputs of the last query, and when to repeat it.
    last: Option<(Inputs, Instant)>,
}

impl<Inputs: PartialEq> Schedule<Inputs> {
    pub(super) fn new(first_interval: Duration) -> Self {
        let backoff = Backoff {
            min: first_interval,
            max: first_interval * INTERVAL_FACTOR_MAX,
        };
        Self {
            retries: backoff.retries(),
            last: None,
        }
    }

    /// Returns whether a query is due, and if so schedules the next one.
    pub(super) fn begin(&mut self, inputs: Inputs, now: Instant) -> bool {
        match self.last.as_ref().filter(|(last, _)| *last == inputs) {
            Some((_, due)) if now < *due => return false,
            Some(_) => {}
            None => self.retries.reset(),
        }
        self.last = Some((inputs, now + self.retries.next_delay()));
        true
    }

    /// Makes the next query due at once.
    pub(super) fn reset(&mut self) {
        self.last = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_back_off_until_their_inputs_change() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut schedule = Schedule::new(Duration::from_secs(2));
        let begun: Vec<u64> = (0..60)
            .filter(|second| schedule.begin(*second < 50, at(*second)))
            .collect();
        assert_eq!(begun, [0, 2, 6, 14, 30, 46, 50, 52, 56]);
        schedule.reset();
        assert!(schedule.begin(false, at(60)));
    }
}
