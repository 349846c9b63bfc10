//! Live counters and latency histograms.

use crate::quantity::count;
use hdrhistogram::Histogram;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Serialize;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Upper bound of the histogram. Longer times are clamped to it.
const MICROSECONDS_MAX: u64 = 600_000_000;
/// Precision of the histogram.
const SIGNIFICANT_DIGITS: u8 = 3;

/// Times kept as a list before a histogram is allocated. A histogram takes 170 KB, and each pair has two.
const LISTED_MAX: usize = 4_096;

/// A latency distribution, in microseconds.
#[derive(Debug, Default)]
pub(super) struct Times {
    listed: Vec<u64>,
    histogram: Option<Histogram<u64>>,
}

impl Times {
    pub(super) fn new() -> Self {
        Self::default()
    }

    pub(super) fn record(&mut self, time: Duration) {
        let microseconds = u64::try_from(time.as_micros()).unwrap_or(MICROSECONDS_MAX);
        self.listed.push(microseconds.clamp(1, MICROSECONDS_MAX));
        if self.listed.len() >= LISTED_MAX {
            self.flush();
        }
    }

    /// Moves the listed times into the histogram.
    fn flush(&mut self) {
        if self.histogram.is_none() {
            // Fails only for invalid bounds, in which case no percentiles are reported.
            self.histogram = Histogram::new_with_bounds(1, MICROSECONDS_MAX, SIGNIFICANT_DIGITS).ok();
        }
        for microseconds in self.listed.drain(..) {
            if let Some(histogram) = &mut self.histogram {
                histogram.saturating_record(microseconds);
            }
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.listed.extend(&other.listed);
        self.flush();
        if let (Some(own), Some(other)) = (&mut self.histogram, &other.histogram) {
            // Cannot fail, because both have the same bounds.
            let _ = own.add(other);
        }
    }

    pub(super) fn percentiles(&self) -> Option<Percentiles> {
        let mut all = Self::new();
        all.add(self);
        let histogram = all.histogram.filter(|histogram| !histogram.is_empty())?;
        let milliseconds = |microseconds: u64| microseconds as f64 / 1_000.0;
        Some(Percentiles {
            p50_milliseconds: milliseconds(histogram.value_at_quantile(0.5)),
            p90_milliseconds: milliseconds(histogram.value_at_quantile(0.9)),
            p99_milliseconds: milliseconds(histogram.value_at_quantile(0.99)),
            p999_milliseconds: milliseconds(histogram.value_at_quantile(0.999)),
            max_milliseconds: milliseconds(histogram.max()),
            count: histogram.len(),
        })
    }
}

/// Latency percentiles.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Percentiles {
    /// Median latency, in milliseconds.
    pub p50_milliseconds: f64,
    /// p90 latency, in milliseconds.
    pub p90_milliseconds: f64,
    /// p99 latency, in milliseconds.
    pub p99_milliseconds: f64,
    /// p99.9 latency, in milliseconds.
    pub p999_milliseconds: f64,
    /// Maximum latency, in milliseconds.
    pub max_milliseconds: f64,
    /// Number of samples.
    pub count: u64,
}

/// Counters that all tasks increment during a run.
#[derive(Debug, Default)]
pub(super) struct Live {
    pub(super) accounts: AtomicU64,
    pub(super) sessions: AtomicU64,
    pub(super) sent: AtomicU64,
    pub(super) answered: AtomicU64,
    pub(super) delivered: AtomicU64,
    pub(super) refused: AtomicU64,
    pub(super) unanswered: AtomicU64,
    /// The number of members that have fetched their offline messages, out of `to_settle`.
    pub(super) settled: AtomicU64,
    pub(super) to_settle: AtomicU64,
    pub(super) reconnects: AtomicU64,
    pub(super) strangers: AtomicU64,
    pub(super) last_refusal: Mutex<Option<String>>,
}

/// A snapshot of the counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Numbers {
    accounts: u64,
    sessions: u64,
    sent: u64,
    answered: u64,
    delivered: u64,
    refused: u64,
    unanswered: u64,
    settled: u64,
    to_settle: u64,
    reconnects: u64,
    strangers: u64,
}

impl Live {
    pub(super) fn raise(counter: &AtomicU64) {
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn refuse(&self, why: String) {
        Self::raise(&self.refused);
        *self.last_refusal.lock() = Some(why);
    }

    pub(super) fn numbers(&self) -> Numbers {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        Numbers {
            accounts: read(&self.accounts),
            sessions: read(&self.sessions),
            sent: read(&self.sent),
            answered: read(&self.answered),
            delivered: read(&self.delivered),
            refused: read(&self.refused),
            unanswered: read(&self.unanswered),
            settled: read(&self.settled),
            to_settle: read(&self.to_settle),
            reconnects: read(&self.reconnects),
            strangers: read(&self.strangers),
        }
    }
}

impl Numbers {
    /// Returns a progress line with the changes since `before`, or `None` if there are none.
    pub(super) fn line(&self, before: &Self, interval: Duration) -> Option<String> {
        if self == before {
            return None;
        }
        let seconds = interval.as_secs().max(1);
        let rate = |now: u64, before: u64| format!("{}/s", count((now - before) / seconds));
        let mut parts = Vec::new();
        if self.accounts != before.accounts {
            parts.push(format!("{} accounts registered", count(self.accounts)));
        }
        if self.sessions != before.sessions {
            parts.push(format!("{} logged in", count(self.sessions)));
        }
        if self.strangers != before.strangers {
            parts.push(format!("{} unauthenticated connections", count(self.strangers)));
        }
        if (self.settled, self.to_settle) != (before.settled, before.to_settle) {
            let settled = count(self.settled);
            let all = count(self.to_settle);
            parts.push(format!("fetching offline messages: {settled} of {all} members"));
        }
        if self.sent != before.sent || self.answered != before.answered || self.delivered != before.delivered
        {
            parts.push(format!(
                "sent {} · answered {} · delivered {}",
                rate(self.sent, before.sent),
                rate(self.answered, before.answered),
                rate(self.delivered, before.delivered)
            ));
        }
        if self.refused != before.refused {
            parts.push(format!("{} refused", count(self.refused)));
        }
        if self.unanswered != before.unanswered {
            parts.push(format!("{} unanswered", count(self.unanswered)));
        }
        if self.reconnects != before.reconnects {
            parts.push(format!("{} reconnects", count(self.reconnects)));
        }
        Some(format!("  {}", parts.join(" · ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_match_recorded_samples() {
        let mut times = Times::new();
        assert_eq!(times.percentiles(), None);
        for milliseconds in 1..=1_000 {
            times.record(Duration::from_millis(milliseconds));
        }
        let percentiles = times.percentiles().unwrap();
        assert!((percentiles.p50_milliseconds - 500.0).abs() < 2.0);
        assert!((percentiles.p99_milliseconds - 990.0).abs() < 2.0);
        assert_eq!(percentiles.count, 1_000);
    }

    #[test]
    fn progress_line_shows_only_changes() {
        let live = Live::default();
        let before = live.numbers();
        assert_eq!(live.numbers().line(&before, Duration::from_secs(1)), None);
        live.sent.store(1_840, Ordering::Relaxed);
        let line = live.numbers().line(&before, Duration::from_secs(1)).unwrap();
        assert!(
            line.contains("sent 1,840/s") && !line.contains("refused"),
            "{line}"
        );
        let before = live.numbers();
        live.to_settle.store(5_000, Ordering::Relaxed);
        live.settled.store(1_200, Ordering::Relaxed);
        let line = live.numbers().line(&before, Duration::from_secs(1)).unwrap();
        assert_eq!(line.trim(), "fetching offline messages: 1,200 of 5,000 members");
    }
}
