//! Detects that this process has stalled.

use std::time::Duration;
use tim_core::time::Moment;

/// Monitors a tick that should come at fixed intervals.
///
/// A stopped process or suspended machine can detect that only from the gap between two of its own ticks. The
/// clock must keep running during a suspension, where the system has such a clock.
#[derive(Debug)]
pub struct TickWatch {
    interval_ms: u64,
    late_ms: u64,
    last: Moment,
}

impl TickWatch {
    /// Expects a tick every `interval`, and reports one that is delayed by `late` or more.
    pub fn new(interval: Duration, late: Duration, now: Moment) -> Self {
        let milliseconds = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        Self {
            interval_ms: milliseconds(interval),
            late_ms: milliseconds(late),
            last: now,
        }
    }

    /// Records a tick. Returns its delay if that reaches the limit.
    pub fn tick(&mut self, now: Moment) -> Option<Duration> {
        let lateness = now.since_ms(self.last).saturating_sub(self.interval_ms);
        self.last = now;
        (lateness >= self.late_ms).then(|| Duration::from_millis(lateness))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tick_that_is_too_late_is_reported_and_only_once() {
        let mut watch = TickWatch::new(Duration::from_millis(250), Duration::from_secs(2), Moment(1_000));
        assert_eq!(watch.tick(Moment(1_250)), None);
        assert_eq!(watch.tick(Moment(3_499)), None);
        assert_eq!(watch.tick(Moment(5_749)), Some(Duration::from_secs(2)));
        assert_eq!(watch.tick(Moment(5_999)), None);
        assert_eq!(
            watch.tick(Moment(5_000)),
            None,
            "a clock that goes back is no stop"
        );
    }
}
