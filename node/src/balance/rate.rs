//! The speed of a whole repartition, from which the duration of a plan is estimated.

use tim_core::control::Repartition;
use tim_core::repartition::{ASSUMED_ROWS_PER_SECOND, Phase};

/// The duration of a smaller repartition is mostly fixed cost.
const TIMED_ROWS_MIN: u64 = 100_000;
/// The median of this many repartitions ignores one that was paused.
const TIMED_COUNT: usize = 3;
/// The cleanup's duration relative to that of the earlier phases. It is not timed, because it waits for
/// standbys and for the rollback window.
const CLEANUP_PERCENT: u64 = 20;

/// Returns the median speed of the latest repartitions that ran freely.
pub(super) fn rows_per_second<'a>(repartitions: impl Iterator<Item = &'a Repartition>) -> u64 {
    let mut repartitions: Vec<&Repartition> = repartitions.collect();
    repartitions.sort_by_key(|held| held.started);
    let latest = repartitions.into_iter().rev().filter_map(measured);
    let mut rates: Vec<u64> = latest.take(TIMED_COUNT).collect();
    rates.sort_unstable();
    rates
        .get(rates.len() / 2)
        .copied()
        .unwrap_or(ASSUMED_ROWS_PER_SECOND)
}

fn measured(held: &Repartition) -> Option<u64> {
    let progress = &held.progress;
    let is_timed = matches!(
        progress.phase,
        Phase::Switched | Phase::Cleaning | Phase::Completed
    ) && held.settings.rows_per_second == 0
        && !held.settings.manual_cutover
        && !progress.statistics.was_held
        && held.options.started_ms > 0
        && progress.rows_copied >= TIMED_ROWS_MIN;
    if !is_timed {
        return None;
    }
    let millis = u64::try_from(progress.switched_ms - held.options.started_ms).ok()?;
    (progress.rows_copied * 1_000).checked_div(millis * (100 + CLEANUP_PERCENT) / 100)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::control::StartOptions;
    use tim_core::id::{DatabaseName, Epoch, Slot, Term};
    use tim_core::map::HomePlacement;
    use tim_core::repartition::{Direction, Kind, OperationId, Plan, Progress, Settings};

    /// A move of 120,000 rows that has cut over after this many seconds, and is in its rollback window.
    fn switched(started: u64, seconds: i64) -> Repartition {
        let mut progress = Progress::new(Plan {
            operation: OperationId("move".to_owned()),
            from: Slot(0),
            until: Slot(100),
            source: DatabaseName::new("d0").unwrap(),
            source_epoch: Epoch(1),
            target: DatabaseName::new("d1").unwrap(),
            target_epoch: Epoch(2),
            homes: HomePlacement::PerDatabase,
            kind: Kind::Move,
            direction: Direction::Reversible {
                source_homes: HomePlacement::PerDatabase,
            },
        });
        progress.phase = Phase::Switched;
        progress.rows_copied = 120_000;
        progress.switched_ms = 1 + 1_000 * seconds;
        Repartition {
            progress,
            term: Term(1),
            cancel: false,
            started,
            options: StartOptions {
                started_ms: 1,
                ..StartOptions::default()
            },
            settings: Settings {
                rollback_window_seconds: 86_400,
                ..Settings::default()
            },
        }
    }

    #[test]
    fn latest_free_repartitions_replace_the_assumed_speed() {
        let mut all =
            [(4, 5_000), (1, 1), (3, 20), (2, 10)].map(|(started, seconds)| switched(started, seconds));
        assert_eq!(rows_per_second(all.iter()), 5_000);
        all[0].settings.manual_cutover = true;
        all[1].progress.rows_copied = 500;
        all[3].settings.rows_per_second = 50_000;
        assert_eq!(rows_per_second(all.iter()), 5_000);
        all[2].progress.statistics.was_held = true;
        assert_eq!(rows_per_second(all.iter()), ASSUMED_ROWS_PER_SECOND);
        all[2].progress.statistics.was_held = false;
        all[2].progress.phase = Phase::Copying;
        assert_eq!(rows_per_second(all.iter()), ASSUMED_ROWS_PER_SECOND);
    }
}
