//! The periods in which a pool could not connect to its server.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

/// Connecting for a shorter time is an ordinary wait for the pool.
const OUTAGE_MIN: Duration = Duration::from_millis(500);

/// An outage lasts from an attempt to connect until the server responds, and so includes the backoff between
/// attempts.
#[derive(Debug, Default)]
pub(super) struct Outages {
    connecting_since: Option<Instant>,
    /// The latest one that has ended.
    ended: Option<Range<Instant>>,
}

impl Outages {
    pub(super) fn connecting(&mut self, now: Instant) {
        self.connecting_since.get_or_insert(now);
    }

    pub(super) fn reached(&mut self, now: Instant) {
        if let Some(outage) = self.current(now) {
            self.ended = Some(outage);
        }
        self.connecting_since = None;
    }

    fn current(&self, now: Instant) -> Option<Range<Instant>> {
        let since = self.connecting_since?;
        (now.saturating_duration_since(since) >= OUTAGE_MIN).then_some(since..now)
    }

    /// Returns the latest outage that has ended, and the current one.
    pub(super) fn latest(&self, now: Instant) -> Vec<Range<Instant>> {
        self.ended.clone().into_iter().chain(self.current(now)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_spans_its_attempts_and_outlives_quick_connections() {
        let start = Instant::now();
        let at = |millis: u64| start + Duration::from_millis(millis);
        let mut outages = Outages::default();
        outages.connecting(at(0));
        outages.connecting(at(900));
        outages.reached(at(1_000));
        outages.connecting(at(2_000));
        outages.reached(at(2_100));
        outages.connecting(at(3_000));
        assert_eq!(outages.latest(at(3_100)).len(), 1);
        assert_eq!(
            outages.latest(at(4_000)),
            [at(0)..at(1_000), at(3_000)..at(4_000)]
        );
    }
}
