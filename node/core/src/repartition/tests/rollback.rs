//! The rollback window and the rollback.

use super::*;

/// Returns a coordinator whose 60 s window has just opened, with a reverse copy step in flight.
fn switched(kind: Kind) -> Drive {
    let mut drive = Drive::new();
    drive.persisted.plan.kind = kind;
    drive.persisted.plan.direction = Direction::Reversible {
        source_homes: HomePlacement::PerDatabase,
    };
    drive.settings.rollback_window_seconds = 60;
    let effects = drive.lead(1);
    drive.run(effects, 11, well);
    assert_eq!(drive.persisted.phase, Phase::Switched);
    drive.steps.clear();
    drive.times.clear();
    drive
}

fn succeed(step: &Step, _: usize) -> Result<Done, StepError> {
    well(step, 99)
}

#[test]
fn window_keeps_its_deadline_under_a_new_leader_and_a_merge_joins_after_it() {
    let mut drive = switched(Kind::Merge);
    drive.now = 59_000;
    let effects = drive.lead(2);
    assert!(drive.run(effects, 100, succeed));
    assert_eq!(drive.steps[..5], [const { Step::DrainChanges }; 5]);
    assert_eq!(
        drive.steps[5..],
        [Step::UnmarkSource, Step::Join, Step::CleanSource]
    );
    assert_eq!(drive.reverse_steps, drive.steps[..6]);
    assert_eq!(drive.times[5], 60_000);
    assert_eq!(drive.published, [MapChange::Move, MapChange::Join]);
    assert_eq!(drive.persisted.phase, Phase::Completed);
}

#[test]
fn rollback_switches_back_before_it_cleans_and_rejoins_a_split() {
    for kind in [Kind::Split, Kind::Move, Kind::Merge] {
        let mut drive = switched(kind);
        drive.update(|settings| settings.rollback = true);
        let effects = drive.complete(Step::DrainChanges);
        assert!(drive.run(effects, 100, succeed));
        let mut steps = vec![
            Step::DrainChanges,
            Step::Close { attempt: 2 },
            Step::DrainChanges,
            Step::Move { attempt: 2 },
            Step::OpenTarget,
        ];
        steps.extend((kind == Kind::Split).then_some(Step::Join));
        steps.push(Step::CleanSource);
        assert_eq!((&drive.steps, &drive.reverse_steps), (&steps, &steps));
        assert_eq!(drive.published[1], MapChange::MoveBack);
        assert_eq!(drive.persisted.phase, Phase::RolledBack);
    }
}

#[test]
fn rollback_resumes_after_every_step() {
    for steps in 0..7 {
        let mut drive = switched(Kind::Split);
        drive.settings.rollback = true;
        let effects = drive.lead(2);
        assert!(!drive.run(effects, steps, succeed));
        let effects = drive.lead(3);
        assert!(drive.run(effects, 100, succeed));
        assert_eq!(drive.persisted.phase, Phase::RolledBack, "after {steps} steps");
        assert_eq!(drive.published.last(), Some(&MapChange::Join));
    }
}

#[test]
fn closing_the_window_completes_a_rollback_that_the_fence_has_decided() {
    let mut drive = switched(Kind::Move);
    drive.settings.rollback_window_seconds = 0;
    let effects = drive.lead(2);
    assert!(drive.run(effects, 100, |step, number| match step {
        Step::UnmarkSource => Ok(Done::Moved(true)),
        step => succeed(step, number),
    }));
    let steps = [Step::UnmarkSource, Step::OpenTarget, Step::CleanSource];
    assert_eq!(drive.reverse_steps, steps);
    assert_eq!(drive.persisted.phase, Phase::RolledBack);
}

#[test]
fn rollback_is_abandoned_if_the_fence_has_closed_the_window() {
    let mut drive = switched(Kind::Move);
    drive.settings.rollback = true;
    let effects = drive.lead(2);
    assert!(drive.run(effects, 100, |step, number| match step {
        Step::Close { .. } => Ok(Done::WindowClosed),
        step => succeed(step, number),
    }));
    assert_eq!(drive.reverse_steps.last(), Some(&Step::Close { attempt: 2 }));
    assert_eq!(drive.persisted.phase, Phase::Completed);
}

#[test]
fn blocked_rollback_outlasts_the_deadline_until_the_window_is_set_to_zero() {
    let mut drive = switched(Kind::Move);
    drive.settings.rollback = true;
    let effects = drive.lead(2);
    assert!(!drive.run(effects, 50, |_, _| Err(StepError::Retry(
        "unreachable".to_owned()
    ))));
    assert!(drive.now > 60_000);
    assert_eq!(drive.persisted.phase, Phase::RollingBack(Rollback::CatchingUp));
    drive.update(|settings| settings.rollback_window_seconds = 0);
    let effects = drive.complete(Step::DrainChanges);
    assert!(drive.run(effects, 100, succeed));
    assert_eq!(drive.steps[50..], [Step::UnmarkSource, Step::CleanSource]);
}
