use super::*;
use crate::arguments::{CutoverChoice, StartOptions};
use crate::status::tests::healthy;
use crate::target::{Destination, Estimate, Request};
use serde_json::{Value, json};
use tim_local::event::Milestone;

fn now() -> Timestamp {
    "2026-12-26T12:00:00Z".parse().unwrap()
}

/// A split from d0 to d2 in `phase`, with `settings` added to its spec.
fn split(phase: Phase, settings: &Value) -> TimRepartition {
    let mut spec = json!({
        "clusterRef": {"name": "chat"},
        "operation": {"split": {"from": 0, "at": [1024], "targets": [{"database": "d2"}]}},
    });
    spec.as_object_mut()
        .unwrap()
        .extend(settings.as_object().unwrap().clone());
    let range =
        json!({"from": 1024, "source": "d0", "target": "d2", "rowsCopied": 4200, "rowsEstimated": 10_000});
    let object = json!({
        "metadata": {"name": "s"}, "spec": spec,
        "status": {"phase": phase, "operationId": "1", "ranges": [range]},
    });
    serde_json::from_value(object).unwrap()
}

fn window(seconds: u32) -> Value {
    json!({"rollback": {"windowSeconds": seconds}})
}

fn manual(approved: bool) -> Value {
    json!({"cutover": {"policy": "Manual", "approved": approved}})
}

fn rollback_requested() -> Value {
    json!({"rollback": {"windowSeconds": 60, "requested": true}})
}

#[test]
fn refused_change_names_its_cause_and_remedy() {
    let none = || json!({});
    #[rustfmt::skip]
    let cases = [
        (Change::Approve, Phase::Copying, none(), "TIM-R120", "--cutover manual"),
        (Change::Pause, Phase::Completed, none(), "TIM-R121", "start another"),
        (Change::Resume, Phase::Paused, json!({"cancel": true}), "TIM-R121", "is being undone"),
        (Change::Finish, Phase::Switched, rollback_requested(), "TIM-R121", "is being undone"),
        (Change::Cancel, Phase::Switched, window(60), "TIM-R123", "tim repartition rollback chat s"),
        (Change::Pause, Phase::Cleaning, none(), "TIM-R123", "tim merge chat --from 1024"),
        (Change::Throttle(5), Phase::Cleaning, none(), "TIM-R123", "already cut over"),
        (Change::Rollback, Phase::Copying, none(), "TIM-R118", "tim repartition cancel chat s"),
        (Change::Rollback, Phase::Completed, none(), "TIM-R118", "tim merge chat --from 1024"),
        (Change::Rollback, Phase::Copying, window(60), "TIM-R119", "has not cut over yet"),
        (Change::Finish, Phase::Copying, window(60), "TIM-R119", "has not cut over yet"),
        (Change::Rollback, Phase::Switched, window(0), "TIM-R119", "has closed its rollback window"),
        (Change::Rollback, Phase::Completed, window(60), "TIM-R119", "tim merge chat --from 1024"),
    ];
    for (change, phase, settings, code, text) in cases {
        let failure = change
            .check(&split(phase, &settings), &Invocation::plain())
            .unwrap_err();
        assert_eq!(
            (failure.code(), failure.exit_code()),
            (code, Exit::Refused),
            "{failure}"
        );
        assert!(failure.to_string().contains(text), "{change:?}: {failure}");
    }
}

#[test]
fn early_and_repeated_changes_are_allowed() {
    #[rustfmt::skip]
    let cases = [
        (Change::Approve, Phase::Copying, manual(false)),
        (Change::Approve, Phase::CuttingOver, manual(true)),
        (Change::Pause, Phase::Paused, json!({"paused": true})),
        (Change::Cancel, Phase::Canceling, json!({"cancel": true})),
        (Change::Rollback, Phase::RollingBack, rollback_requested()),
        (Change::Finish, Phase::Cleaning, window(0)),
        // The cancellation came too late.
        (Change::Rollback, Phase::Switched, json!({"cancel": true, "rollback": {"windowSeconds": 60}})),
    ];
    for (change, phase, settings) in cases {
        change
            .check(&split(phase, &settings), &Invocation::plain())
            .unwrap();
    }
}

#[test]
fn wait_ends_when_the_goal_is_reached_or_out_of_reach() {
    let none = || json!({});
    #[rustfmt::skip]
    let cases = [
        (Goal::Settled, Phase::ReadyToCutOver, manual(false), Ok(Some(Exit::Done))),
        (Goal::Settled, Phase::ReadyToCutOver, manual(true), Ok(None)),
        (Goal::Settled, Phase::Switched, window(60), Ok(Some(Exit::Done))),
        (Goal::Settled, Phase::Switched, window(0), Ok(None)),
        (Goal::Settled, Phase::Switched, rollback_requested(), Ok(None)),
        (Goal::Settled, Phase::Paused, none(), Ok(None)),
        (Goal::Settled, Phase::RolledBack, none(), Ok(Some(Exit::Unhealthy))),
        (Goal::Settled, Phase::Failed, none(), Ok(Some(Exit::Unhealthy))),
        (Goal::Paused, Phase::Switched, window(60), Err("TIM-R123")),
        (Goal::Canceled, Phase::Completed, none(), Err("TIM-R123")),
        (Goal::RolledBack, Phase::Cleaning, rollback_requested(), Err("TIM-R119")),
    ];
    for (goal, phase, settings, expected) in cases {
        let exit = goal.exit(&split(phase, &settings), &Invocation::plain());
        assert_eq!(
            exit.map_err(|failure| failure.code()),
            expected,
            "{goal:?} {phase:?} {settings}"
        );
    }
}

#[test]
fn default_selection_is_the_running_one_then_the_queue_then_the_latest() {
    let object = |name: &str, phase, minute: i64| {
        let mut object = split(phase, &json!({}));
        object.metadata.name = Some(name.into());
        let created = now() + jiff::SignedDuration::from_mins(minute);
        object.metadata.creation_timestamp = Some(tim_crds::Time(created));
        if phase == Phase::Pending {
            object.status = None;
        }
        object
    };
    let mut all = vec![
        object("old", Phase::Completed, 0),
        object("latest", Phase::Failed, 1),
        object("queued", Phase::Pending, 2),
        object("running", Phase::Switched, 3),
    ];
    let unknown = select(all.clone(), "chat", Some("other")).unwrap_err();
    assert!(
        unknown
            .to_string()
            .contains("Known: running, queued, latest, old"),
        "{unknown}"
    );
    assert_eq!(
        select(all.clone(), "chat", Some("old")).unwrap().name_any(),
        "old"
    );
    assert_eq!(
        others_unfinished(all.clone(), &all[3]).as_deref(),
        Some("1 more running or queued: queued")
    );
    assert_eq!(others_unfinished(all[..3].to_vec(), &all[2]), None);
    assert!(check_one_running(&all, "chat").is_ok());
    let concurrent = [all.clone(), vec![object("other", Phase::Copying, 4)]].concat();
    let ambiguous = check_one_running(&concurrent, "chat").unwrap_err();
    assert!(ambiguous.to_string().contains("running, other"), "{ambiguous}");
    while let Some(expected) = all.last().map(ResourceExt::name_any) {
        assert_eq!(select(all.clone(), "chat", None).unwrap().name_any(), expected);
        all.pop();
    }
}

#[test]
fn refused_manual_change_advises_only_what_the_cluster_allows() {
    let managed = start::refuse_manual_change("chat", true).to_string();
    assert!(
        managed.contains("tim scale chat --databases") && !managed.contains("Manual"),
        "{managed}"
    );
    let listed = start::refuse_manual_change("chat", false).to_string();
    assert!(
        listed.contains("mode to Manual") && !listed.contains("tim scale"),
        "{listed}"
    );
}

fn copying(percent: i32) -> TimRepartition {
    let mut settings = manual(false);
    settings["throttle"] = json!({"rowsPerSecond": 5000});
    settings["rollback"] = json!({"windowSeconds": 3600});
    let mut object = split(Phase::Copying, &settings);
    let status = object.status.as_mut().unwrap();
    status.phase_reason = Some(format!("{percent}00 of 10000 rows copied from d0 to d2"));
    let progress = json!({"percent": percent, "etaSeconds": 80, "rowsPerSecond": 4980});
    status.progress = serde_json::from_value(progress).unwrap();
    object
}

#[test]
fn copy_is_shown_with_bar_rate_and_eta() {
    let document = RepartitionDocument::of(&copying(42), &Invocation::plain());
    let expected = "\
s   Copying   split at slot 1024, d0 → d2
  State     4200 of 10000 rows copied from d0 to d2
  Copy      [########------------] 42 %, ETA 1m 20s, 4,200 of 10,000 rows, 4,980/s
  Throttle  5,000 rows/s
  Cutover   manual, not approved
  Rollback  for 1h 0m after the cutover
to follow its progress: tim repartition status chat s --wait";
    assert_eq!(screen::lines(&document, now()).join("\n"), expected);
    assert_eq!(
        screen::event_line(&document, now()),
        "s Copying 42 %, ETA 1m 20s: 4200 of 10000 rows copied from d0 to d2"
    );
}

#[test]
fn open_window_is_shown_with_its_deadline_and_both_ways_out() {
    let mut object = split(Phase::Switched, &window(3600));
    let cutover = json!({
        "lastWritePauseMillis": 61, "switchedAt": "2026-12-26T11:59:12Z", "rollbackDeadline": "2026-12-26T12:59:12Z",
    });
    object.status.as_mut().unwrap().cutover = serde_json::from_value(cutover).unwrap();
    let document = RepartitionDocument::of(&object, &Invocation::plain());
    let expected = "\
s   Switched   split at slot 1024, d0 → d2
  Throttle  none
  Cutover   at 2026-12-26T11:59:12Z, with a write pause of 61 ms
  Rollback  open for 59m 12s, until 2026-12-26T12:59:12Z
to switch back: tim repartition rollback chat s --wait
to clean up the source now: tim repartition finish chat s --wait";
    assert_eq!(screen::lines(&document, now()).join("\n"), expected);
}

#[test]
fn one_line_per_phase_cause_and_tenth() {
    let milestone = |object: TimRepartition| Milestone::of(&object.status.unwrap());
    assert_eq!(milestone(copying(10)), milestone(copying(19)));
    assert_ne!(milestone(copying(19)), milestone(copying(20)));
    let mut blocked = copying(10);
    blocked.status.as_mut().unwrap().phase_reason = Some("TIM-R106 d2 is unreachable".into());
    assert_ne!(milestone(blocked), milestone(copying(10)));
    let mut paused = copying(10);
    paused.status.as_mut().unwrap().phase = Phase::Paused;
    assert_ne!(milestone(paused), milestone(copying(10)));
}

#[test]
fn confirmation_shows_the_estimate_and_the_effect_of_each_option() {
    let observed = healthy();
    let request = Request::move_to(&observed, 0, Destination::New("d2".into())).unwrap();
    let options = StartOptions {
        rows_per_second: 5_000,
        cutover: CutoverChoice::Manual,
        rollback_window: Some(600),
        ..StartOptions::default()
    };
    let estimate = Estimate {
        rows: Some(1_000_000),
        seconds: Some(200),
        standbys_unknown: false,
        obstacle: Some(tim_proto::control::v1::Cause {
            code: "TIM-R112".into(),
            detail: "the nodes are being updated".into(),
        }),
    };
    let expected = [
        "  Estimate  1,000,000 rows, about 3m 20s to copy",
        "  Duration  about 3m 50s with verification and cleanup; longer on a busy database",
        "  Disk      about 477 Mi in d2, plus its write-ahead log",
        "  Throttle  5,000 rows/s",
        "  Cutover   manual, once the copy is verified and approved",
        "  Rollback  possible for 10m 0s after the cutover; then the slots are deleted from d0",
        "  Warning   d2 shares its disk with d0, so the move frees no disk space, and needs room for the copy",
        "  Warning   cannot start yet: TIM-R112 the nodes are being updated",
    ];
    assert_eq!(start::details(&observed, &request, &options, &estimate), expected);

    let mut within_one_database = request;
    within_one_database.movement.target = "d0".into();
    let failure = start::check_options(&within_one_database, &options).unwrap_err();
    assert!(
        failure.to_string().contains("--rows-per-second has no effect"),
        "{failure}"
    );
    start::check_options(&within_one_database, &StartOptions::default()).unwrap();
}

#[test]
fn preview_queues_a_move_as_the_planner_will() {
    // The move is from d0 to d2.
    for (limit, databases, blocked, is_queued) in [
        (1, ["d3", "d4"], false, true),
        (2, ["d3", "d4"], false, false),
        (2, ["d3", "d2"], false, true),
        (1, ["d3", "d2"], true, false),
    ] {
        let mut observed = healthy();
        observed.concurrent_moves = Some(limit);
        observed.repartitions.push(crate::status::RepartitionObservation {
            name: "first".into(),
            phase: "Copying".into(),
            summary: tim_plan::observed::RepartitionSummary {
                name: "first".into(),
                started: !blocked,
                blocked,
                targets: databases.map(String::from).into(),
                ..Default::default()
            },
            ..Default::default()
        });
        let request = Request::move_to(&observed, 0, Destination::New("d2".into())).unwrap();
        let lines = start::details(
            &observed,
            &request,
            &StartOptions::default(),
            &Estimate::default(),
        );
        let queued = "  Queued    behind first (Copying)".to_owned();
        assert_eq!(
            lines.contains(&queued),
            is_queued,
            "limit {limit}, {databases:?}: {lines:#?}"
        );
    }
}

#[test]
fn plan_warns_of_hidden_standbys_from_the_estimate_or_else_the_status() {
    let warns = |estimated: Option<bool>, hidden: &str| {
        let mut observed = healthy();
        for database in &mut observed.nodes[0].reply.as_mut().unwrap().databases {
            database.standbys_unknown = database.name == hidden;
        }
        let request = Request::move_to(&observed, 0, Destination::New("d1".into())).unwrap();
        let estimate = Estimate {
            rows: estimated.map(|_| 1),
            standbys_unknown: estimated == Some(true),
            ..Estimate::default()
        };
        let lines = start::details(&observed, &request, &StartOptions::default(), &estimate);
        lines.concat().contains("TIM-R130")
    };
    assert!(warns(Some(true), "d0") && !warns(Some(false), "d1"));
    assert!(warns(None, "d1") && !warns(None, "d0"));
}

#[test]
fn plan_warns_if_the_database_that_keeps_the_slots_never_flushes() {
    let warns = |name: &str, setting: &str, rollback_window| {
        let mut observed = healthy();
        let cause = tim_proto::control::v1::Cause {
            code: "TIM-S210".into(),
            detail: format!("database {name} can lose commits in a crash: {setting}"),
        };
        observed.nodes[0].reply.as_mut().unwrap().causes.push(cause);
        let request = Request::move_to(&observed, 0, Destination::New("d1".into())).unwrap();
        let options = StartOptions {
            rollback_window,
            ..StartOptions::default()
        };
        let lines = start::details(&observed, &request, &options, &Estimate::default());
        lines.concat().contains("TIM-S210")
    };
    assert!(warns("d1", "fsync = off", None) && !warns("d1", "sync_binlog = 0", None));
    assert!(warns("d0", "fsync = off", Some(60)) && !warns("d0", "fsync = off", None));
}

#[test]
fn plan_warns_of_a_move_within_one_disk() {
    // The source's engine, and the target's neighbour unless the command creates the target.
    let warns = |kind: &str, neighbour: Option<&str>| {
        let mut observed = healthy();
        let mut request = Request::move_to(&observed, 0, Destination::New("d1".into())).unwrap();
        request.new_database = neighbour.is_none();
        for database in &mut observed.nodes[0].reply.as_mut().unwrap().databases {
            database.kind = kind.to_owned();
            database.shares_disk_with = neighbour.map(str::to_owned).into_iter().collect();
        }
        let lines = start::details(
            &observed,
            &request,
            &StartOptions::default(),
            &Estimate::default(),
        );
        lines.concat().contains("d1 shares its disk with d0")
    };
    assert!(warns("postgresql", Some("d0")) && !warns("sqlite", Some("d2")));
    assert!(warns("sqlite", None) && !warns("postgresql", None));
}
