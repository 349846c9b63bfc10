mod holds;
mod queue;

use serde_json::json;
use tim_crds::{Time, repartition::Operation};
use tim_proto::control::v1 as api;

use super::*;
use crate::condition::is_true;

fn now() -> Timestamp {
    "2026-11-20T12:00:00Z".parse().unwrap_or_default()
}

fn observed() -> Observed {
    let spec = json!({"clusterRef": {"name": "chat"}, "operation": {"split": {"from": 0, "at": [262_144], "targets": [{"database": "d2"}]}}});
    let mut repartition = TimRepartition::new("split", serde_json::from_value(spec).expect("a spec"));
    repartition.metadata.uid = Some("op-1".into());
    repartition.metadata.creation_timestamp = Some(Time(now()));
    let databases = json!({"databases": [{"name": "d0", "dsnSecretRef": {"name": "s"}}, {"name": "d2", "dsnSecretRef": {"name": "t"}}]});
    let range = |from, database: &str| ReportedRange {
        from,
        database: database.into(),
        epoch: 1,
    };
    Observed {
        now: now(),
        repartition,
        cluster: Some(TimCluster::new(
            "chat",
            serde_json::from_value(databases).expect("a spec"),
        )),
        ranges: vec![range(0, "d0"), range(524_288, "d1")],
        others: Vec::new(),
        known: OperationLookup::Nothing,
        refusal: None,
        nodes: Vec::new(),
    }
}

/// Plans once, and applies the changes to the TimRepartition itself.
fn step(observed: &mut Observed) -> Plan {
    let plan = plan(observed);
    observed.repartition.status = Some(plan.status.clone());
    for action in &plan.actions {
        match action {
            Action::AddFinalizer => {
                observed.repartition.metadata.finalizers = Some(vec![labels::FINALIZER.into()])
            }
            Action::RemoveFinalizer => observed.repartition.metadata.finalizers = None,
            Action::Start(_) | Action::Update { .. } | Action::Cancel { .. } => {}
        }
    }
    plan
}

fn report(phase: RepartitionPhase, rows_copied: u64) -> OperationLookup {
    OperationLookup::Report(Box::new(OperationReport {
        phase,
        source: "d0".into(),
        target: "d2".into(),
        rows_total: 200,
        rows_copied,
        ..OperationReport::default()
    }))
}

fn start() -> Action {
    Action::Start(Start {
        operation_id: "op-1".into(),
        request: Request {
            kind: Kind::Split,
            range: 0,
            from: 262_144,
            target: Some("d2".into()),
        },
        rows_per_second: 0,
        manual_cutover: false,
        rollback_window_seconds: 0,
        concurrent_max: 1,
        timed_hold: None,
    })
}

#[test]
fn repartition_is_started_and_tracked_to_completion() {
    let mut observed = observed();
    assert_eq!(step(&mut observed).actions, [Action::AddFinalizer, start()]);
    // The nodes have not recorded it, so the same operation is started again.
    assert_eq!(step(&mut observed).actions, [start()]);
    let mut shown = Vec::new();
    for (phase, rows) in [
        (RepartitionPhase::Copying, 100),
        (RepartitionPhase::Copying, 200),
        (RepartitionPhase::Copying, 50),
        (RepartitionPhase::CatchingUp, 200),
        (RepartitionPhase::Verifying, 200),
        (RepartitionPhase::CuttingOver, 200),
        (RepartitionPhase::Cleaning, 200),
        (RepartitionPhase::Completed, 200),
    ] {
        observed.known = report(phase, rows);
        observed.now += SignedDuration::from_secs(2);
        let plan = step(&mut observed);
        assert!(plan.actions.is_empty());
        shown.push(plan.status.progress.map_or(-2, |progress| progress.percent));
    }
    assert_eq!(
        shown,
        [50, 99, 99, 100, 100, 100, 100, 100],
        "never falls, 100 only after the copy"
    );
    let plan = step(&mut observed);
    assert!(is_true(&plan.status.conditions, "Complete") && is_true(&plan.status.conditions, "CutOver"));
    observed.now += SignedDuration::from_hours(1);
    observed.known = OperationLookup::Nothing;
    let later = step(&mut observed);
    assert!(later.actions.is_empty(), "what has ended is not started again");
    assert_eq!(later.status, plan.status);
}

#[test]
fn wait_is_reported_until_its_cause_clears() {
    type Fault = fn(&mut Observed);
    let faults: [(Fault, &str, &str); 7] = [
        (
            |o| o.cluster = None,
            "TIM-R109",
            "clusterRef: there is no TimCluster chat",
        ),
        (
            |o| o.known = OperationLookup::Silence,
            "TIM-N104",
            "no node of chat answers",
        ),
        (
            |o| o.cluster.as_mut().expect("a cluster").spec.databases.truncate(1),
            "TIM-R101",
            "\"d2\" is not one of spec.databases",
        ),
        (
            |o| o.ranges.remove(0).from = 0,
            "TIM-R102",
            "no range begins at 0; ranges begin at 524288",
        ),
        (
            |o| o.ranges[1].from = 262_144,
            "TIM-R102",
            "slot 262144 is not inside the range 0 … 262143",
        ),
        (
            |o| o.ranges[0].database = "d2".into(),
            "TIM-R101",
            "\"d2\" already holds the range 0 … 524287",
        ),
        (
            |o| o.refusal = Some(("TIM-R101".into(), "d2 holds rows".into())),
            "TIM-R101",
            "d2 holds rows",
        ),
    ];
    for (fault, code, words) in faults {
        let mut faulty = observed();
        step(&mut faulty);
        fault(&mut faulty);
        let plan = step(&mut faulty);
        let reason = plan.status.phase_reason.clone().unwrap_or_default();
        assert!(reason.starts_with("waiting: ") || code == "TIM-N104", "{reason}");
        assert!(
            reason.contains(words) || code == "TIM-N104",
            "{reason} lacks {words}"
        );
        assert!(is_true(&plan.status.conditions, "Waiting"), "{code}");
        let asks_again = faulty.refusal.is_some();
        assert_eq!(
            plan.actions.contains(&start()),
            asks_again,
            "{code}: {:?}",
            plan.actions
        );
        assert_eq!(plan.problem.map(|report| report.cause().code), Some(code));
    }
}

#[test]
fn status_shows_the_measurements_of_the_nodes() {
    let started = now() - SignedDuration::from_secs(30);
    let mut observed = observed();
    let operation = api::Repartition {
        phase: api::RepartitionPhase::Succeeded.into(),
        n_rows_total: 210,
        n_rows_copied: 200,
        n_rows_verified: 197,
        fencing_epoch: 4,
        n_cutovers: 3,
        started_unix_ms: started.as_millisecond(),
        ..api::Repartition::default()
    };
    observed.known = OperationLookup::Report(Box::new(crate::control_api::operation_report(operation)));
    let status = step(&mut observed).status;
    let range = &status.ranges[0];
    assert_eq!(
        (range.rows_estimated, range.rows_copied, range.rows_verified),
        (210, 200, 197)
    );
    assert_eq!(
        (status.fencing_epoch, status.start_time),
        (Some(4), Some(Time(started)))
    );
    assert_eq!(status.cutover.map(|cutover| cutover.attempts), Some(3));
}

#[test]
fn cancel_is_sent_to_nodes_only_after_start() {
    let mut early = observed();
    early.repartition.spec.cancel = true;
    assert_eq!(step(&mut early).status.phase, RepartitionPhase::Canceled);
    let mut late = observed();
    step(&mut late);
    late.repartition.spec.cancel = true;
    late.known = report(RepartitionPhase::Copying, 10);
    assert_eq!(
        step(&mut late).actions,
        [Action::Cancel {
            operation_id: "op-1".into()
        }]
    );
    late.known = report(RepartitionPhase::Cleaning, 200);
    assert!(step(&mut late).actions.is_empty(), "past the point of no return");
    late.known = report(RepartitionPhase::Completed, 200);
    assert_eq!(step(&mut late).status.phase, RepartitionPhase::Completed);
}

#[test]
fn deletion_cancels_waits_and_has_a_deadline() {
    let deleted = |known, after_minutes: i64| {
        let mut observed = observed();
        step(&mut observed);
        observed.known = known;
        observed.repartition.metadata.deletion_timestamp = Some(Time(now()));
        observed.now += SignedDuration::from_mins(after_minutes);
        observed
    };
    let cancel = Action::Cancel {
        operation_id: "op-1".into(),
    };
    assert_eq!(
        plan(&deleted(report(RepartitionPhase::Copying, 10), 0)).actions,
        [cancel]
    );
    assert_eq!(
        plan(&deleted(report(RepartitionPhase::Cleaning, 10), 0)).actions,
        []
    );
    assert_eq!(
        plan(&deleted(report(RepartitionPhase::Canceled, 10), 0)).actions,
        [Action::RemoveFinalizer]
    );
    assert_eq!(plan(&deleted(OperationLookup::Silence, 0)).actions, []);
    assert_eq!(
        plan(&deleted(OperationLookup::Silence, 10)).actions,
        [Action::RemoveFinalizer]
    );
    let mut orphan = deleted(OperationLookup::Silence, 0);
    orphan.cluster = None;
    assert_eq!(plan(&orphan).actions, [Action::RemoveFinalizer]);
}

/// Returns a split with these additional spec fields, which the nodes report in `phase` with their initial
/// settings.
fn started(fields: serde_json::Value, phase: RepartitionPhase) -> Observed {
    let mut observed = observed();
    edit(&mut observed, fields);
    step(&mut observed);
    observed.known = report(phase, 10);
    reported(&mut observed).settings = Settings::of(&observed.repartition.spec);
    assert_eq!(step(&mut observed).actions, []);
    observed
}

fn edit(observed: &mut Observed, fields: serde_json::Value) {
    let mut spec = serde_json::to_value(&observed.repartition.spec).unwrap();
    for (key, value) in fields.as_object().unwrap() {
        spec[key] = value.clone();
    }
    observed.repartition.spec = serde_json::from_value(spec).unwrap();
    *observed.repartition.metadata.generation.get_or_insert(0) += 1;
}

fn reported(observed: &mut Observed) -> &mut OperationReport {
    match &mut observed.known {
        OperationLookup::Report(report) => report,
        other => panic!("{other:?}"),
    }
}

fn update(settings: Settings) -> Action {
    Action::Update {
        operation_id: "op-1".into(),
        settings,
    }
}

fn phase_reason(observed: &mut Observed) -> String {
    step(observed).status.phase_reason.unwrap()
}

#[test]
fn move_and_merge_start_with_their_settings() {
    for (operation, kind, target) in [
        (
            Operation::move_to(524_288, "d2"),
            api::RepartitionOperation::Move,
            "d2",
        ),
        (Operation::merge(524_288), api::RepartitionOperation::Merge, ""),
    ] {
        let mut observed = observed();
        let fields = json!({
            "operation": operation,
            "throttle": {"rowsPerSecond": 500},
            "cutover": {"policy": "Manual"},
            "rollback": {"windowSeconds": 60},
        });
        edit(&mut observed, fields);
        let Some(Action::Start(start)) = step(&mut observed).actions.pop() else {
            panic!("{operation:?} was not started");
        };
        let expected = api::StartRepartitionRequest {
            operation_id: "op-1".into(),
            operation: kind.into(),
            from: 524_288,
            at: 0,
            target_database: target.into(),
            write_pause_max_ms: 1_000,
            rows_per_second: 500,
            manual_cutover: true,
            rollback_window_seconds: 60,
            concurrent_max: 1,
            timed_hold: None,
        };
        assert_eq!(crate::control_api::start_request(&start), expected);
    }
}

#[test]
fn invalid_move_or_merge_is_reported_and_does_not_hold_the_queue() {
    for (operation, code) in [
        (Operation::move_to(7, "d2"), "TIM-R116"),
        (Operation::move_to(0, "d0"), "TIM-R101"),
        (Operation::move_to(0, "d9"), "TIM-R101"),
        (Operation::merge(7), "TIM-R116"),
        (Operation::merge(0), "TIM-R117"),
    ] {
        let mut observed = observed();
        observed.repartition.spec.operation = operation;
        let plan = step(&mut observed);
        assert_eq!(plan.actions, [Action::AddFinalizer]);
        assert_eq!(plan.problem.unwrap().cause().code, code);
        assert!(is_blocked(&plan.status));
    }
}

#[test]
fn settings_are_sent_until_the_nodes_report_them() {
    let mut observed = started(
        json!({"cutover": {"policy": "Manual"}}),
        RepartitionPhase::Copying,
    );
    let fields = json!({"paused": true, "throttle": {"rowsPerSecond": 9}, "cutover": {"policy": "Manual", "approved": true}});
    edit(&mut observed, fields);
    let wanted = Settings {
        paused: true,
        approved: true,
        rows_per_second: 9,
        ..Settings::default()
    };
    let sent = step(&mut observed);
    assert_eq!(sent.actions, [update(wanted)]);
    assert_eq!(sent.status.observed_generation, Some(1));

    observed.refusal = Some((
        tim_catalogue::repartition::REQUEST_INVALID.code.into(),
        "rate".into(),
    ));
    let refused = step(&mut observed).status;
    assert_eq!(
        refused.phase_reason.unwrap(),
        format!("{} rate", tim_catalogue::repartition::REQUEST_INVALID.code)
    );
    assert_eq!(refused.observed_generation, Some(2));
    assert!(!is_true(&refused.conditions, "SettingsAccepted"));

    observed.refusal = None;
    reported(&mut observed).settings = wanted;
    let applied = step(&mut observed);
    assert_eq!(applied.actions, []);
    assert_eq!(applied.status.phase, RepartitionPhase::Paused);
    assert!(is_true(&applied.status.conditions, "SettingsAccepted"));
}

#[test]
fn paused_repartition_does_not_start_and_explains_the_wait_behind_it() {
    let mut first = observed();
    first.repartition.metadata.name = Some("first".into());
    first.repartition.spec.paused = true;
    assert_eq!(step(&mut first).actions, [Action::AddFinalizer]);
    let mut second = observed();
    second.others.extend(RepartitionSummary::of(&first.repartition));
    assert_eq!(
        phase_reason(&mut second),
        "waiting: TIM-R103 queued behind first, which is paused; set its spec.paused to false"
    );
    first.repartition.spec.paused = false;
    let resumed = step(&mut first);
    assert_eq!(
        (resumed.actions, resumed.status.phase),
        (vec![start()], RepartitionPhase::Pending)
    );
}

#[test]
fn rollback_request_cancels_rolls_back_or_comes_too_late() {
    let requested = |phase| {
        let mut observed = started(json!({"rollback": {"windowSeconds": 60}}), phase);
        edit(
            &mut observed,
            json!({"rollback": {"windowSeconds": 60, "requested": true}}),
        );
        observed
    };
    let early = step(&mut requested(RepartitionPhase::Copying));
    assert!(matches!(early.actions[..], [Action::Cancel { .. }]));

    let mut late = requested(RepartitionPhase::Cleaning);
    assert_eq!(step(&mut late).actions, []);
    assert!(phase_reason(&mut late).starts_with("TIM-R119"));

    let mut open = requested(RepartitionPhase::Switched);
    reported(&mut open).rollback_deadline = Some(now());
    let plan = step(&mut open);
    let rollback = Settings {
        rollback_window_seconds: 60,
        rollback: true,
        ..Settings::default()
    };
    assert_eq!(plan.actions, [update(rollback)]);
    let cutover = plan.status.cutover.unwrap();
    assert_eq!(
        (cutover.reversible, cutover.rollback_deadline),
        (true, Some(Time(now())))
    );
    let summary = RepartitionSummary::of(&open.repartition).unwrap();
    assert_eq!(summary.targets, ["d0", "d2"], "the source is still in use");

    open.known = report(RepartitionPhase::RolledBack, 10);
    let status = step(&mut open).status;
    assert!(status.completion_time.is_some() && !status.cutover.unwrap().reversible);
    for type_ in ["Complete", "CutOver", "Reversible", "Reconciling"] {
        assert!(!is_true(&status.conditions, type_), "{type_}");
    }
}

#[test]
fn changing_counters_are_written_at_a_limited_rate() {
    let mut observed = started(json!({}), RepartitionPhase::Copying);
    observed.now += SignedDuration::from_mins(10);
    let mut writes = 0;
    // One minute of reconciliations, five per second.
    for round in 0..300 {
        let report = reported(&mut observed);
        report.rows_copied = round;
        report.rows_per_second = 5;
        report.eta_seconds = Some(1_000 - round);
        let before = observed.repartition.status.clone();
        writes += u32::from(Some(step(&mut observed).status) != before);
        observed.now += SignedDuration::from_millis(200);
    }
    assert_eq!(writes, 6);
    let progress = observed.repartition.status.clone().unwrap().progress.unwrap();
    assert_eq!(
        (progress.eta_seconds, progress.rows_per_second),
        (Some(750), Some(5))
    );

    step(&mut observed);
    reported(&mut observed).cause = Some(("TIM-R106".into(), "d2 is down".into()));
    assert_eq!(
        phase_reason(&mut observed),
        "TIM-R106 d2 is down",
        "errors are not delayed"
    );
    let idle = step(&mut observed).status;
    observed.now += SignedDuration::from_hours(1);
    assert_eq!(step(&mut observed).status, idle);
}

#[test]
fn deletion_leaves_no_operation_waiting_for_an_administrator() {
    let deleted = |fields, phase| {
        let mut observed = started(fields, phase);
        observed.repartition.metadata.deletion_timestamp = Some(Time(now()));
        observed
    };
    for (fields, phase) in [
        (
            json!({"cutover": {"policy": "Manual"}}),
            RepartitionPhase::ReadyToCutOver,
        ),
        (json!({"paused": true}), RepartitionPhase::Copying),
    ] {
        let mut observed = deleted(fields, phase);
        observed.now += SignedDuration::from_hours(1);
        assert!(matches!(plan(&observed).actions[..], [Action::Cancel { .. }]));
        observed.known = OperationLookup::Silence;
        assert_eq!(plan(&observed).actions, [], "it outlasts the deadline");
    }
    let cleaning = deleted(json!({"paused": true}), RepartitionPhase::Cleaning);
    assert_eq!(plan(&cleaning).actions, [update(Settings::default())]);
    let mut switched = deleted(
        json!({"rollback": {"windowSeconds": 60}}),
        RepartitionPhase::Switched,
    );
    assert_eq!(plan(&switched).actions, [update(Settings::default())]);
    edit(
        &mut switched,
        json!({"rollback": {"windowSeconds": 60, "requested": true}}),
    );
    let actions = plan(&switched).actions;
    assert!(
        matches!(actions[..], [Action::Update { settings, .. }] if settings.rollback && settings.rollback_window_seconds == 60)
    );
}

#[test]
fn start_waits_for_the_repair_after_a_rewind() {
    let pending = NodeReport {
        open_databases: vec!["d2".into()],
        rewind: Some(api::RewindStatus::default()),
        ..NodeReport::default()
    };
    let mut reported = observed();
    let mut refused = observed();
    reported.nodes = vec![("chat-0".into(), pending)];
    refused.refusal = Some(("TIM-S170".into(), "the cluster is being repaired".into()));
    for (mut observed, asks) in [(reported, false), (refused, true)] {
        let waiting = step(&mut observed);
        assert_eq!(waiting.actions.contains(&start()), asks);
        assert_eq!(waiting.status.phase, RepartitionPhase::Pending);
        assert_eq!(
            waiting.problem.map(|report| report.cause().code),
            Some("TIM-S170")
        );
        assert!(!is_true(&waiting.status.conditions, "Stalled"));
        observed.nodes = Vec::new();
        observed.refusal = None;
        assert_eq!(step(&mut observed).actions, [start()]);
    }
}

/// Returns the status after a report of `phase` that follows a cutover.
fn after_cutover(phase: RepartitionPhase, change: impl FnOnce(&mut OperationReport)) -> TimRepartitionStatus {
    let mut observed = observed();
    observed.known = report(phase, 200);
    reported(&mut observed).switched = Some(now());
    change(reported(&mut observed));
    step(&mut observed).status
}

#[test]
fn failure_at_a_damaged_row_names_the_repair() {
    let mut observed = observed();
    observed.known = report(RepartitionPhase::Failed, 0);
    reported(&mut observed).cause = Some(("TIM-R128".into(), "corrupt row".into()));
    let reason = phase_reason(&mut observed);
    assert!(
        reason.starts_with("TIM-R128 corrupt row; ") && reason.contains("tim repair"),
        "{reason}"
    );
}

#[test]
fn cleanup_that_waits_for_standbys_is_neither_failed_nor_stalled() {
    let status = after_cutover(RepartitionPhase::Cleaning, |report| {
        report.cause = Some(("TIM-R130".into(), "database d2 has a standby".into()));
    });
    assert_eq!(
        status.phase_reason.as_deref(),
        Some("TIM-R130 database d2 has a standby")
    );
    let holds =
        ["Reconciling", "CutOver", "Failed", "Stalled"].map(|type_| is_true(&status.conditions, type_));
    assert_eq!(holds, [true, true, false, false]);
}

#[test]
fn status_names_the_serving_database_and_a_lost_window_after_a_rewind() {
    for (serving, words) in [("d0", "the source still serves"), ("d2", "the target serves")] {
        let status = after_cutover(RepartitionPhase::Failed, |report| {
            report.cause = Some(("TIM-R129".into(), "a database went back in time".into()));
            report.serving = serving.into();
        });
        assert!(status.point_of_no_return && !is_true(&status.conditions, "InSync"));
        assert_eq!(is_true(&status.conditions, "CutOver"), serving == "d2");
        assert!(status.conditions[0].message.contains(words), "{status:?}");
    }
    for (window, seconds, is_lost) in [(60, 59, true), (60, 60, false), (0, 1, false)] {
        let status = after_cutover(RepartitionPhase::Completed, |report| {
            report.settings.rollback_window_seconds = window;
            report.finished = Some(now() + SignedDuration::from_secs(seconds));
        });
        assert_eq!(status.phase_reason.unwrap().contains("TIM-R129"), is_lost);
    }
}

#[test]
fn status_shows_the_backlog_and_whether_it_falls() {
    for (growth, trend) in [
        (None, ""),
        (Some(-40), ", falling by 40/s"),
        (Some(7), ", rising by 7/s"),
    ] {
        let status = after_cutover(RepartitionPhase::RollingBack, |report| {
            report.backlog = 900;
            report.backlog_growth_per_second = growth;
        });
        let reason = status.phase_reason.unwrap();
        assert!(
            reason.ends_with(&format!("; backlog of 900 changes{trend}")),
            "{reason}"
        );
    }
}

/// Writes the annotation, as the operator does before it plans.
fn annotate(object: &mut TimRepartition) {
    if let Some(record) = missing_annotation(object) {
        object.metadata.annotations = Some([(labels::ANNOTATION_OPERATION.to_owned(), record)].into());
    }
    assert_eq!(missing_annotation(object), None, "it is written once");
}

/// Recreates the object as a backup tool does.
fn restore(object: &mut TimRepartition) {
    annotate(object);
    object.status = None;
    object.metadata.uid = Some("restored".into());
    object.metadata.creation_timestamp = Some(Time(now() + SignedDuration::from_hours(24)));
}

#[test]
fn finished_repartition_has_no_finalizer_and_stays_finished_after_a_restore() {
    use RepartitionPhase::{Canceled, Completed, Failed, RolledBack};
    for phase in [Completed, Canceled, Failed, RolledBack] {
        let mut observed = observed();
        step(&mut observed);
        observed.known = report(phase, 200);
        let finished = step(&mut observed).status;
        assert_eq!(step(&mut observed).actions, [Action::RemoveFinalizer]);
        for known in [OperationLookup::Nothing, OperationLookup::Silence] {
            restore(&mut observed.repartition);
            observed.known = known;
            assert_eq!(missing_annotation(&observed.repartition), None);
            assert_eq!(RepartitionSummary::of(&observed.repartition), None);
            let plan = step(&mut observed);
            assert_eq!(plan.actions, []);
            assert_eq!(plan.status, finished);
        }
    }
}

#[test]
fn running_repartition_keeps_its_operation_through_an_upgrade_and_a_restore() {
    // Earlier releases started it without the annotation.
    let mut observed = started(json!({}), RepartitionPhase::Copying);
    let changes: [fn(&mut TimRepartition); 4] = [
        annotate,
        restore,
        |object| object.metadata.annotations = None,
        restore,
    ];
    for change in changes {
        change(&mut observed.repartition);
        assert_eq!(operation_id(&observed.repartition), "op-1");
        assert_eq!(step(&mut observed).actions, []);
    }
}

#[test]
fn restored_repartitions_keep_their_order() {
    let mut first = observed();
    let mut second = observed();
    second.repartition.metadata.name = Some("a-later-one".into());
    second.repartition.metadata.creation_timestamp = Some(Time(now() + SignedDuration::from_secs(1)));
    restore(&mut first.repartition);
    restore(&mut second.repartition);
    first.others.extend(RepartitionSummary::of(&second.repartition));
    second.others.extend(RepartitionSummary::of(&first.repartition));
    assert_eq!(plan(&first).actions, [Action::AddFinalizer, start()]);
    assert_eq!(plan(&second).actions, [Action::AddFinalizer]);
}

#[test]
fn stored_annotation_applies_only_to_its_own_request() {
    let stored = json!({"id": "first", "subject": "9aa99173bc2a", "result": {"status": {"phase": "Completed"}, "cutOver": true}});
    let mut original = observed().repartition;
    original.metadata.annotations =
        Some([(labels::ANNOTATION_OPERATION.to_owned(), stored.to_string())].into());
    assert_eq!(operation_id(&original), "first");
    assert_eq!(RepartitionSummary::of(&original), None);
    let edits: [fn(&mut TimRepartition); 3] = [
        |copy| copy.metadata.name = Some("again".into()),
        |copy| copy.spec.cluster_ref.name = "other".into(),
        |copy| copy.spec.operation = Operation::merge(524_288),
    ];
    for edit in edits {
        let mut copy = original.clone();
        edit(&mut copy);
        annotate(&mut copy);
        assert_eq!(operation_id(&copy), "op-1");
        assert_eq!(last_status(&copy), None);
    }
}
