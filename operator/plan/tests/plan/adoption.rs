//! A new TimCluster over objects that were restored or orphaned.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::json;
use tim_crds::TimCluster;
use tim_plan::{
    adoption::{Origin, with_finished_restore},
    objects::{self, Desired},
    plan,
};

use crate::model::{Model, planned_condition, running};

fn desired(cluster: &TimCluster) -> Desired {
    objects::desired(cluster, "tim:1", &BTreeMap::new())
}

#[test]
fn objects_of_another_cluster_id_are_left_alone_until_the_remedy_is_followed() {
    let mut observed = running();
    let exported = desired(&observed.cluster);
    let origin = |cluster: &TimCluster| {
        let found = exported
            .ids()
            .find_map(|id| Origin::of(exported.get(id)?, cluster));
        found.expect("a configuration")
    };
    assert!(!origin(&observed.cluster).is_of_other_namespace);

    observed.cluster.metadata.namespace = Some("us".into());
    observed.cluster.status = None;
    observed.secrets.certificates.clear();
    observed.kubernetes.orphaned_secrets.insert("chat-ca".into());
    observed.kubernetes.adoption.cluster_ids = [origin(&observed.cluster).cluster_id].into();
    assert_eq!(plan(&observed).actions, []);
    let stalled = planned_condition(&observed, "Stalled");
    assert!(
        stalled.starts_with("True TIM-K126") && stalled.ends_with("spec.clusterId: eu.chat"),
        "{stalled}"
    );

    observed.cluster.spec.cluster_id = Some("eu.chat".into());
    assert!(planned_condition(&observed, "Stalled").starts_with("False"));
    assert!(
        plan(&observed)
            .actions
            .contains(&tim_plan::Action::AdoptSecret("chat-ca".into()))
    );
    assert!(origin(&observed.cluster).is_of_other_namespace);
    let config = json!({"inline": {"membership": {"seeds": ["chat-nodes.eu.svc:5083"]}}});
    observed.cluster.spec.config = serde_json::from_value(config).expect("a configuration");
    assert!(!origin(&observed.cluster).is_of_other_namespace);
}

#[test]
fn a_finished_restore_is_not_repeated_on_an_adopted_workload() {
    let restoring = |backup: &str| {
        let s3 = json!({"bucket": "backups", "credentialsSecretRef": {"name": "s3"}});
        Model::new(json!({"restore": {"backupName": backup, "s3": s3}})).cluster
    };
    let metadata = |cluster: &TimCluster| -> ObjectMeta {
        serde_json::from_value(desired(cluster).workload(1)["metadata"].take()).expect("metadata")
    };
    let mut finished = restoring("monday");
    finished.status.get_or_insert_default().restored_from = Some("monday".into());
    let mut deleted = finished.clone();
    deleted.metadata.uid = Some("deleted".into());
    for (workload, backup, is_finished) in [
        (&finished, "monday", true),
        (&finished, "tuesday", false),
        (&restoring("monday"), "monday", false),
        // The garbage collector has yet to delete this workload.
        (&deleted, "monday", false),
    ] {
        let recreated = restoring(backup);
        let adopted = with_finished_restore(&recreated, Some(&metadata(workload)));
        assert_eq!(
            desired(&adopted).template() == desired(&finished).template(),
            is_finished
        );
    }
}
