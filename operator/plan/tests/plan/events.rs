//! The phases and Events that a change causes.

#![allow(clippy::unwrap_used, reason = "tests")]

use tim_plan::{events::of_cluster, observed::RESTART_SUFFIX, plan};

use crate::model::{Model, planned_condition};

/// Returns the phases and the reasons of the Events of 40 seconds. Warnings end with `!`.
fn follow(model: &mut Model) -> [String; 2] {
    let mut phases = Vec::new();
    let mut reasons = Vec::new();
    for _ in 0..40 {
        let before = model.cluster.status.clone().unwrap();
        let after = model.tick(usize::MAX).status;
        phases.push(after.phase.unwrap().as_str());
        let events = of_cluster(&before, &after).into_iter();
        reasons.extend(events.map(|event| event.reason + if event.is_warning { "!" } else { "" }));
    }
    phases.dedup();
    [phases.join(" "), reasons.join(" ")]
}

#[test]
fn phases_and_events_report_what_happened() {
    let mut model = Model::chat();
    model.settle();
    model.edit(|spec| spec.replicas = 4);
    assert_eq!(follow(&mut model), ["ScalingOut Running", "AllNodesServe"]);
    model.nodes[1].terminating = true;
    assert_eq!(follow(&mut model), ["Degraded Running", "AllNodesServe"]);
    model.edit(|spec| spec.image = Some("tim:2".into()));
    assert_eq!(
        follow(&mut model),
        ["Updating Running", "UpdateStarted UpdateCompleted AllNodesServe"]
    );
    model
        .nodes
        .iter_mut()
        .for_each(|node| node.revision.push_str(RESTART_SUFFIX));
    assert_eq!(
        follow(&mut model),
        ["Updating Running", "UpdateStarted AllNodesServe"]
    );
    model.nodes.clear();
    assert_eq!(
        follow(&mut model),
        ["Unavailable Running", "NoNodeServes! AllNodesServe NodesServe"]
    );
    for _ in 0..2 {
        model.missing_dsn = true;
        assert_eq!(follow(&mut model), ["Blocked", "DatabaseSecretMissing!"]);
        model.missing_dsn = false;
        assert_eq!(follow(&mut model), ["Running", "AllNodesServe Reachable"]);
    }
    let before = model.cluster.status.unwrap();
    let mut after = before.clone();
    after.partitions.as_mut().unwrap().epoch += 1;
    assert_eq!(of_cluster(&before, &after)[0].reason, "PartitionMapChanged");
}

#[test]
fn a_stopping_or_starting_pod_is_progress_and_no_problem() {
    let mut model = Model::chat();
    model.settle();
    model.run(60);
    model.nodes[2].terminating = true;
    assert!(planned_condition(&model.observed(), "Progressing").starts_with("True"));
    model.run(1);
    model.nodes[2].cause = Some("TIM-N121");
    assert!(plan(&model.observed()).problems.is_empty());
    model.now += jiff::SignedDuration::from_mins(1);
    assert!(planned_condition(&model.observed(), "Degraded").starts_with("True TIM-N121"));
}

#[test]
fn another_problem_with_the_same_code_gets_an_event() {
    let degraded = |message: &str| {
        let update = tim_plan::condition::ConditionUpdate::yes("Degraded", "VolumeNotProvisioned", message);
        tim_plan::condition::merge(&[], vec![update], Some(1), jiff::Timestamp::UNIX_EPOCH)
    };
    let before = degraded("TIM-K156 standart, attempt 1");
    for (message, count) in [
        ("TIM-K156 standart, attempt 2", 0),
        ("TIM-K156 standrad, attempt 1", 1),
    ] {
        let events = tim_plan::events::of_conditions(&before, &degraded(message));
        assert_eq!(events.len(), count, "{message}");
    }
}
