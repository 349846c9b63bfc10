//! Storage key rotation.

use crate::model::{Model, planned_condition, running};
use serde_json::json;
use tim_crds::cluster::StorageKeyPhase as Phase;
use tim_crds::labels::ANNOTATION_STORAGE_KEY;
use tim_plan::observed::{KeyRing, Observed, ReportedState};
use tim_plan::trust::{append_storage_keys, count_storage_keys, new_storage_key};
use tim_plan::{Action, SecretKind, plan, provided_key};
use tim_proto::control::v1::StorageKeyStatus;

/// A cluster with the annotation, that many keys in its Secret, and nodes that report (loaded, active,
/// completed).
fn observed(annotation: &str, keys: u32, (loaded, active, completed): (u32, u32, u32)) -> Observed {
    let mut observed = running();
    let annotations = observed.cluster.metadata.annotations.get_or_insert_default();
    annotations.insert(ANNOTATION_STORAGE_KEY.into(), annotation.into());
    observed.secrets.storage_keys = Some(KeyRing { keys, managed: true });
    for report in observed.nodes.iter_mut().filter_map(|node| node.report.as_mut()) {
        report.storage_key = Some(StorageKeyStatus {
            loaded,
            active,
            completed,
            activity: String::new(),
        });
    }
    observed
}

fn outcome(observed: &Observed) -> (Vec<Action>, Option<Phase>) {
    let plan = plan(observed);
    (plan.actions, plan.status.storage_key.map(|status| status.phase))
}

#[test]
fn held_data_is_recorded_once_and_only_while_a_node_serves() {
    for (recorded, state, is_written) in [
        (Some(false), ReportedState::Serving, true),
        (Some(false), ReportedState::Joining, false),
        (Some(true), ReportedState::Serving, false),
        (None, ReportedState::Serving, false),
    ] {
        let mut observed = running();
        observed.secrets.has_held_data = recorded;
        for report in observed.nodes.iter_mut().filter_map(|node| node.report.as_mut()) {
            report.state = state;
        }
        let actions = plan(&observed).actions;
        assert_eq!(actions.contains(&Action::RecordHeldData), is_written);
    }
}

#[test]
fn annotation_appends_once_and_the_status_follows_the_nodes() {
    let append = vec![Action::AppendStorageKeys { generation: 2 }];
    for (keys, reported, actions, phase) in [
        (1, (1, 0, 0), vec![], Phase::Activating),
        (1, (1, 1, 1), append, Phase::Activating),
        (2, (1, 1, 1), vec![], Phase::Activating),
        (2, (2, 2, 1), vec![], Phase::Reencrypting),
        (2, (2, 2, 2), vec![], Phase::Complete),
        (3, (3, 3, 3), vec![], Phase::Complete),
    ] {
        assert_eq!(
            outcome(&observed("2", keys, reported)),
            (actions, Some(phase)),
            "{reported:?}"
        );
    }
}

#[test]
fn unsafe_or_invalid_request_is_refused() {
    let mut unmanaged = observed("2", 1, (1, 1, 1));
    unmanaged.secrets.storage_keys = Some(KeyRing {
        keys: 1,
        managed: false,
    });
    for (observed, reason) in [
        (unmanaged, "not managed by the operator"),
        (observed("2", 1, (2, 2, 2)), "has lost a key"),
        (observed("2026", 1, (1, 1, 1)), "from 1 to 256"),
        (observed("now", 1, (1, 1, 1)), "from 1 to 256"),
    ] {
        assert_eq!(outcome(&observed), (vec![], Some(Phase::Refused)), "{reason}");
        let problems = plan(&observed).problems;
        assert!(problems[0].observed().contains(reason), "{problems:?}");
    }
}

#[test]
fn appending_keeps_the_existing_keys() -> anyhow::Result<()> {
    let first = new_storage_key()?;
    let ring = append_storage_keys(first.trim().as_bytes(), 3)?.unwrap_or_default();
    assert!(ring.starts_with(first.as_str()));
    assert_eq!(count_storage_keys(ring.as_bytes()), Some(3));
    assert!(append_storage_keys(ring.as_bytes(), 3)?.is_none());
    assert!(append_storage_keys(b"", 2)?.is_none());
    Ok(())
}

#[test]
fn a_provided_key_is_awaited_and_never_created_extended_or_deleted() {
    let mut model = Model::new(json!({
        "storageKeySecretRef": {"name": "chat-storage"},
        "storage": {"retain": {"whenDeleted": "Delete"}},
    }));
    let reference = provided_key::location(&model.cluster);
    model.secrets.provided_key_problem = provided_key::read(&reference, None).err();
    (0..5).for_each(|_| drop(model.tick(usize::MAX)));
    assert!(model.workload.is_none());
    let waiting = planned_condition(&model.observed(), "Reconciled");
    assert!(waiting.starts_with("False TIM-K120"), "{waiting}");

    model.secrets.provided_key_problem = None;
    model.secrets.present.insert(SecretKind::Storage);
    model.settle();
    let mut rotation = observed("2", 1, (1, 1, 1));
    rotation.cluster.spec.storage_key_secret_ref = Some(reference);
    assert_eq!(outcome(&rotation).1, Some(Phase::Refused));

    model.delete();
    (0..5).for_each(|_| drop(model.tick(usize::MAX)));
    assert!(model.deleted && model.secrets.present.contains(&SecretKind::Storage));
    assert_eq!(model.storage_keys_made, 0);
}
