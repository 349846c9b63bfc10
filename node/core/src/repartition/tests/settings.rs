//! The rate limit, pausing and manual cutover.

use super::*;

#[test]
fn new_rate_limit_applies_to_the_wait_in_progress() {
    let mut drive = Drive::new();
    drive.settings.rows_per_second = 1;
    let effects = drive.lead(1);
    drive.run(effects, 2, well);
    assert_eq!(drive.complete(Step::CopyChunk), []);
    assert_eq!(drive.coordinator.deadline(), Some(Moment(10_000)));
    drive.update(|settings| settings.rows_per_second = 100);
    assert_eq!(drive.coordinator.deadline(), Some(Moment(100)));
}

#[test]
fn pause_holds_every_step_before_the_cutover_until_resumed() {
    for steps in 0..7 {
        let mut drive = Drive::new();
        let effects = drive.lead(1);
        drive.run(effects, steps, well);
        drive.settings.paused = true;
        let effects = drive.lead(2);
        assert!(!drive.run(effects, 100, well));
        assert_eq!(drive.steps.len(), steps);
        let effects = drive.update(|settings| settings.paused = false);
        assert!(drive.run(effects, 100, well));
        assert_eq!(drive.persisted.phase, Phase::Completed);
    }
}

#[test]
fn pause_during_the_write_pause_takes_effect_after_the_cutover() {
    let mut drive = Drive::new();
    let effects = drive.lead(1);
    drive.run(effects, 7, well);
    drive.update(|settings| settings.paused = true);
    let effects = drive.complete(Step::Close { attempt: 1 });
    assert!(!drive.run(effects, 100, well));
    assert_eq!(drive.steps.last(), Some(&Step::OpenTarget));
    assert_eq!(drive.published, [MapChange::Move]);
    assert_eq!(drive.persisted.phase, Phase::Cleaning);
}

#[test]
fn manual_cutover_keeps_catching_up_until_approved() {
    let mut drive = Drive::new();
    drive.settings.manual_cutover = true;
    let effects = drive.lead(1);
    assert!(!drive.run(effects, 30, well));
    assert_eq!(drive.persisted.phase, Phase::ReadyToCutOver);
    assert!(drive.steps[6..].iter().all(|step| *step == Step::DrainChanges));
    assert!(drive.now > 20 * Config::default().follow_interval_ms);
    drive.update(|settings| settings.approved = true);
    let effects = drive.complete(Step::DrainChanges);
    assert!(drive.run(effects, 100, well));
    assert_eq!(drive.persisted.phase, Phase::Completed);
}

#[test]
fn merge_within_one_database_only_joins_after_approval() {
    let mut drive = Drive::new();
    drive.persisted.plan.kind = Kind::Merge;
    drive.persisted.plan.target = plan().source;
    drive.settings.manual_cutover = true;
    let effects = drive.lead(1);
    assert!(!drive.run(effects, 100, well));
    assert_eq!(drive.persisted.phase, Phase::ReadyToCutOver);
    let effects = drive.update(|settings| settings.approved = true);
    assert!(drive.run(effects, 100, well));
    assert_eq!(drive.steps, [Step::Join]);
    assert_eq!(drive.published, [MapChange::Join]);
    assert_eq!(drive.persisted.phase, Phase::Completed);
}

#[test]
fn divide_changes_one_fence_and_publishes_it() {
    let mut drive = Drive::new();
    drive.persisted.plan.kind = Kind::Divide;
    drive.persisted.plan.target = plan().source;
    let effects = drive.lead(1);
    assert!(drive.run(effects, 100, well));
    assert_eq!(drive.steps, [Step::Divide]);
    assert_eq!(drive.published, [MapChange::Move]);
    assert_eq!(drive.persisted.phase, Phase::Completed);
}

#[test]
fn held_copy_only_drains_at_intervals_from_any_step() {
    for steps in 2..7 {
        let mut drive = Drive::new();
        let effects = drive.lead(1);
        drive.run(effects, steps, well);
        drive.settings.hold = Hold::Copy;
        let effects = drive.lead(2);
        assert!(!drive.run(effects, 30, well));
        assert_eq!(drive.steps[steps..], vec![Step::DrainChanges; 30 - steps]);
        assert!(drive.now > 20 * Config::default().follow_interval_ms);
        drive.update(|settings| settings.hold = Hold::None);
        let effects = drive.complete(Step::DrainChanges);
        assert!(drive.run(effects, 100, well));
        assert_eq!(drive.persisted.phase, Phase::Completed);
        assert!(drive.persisted.statistics.was_held);
    }
}

#[test]
fn held_cutover_waits_with_a_verified_copy_and_a_held_copy_also_delays_the_cleanup() {
    let mut drive = Drive::new();
    drive.settings.hold = Hold::Cutover;
    let effects = drive.lead(1);
    assert!(!drive.run(effects, 30, well));
    assert_eq!(drive.persisted.phase, Phase::ReadyToCutOver);
    drive.update(|settings| settings.hold = Hold::None);
    let effects = drive.complete(Step::DrainChanges);
    drive.run(effects, 30, well);
    drive.update(|settings| settings.hold = Hold::Copy);
    let effects = drive.complete(Step::Close { attempt: 1 });
    assert!(!drive.run(effects, 100, well));
    assert_eq!(drive.steps.last(), Some(&Step::OpenTarget));
    assert_eq!(drive.persisted.phase, Phase::Cleaning);
}
