//! `spec.rollout`: the canary, the pause between nodes and maintenance windows.

#![allow(clippy::unwrap_used, reason = "tests")]

use jiff::SignedDuration;
use serde_json::{Value, json};
use tim_crds::labels::ANNOTATION_PROMOTE;
use tim_plan::{Action, intent::Intent, observed::RESTART_SUFFIX, plan};

use crate::model::{BAD_IMAGE, Model, planned_condition};

/// Three nodes whose image has just changed. The model starts on a Friday at 12:00.
fn updating(rollout: Value) -> Model {
    let mut model = Model::chat();
    model.edit(|spec| spec.rollout = serde_json::from_value(rollout).unwrap());
    model.settle();
    model.edit(|spec| spec.image = Some("tim:2".into()));
    model
}

fn updated(model: &Model) -> usize {
    model.nodes.iter().filter(|node| node.image == "tim:2").count()
}

fn soaking() -> Model {
    let mut model = updating(json!({"canary": {"soakSeconds": 60}}));
    model.run(20);
    model
}

fn condition(model: &Model, type_: &str) -> String {
    planned_condition(&model.observed(), type_)
}

#[test]
fn only_the_first_node_soaks() {
    let mut model = soaking();
    model.run(40);
    assert_eq!(updated(&model), 1);
    assert!(model.nodes.iter().all(|node| !node.draining));
    assert!(condition(&model, "Progressing").starts_with("True observing canary chat-2 until"));
    model.run(30);
    assert!(model.is_settled());
}

#[test]
fn a_failed_canary_stops_the_update_until_it_is_reverted_or_promoted() {
    type Fault = fn(&mut Model);
    let faults: [(Fault, &str); 7] = [
        (|model| model.nodes[2].restarts += 1, "restarted"),
        (|model| model.nodes[2].stopped = Some(model.now), "became unready"),
        // On another node, as when the canary is the home of its clients' conversations.
        (|model| model.nodes[0].messages.1 += 500, "messages failed"),
        // Below 1 % of the cluster's messages.
        (
            |model| {
                model.nodes[0].messages.0 += 1_000_000;
                model.nodes[2].messages.1 += 500;
            },
            "failed 500 of its",
        ),
        (|model| model.nodes[2].failed.0 = 5, "5 of its 100 logins"),
        (|model| model.nodes[2].failed.1 = 5, "5 of its 100 requests"),
        (
            |model| model.nodes[2].cause = Some("TIM-P130"),
            "kept reporting TIM-P130",
        ),
    ];
    for ((fault, cause), promote) in faults
        .into_iter()
        .flat_map(|fault| [(fault, true), (fault, false)])
    {
        let mut model = soaking();
        fault(&mut model);
        // Only a new cause has to last.
        model.run(if model.nodes[2].cause.is_some() { 31 } else { 1 });
        model.edit(|spec| spec.replicas = 4);
        model.run(200);
        assert_eq!((updated(&model), model.nodes.len()), (1, 3), "{cause}");
        let stalled = condition(&model, "Stalled");
        let revision = Intent::of(&model.observed()).revision;
        assert!(
            stalled.starts_with("True TIM-K122 canary chat-2") && stalled.contains(cause),
            "{stalled}"
        );
        assert!(
            stalled.contains(&format!("{ANNOTATION_PROMOTE}={revision}")),
            "{stalled}"
        );
        if promote {
            model.annotate(ANNOTATION_PROMOTE, revision);
        } else {
            model.edit(|spec| spec.image = None);
        }
        model.run(40);
        assert!(model.is_settled(), "{cause} {promote}");
    }
}

#[test]
fn a_canary_survives_rare_errors_earlier_errors_and_an_eviction() {
    let mut model = updating(json!({"canary": {"soakSeconds": 60}}));
    model.nodes[0].messages.1 = 1_000_000;
    model.run(20);
    model.nodes[1].messages.1 += 10;
    model.run(10);
    model.nodes[2].terminating = true;
    model.run(55);
    assert_eq!(updated(&model), 1, "the soak time has started again");
    model.settle();
}

#[test]
fn a_brief_cause_delays_a_canary_and_a_shared_one_does_not() {
    let mut model = soaking();
    model.run(35);
    model.nodes[2].cause = Some("TIM-N122");
    model.run(25);
    assert_eq!(updated(&model), 1);
    assert!(condition(&model, "CanaryDegraded").starts_with("True canary chat-2 reports TIM-N122"));
    model.nodes[0].cause = Some("TIM-N122");
    model.run(30);
    assert!(model.is_settled());
}

#[test]
fn a_rewind_or_a_flush_warning_neither_fails_nor_delays_a_canary() {
    for code in [
        "TIM-S170", "TIM-S171", "TIM-S172", "TIM-S210", "TIM-S248", "TIM-R136",
    ] {
        let mut model = soaking();
        model.nodes[2].cause = Some(code);
        model.run(70);
        assert!(model.is_settled(), "{code}");
    }
}

#[test]
fn a_soak_without_traffic_passes_and_is_reported_until_it_is_accepted() {
    let mut model = updating(json!({"canary": {"soakSeconds": 60}}));
    model.idle = true;
    model.run(60);
    assert!(
        plan(&model.observed()).problems.is_empty(),
        "the soak time has not ended"
    );
    model.settle();
    assert!(condition(&model, "Ready").starts_with("True"));
    let untested = condition(&model, "CanaryUntested");
    assert!(
        untested.starts_with("True TIM-K155") && untested.contains("chat-2 stored no message"),
        "{untested}"
    );
    assert_eq!(plan(&model.observed()).problems[0].cause().code, "TIM-K155");
    model.annotate(ANNOTATION_PROMOTE, Intent::of(&model.observed()).revision);
    assert!(plan(&model.observed()).problems.is_empty());
}

#[test]
fn min_messages_extends_the_soak_time_until_there_is_traffic() {
    let mut model = updating(json!({"canary": {"soakSeconds": 60, "minMessages": 250}}));
    model.idle = true;
    model.run(200);
    assert_eq!(updated(&model), 1);
    assert!(condition(&model, "Progressing").ends_with("until it has stored 250 messages"));
    assert!(condition(&model, "CanaryUntested").contains("fewer than 250 messages"));
    model.idle = false;
    model.settle();
    assert!(plan(&model.observed()).problems.is_empty());
}

#[test]
fn each_drain_follows_the_previous_node_by_the_pause() {
    let mut model = updating(json!({"pauseSeconds": 30}));
    let mut idle = 0;
    let mut pauses = Vec::new();
    for _ in 0..120 {
        let all_serve = model.observed().nodes.iter().all(|node| node.ready);
        let drains = model
            .tick(usize::MAX)
            .actions
            .iter()
            .any(|action| matches!(action, Action::Drain { .. }));
        match (all_serve, drains) {
            (true, true) => pauses.push(std::mem::take(&mut idle)),
            (true, false) => idle += 1,
            _ => {}
        }
    }
    assert_eq!(pauses, [0, 30, 30]);
    assert!(model.is_settled());
}

#[test]
fn drains_begin_only_inside_a_window_and_a_rollback_needs_none() {
    let window = json!({"days": ["Saturday"], "start": "02:00", "durationMinutes": 1});
    let mut model = updating(json!({"maintenanceWindows": [window]}));
    model.run(60);
    assert_eq!(updated(&model), 0);
    assert!(condition(&model, "Progressing").ends_with("window at 2026-11-21T02:00:00Z"));
    assert_eq!(plan(&model.observed()).requeue.as_secs(), 10);
    model.now = "2026-11-21T02:00:59Z".parse().unwrap();
    model.run(60);
    assert_eq!(updated(&model), 1, "the drain that had begun is finished");
    model.edit(|spec| spec.image = None);
    model.run(20);
    assert!(model.is_settled());

    let mut restarted = model.observed();
    restarted
        .nodes
        .iter_mut()
        .for_each(|node| node.revision.push_str(RESTART_SUFFIX));
    assert_eq!(plan(&restarted).actions, [], "a restart is not a rollback");
    model.edit(|spec| spec.replicas = 2);
    model.settle();
}

#[test]
fn a_node_that_never_becomes_ready_stalls_the_update_at_a_deadline() {
    let mut model = updating(json!({}));
    model.edit(|spec| spec.image = Some(BAD_IMAGE.into()));
    model.run(20);
    assert!(condition(&model, "Stalled").starts_with("False"));
    model.now += SignedDuration::from_mins(10);
    let stalled = condition(&model, "Stalled");
    assert!(
        stalled.starts_with("True TIM-K124 the rolling update waits for chat-2"),
        "{stalled}"
    );
    assert!(stalled.contains("revert the spec"), "{stalled}");
}

#[test]
fn missed_responses_do_not_extend_a_drain() {
    let mut model = updating(json!({}));
    model.nodes[2].stuck = true;
    for second in 0..25 {
        let now = model.now;
        if let Some(node) = model.nodes.iter_mut().find(|node| node.stuck) {
            node.stopped = (second % 3 == 2).then_some(now);
        }
        model.tick(usize::MAX);
    }
    assert!(
        model.log.iter().any(|line| line.contains("DrainTimeout")),
        "{:#?}",
        model.log
    );
}

#[test]
fn a_drain_without_a_limit_is_reported_after_its_timeout() {
    let mut model = updating(json!({}));
    model.edit(|spec| spec.drain.on_timeout = tim_crds::cluster::DrainTimeout::Wait);
    model.nodes[2].stuck = true;
    model.run(19);
    assert!(condition(&model, "Stalled").starts_with("False"));
    model.run(2);
    assert!(condition(&model, "Stalled").ends_with("set spec.drain.onTimeout to Force"));
}
