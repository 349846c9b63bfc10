//! Reports databases whose commits stay slow.

use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tokio::time::Instant;

/// The threshold of the alert `TimCommitLatencyHigh`.
const MEDIAN_MAX: Duration = Duration::from_millis(250);
/// Longer than the window of the median, so that one stall is not reported.
const REPORTED_AFTER: Duration = Duration::from_secs(15);

/// Since when each slow database has been slow.
#[derive(Default)]
pub(super) struct SlowCommits(BTreeMap<String, Instant>);

impl SlowCommits {
    /// Takes the median latency of each database's recent commits.
    pub(super) fn observe(
        &mut self,
        health: &HealthRegistry,
        medians: impl IntoIterator<Item = (String, Duration)>,
        now: Instant,
    ) {
        let mut before = std::mem::take(&mut self.0);
        for (name, _) in medians.into_iter().filter(|(_, median)| *median > MEDIAN_MAX) {
            let since = before.remove(&name).unwrap_or(now);
            if now - since >= REPORTED_AFTER {
                let observed = format!(
                    "database {name} is slow: most commits take more than {} ms",
                    MEDIAN_MAX.as_millis()
                );
                health.raise(
                    Component::Commits(name.clone()),
                    Effect::Told,
                    Report::new(&storage::SLOW_COMMITS, observed),
                );
            }
            self.0.insert(name, since);
        }
        for name in before.into_keys() {
            health.clear(&Component::Commits(name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_database_that_stays_slow_is_named() {
        let health = HealthRegistry::default();
        let mut slow = SlowCommits::default();
        let start = Instant::now();
        for (second, millis, count) in [
            (0, 2_000, 0),
            (10, 2_000, 0),
            (11, 0, 0),
            (20, 300, 0),
            (35, 300, 1),
            (36, 9, 0),
        ] {
            let medians = [("d0", 5), ("d1", millis)]
                .map(|(name, millis)| (name.to_owned(), Duration::from_millis(millis)));
            slow.observe(&health, medians, start + Duration::from_secs(second));
            let reports = health.reports();
            assert_eq!(reports.len(), count, "at {second} s");
            assert!(
                reports
                    .iter()
                    .all(|(.., report)| report.observed().starts_with("database d1 "))
            );
            assert!(health.is_ready());
        }
    }
}
