//! Repartitions against writers of any speed.

use proptest::prelude::*;

use super::*;

/// Records that a drain removes.
const BATCH: u64 = 1_000;

/// Runs 200 chunks of a copy and what follows, while writers add `written` records during each step that does
/// not block them. Returns the largest backlog.
fn run_beside_writers(drive: &mut Drive, mut backlog: u64, written: u64) -> u64 {
    let mut chunks = 0;
    let mut largest = 0;
    let mut is_closed = false;
    drive.step_ms = 50;
    let effects = drive.lead(1);
    drive.run(effects, 20_000, |step, _| {
        is_closed = matches!(step, Step::Close { .. }) || (is_closed && !matches!(step, Step::Reopen { .. }));
        let is_drain = *step == Step::DrainChanges || is_exclusive(step);
        if is_drain {
            backlog = backlog.saturating_sub(BATCH);
        }
        if !is_closed && !is_exclusive(step) {
            backlog += written;
        }
        largest = largest.max(backlog);
        match step {
            _ if is_drain => Ok(Done::Drained { left: backlog }),
            Step::CopyChunk => {
                chunks += 1;
                Ok(Done::Copied {
                    rows: 1,
                    finished: chunks == 200,
                })
            }
            step => well(step, 99),
        }
    });
    largest
}

fn is_exclusive(step: &Step) -> bool {
    matches!(step, Step::DrainExclusively { .. })
}

proptest! {
    #[test]
    fn split_ends_at_any_write_rate_and_slows_writers_only_if_it_must(
        backlog in 0_u64..200_000,
        written in prop_oneof![0..400_u64, 0..2 * BATCH],
    ) {
        let mut drive = Drive::new();
        run_beside_writers(&mut drive, backlog, written);
        prop_assert_eq!(drive.persisted.phase, Phase::Completed);
        prop_assert_eq!(drive.steps.iter().any(is_exclusive), written > Config::default().cutover_backlog);
    }
}

#[test]
fn backlog_stays_small_during_the_copy() {
    assert!(run_beside_writers(&mut Drive::new(), 0, 100) <= 6_000);
}

#[test]
fn failing_copy_keeps_its_turn() {
    let mut drive = Drive::new();
    drive.persisted.phase = Phase::Copying;
    let effects = drive.lead(1);
    drive.run(effects, 20, |_, _| Err(StepError::Retry("full".to_owned())));
    assert_eq!(drive.steps, vec![Step::CopyChunk; 20]);
}

#[test]
fn writers_are_not_slowed_while_the_cutover_awaits_approval() {
    let mut drive = Drive::new();
    drive.settings.manual_cutover = true;
    run_beside_writers(&mut drive, 0, BATCH);
    assert_eq!(drive.persisted.phase, Phase::ReadyToCutOver);
    assert!(!drive.steps.iter().any(is_exclusive));
}
