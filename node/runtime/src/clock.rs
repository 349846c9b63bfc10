//! The monotonic clock for timeouts, the wall clock for timestamps, and detection of wall clock jumps.

pub mod guard;

use std::cell::Cell;
use std::time::Duration;
use tim_core::border::clock::{EventClock, Reading};
use tim_core::time::Moment;
use tim_environment::clock::{monotonic, origin, unix_time};
use tokio::time::Instant;

/// A larger sudden change in the offset between the two clocks counts as a jump.
pub const JUMP_MIN: Duration = Duration::from_secs(2);

/// Returns the monotonic time since the clock's first use, as the state machines represent it.
pub fn now() -> Moment {
    Now::read().moment
}

/// One reading of the monotonic clock, which a batch of work shares.
#[derive(Debug, Clone, Copy)]
pub struct Now {
    /// For state machines.
    pub moment: Moment,
    /// For latencies.
    pub instant: Instant,
}

impl Now {
    pub fn read() -> Self {
        let origin = origin();
        let instant = Instant::now();
        let millis = instant.saturating_duration_since(origin).as_millis();
        Self {
            moment: Moment(u64::try_from(millis).unwrap_or(u64::MAX)),
            instant,
        }
    }
}

/// Returns the current instant, later than any that this thread got here before, for deciding which of two
/// events came first. Two readings of a coarse or paused clock can be equal.
pub fn ordered_now() -> Instant {
    thread_local! {
        static LAST: Cell<Option<Instant>> = const { Cell::new(None) };
    }
    let now = Instant::now();
    let now = LAST
        .get()
        .map_or(now, |last| now.max(last + Duration::from_nanos(1)));
    LAST.set(Some(now));
    now
}

/// Wall clock, nanoseconds since 1970.
pub fn wall_ns() -> i64 {
    i64::try_from(unix_time().as_nanos()).unwrap_or(0)
}

/// Wall clock, milliseconds since 1970.
pub fn wall_ms() -> i64 {
    wall_ns() / 1_000_000
}

/// The node's [`EventClock`].
#[derive(Debug)]
pub struct SharedEventClock(parking_lot::Mutex<EventClock>);

impl Default for SharedEventClock {
    fn default() -> Self {
        Self(EventClock::new(reading()).into())
    }
}

impl SharedEventClock {
    /// Returns the time for an event, in Unix nanoseconds.
    pub fn now_ns(&self) -> i64 {
        self.0.lock().now_ns(reading())
    }

    /// Takes a peer's wall clock into account. A peer that reports none sends 0, which is ignored.
    pub fn observe(&self, peer_ms: i64) {
        self.0
            .lock()
            .observe(reading(), peer_ms.saturating_mul(1_000_000));
    }
}

fn reading() -> Reading {
    Reading {
        wall_ns: wall_ns(),
        monotonic_ns: monotonic_ns(),
    }
}

/// Detects wall clock jumps by comparing it with the monotonic clock.
#[derive(Debug)]
pub struct JumpDetector {
    offset_ns: i64,
}

impl JumpDetector {
    pub fn new(wall_ns: i64, monotonic_ns: i64) -> Self {
        Self {
            offset_ns: wall_ns - monotonic_ns,
        }
    }

    pub fn start() -> Self {
        Self::new(wall_ns(), monotonic_ns())
    }

    /// Returns how far the wall clock has jumped since the last call, in nanoseconds, or `None` if it has
    /// not.
    pub fn look(&mut self, wall_ns: i64, monotonic_ns: i64) -> Option<i64> {
        let offset = wall_ns - monotonic_ns;
        let jump = offset - self.offset_ns;
        self.offset_ns = offset;
        (jump.unsigned_abs() > u64::try_from(JUMP_MIN.as_nanos()).unwrap_or(u64::MAX)).then_some(jump)
    }
}

/// Monotonic time in nanoseconds.
pub fn monotonic_ns() -> i64 {
    i64::try_from(monotonic().as_nanos()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drift_is_ignored_and_a_jump_is_reported_once() {
        const SECOND: i64 = 1_000_000_000;
        let mut detector = JumpDetector::new(100 * SECOND, 0);
        assert_eq!(detector.look(110 * SECOND + 5_000_000, 10 * SECOND), None);
        assert_eq!(
            detector.look(3_720 * SECOND, 20 * SECOND),
            Some(3_600 * SECOND - 5_000_000)
        );
        assert_eq!(detector.look(3_730 * SECOND, 30 * SECOND), None);
        assert!(detector.look(100 * SECOND, 40 * SECOND).unwrap() < 0);
    }
}
