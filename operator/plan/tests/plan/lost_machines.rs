//! Dead machines, the replacement of a node with its volume, and what the status reports meanwhile.

#![allow(clippy::unwrap_used, reason = "tests")]

use jiff::SignedDuration;
use serde_json::json;
use tim_crds::{cluster::ClusterPhase, labels::ANNOTATION_REPLACE};
use tim_plan::{Action, Observed, events, observed::Dsn, plan};

use crate::model::{Model, name, planned_condition, running};

fn started(mut model: Model) -> Model {
    model.volumes = Some(Default::default());
    model.settle();
    model
}

fn lose_machine(model: &mut Model, ordinal: usize) {
    model.nodes[ordinal].stopped = Some(model.now);
    model.nodes[ordinal].lost = true;
    model.run(40);
}

fn stalled(model: &Model) -> String {
    planned_condition(&model.observed(), "Stalled")
}

#[test]
fn a_dead_machine_is_reported_and_a_forced_replacement_resumes_the_update() {
    let mut model = started(Model::chat());
    lose_machine(&mut model, 1);
    model.edit(|spec| spec.image = Some("tim:2".into()));
    model.request_replacement(1, false);
    model.run(30);
    assert!(
        model
            .nodes
            .iter()
            .all(|node| node.image == "tim:1" && !node.draining)
    );
    let expected = "True TIM-K123 chat-1 is stuck Terminating on machine-1; \
        if that machine is down for good, run kubectl tim replace chat-1 --force";
    assert_eq!(stalled(&model), expected);
    assert_eq!(plan(&model.observed()).status.phase, Some(ClusterPhase::Degraded));
    let claim = model.claim(1);
    model.request_replacement(1, true);
    model.settle();
    assert_ne!(model.claim(1), claim);
}

/// Returns a cluster that replaces lost pods after a minute.
fn self_healing(replicas: i32) -> Model {
    let mut model = Model::chat();
    model.edit(|spec| {
        spec.replicas = replicas;
        spec.disruption.replace_lost_pod_after_seconds = Some(60);
    });
    started(model)
}

#[test]
fn a_lost_pod_is_announced_and_replaced_after_the_delay() {
    let mut model = self_healing(3);
    let claim = model.claim(1);
    let due = model.now + SignedDuration::from_mins(1);
    let before = model.cluster.status.clone().unwrap();
    lose_machine(&mut model, 1);
    let announcement = format!(
        "TIM-K123 chat-1 is stuck Terminating on machine-1; the operator replaces it and its volume at {due}"
    );
    assert_eq!(
        planned_condition(&model.observed(), "Degraded"),
        format!("True {announcement}")
    );
    assert!(stalled(&model).starts_with("False"));
    let events = events::of_cluster(&before, model.cluster.status.as_ref().unwrap());
    assert!(
        events
            .iter()
            .any(|event| event.is_warning && event.note == announcement),
        "{events:?}"
    );
    while model.now < due {
        assert_eq!(model.tick(usize::MAX).actions, []);
    }
    // The model fails the test if a voter loses its volume.
    model.settle();
    assert_ne!(model.claim(1), claim);
}

#[test]
fn lost_pods_are_replaced_only_while_the_others_are_a_quorum() {
    for (replicas, n_lost) in [(1, 1), (2, 1), (3, 1), (3, 2), (4, 2), (5, 2), (5, 3)] {
        let mut model = self_healing(replicas);
        for node in &mut model.nodes[..n_lost] {
            node.stopped = Some(model.now - SignedDuration::from_mins(1));
            node.lost = true;
        }
        model.run(20);
        if 2 * n_lost < model.nodes.len() {
            assert!(model.is_settled(), "{n_lost} of {replicas}: {:#?}", model.log);
        } else {
            assert!(
                stalled(&model).contains("to keep the quorum; if that machine"),
                "{}",
                stalled(&model)
            );
            assert_eq!(model.voters.len(), model.nodes.len());
            assert!(!model.log.iter().any(|line| line.contains("Delete")));
        }
    }
}

#[test]
fn a_lost_pod_is_spared_while_its_replacement_could_do_harm() {
    let mut model = self_healing(3);
    lose_machine(&mut model, 1);
    model.now += SignedDuration::from_mins(1);
    let replaces = |observed: &Observed| {
        let actions = plan(observed).actions;
        actions
            .iter()
            .any(|action| matches!(action, Action::RemoveVoter { .. } | Action::DeleteVolume { .. }))
    };
    assert!(replaces(&model.observed()));
    type Change = fn(&mut Observed);
    let cases: [(Change, &str); 5] = [
        (
            |observed| observed.nodes[0].report.as_mut().unwrap().members = vec![name(1)],
            "still running",
        ),
        (
            |observed| observed.nodes[1].report = observed.nodes[0].report.clone(),
            "still running",
        ),
        (
            |observed| {
                observed
                    .nodes
                    .iter_mut()
                    .flat_map(|node| &mut node.report)
                    .for_each(|report| report.knows_leader = false)
            },
            "keep the quorum",
        ),
        (
            |observed| {
                drop(observed.databases.insert(
                    "d0".into(),
                    Dsn::Found {
                        scheme: "sqlite".into(),
                    },
                ))
            },
            "holds a SQLite database",
        ),
        (|observed| observed.databases.clear(), "the operator replaces it"),
    ];
    for (change, reason) in cases {
        let mut observed = model.observed();
        change(&mut observed);
        assert!(!replaces(&observed), "{reason}");
        let problems = plan(&observed).problems;
        assert!(
            problems.iter().any(|report| report.observed().contains(reason)),
            "{problems:?}"
        );
    }
}

#[test]
fn a_request_that_waits_for_a_lost_pod_ends_after_that_is_replaced() {
    for requested in [0, 1] {
        let mut model = self_healing(3);
        let claim = model.claim(requested);
        lose_machine(&mut model, 1);
        model.request_replacement(requested, false);
        model.run(50);
        assert!(
            model.is_settled() && model.claim(requested) != claim,
            "{:#?}",
            model.log
        );
    }
}

#[test]
fn scale_in_continues_past_a_dead_machine() {
    for (lost, replicas) in [(2, 1), (0, 2), (1, 0)] {
        let mut model = started(Model::chat());
        lose_machine(&mut model, lost);
        model.edit(|spec| spec.replicas = replicas);
        model.run(40);
        let remaining = model.workload.as_ref().map(|workload| workload.replicas);
        assert_eq!(remaining, u32::try_from(replicas).ok(), "{:#?}", model.log);
        assert!(stalled(&model).contains("TIM-K123"));
    }
}

#[test]
fn scale_in_keeps_the_last_serving_node() {
    let mut model = started(Model::chat());
    model.edit(|spec| spec.replicas = 2);
    model.settle();
    lose_machine(&mut model, 0);
    model.voters.remove(&name(0));
    model.edit(|spec| spec.replicas = 1);
    model.run(40);
    assert!(model.observed().nodes[1].ready);
}

#[test]
fn a_request_replaces_one_volume_once_even_with_force() {
    for force in [false, true] {
        let mut model = started(Model::chat());
        let before = [0, 1, 2].map(|ordinal| model.claim(ordinal));
        // The model fails the test if a node loses its volume while it serves or votes.
        model.request_replacement(0, force);
        model.run(60);
        let changed = [0_u8, 1, 2].map(|ordinal| model.claim(ordinal.into()) != before[usize::from(ordinal)]);
        assert_eq!(changed, [true, false, false]);
        assert_eq!(
            model
                .log
                .iter()
                .filter(|line| line.contains("DeleteVolume"))
                .count(),
            1
        );
        assert!(model.is_settled());
    }
}

#[test]
fn a_replacement_waits_for_the_other_nodes_and_the_new_claim_template() {
    let mut model = started(Model::chat());
    model.request_replacement(0, false);
    let mut observed = model.observed();
    observed.workload.as_mut().unwrap().claim_template_differs = true;
    let actions = plan(&observed).actions;
    assert!(
        matches!(actions[..], [Action::OrphanWorkload { .. }]),
        "{actions:?}"
    );

    lose_machine(&mut model, 2);
    assert!(!model.nodes[0].draining && !model.log.iter().any(|line| line.contains("DeleteVolume")));
    model.now += SignedDuration::from_mins(10);
    let problems = plan(&model.observed()).problems;
    let overdue = problems
        .iter()
        .find(|report| report.cause().code == "TIM-K124")
        .unwrap();
    assert!(
        overdue.observed().contains("waits for the other nodes"),
        "{overdue}"
    );
}

#[test]
fn a_replacement_that_would_lose_data_is_refused() {
    let one_node = json!({"databases": [{"name": "d0", "dsnSecretRef": {"name": "s0"}}, {"name": "d1", "dsnSecretRef": {"name": "s1"}}]});
    for (spec, reason) in [(json!({}), "holds a SQLite database"), (one_node, "only copy")] {
        let mut model = started(Model::new(
            json!({"databases": Model::chat().cluster.spec.databases}),
        ));
        model.edit(|present| *present = serde_json::from_value(spec).unwrap());
        model.request_replacement(0, true);
        model.run(30);
        assert!(
            stalled(&model).starts_with("True TIM-K125") && stalled(&model).contains(reason),
            "{}",
            stalled(&model)
        );
        assert!(!model.log.iter().any(|line| line.contains("DeleteVolume")));
    }
    let mut model = started(Model::chat());
    model.annotate(ANNOTATION_REPLACE, name(1));
    assert!(stalled(&model).contains("must be NODE/UID"));
}

#[test]
fn a_voter_that_cannot_be_removed_stalls_the_scale_in_at_a_deadline() {
    let mut model = started(Model::chat());
    model.edit(|spec| spec.replicas = 2);
    for _ in 0..130 {
        model.voters.insert(name(2));
        model.tick(usize::MAX);
    }
    model.voters.insert(name(2));
    let expected =
        "True TIM-K124 chat-2 is still a control group voter; restore the quorum, or run kubectl tim recover";
    assert_eq!(stalled(&model), expected);
}

#[test]
fn the_status_names_the_node_that_is_stopping() {
    let mut model = started(Model::chat());
    model.edit(|spec| spec.replicas = 1);
    while !model.nodes[2].terminating {
        model.tick(usize::MAX);
    }
    assert_eq!(
        plan(&model.observed()).status.phase_reason.unwrap(),
        "stopping chat-2"
    );
}

#[test]
fn a_cluster_is_not_ready_without_a_leader() {
    let mut observed = running();
    let reports = observed.nodes.iter_mut().filter_map(|node| node.report.as_mut());
    reports.for_each(|report| report.knows_leader = false);
    assert_eq!(
        planned_condition(&observed, "Ready"),
        "False waiting for a control group leader"
    );
}

#[test]
fn an_update_does_not_wait_for_a_lost_node_that_is_scaled_away() {
    let mut model = started(Model::chat());
    model.nodes[2].terminating = true;
    model.edit(|spec| {
        spec.replicas = 2;
        spec.image = Some("tim:2".into());
    });
    lose_machine(&mut model, 2);
    model.run(20);
    assert!(model.nodes[..2].iter().all(|node| node.image == "tim:2"));
    assert_eq!(model.workload.map(|workload| workload.replicas), Some(2));
}
