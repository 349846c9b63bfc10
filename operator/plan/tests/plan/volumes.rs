//! Volume sizes: comparison, expansion, and the state that must survive recreating the workload.

use crate::model::{planned_condition, refuse, running};
use tim_plan::{
    Action, Observed,
    observed::{UnboundClaim, Volume},
    plan,
};

/// Returns a running cluster whose claim template has 1Gi.
fn sized(spec: &str, claims: &str) -> Observed {
    let mut observed = running();
    observed.cluster.spec.storage.size = spec.into();
    if let Some(workload) = &mut observed.workload {
        workload.volume_size = Some("1Gi".into());
    }
    let volume = Volume {
        requested_size: claims.into(),
        capacity: Some("1Gi".into()),
        ..Volume::default()
    };
    observed.volumes.insert("chat-0".into(), volume);
    observed
}

#[test]
fn an_equal_or_larger_volume_needs_no_write() {
    for (spec, claims) in [("1024Mi", "1Gi"), ("1073741824", "1Gi"), ("1Gi", "5Gi")] {
        assert_eq!(plan(&sized(spec, claims)).actions, [], "{spec} {claims}");
    }
}

#[test]
fn a_refused_expansion_holds_back_nothing_and_can_be_withdrawn() {
    let mut observed = sized("2Gi", "1Gi");
    observed.cluster.spec.replicas = 4;
    let feasible = refuse(&mut observed, |action| {
        matches!(action, Action::GrowVolume { .. })
    });
    assert!(
        matches!(
            &feasible[..],
            [
                Action::IssueCertificates { .. },
                Action::ApplyWorkload { replicas: 4, .. }
            ]
        ),
        "{feasible:?}"
    );
    assert_eq!(plan(&observed).status.storage_size.as_deref(), Some("1Gi"));
}

#[test]
fn an_expansion_that_the_provider_fails_is_reported_until_it_is_withdrawn() {
    let mut observed = sized("2Gi", "2Gi");
    observed
        .volumes
        .get_mut("chat-0")
        .expect("a volume")
        .expansion_error = Some("pool is full".into());
    assert_eq!(
        planned_condition(&observed, "Stalled"),
        "True TIM-K110 expand data-chat-0: pool is full"
    );
    assert_eq!(plan(&observed).status.storage_size.as_deref(), Some("1Gi"));
    observed.cluster.spec.storage.size = "1Gi".into();
    let plan = plan(&observed);
    assert_eq!((plan.actions, plan.problems), (vec![], vec![]));
}

#[test]
fn the_default_image_survives_recreating_the_workload() {
    let mut observed = sized("2Gi", "2Gi");
    observed.default_image = "tim:2".into();
    observed.cluster.status.as_mut().expect("a status").default_image = None;
    let first = plan(&observed);
    assert_eq!(first.actions, [], "the image is recorded first");
    observed.cluster.status = Some(first.status);
    assert!(matches!(
        &plan(&observed).actions[..],
        [Action::OrphanWorkload { .. }]
    ));

    observed.workload = None;
    let last = plan(&observed);
    assert!(
        matches!(&last.actions[..], [Action::ApplyWorkload { replicas: 3, .. }]),
        "{:?}",
        last.actions
    );
    assert_eq!(last.status.target_image.as_deref(), Some("tim:1"));
}

#[test]
fn only_an_outdated_claim_that_never_had_a_volume_is_deleted() {
    let unbound = |class: &str, predates_workload| {
        Some(UnboundClaim {
            class: Some(class.into()),
            predates_workload,
            warning: None,
        })
    };
    for (claim, template_differs, is_deleted) in [
        (unbound("standrad", true), false, true),
        (unbound("standrad", true), true, false),
        (unbound("standrad", false), false, false),
        (unbound("standard", true), false, false),
        (None, false, false),
    ] {
        let mut observed = sized("1Gi", "1Gi");
        observed.cluster.spec.storage.storage_class_name = Some("standard".into());
        observed
            .workload
            .as_mut()
            .expect("a workload")
            .claim_template_differs = template_differs;
        observed.volumes.get_mut("chat-0").expect("a volume").unbound = claim.clone();
        let actions = plan(&observed).actions;
        let deletes = actions
            .iter()
            .any(|action| matches!(action, Action::DeleteVolume { .. }));
        assert_eq!(deletes, is_deleted, "{claim:?} {template_differs}");
    }
}

#[test]
fn the_storage_key_stays_while_a_volume_does() {
    for retained in [true, false] {
        let mut observed = sized("1Gi", "1Gi");
        observed.cluster.spec.storage.retain.when_deleted = tim_crds::cluster::RetainPolicy::Delete;
        observed.cluster.spec.databases.clear();
        observed.databases.clear();
        observed.cluster.metadata.finalizers = Some(vec![tim_crds::labels::FINALIZER.into()]);
        observed.cluster.metadata.deletion_timestamp = Some(tim_crds::Time(observed.now));
        observed.workload = None;
        observed.nodes.clear();
        observed.volumes.get_mut("chat-0").expect("a volume").retained = retained;
        let actions = plan(&observed).actions;
        assert!(actions.contains(&Action::RemoveFinalizer));
        assert_eq!(
            actions.contains(&Action::DeleteSecret(tim_plan::SecretKind::Storage)),
            !retained
        );
    }
}
