//! The count and latency of events in each interval of the last hour, for the console's graphs.
//!
//! Intervals are aligned to the wall clock, so that those of several nodes can be combined.

use crate::recent::{clamped_micros, histogram};
use hdrhistogram::Histogram;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;
use tim_proto::peer::v1::TrafficInterval;

pub const INTERVAL_SECONDS: i64 = 10;
const INTERVALS: i64 = 3_600 / INTERVAL_SECONDS;

/// Returns the numbers of the last hour's complete intervals. The current interval is its end.
pub fn window(wall_ms: i64) -> Range<i64> {
    let current = wall_ms / (INTERVAL_SECONDS * 1_000);
    current - INTERVALS..current
}

#[derive(Debug)]
pub struct LastHour {
    /// Oldest first, without empty ones.
    closed: VecDeque<TrafficInterval>,
    /// The interval that `micros` belongs to.
    open: i64,
    micros: Histogram<u32>,
}

impl Default for LastHour {
    fn default() -> Self {
        Self {
            closed: VecDeque::new(),
            open: 0,
            micros: histogram(),
        }
    }
}

impl LastHour {
    pub fn record(&mut self, took: Duration, wall_ms: i64) {
        self.advance(wall_ms);
        self.micros.saturating_record(clamped_micros(took));
    }

    /// Returns the complete intervals that had events.
    pub fn intervals(&mut self, wall_ms: i64) -> Vec<TrafficInterval> {
        self.advance(wall_ms);
        self.closed.iter().copied().collect()
    }

    fn advance(&mut self, wall_ms: i64) {
        let kept = window(wall_ms);
        // A small step back of the clock stays in the open interval.
        if (self.open - 1..=self.open).contains(&kept.end) {
            return;
        }
        self.closed.push_back(TrafficInterval {
            number: self.open,
            n_messages: self.micros.len(),
            median_micros: self.micros.value_at_quantile(0.5),
            p99_micros: self.micros.value_at_quantile(0.99),
        });
        self.closed
            .retain(|one| one.n_messages > 0 && kept.contains(&one.number));
        self.open = kept.end;
        self.micros.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(hour: &mut LastHour, seconds: i64) -> Vec<(i64, u64)> {
        let intervals = hour.intervals(seconds * 1_000);
        intervals.iter().map(|one| (one.number, one.n_messages)).collect()
    }

    #[test]
    fn only_complete_intervals_of_the_last_hour_are_kept() {
        let mut hour = LastHour::default();
        for second in 0..7_205 {
            let millis = if second % 10 == 0 { 64 } else { 4 };
            hour.record(Duration::from_millis(millis), second * 1_000);
        }
        assert_eq!(
            counts(&mut hour, 7_205),
            Vec::from_iter((360..720).map(|number| (number, 10)))
        );
        let first = hour.closed[0];
        assert_eq!((first.median_micros / 1_000, first.p99_micros / 10_000), (4, 6));
        assert_eq!(counts(&mut hour, 10_800), [(720, 5)]);
    }

    #[test]
    fn a_clock_that_goes_back_duplicates_no_interval() {
        let mut hour = LastHour::default();
        for second in [100, 200, 300, 200, 199] {
            hour.record(Duration::ZERO, second * 1_000);
        }
        assert_eq!(counts(&mut hour, 400), [(10, 1), (20, 2)]);
    }
}
