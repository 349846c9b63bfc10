//! Rates and latencies over the last few seconds, for `tim status`. The exported metrics are cumulative, so
//! they say little about the current load.

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

const WINDOW_SECONDS: u64 = 10;
/// Durations outside this range count as its nearest end.
const SHORTEST_MICROS: u64 = 100;
const LONGEST_MICROS: u64 = 60_000_000;

/// Statistics over the window.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct RecentStats {
    pub per_second: f64,
    /// `None` if there were no events.
    pub p99_milliseconds: Option<f64>,
    /// Zero if there were no events.
    pub median: Duration,
}

/// The events of one second.
#[derive(Debug)]
struct Second {
    number: u64,
    micros: Histogram<u32>,
}

/// A sliding window: a ring with one bucket per second.
#[derive(Debug)]
pub struct Recent {
    since: Instant,
    // One more than the window, because the current second is not counted.
    seconds: Mutex<[Second; WINDOW_SECONDS as usize + 1]>,
}

impl Recent {
    pub fn new(now: Instant) -> Self {
        let empty = |_| Second {
            number: u64::MAX,
            micros: histogram(),
        };
        Self {
            since: now,
            seconds: Mutex::new(std::array::from_fn(empty)),
        }
    }

    /// Records one event and its latency.
    pub fn record(&self, took: Duration, now: Instant) {
        let number = self.number(now);
        let mut seconds = self.seconds.lock();
        let length = seconds.len() as u64;
        let index = usize::try_from(number % length).unwrap_or(0);
        let second = &mut seconds[index];
        if second.number != number {
            second.number = number;
            second.micros.reset();
        }
        second.micros.saturating_record(clamped_micros(took));
    }

    /// Returns the statistics of the last complete seconds. The window is shorter just after startup.
    pub fn figures(&self, now: Instant) -> RecentStats {
        let present = self.number(now);
        let span = present.min(WINDOW_SECONDS);
        if span == 0 {
            return RecentStats::default();
        }
        let mut sum = histogram();
        for second in self.seconds.lock().iter() {
            if (present - span..present).contains(&second.number) {
                sum += &second.micros;
            }
        }
        RecentStats {
            per_second: sum.len() as f64 / span as f64,
            median: Duration::from_micros(sum.value_at_quantile(0.5)),
            p99_milliseconds: (!sum.is_empty()).then(|| sum.value_at_quantile(0.99) as f64 / 1_000.0),
        }
    }

    fn number(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.since).as_secs()
    }
}

pub(crate) fn clamped_micros(took: Duration) -> u64 {
    let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
    micros.clamp(SHORTEST_MICROS, LONGEST_MICROS)
}

/// Returns a histogram of fixed size, 1.5 KB, whose quantiles are at most 1/16 too high.
#[expect(clippy::expect_used, reason = "the arguments are constants")]
pub(crate) fn histogram() -> Histogram<u32> {
    Histogram::new_with_max(LONGEST_MICROS, 1).expect("valid bounds")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn later(start: Instant, milliseconds: u64) -> Instant {
        start + Duration::from_millis(milliseconds)
    }

    #[test]
    fn rate_and_p99_are_those_of_the_last_whole_seconds() {
        let start = Instant::now();
        let recent = Recent::new(start);
        assert_eq!(recent.figures(start), RecentStats::default());
        for number in 0..100 {
            let took = Duration::from_millis(if number < 98 { 4 } else { 80 });
            recent.record(took, later(start, number));
        }
        let figures = recent.figures(later(start, 2_000));
        assert_eq!((figures.per_second, figures.median.as_millis()), (50.0, 4));
        let p99 = figures.p99_milliseconds.unwrap();
        assert!((80.0..85.0).contains(&p99), "{p99}");
        let figures = recent.figures(later(start, 10_500));
        assert_eq!(figures.per_second, 10.0);
    }

    #[test]
    fn old_buckets_expire_and_are_reused() {
        let start = Instant::now();
        let recent = Recent::new(start);
        recent.record(Duration::from_millis(1), start);
        recent.record(Duration::from_millis(1), later(start, 11_000));
        assert_eq!(recent.figures(later(start, 12_000)).per_second, 0.1);
        assert_eq!(recent.figures(later(start, 40_000)), RecentStats::default());
    }

    #[test]
    fn current_second_is_not_counted() {
        let start = Instant::now();
        let recent = Recent::new(start);
        recent.record(Duration::from_millis(1), later(start, 1_200));
        assert_eq!(recent.figures(later(start, 1_900)).p99_milliseconds, None);
        assert!(recent.figures(later(start, 2_000)).p99_milliseconds.is_some());
    }

    #[test]
    fn extreme_durations_are_clamped() {
        let start = Instant::now();
        for (took, expected) in [(Duration::ZERO, 0.1..0.11), (Duration::MAX, 60_000.0..63_750.0)] {
            let recent = Recent::new(start);
            recent.record(took, start);
            let p99 = recent.figures(later(start, 1_000)).p99_milliseconds.unwrap();
            assert!(expected.contains(&p99), "{p99}");
        }
    }
}
