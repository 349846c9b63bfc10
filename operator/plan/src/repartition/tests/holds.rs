//! When a repartition is held.

use super::*;

/// Makes the repartition the step of a balanced plan.
fn balance(observed: &mut Observed, settings: serde_json::Value) {
    observed.repartition.metadata.labels =
        Some([(labels::LABEL_LAYOUT_STEP.to_owned(), "1".to_owned())].into());
    let partitioning = json!({"mode": "Balanced", "balance": settings});
    observed.cluster.as_mut().expect("a cluster").spec.partitioning =
        serde_json::from_value(partitioning).expect("a partitioning");
    let report = NodeReport {
        open_databases: vec!["d0".into(), "d2".into()],
        knows_leader: true,
        ..NodeReport::default()
    };
    observed.nodes = vec![("chat-0".into(), report)];
}

#[test]
fn step_starts_and_cuts_over_only_while_the_conditions_of_its_plan_hold() {
    let mut observed = observed();
    balance(&mut observed, json!({}));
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
fn closed_window_or_mixed_versions_hold_a_step() {
    use RepartitionPhase::Copying;
    // `pauseOutsideWindows`, whether the window is open, and the result.
    for (pauses, is_open, hold) in [
        (true, true, Hold::None),
        (false, false, Hold::Cutover),
        (true, false, Hold::Copy),
    ] {
        let mut observed = started(json!({}), Copying);
        let window = json!({"start": if is_open { "11:00" } else { "13:00" }, "durationMinutes": 120});
        let settings = json!({"maintenanceWindows": [window], "pauseOutsideWindows": pauses});
        balance(&mut observed, settings);
        let wanted = Settings {
            hold,
            timed_hold: is_open.then(|| TimedHold {
                hold: Hold::Copy,
                from: now() + SignedDuration::from_hours(1),
            }),
            ..Settings::default()
        };
        assert_eq!(
            step(&mut observed).actions,
            [update(wanted)],
            "{pauses} {is_open}"
        );
    }
    let mut observed = started(json!({}), Copying);
    balance(&mut observed, json!({}));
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
    let mut observed = observed();
    balance(&mut observed, json!({"maintenanceWindows": windows(60)}));
    let Some(Action::Start(start)) = step(&mut observed).actions.pop() else {
        panic!("not started");
    };
    assert_eq!(start.timed_hold, timed(Hold::Cutover, 60));
    let reply = api::Repartition {
        timed_hold: crate::control_api::start_request(&start).timed_hold,
        ..api::Repartition::default()
    };
    observed.known = OperationLookup::Report(Box::new(crate::control_api::operation_report(reply)));
    assert_eq!(step(&mut observed).actions, []);

    observed = started(json!({}), RepartitionPhase::Cleaning);
    let settings = json!({"maintenanceWindows": windows(90), "pauseOutsideWindows": true});
    balance(&mut observed, settings);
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
