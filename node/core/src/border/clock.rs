//! The time that dates new events.
//!
//! An event's `mid` is above those of all its ancestors. One event that is dated tomorrow therefore dates the
//! rest of its conversation tomorrow, and other clusters defer it until then. So events follow the system
//! clock only while that is credible, and otherwise count on from the last credible time on the monotonic
//! clock.

use crate::id::Mid;

/// Clocks that differ by no more than a minute agree.
const TOLERANCE_NS: u64 = 60_000_000_000;
/// A system clock that no peer confirms or contradicts is trusted after an hour.
const DISPUTE_MAX_NS: i64 = 3_600_000_000_000;

/// Simultaneous readings of a node's clocks, in nanoseconds.
#[derive(Debug, Clone, Copy)]
pub struct Reading {
    /// The system clock, since 1970.
    pub wall_ns: i64,
    /// The monotonic clock.
    pub monotonic_ns: i64,
}

/// One node's clock for events.
#[derive(Debug, Clone, Copy)]
pub struct EventClock {
    /// This clock's time minus the monotonic clock.
    offset_ns: i64,
    /// Whether a peer's clock has agreed with both this clock and the system clock.
    is_confirmed: bool,
    /// Set while this clock differs from the system clock: the monotonic time at which that began, or at
    /// which a peer last agreed with this clock.
    disputed_ns: Option<i64>,
}

fn agree(one_ns: i64, other_ns: i64) -> bool {
    one_ns.abs_diff(other_ns) <= TOLERANCE_NS
}

/// Returns `false` for a time before 2026, which indicates a clock that was reset.
fn is_possible(time_ns: i64) -> bool {
    time_ns >= Mid::FIRST_EVENT.timestamp_ns()
}

impl EventClock {
    /// Starts at the system clock.
    #[must_use]
    pub fn new(now: Reading) -> Self {
        Self {
            offset_ns: now.wall_ns.saturating_sub(now.monotonic_ns),
            is_confirmed: false,
            disputed_ns: None,
        }
    }

    /// Returns whether to switch to `other_ns`. Without a confirmation the earlier time is safer, because an
    /// event with an old timestamp delays no other event.
    fn prefers(&self, own_ns: i64, other_ns: i64) -> bool {
        is_possible(other_ns) && (!is_possible(own_ns) || (other_ns < own_ns && !self.is_confirmed))
    }

    /// Returns the time for an event, in Unix nanoseconds.
    pub fn now_ns(&mut self, now: Reading) -> i64 {
        let own_ns = now.monotonic_ns.saturating_add(self.offset_ns);
        let is_steady = agree(own_ns, now.wall_ns);
        let disputed_ns = *self.disputed_ns.get_or_insert(now.monotonic_ns);
        let has_lasted = now.monotonic_ns - disputed_ns >= DISPUTE_MAX_NS && is_possible(now.wall_ns);
        if !(is_steady || has_lasted || self.prefers(own_ns, now.wall_ns)) {
            return own_ns;
        }
        *self = Self {
            is_confirmed: self.is_confirmed && is_steady,
            ..Self::new(now)
        };
        now.wall_ns
    }

    /// Takes the system clock of another data centre or cluster into account.
    pub fn observe(&mut self, now: Reading, peer_ns: i64) {
        let own_ns = self.now_ns(now);
        if agree(peer_ns, now.wall_ns) && is_possible(peer_ns) {
            *self = Self {
                is_confirmed: true,
                ..Self::new(now)
            };
        } else if agree(peer_ns, own_ns) {
            self.disputed_ns = Some(now.monotonic_ns);
        } else if self.prefers(own_ns, peer_ns) {
            self.offset_ns = peer_ns.saturating_sub(now.monotonic_ns);
            self.disputed_ns = Some(now.monotonic_ns);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// 2026-12-26T00:00:00Z.
    const START_NS: i64 = 1_798_243_200_000_000_000;
    const MINUTE_NS: i64 = 60_000_000_000;
    const DAY_NS: i64 = 1_440 * MINUTE_NS;

    fn at(minute: i64, error_ns: i64) -> Reading {
        Reading {
            wall_ns: START_NS + minute * MINUTE_NS + error_ns,
            monotonic_ns: minute * MINUTE_NS,
        }
    }

    fn error() -> impl Strategy<Value = i64> {
        prop::sample::select(vec![
            0,
            0,
            2 * MINUTE_NS,
            DAY_NS,
            900 * DAY_NS,
            -DAY_NS,
            -START_NS,
        ])
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn one_wrong_clock_never_moves_a_confirmed_time(steps in prop::collection::vec((error(), any::<bool>()), 0..40)) {
            let mut clock = EventClock::new(at(0, 0));
            clock.observe(at(0, 0), START_NS);
            for (minute, (error_ns, is_own)) in (1..).zip(steps) {
                let (own, peer) = if is_own { (error_ns, 0) } else { (0, error_ns) };
                clock.observe(at(minute, own), at(minute, peer).wall_ns);
                prop_assert_eq!(clock.now_ns(at(minute, own)), at(minute, 0).wall_ns);
            }
        }

        #[test]
        fn without_peers_a_jump_dates_nothing_in_the_future(errors in prop::collection::vec(error(), 0..59)) {
            let mut clock = EventClock::new(at(0, 0));
            for (minute, error_ns) in (1..).zip(errors) {
                prop_assert!(clock.now_ns(at(minute, error_ns)) <= at(minute, 0).wall_ns);
            }
        }
    }

    #[test]
    fn node_with_a_fast_or_reset_clock_follows_its_peer() {
        for error_ns in [DAY_NS, -START_NS] {
            let mut clock = EventClock::new(at(0, error_ns));
            for minute in (0..300).step_by(30) {
                clock.observe(at(minute, error_ns), at(minute, 0).wall_ns);
                assert_eq!(clock.now_ns(at(minute + 1, error_ns)), at(minute + 1, 0).wall_ns);
            }
        }
    }

    #[test]
    fn clock_step_is_followed_once_a_peer_confirms_it_or_after_an_hour() {
        let mut clock = EventClock::new(at(0, 0));
        assert_eq!(clock.now_ns(at(1, DAY_NS)), at(1, 0).wall_ns);
        let mut confirmed = clock;
        confirmed.observe(at(2, DAY_NS), at(2, DAY_NS).wall_ns);
        assert_eq!(confirmed.now_ns(at(2, DAY_NS)), at(2, DAY_NS).wall_ns);
        assert_eq!(clock.now_ns(at(60, DAY_NS)), at(60, 0).wall_ns);
        assert_eq!(clock.now_ns(at(61, DAY_NS)), at(61, DAY_NS).wall_ns);
    }
}
