//! Lifecycle scenarios of a cluster, against the model.

use crate::model::{BAD_IMAGE, Model, name};
use tim_crds::cluster::{CertificateSecret, ClusterPhase, ListenerName};
use tim_plan::{
    Action, SecretKind,
    action::DeleteReason,
    condition::is_true,
    observed::{Certificate, ListenerCertificate},
};

fn phase(model: &Model) -> (ClusterPhase, String) {
    let status = model.cluster.status.clone().unwrap_or_default();
    (
        status.phase.unwrap_or_default(),
        status.phase_reason.unwrap_or_default(),
    )
}

fn condition(model: &Model, type_: &str) -> (String, String, String) {
    let status = model.cluster.status.clone().unwrap_or_default();
    let found = status
        .conditions
        .into_iter()
        .find(|condition| condition.type_ == type_);
    found
        .map(|condition| (condition.status, condition.reason, condition.message))
        .unwrap_or_default()
}

#[test]
fn creation_plans_secrets_then_certificates_then_nodes() {
    let mut model = Model::chat();
    let plan = model.tick(usize::MAX);
    let order: Vec<&str> = plan
        .actions
        .iter()
        .map(|action| match action {
            Action::CreateSecret(_) => "secret",
            Action::IssueCertificates { .. } => "certificates",
            Action::ApplyObject(_) => "object",
            Action::ApplyWorkload {
                replicas: 3,
                resource_version: None,
            } => "workload",
            other => panic!("unexpected {other:?}"),
        })
        .collect();
    let expected = "secret secret secret secret certificates object object workload";
    assert_eq!(order.join(" "), expected);
    model.settle();
    model.tick(usize::MAX);
    assert_eq!(
        phase(&model),
        (ClusterPhase::Running, "3 of 3 nodes ready".into())
    );
    let status = model.cluster.status.unwrap_or_default();
    assert_eq!(
        (
            status.replicas,
            status.ready_replicas,
            status.updated_replicas,
            status.available_replicas
        ),
        (3, 3, 3, 3)
    );
    assert_eq!(
        status.selector.as_deref(),
        Some("app.kubernetes.io/name=tim,app.kubernetes.io/instance=chat,app.kubernetes.io/component=node")
    );
    assert_eq!(status.version.as_deref(), Some("tim:1"));
    for type_ in [
        "Ready",
        "Available",
        "Reconciled",
        "DatabasesReady",
        "CertificatesValid",
    ] {
        assert!(is_true(&status.conditions, type_), "{type_}");
    }
    for type_ in [
        "Progressing",
        "Degraded",
        "Reconciling",
        "Stalled",
        "LayoutDiffers",
        "Paused",
    ] {
        assert!(!is_true(&status.conditions, type_), "{type_}");
    }
}

#[test]
fn deleted_admin_token_is_recreated_without_restart() {
    let mut model = Model::chat();
    model.settle();
    model.secrets.present.remove(&SecretKind::Administrator);
    let plan = model.tick(usize::MAX);
    assert_eq!(plan.actions, [Action::CreateSecret(SecretKind::Administrator)]);
}

#[test]
fn operator_upgrade_reaches_nodes_at_their_next_replacement() {
    let mut model = Model::chat();
    model.settle();
    // The state left by an operator without admin tokens: no Secret, and a template without its volume.
    model.secrets.present.remove(&SecretKind::Administrator);
    if let Some(workload) = &mut model.workload {
        workload.hash = Some("an older template".into());
    }
    let before: Vec<String> = model.nodes.iter().map(|node| node.uid.clone()).collect();
    let plan = model.tick(usize::MAX);
    assert!(
        matches!(
            &plan.actions[..],
            [
                Action::CreateSecret(SecretKind::Administrator),
                Action::ApplyWorkload { replicas: 3, .. }
            ]
        ),
        "{:?}",
        plan.actions
    );
    model.settle();
    assert!(
        model.nodes.iter().all(|node| before.contains(&node.uid)),
        "the upgrade replaces nobody"
    );
    let annotations = model.cluster.metadata.annotations.get_or_insert_default();
    annotations.insert(tim_crds::labels::ANNOTATION_RESTART.into(), "1".into());
    // The model fails the test if two nodes are disrupted at once.
    model.settle();
    assert!(model.nodes.iter().all(|node| !before.contains(&node.uid)));
}

#[test]
fn scale_in_drains_highest_ordinal_and_can_be_reverted() {
    let mut model = Model::chat();
    model.settle();
    model.edit(|spec| spec.replicas = 1);
    let plan = model.tick(usize::MAX);
    assert!(
        matches!(&plan.actions[..], [Action::Drain { node, leave_control_group: true, .. }] if *node == name(2)),
        "{:?}",
        plan.actions
    );
    assert_eq!(
        phase(&model),
        (
            ClusterPhase::ScalingIn,
            "draining chat-2 (100 of 100 connections left)".into()
        )
    );
    model.edit(|spec| spec.replicas = 3);
    let plan = model.tick(usize::MAX);
    assert!(
        matches!(&plan.actions[..], [Action::Undrain { node, .. }] if *node == name(2)),
        "{:?}",
        plan.actions
    );
    model.settle();
    model.edit(|spec| spec.replicas = 1);
    model.settle();
    assert_eq!(model.nodes.len(), 1);
}

#[test]
fn scale_to_zero_keeps_state_for_restart() {
    let mut model = Model::chat();
    model.settle();
    model.edit(|spec| spec.replicas = 0);
    model.settle();
    assert_eq!(
        phase(&model),
        (ClusterPhase::Stopped, "replicas is 0; data is kept".into())
    );
    assert!(
        model.voters.contains(&name(0)),
        "the last voter keeps the group's state"
    );
    assert_eq!(condition(&model, "Ready").0, "True");
    assert_eq!(
        model
            .cluster
            .status
            .as_ref()
            .and_then(|status| status.partitions.as_ref())
            .map(|map| map.ranges),
        Some(2)
    );
    model.edit(|spec| spec.replicas = 3);
    model.settle();
    assert_eq!(model.storage_keys_made, 1);
}

#[test]
fn a_changed_image_replaces_drained_nodes_one_by_one() {
    let mut model = Model::chat();
    model.settle();
    let before: Vec<String> = model.nodes.iter().map(|node| node.uid.clone()).collect();
    model.edit(|spec| spec.image = Some("tim:2".into()));
    let mut serving_min = 3;
    for _ in 0..60 {
        model.tick(usize::MAX);
        let serving = model
            .cluster
            .status
            .as_ref()
            .map_or(0, |status| status.ready_replicas);
        serving_min = serving_min.min(serving);
    }
    assert!(model.is_settled());
    assert_eq!(serving_min, 2, "one at a time");
    assert!(model.nodes.iter().all(|node| !before.contains(&node.uid)));
    assert_eq!(
        model.cluster.status.and_then(|status| status.version).as_deref(),
        Some("tim:2")
    );
}

#[test]
fn unready_node_with_sessions_waits_for_running_replacement() {
    let drains_when_unready = |model: &Model| {
        let mut observed = model.observed();
        let node = &mut observed.nodes[1];
        node.ready = false;
        node.report.as_mut().expect("it answers").sessions = 100;
        let actions = tim_plan::cluster::plan(&observed).actions;
        actions
            .iter()
            .any(|action| matches!(action, Action::Drain { node, .. } if *node == name(1)))
    };
    let mut model = Model::chat();
    model.settle();
    model.edit(|spec| spec.image = Some(BAD_IMAGE.into()));
    assert!(drains_when_unready(&model), "it goes first while nobody is away");
    for _ in 0..100 {
        model.tick(usize::MAX);
        assert!(!drains_when_unready(&model), "two are away: {:?}", model.log);
    }
}

#[test]
fn bad_image_stops_rollout_at_first_node_until_corrected() {
    let mut model = Model::chat();
    model.settle();
    model.edit(|spec| spec.image = Some(BAD_IMAGE.into()));
    for _ in 0..100 {
        model.tick(usize::MAX);
    }
    let bad = model.nodes.iter().filter(|node| node.image == BAD_IMAGE).count();
    assert_eq!(bad, 1, "the others go on");
    let (status, reason, message) = condition(&model, "Degraded");
    assert_eq!((status.as_str(), reason.as_str()), ("True", "ImageUnavailable"));
    assert_eq!(message, "TIM-K105 chat-2: the image cannot be pulled");
    model.edit(|spec| spec.image = Some("tim:2".into()));
    let plan = model.tick(usize::MAX);
    assert!(
        plan.actions.iter().any(|action| matches!(
            action,
            Action::DeleteNode {
                reason: DeleteReason::Broken,
                ..
            }
        )),
        "{:?}",
        plan.actions
    );
    model.settle();
}

#[test]
fn cluster_created_with_bad_image_recovers() {
    let mut model = Model::chat();
    model.edit(|spec| spec.image = Some(BAD_IMAGE.into()));
    for _ in 0..20 {
        model.tick(usize::MAX);
    }
    assert_eq!(phase(&model).0, ClusterPhase::Pending);
    model.edit(|spec| spec.image = None);
    model.settle();
}

#[test]
fn missing_secret_is_reported_and_keeps_nodes_running() {
    let mut model = Model::chat();
    model.missing_dsn = true;
    for _ in 0..5 {
        model.tick(usize::MAX);
    }
    assert!(model.nodes.is_empty());
    let (status, reason, message) = condition(&model, "DatabasesReady");
    assert_eq!(
        (status.as_str(), reason.as_str()),
        ("False", "DatabaseSecretMissing")
    );
    assert_eq!(
        message,
        "TIM-S102 databases[0] \"d0\": Secret s0, key dsn: there is no such Secret"
    );
    assert_eq!(phase(&model), (ClusterPhase::Blocked, message));
    let status = model.cluster.status.clone();
    model.tick(usize::MAX);
    assert_eq!(model.cluster.status, status, "stable while the cause stays");
    model.missing_dsn = false;
    model.settle();
    model.missing_dsn = true;
    model.edit(|spec| spec.image = Some("tim:2".into()));
    for _ in 0..20 {
        model.tick(usize::MAX);
    }
    assert!(
        model.nodes.iter().all(|node| node.image == "tim:1"),
        "nobody is replaced meanwhile"
    );
}

#[test]
fn unusable_listener_certificate_blocks_replacements_until_fixed() {
    let mut model = Model::chat();
    model.settle();
    let lives: Vec<String> = model.nodes.iter().map(|node| node.uid.clone()).collect();
    model.edit(|spec| {
        let mut client = spec.listener(ListenerName::Client);
        client.tls = true;
        client.certificate_secret_ref = Some(CertificateSecret {
            name: "chat-tls".into(),
        });
        spec.listeners = vec![client];
    });
    let at = |time: &str| time.parse().expect("a time");
    let found = |not_after: &str| {
        ListenerCertificate::Found(Certificate {
            not_before: at("2026-01-01T00:00:00Z"),
            not_after: at(not_after),
        })
    };
    let begins = "listeners \"client\": Secret chat-tls: ";
    for (present, code, reason) in [
        (
            ListenerCertificate::SecretMissing,
            "TIM-N131",
            "there is no such Secret",
        ),
        (
            ListenerCertificate::Unusable("no key".into()),
            "TIM-N131",
            "no key",
        ),
        (
            found("2026-11-01T00:00:00Z"),
            "TIM-N132",
            "the certificate expired on 2026-11-01T00:00:00Z",
        ),
    ] {
        model.listener_certificates = [(ListenerName::Client, present)].into();
        for _ in 0..20 {
            model.tick(usize::MAX);
        }
        let (status, _, message) = condition(&model, "CertificatesValid");
        assert_eq!(
            (status.as_str(), message),
            ("False", format!("{code} {begins}{reason}"))
        );
        let now: Vec<String> = model.nodes.iter().map(|node| node.uid.clone()).collect();
        assert_eq!(now, lives, "nobody is replaced meanwhile");
    }
    model.listener_certificates = [(ListenerName::Client, found("2027-11-01T00:00:00Z"))].into();
    model.settle();
    assert_eq!(condition(&model, "CertificatesValid").0, "True");
    let replaced = |node: &crate::model::ModelNode| !lives.contains(&node.uid);
    assert!(model.nodes.iter().all(replaced), "each has the Secret now");
}

#[test]
fn lost_storage_key_is_never_regenerated() {
    let mut model = Model::chat();
    model.settle();
    model.secrets.present.remove(&SecretKind::Storage);
    model.edit(|spec| spec.image = Some("tim:2".into()));
    for _ in 0..20 {
        model.tick(usize::MAX);
    }
    assert_eq!(model.storage_keys_made, 1);
    assert!(model.nodes.iter().all(|node| node.image == "tim:1"));
    assert_eq!(condition(&model, "Stalled").1, "StorageKeyMissing");
}

#[test]
fn paused_cluster_gets_only_status_writes() {
    let mut model = Model::chat();
    model.settle();
    model.cluster.metadata.annotations =
        Some([(tim_crds::labels::ANNOTATION_PAUSE.to_owned(), "true".to_owned())].into());
    model.edit(|spec| spec.replicas = 5);
    assert!(model.tick(usize::MAX).actions.is_empty());
    assert_eq!(phase(&model).0, ClusterPhase::Paused);
}

#[test]
fn foreign_object_is_reported_and_not_modified() {
    let mut model = Model::chat();
    let id = tim_plan::action::ObjectId::new("Service", "chat-nodes");
    model.objects.insert(
        id.clone(),
        tim_plan::observed::Present {
            hash: None,
            owned: false,
            drifted: false,
        },
    );
    for _ in 0..5 {
        let plan = model.tick(usize::MAX);
        assert!(!plan.actions.contains(&Action::ApplyObject(id.clone())));
    }
    assert!(model.nodes.is_empty());
    assert_eq!(
        condition(&model, "Stalled").2,
        "TIM-K104 Service/chat-nodes exists and is not controlled by this TimCluster"
    );
}

#[test]
fn certificates_are_renewed_in_time() {
    let mut model = Model::chat();
    model.settle();
    model.now += jiff::SignedDuration::from_hours(59 * 24);
    assert!(model.tick(usize::MAX).actions.is_empty());
    model.now += jiff::SignedDuration::from_hours(24);
    let plan = model.tick(usize::MAX);
    assert_eq!(
        plan.actions,
        [Action::IssueCertificates {
            nodes: vec![name(0), name(1), name(2)],
            operator: true
        }]
    );
    assert!(model.tick(usize::MAX).actions.is_empty());
}

#[test]
fn differing_layout_is_reported_and_moves_no_data() {
    let mut model = Model::chat();
    model.settle();
    model.edit(|spec| {
        spec.partitioning.layout = vec![tim_crds::cluster::Range {
            from: 0,
            database: "d1".into(),
        }];
    });
    assert!(model.tick(usize::MAX).actions.is_empty());
    let (status, reason, message) = condition(&model, "LayoutDiffers");
    assert_eq!((status.as_str(), reason.as_str()), ("True", "MapDiffers"));
    assert_eq!(
        message,
        "spec: 0→d1; nodes: 0→d0 524288→d1. The layout applies only at creation; use a TimRepartition to move data"
    );
}

#[test]
fn a_database_that_holds_slots_cannot_leave_the_spec() {
    let mut model = Model::chat();
    model.settle();
    model.edit(|spec| spec.databases.truncate(1));
    for _ in 0..20 {
        model.tick(usize::MAX);
    }
    assert!(
        condition(&model, "DatabasesReady")
            .2
            .starts_with("TIM-S111 databases: \"d1\" still holds slots")
    );
    assert!(
        model
            .workload
            .as_ref()
            .is_some_and(|workload| workload.resource_version == "1"),
        "no node is replaced"
    );
}

#[test]
fn stuck_drain_is_forced_at_deadline() {
    let mut model = Model::chat();
    model.settle();
    model.nodes[2].stuck = true;
    model.edit(|spec| spec.replicas = 2);
    for _ in 0..15 {
        model.tick(usize::MAX);
    }
    assert_eq!(model.nodes.len(), 3, "within its time");
    model.settle();
    assert_eq!(model.nodes.len(), 2);
    assert!(
        !model.voters.contains(&name(2)),
        "taken out of the group by a node that stays"
    );
}

#[test]
fn with_on_timeout_wait_nothing_is_forced() {
    let mut model = Model::chat();
    model.settle();
    model.nodes[2].stuck = true;
    model.edit(|spec| {
        spec.replicas = 2;
        spec.drain.on_timeout = tim_crds::cluster::DrainTimeout::Wait;
    });
    for _ in 0..60 {
        model.tick(usize::MAX);
    }
    assert_eq!(model.nodes.len(), 3);
}
