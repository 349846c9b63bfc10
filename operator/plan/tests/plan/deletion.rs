//! Deleting a cluster, with each propagation policy and with or without a running operator.

use serde_json::json;
use tim_crds::{cluster::RetainPolicy, labels};
use tim_plan::{Action, Observed, SecretKind, plan};

use crate::model::Model;

/// A running cluster whose storage key is deleted with it.
fn disposable() -> Model {
    let mut model = Model::new(json!({"storage": {"retain": {"whenDeleted": "Delete"}}}));
    model.settle();
    model
}

#[test]
fn only_a_cluster_whose_key_is_deleted_has_a_finalizer() {
    let on_its_volume = || Model::new(json!({"replicas": 1}));
    for (mut model, retain, kept) in [
        (Model::chat(), RetainPolicy::Retain, true),
        // The operator never deletes declared databases.
        (Model::chat(), RetainPolicy::Delete, true),
        (on_its_volume(), RetainPolicy::Retain, true),
        (on_its_volume(), RetainPolicy::Delete, false),
    ] {
        model.edit(|spec| spec.storage.retain.when_deleted = retain);
        model.settle();
        assert_eq!(model.cluster.metadata.finalizers.is_none(), kept);
        // Earlier releases gave every cluster a finalizer.
        model.carry_out(&Action::AddFinalizer);
        model.delete();
        model.run(10);
        assert!(model.deleted && model.nodes.is_empty());
        for kind in [
            SecretKind::Storage,
            SecretKind::Authority,
            SecretKind::Administrator,
        ] {
            assert!(SecretKind::RETAINED.contains(&kind));
            assert_eq!(model.secrets.present.contains(&kind), kept, "{kind:?}");
        }
        assert!(model.tick(usize::MAX).actions.is_empty());
    }
}

#[test]
fn a_needless_finalizer_is_removed_and_nothing_else_changes() {
    let mut model = disposable();
    model.edit(|spec| spec.storage.retain.when_deleted = RetainPolicy::Retain);
    assert_eq!(model.tick(usize::MAX).actions, [Action::RemoveFinalizer]);
    assert_eq!(model.tick(usize::MAX).actions, []);
}

#[test]
fn finalizer_is_removed_at_deadline_despite_remaining_node() {
    let mut model = disposable();
    model.delete();
    let mut observed = model.observed();
    assert!(!plan(&observed).actions.contains(&Action::RemoveFinalizer));
    observed.now += jiff::SignedDuration::from_secs(360 + 60);
    assert!(plan(&observed).actions.contains(&Action::RemoveFinalizer));
}

#[test]
fn orphan_deletion_deletes_nothing_however_late_the_operator_sees_it() {
    let stages: [fn(&mut Observed); 3] = [
        |observed| {
            observed.cluster.metadata.finalizers = Some(vec![labels::FINALIZER.into(), "orphan".into()])
        },
        |observed| observed.kubernetes.adoption.workload_is_orphaned = true,
        // The workload was about to be recreated for larger volumes.
        |observed| {
            observed.workload = None;
            observed.kubernetes.orphaned_secrets.insert("chat-ca".into());
        },
    ];
    let mut model = disposable();
    model.delete();
    for stage in stages {
        for hours in [0, 1] {
            let mut observed = model.observed();
            stage(&mut observed);
            observed.now += jiff::SignedDuration::from_hours(hours);
            assert_eq!(plan(&observed).actions, [Action::RemoveFinalizer]);
        }
    }
}
