//! When a repartition is held.

use super::*;

/// Makes the repartition the step of a balanced plan, on a node at this feature level.
fn balance(observed: &mut Observed, feature_level: u32, settings: serde_json::Value) {
    observed.repartition.metadata.labels =
        Some([(labels::LABEL_LAYOUT_STEP.to_owned(), "1".to_owned())].into());
    let partitioning = json!({"mode": "Balanced", "balance": settings});
    observed.cluster.as_mut().expect("a cluster").spec.partitioning =
        serde_json::from_value(partitioning).expect("a partitioning");
    let report = NodeReport {
        feature_level,
        feature_level_max: feature_level,
        open_databases: vec!["d0".into(), "d2".into()],
        knows_leader: true,
        ..NodeReport::default()
    };
    observed.nodes = vec![("chat-0".into(), report)];
}

#[test]
fn step_starts_and_cuts_over_only_while_the_conditions_of_its_plan_hold() {
    let mut observed = observed();
    balance(&mut observed, 6, json!({}));
    let set_hold = |observed: &mut Observed, hold: Option<&str>| {
        let status = json!({"balance": {"state": "Waiting", "message": "", "hold": hold}});
        observed.cluster.as_mut().expect("a cluster").status = serde_json::from_value(status).ok();
    };
    set_hold(&mut observed, Some("waiting for a fresh sample"));
    assert_eq!(step(&mut observed).actions, [Action::AddFinalizer]);
    assert!(phase_reason(&mut observed).contains("TIM-R133 waiting for a fresh"));
    set_hold(&mut observed, None);
    assert_eq!(step(&mut observed).actions, [start()]);

    observed.known = report(RepartitionPhase::ReadyToCutOver, 200);
    set_hold(&mut observed, Some("waiting for a fresh sample"));
    let held = Settings {
        hold: Hold::Cutover,
        ..Settings::default()
    };
    assert_eq!(step(&mut observed).actions, [update(held)]);
    assert!(phase_reason(&mut observed).starts_with("TIM-R133"));
    assert_eq!(
        RepartitionSummary::of(&observed.repartition)
            .expect("a summary")
            .awaits,
        None
    );
    reported(&mut observed).settings = held;
    assert_eq!(step(&mut observed).actions, []);
    observed.cluster.as_mut().expect("a cluster").spec.partitioning = Default::default();
    assert_eq!(step(&mut observed).actions, [update(Settings::default())]);
}

#[test]
fn closed_window_or_mixed_versions_hold_a_step_and_older_nodes_pause_it() {
    use RepartitionPhase::{Copying, Verifying};
    // The feature level, `pauseOutsideWindows`, whether the window is open, the phase, and the result.
    for (level, pauses, is_open, phase, hold, paused) in [
        (6, true, true, Copying, Hold::None, false),
        (6, false, false, Copying, Hold::Cutover, false),
        (6, true, false, Copying, Hold::Copy, false),
        (5, false, false, Copying, Hold::None, false),
        (5, false, false, Verifying, Hold::None, true),
        (5, true, false, Copying, Hold::None, true),
    ] {
        let mut observed = started(json!({}), phase);
        let window = json!({"start": if is_open { "11:00" } else { "13:00" }, "durationMinutes": 120});
        let settings = json!({"maintenanceWindows": [window], "pauseOutsideWindows": pauses});
        balance(&mut observed, level, settings);
        let wanted = Settings {
            hold,
            paused,
            ..Settings::default()
        };
        let updates = Vec::from_iter((wanted != Settings::default()).then(|| update(wanted)));
        assert_eq!(step(&mut observed).actions, updates, "{level} {pauses} {phase:?}");
    }
    let mut observed = started(json!({}), Copying);
    balance(&mut observed, 6, json!({}));
    observed.repartition.metadata.labels = None;
    observed.nodes.push(observed.nodes[0].clone());
    observed.nodes[1].1.version = "newer".into();
    let held = Settings {
        hold: Hold::Copy,
        ..Settings::default()
    };
    assert_eq!(step(&mut observed).actions, [update(held)]);
}

#[test]
fn nodes_get_the_end_of_the_window_with_the_step_and_after_every_edit() {
    let timed = |hold, minutes| {
        let from = now() + SignedDuration::from_mins(minutes);
        Some(TimedHold { hold, from })
    };
    let windows = |minutes: u32| json!([{"start": "12:00", "durationMinutes": minutes}]);
    for (level, expected) in [(6, None), (7, timed(Hold::Cutover, 60))] {
        let mut observed = observed();
        balance(&mut observed, level, json!({"maintenanceWindows": windows(60)}));
        let Some(Action::Start(start)) = step(&mut observed).actions.pop() else {
            panic!("not started at level {level}");
        };
        assert_eq!(start.timed_hold, expected);
        let reply = api::Repartition {
            timed_hold: crate::control_api::start_request(&start).timed_hold,
            ..api::Repartition::default()
        };
        observed.known = OperationLookup::Report(Box::new(crate::control_api::operation_report(reply)));
        assert_eq!(step(&mut observed).actions, []);
    }

    let mut observed = started(json!({}), RepartitionPhase::Cleaning);
    let settings = json!({"maintenanceWindows": windows(90), "pauseOutsideWindows": true});
    balance(&mut observed, 7, settings);
    let wanted = Settings {
        timed_hold: timed(Hold::Copy, 90),
        ..Settings::default()
    };
    assert_eq!(step(&mut observed).actions, [update(wanted)]);
    // Nothing would end the hold once the object is gone.
    reported(&mut observed).settings = wanted;
    observed.repartition.metadata.deletion_timestamp = Some(Time(now() - SignedDuration::from_hours(1)));
    assert_eq!(step(&mut observed).actions, [update(Settings::default())]);
}
