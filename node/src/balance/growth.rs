//! Notices that the databases grow: between samples from the servers' own figures, and across samples.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_store::figures;
use tokio::time::Instant;

/// A figure that takes longer is left out until the next poll.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// A figure has grown once it has gained more than its lowest value divided by this.
const GROWTH_DIVISOR: u64 = 100;
const HOUR: Duration = Duration::from_hours(1);
/// The least time between two totals of a [`Trend`], which limits their number.
const TOTAL_INTERVAL: Duration = Duration::from_mins(1);
/// A gain below the total divided by this may be the noise of the samples.
const NOISE_DIVISOR: u64 = 20;
/// A smaller gain never counts.
const GAIN_BYTES_MIN: u64 = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Figure {
    Size,
    Occupancy,
}

/// The lowest value of each database's figures since the last sample began.
#[derive(Debug, Default)]
pub(super) struct Sizes(BTreeMap<(DatabaseName, Figure), u64>);

impl Sizes {
    /// Reads the figures of the databases that hold slots. Returns whether one has grown.
    #[tim_macros::boxed]
    pub(super) async fn poll(&mut self, node: &Runtime) -> bool {
        let map = node.databases.map();
        let mut has_grown = false;
        for name in map.databases() {
            let Ok(database) = node.databases.store().database(name) else {
                continue;
            };
            // The probe reports a database that does not respond.
            if let Ok(value) = figures::size_bytes(&database, QUERY_TIMEOUT).await {
                has_grown |= self.record(name, Figure::Size, value);
            }
            if let Ok(value) = figures::occupancy(&database, QUERY_TIMEOUT).await {
                has_grown |= self.record(name, Figure::Occupancy, value);
            }
        }
        has_grown
    }

    /// Returns whether the figure has grown.
    fn record(&mut self, database: &DatabaseName, figure: Figure, value: u64) -> bool {
        let lowest = self.0.entry((database.clone(), figure)).or_insert(value);
        *lowest = value.min(*lowest);
        value - *lowest > *lowest / GROWTH_DIVISOR
    }
}

/// The total bytes of recent samples, oldest first.
#[derive(Debug, Default)]
pub(super) struct Trend(VecDeque<(Instant, u64)>);

impl Trend {
    /// Records a sample's total. Returns its gain in about the last hour, or 0 if that may be noise.
    pub(super) fn record(&mut self, now: Instant, total: u64) -> u64 {
        let totals = &mut self.0;
        // Growth ends a pause, so the last total before the hour still held at its start. An even older one
        // is from before an interruption of the sampling.
        totals.retain(|(time, _)| now - *time <= 3 * HOUR);
        while totals.get(1).is_some_and(|(time, _)| now - *time >= HOUR) {
            totals.pop_front();
        }
        if totals
            .back()
            .is_none_or(|(time, _)| now - *time >= TOTAL_INTERVAL)
        {
            totals.push_back((now, total));
        }
        let gain = totals
            .front()
            .map_or(0, |(_, first)| total.saturating_sub(*first));
        if gain >= GAIN_BYTES_MIN.max(total / NOISE_DIVISOR) {
            gain
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_counts_from_the_lowest_value() {
        let mut sizes = Sizes::default();
        let name = DatabaseName::new("d0").unwrap();
        let grown = [10_000, 10_100, 5_000, 5_051].map(|value| sizes.record(&name, Figure::Occupancy, value));
        assert_eq!(grown, [false, false, false, true]);
    }

    #[test]
    fn trend_shows_a_burst_for_an_hour_and_ignores_noise() {
        let mut trend = Trend::default();
        let start = Instant::now();
        let samples: [(u64, u64); 6] = [(0, 100), (50, 102), (55, 150), (100, 150), (120, 150), (400, 300)];
        let gains = samples.map(|(minute, gibibytes)| {
            trend.record(start + Duration::from_mins(minute), gibibytes << 30) >> 30
        });
        assert_eq!(gains, [0, 0, 50, 50, 0, 0]);
    }
}
