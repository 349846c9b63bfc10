//! Refused actions, other controllers' objects, and the causes that the status reports.

mod requests;
mod rewinds;

use crate::model::{Model, planned_condition, refuse, running};
use jiff::SignedDuration;
use tim_crds::cluster::ClusterPhase;
use tim_plan::{
    Action, Observed, SecretKind,
    action::ObjectId,
    intent::Intent,
    observed::{NodePhase, Present, Warning},
    plan,
};

fn writes_workload(action: &Action) -> bool {
    matches!(action, Action::ApplyWorkload { .. })
}

fn change_image(observed: &mut Observed) {
    observed.cluster.spec.image = Some("tim:2".into());
    observed.desired_workload = Intent::of(observed).revision;
}

#[test]
fn pods_wait_only_for_the_objects_that_they_need() {
    let apply = |kind, name| Action::ApplyObject(ObjectId::new(kind, name));
    for (action, needed, field) in [
        (
            apply("PodDisruptionBudget", "chat-node"),
            false,
            " (spec.disruption)",
        ),
        (apply("Service", "chat"), false, " (spec.listeners)"),
        (Action::CreateSecret(SecretKind::Administrator), false, ""),
        (apply("Service", "chat-nodes"), true, ""),
        (apply("Secret", "chat-config-1"), true, ""),
        (apply("NetworkPolicy", "chat-node"), true, " (spec.networkPolicy)"),
        (Action::CreateSecret(SecretKind::Storage), true, ""),
        (Action::CreateSecret(SecretKind::Authority), true, ""),
    ] {
        let mut observed = Model::chat().observed();
        if let Action::ApplyObject(id) = &action {
            observed.desired.insert(id.clone(), "hash".into());
        }
        let feasible = refuse(&mut observed, |planned| *planned == action);
        assert_eq!(feasible.iter().any(writes_workload), !needed, "{action:?}");
        assert_eq!(
            planned_condition(&observed, "Stalled"),
            format!("True TIM-K109 denied by policy{field}")
        );
        assert_eq!(
            planned_condition(&observed, "Reconciled"),
            format!("False TIM-K109 denied by policy{field}")
        );
    }
}

#[test]
fn a_refused_template_stops_replacements_but_not_scale_in() {
    let mut observed = running();
    change_image(&mut observed);
    assert!(
        plan(&observed)
            .actions
            .iter()
            .any(|action| matches!(action, Action::Drain { .. }))
    );
    assert_eq!(refuse(&mut observed, writes_workload), []);
    assert!(
        plan(&observed)
            .status
            .nodes
            .iter()
            .all(|node| node.drain.is_none())
    );

    observed.cluster.spec.replicas = 2;
    let feasible = refuse(&mut observed, writes_workload);
    assert!(
        matches!(&feasible[..], [Action::Drain { node, .. }] if node == "chat-2"),
        "{feasible:?}"
    );

    observed.nodes.pop();
    for report in observed.nodes.iter_mut().filter_map(|node| node.report.as_mut()) {
        report.voters.retain(|voter| voter != "chat-2");
    }
    let feasible = refuse(&mut observed, |action| {
        matches!(action, Action::ApplyWorkload { replicas: 3, .. })
    });
    assert!(
        matches!(&feasible[..], [Action::ApplyWorkload { replicas: 2, .. }]),
        "{feasible:?}"
    );
}

#[test]
fn a_stopped_cluster_shows_a_refusal_as_its_phase_reason() {
    let mut observed = Model::chat().observed();
    observed.cluster.spec.replicas = 0;
    refuse(&mut observed, writes_workload);
    let reason = plan(&observed).status.phase_reason;
    assert_eq!(reason.as_deref(), Some("TIM-K109 denied by policy"));
}

#[test]
fn a_single_failure_shows_only_in_reconciled() {
    let mut observed = running();
    observed.cluster.spec.replicas = 4;
    refuse(&mut observed, writes_workload);
    observed.kubernetes.failed[0].attempts = 1;
    assert_eq!(
        planned_condition(&observed, "Reconciled"),
        "False TIM-K109 denied by policy"
    );
    assert!(planned_condition(&observed, "Stalled").starts_with("False"));
}

#[test]
fn an_object_whose_name_is_not_needed_is_ignored() {
    let mut observed = running();
    let foreign = Present {
        hash: None,
        owned: false,
        drifted: false,
    };
    observed
        .present
        .insert(ObjectId::new("NetworkPolicy", "chat-node"), foreign);
    let plan = plan(&observed);
    assert_eq!((plan.actions, plan.problems), (vec![], vec![]));
}

#[test]
fn an_old_configuration_is_deleted_once_no_pod_mounts_it() {
    let old = ObjectId::new("Secret", "chat-config-0");
    let mut observed = running();
    let present = observed.present.values().next().cloned().expect("an object");
    observed.present.insert(old.clone(), present);
    observed.kubernetes.mounted.insert(old.clone());
    assert_eq!(plan(&observed).actions, []);
    observed.kubernetes.mounted.clear();
    assert_eq!(plan(&observed).actions, [Action::RemoveObject(old)]);
}

#[test]
fn a_missing_pod_is_explained_by_a_recent_refusal_or_the_deadline() {
    let mut observed = running();
    observed.nodes.pop();
    observed.kubernetes.refusal = Some(Warning {
        at: observed.now - SignedDuration::from_mins(10),
        message: "failed quota".into(),
    });
    observed.cluster.status = Some(plan(&observed).status);
    assert!(planned_condition(&observed, "Degraded").starts_with("False"));

    observed.now += SignedDuration::from_secs(60);
    assert_eq!(
        planned_condition(&observed, "Stalled"),
        "True TIM-K112 the StatefulSet has not created chat-2"
    );

    observed.kubernetes.refusal.as_mut().expect("set above").at = observed.now;
    for type_ in ["Degraded", "Stalled"] {
        assert_eq!(planned_condition(&observed, type_), "True TIM-K111 failed quota");
    }
    assert!(planned_condition(&observed, "Progressing").starts_with("False"));
    assert_eq!(plan(&observed).status.phase, Some(ClusterPhase::Degraded));
}

#[test]
fn a_pod_that_stays_pending_is_explained_at_the_deadline() {
    let mut observed = running();
    let node = &mut observed.nodes[1];
    node.phase = NodePhase::Pending;
    node.ready = false;
    node.report = None;
    node.created = observed.now;
    observed
        .kubernetes
        .pending
        .insert("chat-1".into(), "secret \"files\" not found".into());
    assert!(planned_condition(&observed, "Degraded").starts_with("False"));
    observed.now += SignedDuration::from_secs(60);
    assert_eq!(
        planned_condition(&observed, "Degraded"),
        "True TIM-K112 chat-1 has not started: secret \"files\" not found"
    );
}

#[test]
fn ready_pods_that_do_not_respond_are_not_reported_as_unready() {
    let mut observed = running();
    observed.now += SignedDuration::from_mins(2);
    observed.nodes.iter_mut().for_each(|node| node.report = None);
    let cause = "TIM-N104 chat-0 is ready but does not respond to the operator";
    assert_eq!(
        planned_condition(&observed, "Available"),
        format!("Unknown {cause}")
    );
    assert_eq!(planned_condition(&observed, "Degraded"), format!("True {cause}"));
    assert_eq!(plan(&observed).actions, []);
    observed.nodes.iter_mut().for_each(|node| node.ready = false);
    assert_eq!(
        planned_condition(&observed, "Available"),
        "False no node is ready"
    );
}
