//! What `spec.backup` and `spec.restore` do to pods, keys and the status of a cluster.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jiff::SignedDuration;
use serde_json::{Value, json};
use tim_config::NodeConfig;
use tim_crds::TimCluster;
use tim_plan::{
    Action, SecretKind,
    condition::is_true,
    intent::Intent,
    objects::desired,
    observed::{Dsn, NodePhase, StartFailure},
    plan,
};

use crate::model::Model;

fn s3(bucket: &str) -> Value {
    json!({"bucket": bucket, "prefix": "eu/", "credentialsSecretRef": {"name": bucket}})
}

fn restoring() -> Model {
    let databases = Model::chat().cluster.spec.databases;
    let layout = json!([{"from": 0, "database": "d0"}, {"from": 524_288, "database": "d1"}]);
    let restore = json!({"backupName": "monday", "s3": s3("old")});
    Model::new(
        json!({"databases": databases, "partitioning": {"layout": layout}, "restore": restore, "backup": {"s3": s3("new")}}),
    )
}

fn pod(cluster: &TimCluster) -> Value {
    desired(cluster, "tim:1", &BTreeMap::new()).workload(1)["spec"]["template"]["spec"].clone()
}

fn revision(cluster: &TimCluster) -> String {
    Intent::new(cluster, "tim:1", &BTreeMap::new()).revision
}

/// Follows a path in a container to the name of its Secret and the key there.
fn source_of(pod: &Value, container: &Value, path: &str) -> (String, String) {
    let items = |list: &Value| list.as_array().unwrap().clone();
    let (directory, file) = path.rsplit_once('/').unwrap();
    let mount = items(&container["volumeMounts"])
        .into_iter()
        .find(|mount| mount["mountPath"] == directory);
    let name = &mount.unwrap()["name"];
    let volume = items(&pod["volumes"])
        .into_iter()
        .find(|volume| volume["name"] == *name);
    let found = items(&volume.unwrap()["projected"]["sources"])
        .into_iter()
        .find_map(|source| {
            let item = items(&source["secret"]["items"])
                .into_iter()
                .find(|item| item["path"] == file)?;
            Some((
                source["secret"]["name"].as_str()?.to_owned(),
                item["key"].as_str()?.to_owned(),
            ))
        });
    found.unwrap()
}

#[test]
fn the_restore_and_the_node_each_read_their_own_bucket() {
    let mut cluster = restoring().cluster;
    let overlay = json!({"spec": {"initContainers": [{"name": "proxy"}], "containers": [{"name": "node", "envFrom": [{"prefix": "A"}]}]}});
    cluster.spec.pod.overlay = serde_json::from_value(overlay).unwrap();
    let objects = desired(&cluster, "tim:1", &BTreeMap::new());
    let pod = pod(&cluster);
    let restore = &pod["initContainers"][1];
    let node = &pod["containers"][0];
    let start = json!(restore["args"].as_array().unwrap()[..5]);
    assert_eq!(
        start,
        json!([
            "restore",
            "--if-empty",
            "--from",
            "s3://old/eu/monday",
            "--config"
        ])
    );
    assert!(restore["envFrom"] == node["envFrom"] && restore["readinessProbe"].is_null());
    for (container, bucket) in [(restore, "old"), (node, "new")] {
        let file = container["args"].as_array().unwrap().last().unwrap();
        let (secret, key) = source_of(&pod, container, file.as_str().unwrap());
        let secret = objects
            .get(&tim_plan::action::ObjectId::new("Secret", secret))
            .unwrap();
        let text = STANDARD.decode(secret["data"][&key].as_str().unwrap()).unwrap();
        let config: NodeConfig = toml::from_str(&String::from_utf8(text).unwrap()).unwrap();
        assert_eq!(config.backup.s3.bucket, bucket);
        let id_file = config.backup.s3.access_key_id_file.to_str().unwrap();
        assert_eq!(
            source_of(&pod, container, id_file),
            (bucket.into(), "AWS_ACCESS_KEY_ID".into())
        );
    }
}

#[test]
fn a_bad_bucket_is_reported_before_any_pod_changes() {
    for (spec, expected) in [
        (json!({"backup": {"s3": s3("a b")}}), "spec.backup.s3.bucket"),
        (
            json!({"restore": {"backupName": "a", "s3": s3("a b")}}),
            "spec.restore.s3.bucket",
        ),
        (
            json!({"backup": {"s3": s3("b")}, "config": {"inline": {"backup.directory": "/b"}}}),
            "conflicts",
        ),
    ] {
        let objects = desired(&Model::new(spec).cluster, "tim:1", &BTreeMap::new());
        let problem = objects.problem().unwrap().to_string();
        assert!(problem.contains(expected), "{problem}");
    }
}

#[test]
fn only_a_changed_bucket_or_backup_name_replaces_pods() {
    let mut cluster = restoring().cluster;
    let first = revision(&cluster);
    cluster.spec.backup.as_mut().unwrap().schedule = Some("@daily".into());
    assert_eq!(revision(&cluster), first);
    cluster.spec.backup.as_mut().unwrap().s3.as_mut().unwrap().prefix = None;
    let second = revision(&cluster);
    cluster.spec.restore.as_mut().unwrap().backup_name = Some("tuesday".into());
    assert!(second != first && revision(&cluster) != second);
}

#[test]
fn each_timcluster_restores_under_its_own_identity() {
    let [first, second] = ["first", "second"].map(|uid| {
        let mut cluster = restoring().cluster;
        cluster.metadata.uid = Some(uid.into());
        let variables = pod(&cluster)["initContainers"][0]["env"].clone();
        let id = json!({"name": "TIM_RESTORE_ID", "value": uid});
        assert!(variables.as_array().unwrap().contains(&id), "{variables}");
        revision(&cluster)
    });
    // A pod that an earlier TimCluster has left does not show that this one is restored.
    assert_ne!(first, second);
}

#[test]
fn a_restore_waits_for_its_key_and_is_never_repeated() {
    let mut model = restoring();
    for _ in 0..10 {
        model.tick(usize::MAX);
    }
    assert!(model.storage_keys_made == 0 && model.workload.is_none());
    let status = model.cluster.status.clone().unwrap();
    assert!(
        status
            .phase_reason
            .unwrap()
            .starts_with("TIM-K146 create Secret chat-storage")
    );
    assert!(is_true(&status.conditions, "Restoring") && status.restored_from.is_none());
    assert_eq!(pod(&model.cluster)["initContainers"][0]["name"], "restore");

    model.secrets.present.insert(SecretKind::Storage);
    let mut reusing = model.observed();
    reusing.volumes.insert("chat-0".into(), Default::default());
    assert_eq!(plan(&reusing).problems, []);
    reusing.databases.insert(
        "d0".into(),
        Dsn::Found {
            scheme: "sqlite".into(),
        },
    );
    reusing.cluster.spec.replicas = 1;
    let refused = plan(&reusing);
    assert_eq!(refused.problems[0].cause().code, "TIM-K148");
    assert!(
        !refused
            .actions
            .iter()
            .any(|action| matches!(action, Action::ApplyWorkload { .. }))
    );
    let with_restore = revision(&model.cluster);
    // The second time replaces the pods that have the init container.
    model.settle();
    model.settle();
    assert_ne!(model.nodes[0].revision, with_restore);
    let restored = revision(&model.cluster);
    model.edit(|spec| spec.replicas = 0);
    model.settle();
    let status = model.cluster.status.as_ref().unwrap();
    assert_eq!(status.restored_from.as_deref(), Some("monday"));
    assert!(pod(&model.cluster)["initContainers"].is_null());
    model.edit(|spec| spec.restore = None);
    assert_eq!(revision(&model.cluster), restored);
}

#[test]
fn a_restore_waits_for_the_federation_key_and_publishes_no_id() {
    let mut model = restoring();
    model.edit(|spec| spec.federation = serde_json::from_value(json!({"network": "n"})).unwrap());
    model.secrets.present.insert(SecretKind::Storage);
    let waiting = plan(&model.observed());
    assert!(
        !waiting
            .actions
            .contains(&Action::CreateSecret(SecretKind::Federation))
    );
    assert!(
        waiting.problems[0]
            .to_string()
            .starts_with("TIM-K146 create Secret chat-federation")
    );
    model.secrets.present.insert(SecretKind::Federation);
    model.secrets.federation_id = Some("unchecked".into());
    let restoring = plan(&model.observed());
    assert!(restoring.problems.is_empty() && restoring.status.federation.is_none());
}

#[test]
fn a_long_restore_is_explained_and_then_stalls() {
    let mut model = restoring();
    model.secrets.present.insert(SecretKind::Storage);
    model.settle();
    let mut observed = model.observed();
    observed.cluster.status = None;
    observed.nodes[0].revision = "without the restore".into();
    assert_eq!(plan(&observed).status.restored_from, None);
    observed.desired_workload = observed.workload.as_ref().unwrap().hash.clone().unwrap();
    let node = &mut observed.nodes[0];
    node.revision = revision(&observed.cluster);
    node.phase = NodePhase::Pending;
    node.ready = false;
    node.report = None;
    let reason = "init container restore is still running".to_owned();
    observed.kubernetes.pending.insert("chat-0".into(), reason);
    for (minutes, is_stalled) in [(2, false), (60, true)] {
        observed.now = observed.nodes[0].created + SignedDuration::from_mins(minutes);
        let plan = plan(&observed);
        assert_eq!(plan.problems[0].cause().code, "TIM-K147");
        assert_eq!(is_true(&plan.status.conditions, "Stalled"), is_stalled);
        assert_eq!((plan.actions.len(), plan.status.restored_from), (0, None));
    }
}

#[test]
fn a_restore_without_credentials_stalls_and_names_their_secret() {
    let mut model = restoring();
    model.edit(|spec| spec.attachments = serde_json::from_value(json!({"s3": s3("files")})).unwrap());
    model.secrets.present.insert(SecretKind::Storage);
    model.settle();
    for (directory, expected) in [
        ("s3", "Secret files of spec.attachments.s3"),
        ("restore", "Secret old of spec.restore.s3"),
    ] {
        let mut observed = model.observed();
        observed.cluster.status = None;
        let node = &mut observed.nodes[0];
        node.phase = NodePhase::Pending;
        node.ready = false;
        node.report = None;
        node.start_failure = Some(StartFailure {
            cause: &tim_catalogue::storage::ATTACHMENT_STORE,
            observed: format!("/etc/tim/{directory}/access-key-id: No such file"),
        });
        let plan = plan(&observed);
        let is_named = plan
            .problems
            .iter()
            .any(|problem| problem.observed().contains(expected));
        assert!(is_named, "{:?}", plan.problems);
        assert!(is_true(&plan.status.conditions, "Stalled"));
    }
}

#[test]
fn the_key_of_a_backup_outlives_a_cluster_whose_volumes_are_deleted() {
    for (backup, is_deleted) in [(Value::Null, true), (json!({"s3": s3("b")}), false)] {
        let mut model =
            Model::new(json!({"storage": {"retain": {"whenDeleted": "Delete"}}, "backup": backup}));
        model.settle();
        let mut observed = model.observed();
        observed.cluster.metadata.deletion_timestamp = Some(tim_crds::Time(observed.now));
        observed.workload = None;
        observed.nodes = Vec::new();
        let actions = plan(&observed).actions;
        assert_eq!(
            actions.contains(&Action::DeleteSecret(SecretKind::Storage)),
            is_deleted
        );
    }
}

#[test]
fn skipped_damage_stays_in_the_condition_after_its_pod_is_gone() {
    let mut model = restoring();
    let strict = revision(&model.cluster);
    model.edit(|spec| {
        spec.restore.as_mut().unwrap().skip_damaged = Some(tim_crds::cluster::SkipDamaged::Attachments)
    });
    assert_ne!(revision(&model.cluster), strict);
    assert_eq!(
        pod(&model.cluster)["initContainers"][0]["args"]
            .as_array()
            .unwrap()[4..7],
        [
            "--skip-damaged=attachments",
            "--report-to",
            "/dev/termination-log"
        ]
    );
    model.secrets.present.insert(SecretKind::Storage);
    model.settle();
    let mut observed = model.observed();
    observed.kubernetes.restore_report = Some("TIM-S205 left out".into());
    model.cluster.status = Some(plan(&observed).status);
    model.settle();
    let conditions = model.cluster.status.unwrap().conditions;
    let restored = conditions
        .iter()
        .find(|condition| condition.type_ == "Restored")
        .unwrap();
    assert_eq!(
        (&*restored.status, &*restored.message),
        ("True", "TIM-S205 left out")
    );
}
