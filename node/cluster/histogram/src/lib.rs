//! A minimal histogram for openraft's batch sizes and durations: 65 buckets, one per bit length, and no
//! precomputed tables.
//!
//! openraft keeps sixteen histograms from the crate `base2histogram`, for statistics that only its
//! `runtime-stats` feature exposes. On first use, that crate computes the bounds of all its sixteen
//! precisions, which costs 27 MB in each node for unused numbers. This crate replaces it (`[patch.crates-io]`
//! in the workspace's `Cargo.toml`) and provides only the names and signatures that our build of openraft
//! calls. It is not derived from the original. `docs/design/build-and-test.md` has the reasons, and the
//! condition for removing it.

#![allow(missing_docs, reason = "internal crate")]

mod chart;

use std::fmt;
use std::marker::PhantomData;

pub use chart::AsciiChart;

/// Counts values by bit length: 0, 1, 2–3, 4–7, 8–15 and so on.
///
/// In the original, `Slot` is the data attached to a time slice. Here it exists only for type compatibility.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Histogram<Slot = ()> {
    /// Counts by bit length. It grows only as far as the largest value needs, so an unused histogram
    /// allocates nothing.
    counts: Vec<u64>,
    slot: PhantomData<Slot>,
}

impl<Slot> Default for Histogram<Slot> {
    fn default() -> Self {
        Self::new()
    }
}

impl<Slot> Histogram<Slot> {
    pub fn new() -> Self {
        Self {
            counts: Vec::new(),
            slot: PhantomData,
        }
    }

    /// Counts one value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Counts a value `times` times. Counters saturate, and there are at most 65 of them.
    pub fn record_n(&mut self, value: u64, times: u64) {
        let bucket = bucket_of(value);
        if times == 0 {
            return;
        }
        if self.counts.len() <= bucket {
            self.counts.resize(bucket + 1, 0);
        }
        if let Some(count) = self.counts.get_mut(bucket) {
            *count = count.saturating_add(times);
        }
    }

    /// Returns the number of values counted.
    pub fn total(&self) -> u64 {
        self.counts
            .iter()
            .fold(0, |sum, count| sum.saturating_add(*count))
    }

    /// Returns an upper bound on the quantile `rank` (0.0 to 1.0), less than twice its true value, or 0 if
    /// the histogram is empty.
    pub fn percentile(&self, rank: f64) -> u64 {
        let wanted = (self.total() as f64 * rank).ceil().max(1.0);
        let mut seen = 0_u64;
        for (bucket, count) in self.counts.iter().enumerate() {
            seen = seen.saturating_add(*count);
            if seen as f64 >= wanted {
                return largest_in(bucket);
            }
        }
        0
    }

    /// Returns the percentiles that openraft prints.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.total(),
            p0_1: self.percentile(0.001),
            p1: self.percentile(0.01),
            p5: self.percentile(0.05),
            p10: self.percentile(0.1),
            p50: self.percentile(0.5),
            p90: self.percentile(0.9),
            p99: self.percentile(0.99),
            p99_9: self.percentile(0.999),
        }
    }

    /// Returns the largest value and the count of each non-empty bucket, in ascending order.
    pub(crate) fn filled(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.counts
            .iter()
            .enumerate()
            .filter(|(_, count)| **count > 0)
            .map(|(bucket, count)| (largest_in(bucket), *count))
    }
}

/// Returns a value's bit length, from 0 to 64.
fn bucket_of(value: u64) -> usize {
    (u64::BITS - value.leading_zeros()) as usize
}

/// Returns the largest value of a bit length.
fn largest_in(bucket: usize) -> u64 {
    u32::try_from(bucket)
        .ok()
        .and_then(|bits| u64::MAX.checked_shr(u64::BITS - bits.min(u64::BITS)))
        .unwrap_or(0)
}

/// The result of [`Histogram::percentile_stats`]. Each percentile is an upper bound, in the unit of the
/// values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PercentileStats {
    /// The number of values counted.
    pub samples: u64,
    /// The 0.1th percentile.
    pub p0_1: u64,
    pub p1: u64,
    pub p5: u64,
    pub p10: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    /// The 99.9th percentile.
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} samples, median up to {}, 90 % up to {}, 99 % up to {}",
            self.samples, self.p50, self.p90, self.p99
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_falls_into_the_bucket_of_its_bit_length() {
        for (value, bucket) in [(0, 0), (1, 1), (2, 2), (3, 2), (4, 3), (u64::MAX, 64)] {
            assert_eq!(bucket_of(value), bucket, "{value}");
            assert!(largest_in(bucket) >= value, "{value}");
        }
        assert_eq!(
            [0, 1, 2, 3, 63, 64].map(largest_in),
            [0, 1, 3, 7, u64::MAX >> 1, u64::MAX]
        );
    }

    #[test]
    fn empty_histogram_reports_zero_and_allocates_nothing() {
        let empty = Histogram::<()>::new();
        assert_eq!(
            (empty.total(), empty.percentile(0.5), empty.counts.capacity()),
            (0, 0, 0)
        );
        assert_eq!(empty.percentile_stats().p99_9, 0);
    }

    #[test]
    fn percentiles_bound_the_values_by_less_than_twice() {
        let mut histogram = Histogram::<()>::new();
        (1..=1000).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!(stats.samples, 1000);
        for (bound, exact) in [
            (stats.p0_1, 1),
            (stats.p10, 100),
            (stats.p50, 500),
            (stats.p99, 990),
            (stats.p99_9, 999),
        ] {
            assert!(bound >= exact && bound < exact * 2, "{bound} for {exact}");
        }
        assert_eq!(
            stats.to_string(),
            "1000 samples, median up to 511, 90 % up to 1023, 99 % up to 1023"
        );
    }

    #[test]
    fn the_extremes_are_counted() {
        let mut histogram = Histogram::<()>::default();
        histogram.record(0);
        histogram.record(u64::MAX);
        histogram.record_n(7, 0);
        assert_eq!(
            (histogram.percentile(0.0), histogram.percentile(1.0)),
            (0, u64::MAX)
        );
        assert_eq!(histogram.filled().collect::<Vec<_>>(), [(0, 1), (u64::MAX, 1)]);
    }

    #[test]
    fn the_original_histogram_is_not_in_the_tree() -> std::io::Result<()> {
        let locked = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../Cargo.lock"))?;
        let ours: Vec<_> = locked
            .split("\n\n")
            .filter(|package| package.contains("name = \"base2histogram\""))
            .collect();
        assert_eq!(ours.len(), 1, "{ours:?}: the patch in Cargo.toml is not used");
        assert!(
            ours.iter().all(|package| !package.contains("source =")),
            "{ours:?}: from a registry"
        );
        Ok(())
    }
}
