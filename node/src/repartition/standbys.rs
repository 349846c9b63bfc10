//! Waits until a database's standbys have what it holds now. Until then, a failover could lose a range whose
//! source has been cleaned.

use std::time::Duration;
use tim_store::repartition::Standbys;
use tokio::time::Instant;

/// The wait for standbys whose position is unknown.
const UNKNOWN_WAIT: Duration = Duration::from_mins(5);
/// The longest wait for a standby that is behind.
const BEHIND_WAIT_MAX: Duration = Duration::from_hours(24);

/// One wait for one database.
#[derive(Debug, Default)]
pub(super) struct StandbyWait {
    /// The position to reach.
    goal: Option<u64>,
    since: Option<Instant>,
    /// Since when no position has been reported.
    unknown_since: Option<Instant>,
}

impl StandbyWait {
    /// Returns `None` once the wait is over, and otherwise its reason.
    pub(super) fn observe(&mut self, standbys: Standbys, now: Instant) -> Option<&'static str> {
        let is_first = self.since.is_none();
        let waited = now - *self.since.get_or_insert(now);
        match standbys {
            Standbys::None if is_first => None,
            // A standby that was behind has disconnected.
            Standbys::None | Standbys::Unknown => (now - *self.unknown_since.get_or_insert(now)
                < UNKNOWN_WAIT)
                .then_some("does not show how far its standbys are, so the cleanup waits for 5 minutes"),
            Standbys::Known { written, copied } => {
                self.unknown_since = None;
                (copied < *self.goal.get_or_insert(written) && waited < BEHIND_WAIT_MAX)
                    .then_some("has a standby that lacks part of the copy")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waits(observations: &[(u64, Standbys)]) -> Vec<bool> {
        let mut wait = StandbyWait::default();
        let start = Instant::now();
        let observe = |(seconds, standbys): &(u64, Standbys)| {
            wait.observe(*standbys, start + Duration::from_secs(*seconds))
                .is_some()
        };
        observations.iter().map(observe).collect()
    }

    #[test]
    fn wait_ends_at_the_first_position_or_at_its_limit() {
        let at = |written, copied| Standbys::Known { written, copied };
        assert_eq!(waits(&[(0, Standbys::None)]), [false]);
        assert_eq!(
            waits(&[(0, at(9, 5)), (600, at(20, 8)), (601, at(30, 9))]),
            [true, true, false]
        );
        assert_eq!(waits(&[(0, at(9, 5)), (86_400, at(9, 5))]), [true, false]);
        assert_eq!(
            waits(&[(0, Standbys::Unknown), (300, Standbys::Unknown)]),
            [true, false]
        );
        let disconnected = [
            (0, at(9, 5)),
            (400, Standbys::None),
            (699, Standbys::None),
            (700, Standbys::None),
        ];
        assert_eq!(waits(&disconnected), [true, true, true, false]);
    }
}
