//! The phases and Events that a change causes.

#![allow(clippy::unwrap_used, reason = "tests")]

use tim_crds::{
    TimClusterStatus,
    cluster::{BalancePlan, BalanceState, BalanceStatus, PartitionRange, Range},
};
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

/// Returns a status with all slots in `holder`. Its plan, an ID and a percentage, moves them to `d1`.
fn balancing(state: BalanceState, holder: &str, plan: Option<(&str, Option<u32>)>) -> TimClusterStatus {
    let plan = plan.map(|(id, percent)| BalancePlan {
        id: id.to_owned(),
        started: percent.is_some(),
        percent,
        layout: vec![Range {
            from: 0,
            database: "d1".to_owned(),
        }],
        ..BalancePlan::default()
    });
    let mut status = TimClusterStatus {
        balance: Some(BalanceStatus {
            state,
            plan,
            ..BalanceStatus::default()
        }),
        ..TimClusterStatus::default()
    };
    status.partitions.get_or_insert_default().map = vec![PartitionRange {
        from: 0,
        database: holder.to_owned(),
        epoch: 1,
    }];
    status
}

#[test]
fn a_balanced_plan_is_announced_by_its_id_and_its_progress_is_not() {
    use BalanceState::{AwaitingApproval, Balanced, Moving, Waiting};
    let mut before = TimClusterStatus::default();
    for (state, holder, plan, expected) in [
        (
            AwaitingApproval,
            "d0",
            Some(("plan-a", None)),
            "PlanAwaitingApproval plan-a",
        ),
        (AwaitingApproval, "d0", Some(("plan-a", None)), ""),
        (
            AwaitingApproval,
            "d0",
            Some(("plan-b", None)),
            "PlanReplaced plan-a, PlanAwaitingApproval plan-b",
        ),
        (Waiting, "d0", Some(("plan-b", None)), ""),
        (Moving, "d0", Some(("plan-b", Some(0))), "PlanStarted plan-b"),
        (Waiting, "d0", Some(("plan-b", Some(40))), ""),
        (Moving, "d0", Some(("plan-b", Some(60))), ""),
        (Balanced, "d0", None, "PlanWithdrawn plan-b"),
        (Moving, "d0", Some(("plan-c", Some(0))), "PlanStarted plan-c"),
        (Balanced, "d1", None, "PlanCompleted plan-c"),
        (Moving, "d0", Some(("plan-d", Some(0))), "PlanStarted plan-d"),
        (Moving, "d1", Some(("plan-d", Some(100))), ""),
        (
            Moving,
            "d1",
            Some(("plan-e", Some(0))),
            "PlanCompleted plan-d, PlanStarted plan-e",
        ),
    ] {
        let after = balancing(state, holder, plan);
        let mut seen = Vec::new();
        for event in of_cluster(&before, &after) {
            let id = event.note.split(' ').next().unwrap();
            let has_command = event.note.contains(&format!("--approve {id}"));
            assert_eq!(has_command, event.reason == "PlanAwaitingApproval", "{event:?}");
            assert!(!event.is_warning, "{event:?}");
            seen.push(format!("{} {id}", event.reason));
        }
        assert_eq!(seen.join(", "), expected);
        before = after;
    }
}
