//! What `host`, `objectStorage` and `restore.from` stand for.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tim_crds::{TimCluster, cluster::ListenerName};
use tim_plan::{
    Action, Observed,
    action::ObjectId,
    objects::desired,
    observed::{Certificate, ListenerCertificate},
    platform::{Issuer, Platform},
    short_forms::{changes, expand, id_to_record, object_storage_id, reported_spec, url, with_recorded_id},
};

use crate::model::Model;

const HOST: &str = "chat.example.com";

fn bucket() -> Value {
    json!({"bucket": "chat", "prefix": "tim/", "endpoint": "https://s3.example", "credentials": "Instance"})
}

fn created(uid: &str, spec: Value) -> TimCluster {
    let mut cluster = Model::new(spec).cluster;
    cluster.metadata.uid = Some(uid.to_owned());
    cluster
}

fn expanded(spec: Value) -> TimCluster {
    expand(&created("first", spec), &Platform::default())
}

#[test]
fn spec_without_short_forms_is_unchanged() {
    let cluster = created(
        "first",
        json!({"backup": {"s3": bucket()}, "restore": {"backupName": "a", "s3": bucket()}}),
    );
    assert_eq!(expand(&cluster, &Platform::default()), cluster);
}

#[test]
fn short_forms_expand_once_into_a_valid_spec() {
    let spec = json!({"host": HOST, "objectStorage": bucket(), "restore": {"from": "old.chat"}});
    let mut written = created("first", spec);
    let cluster = expand(&written, &Platform::default());
    assert_eq!(expand(&cluster, &Platform::default()), cluster);
    assert_eq!(desired(&cluster, "tim:1", &BTreeMap::new()).problem(), None);

    let spec = json!(cluster.spec);
    let id = object_storage_id(&cluster).unwrap();
    let client = json!({
        "name": "client",
        "port": 443,
        "tls": true,
        "certificateSecretRef": {"name": "chat-host-tls"},
        "service": {"type": "LoadBalancer", "externalTrafficPolicy": "Local"},
    });
    assert_eq!(spec["listeners"][0], client);
    assert_eq!(spec["listeners"][1], json!(written.spec.listeners[1]));
    assert_eq!(url(&cluster).unwrap(), "https://chat.example.com");
    assert_eq!(
        spec["attachments"]["s3"]["prefix"],
        format!("tim/eu.chat/attachments/{id}")
    );
    assert_eq!(
        spec["backup"]["s3"]["prefix"],
        format!("tim/eu.chat/backups/{id}")
    );
    assert_eq!(spec["backup"]["s3"]["endpoint"], "https://s3.example");
    assert_eq!(spec["backup"]["schedule"], "0 3 * * *");
    assert_eq!(spec["backup"]["retention"], json!({"keepLast": 1, "keepDays": 7}));
    assert_eq!(spec["config"]["inline"], json!({"backup": {"incremental": true}}));

    // `kubectl tim expand` prints this.
    let expansion = changes(&written.spec, &cluster.spec);
    written.status.get_or_insert_default().expansion = expansion;
    assert_eq!(reported_spec(&written).unwrap(), spec);
}

#[test]
fn explicit_fields_override_short_forms() {
    let other = json!({"bucket": "other", "credentials": "Instance"});
    let service = json!({"type": "NodePort", "nodePort": 30443, "externalTrafficPolicy": "Cluster"});
    let client = json!({"name": "client", "port": 8443, "tls": true, "certificateSecretRef": {"name": "own"}, "service": service});
    for inline in [
        json!({"backup.incremental": false}),
        json!({"backup": {"incremental": false}}),
    ] {
        let spec = json!({
            "host": HOST,
            "listeners": [client],
            "objectStorage": bucket(),
            "attachments": {"s3": other},
            "backup": {"s3": other, "schedule": "@hourly", "retention": {"keepLast": 3}},
            "config": {"inline": inline},
        });
        let cluster = expanded(spec.clone());
        assert_eq!(cluster, created("first", spec));
        assert_eq!(url(&cluster).unwrap(), "https://chat.example.com:30443");
    }
    let behind_proxy = json!({"name": "client", "port": 443, "service": {"tlsProxy": ["10.0.0.0/8"]}});
    let cluster = expanded(json!({"host": HOST, "listeners": [behind_proxy]}));
    let client = cluster.spec.listener(ListenerName::Client);
    assert!(!client.tls && client.certificate_secret_ref.is_none());
}

#[test]
fn restore_by_origin_reads_that_clusters_backups() {
    for (restore, place, is_newest) in [
        (json!({"from": "old.chat"}), "old.chat/backups", true),
        (json!({"from": "old.chat/0a"}), "old.chat/backups/0a", true),
        (
            json!({"from": "old.chat/0a", "backupName": "monday"}),
            "old.chat/backups/0a/monday",
            false,
        ),
    ] {
        let cluster = expanded(json!({"objectStorage": bucket(), "restore": restore}));
        let made = desired(&cluster, "tim:1", &BTreeMap::new());
        let arguments = made.template()["spec"]["initContainers"][0]["args"]
            .as_array()
            .unwrap();
        assert!(
            arguments.contains(&json!(format!("s3://chat/tim/{place}"))),
            "{arguments:?}"
        );
        assert_eq!(arguments.contains(&json!("--newest")), is_newest);
    }
}

/// Reconciles a TimCluster as far as its ID is concerned, and returns that ID.
fn reconcile(cluster: &mut TimCluster, secret: &mut Option<String>) -> String {
    let seen = with_recorded_id(cluster, secret.as_deref());
    if let Some(id) = id_to_record(&seen) {
        *secret = Some(id);
    }
    let id = object_storage_id(&seen);
    cluster
        .status
        .get_or_insert_default()
        .object_storage_id
        .clone_from(&id);
    id.unwrap()
}

#[test]
fn prefixes_follow_the_databases() {
    let plain = |uid: &str| created(uid, json!({"objectStorage": bucket()}));
    let restoring = |uid: &str| {
        created(
            uid,
            json!({"objectStorage": bucket(), "restore": {"from": "eu.chat"}}),
        )
    };
    let mut secret = None;
    let original = reconcile(&mut plain("first"), &mut secret);
    assert_ne!(reconcile(&mut plain("elsewhere"), &mut None), original);

    let mut applied_again = plain("second");
    assert_eq!(reconcile(&mut applied_again, &mut secret), original);
    secret = None;
    assert_eq!(
        reconcile(&mut applied_again, &mut secret),
        original,
        "a deleted Secret returns"
    );

    assert_ne!(reconcile(&mut restoring("given up"), &mut secret), original);
    assert_eq!(reconcile(&mut plain("third"), &mut secret), original);

    let mut restored = restoring("fourth");
    let own = reconcile(&mut restored, &mut secret);
    assert_ne!(own, original);
    restored.status.get_or_insert_default().restored_from = Some("monday".to_owned());
    assert_eq!(reconcile(&mut restored, &mut secret), own);
    restored.spec.restore = None;
    assert_eq!(reconcile(&mut restored, &mut secret), own);
    assert_eq!(reconcile(&mut plain("fifth"), &mut secret), own);
}

#[test]
fn id_outlives_the_timcluster() {
    let cluster = expanded(json!({"objectStorage": bucket()}));
    let mut made = desired(&cluster, "tim:1", &BTreeMap::new());
    made.add_short_forms(&cluster, &Platform::default());
    let secret = made.get(&ObjectId::new("Secret", "chat-prefix-id")).unwrap();
    assert!(secret["metadata"]["ownerReferences"].is_null());
    let data = made.secret_data("chat-prefix-id").unwrap();
    assert_eq!(data["id"], object_storage_id(&cluster).unwrap().into_bytes());
}

#[test]
fn status_names_what_the_host_lacks() {
    let message = |observed: &Observed| {
        let mut conditions = tim_plan::plan(observed).status.conditions.into_iter();
        conditions
            .find(|condition| condition.type_ == "HostReady")
            .unwrap()
            .message
    };
    let mut model = Model::new(json!({}));
    model.cluster = expanded(json!({"host": HOST}));
    let mut observed = model.observed();
    assert!(
        message(&observed).starts_with("TIM-K200"),
        "{}",
        message(&observed)
    );

    let issuer = Issuer {
        kind: "ClusterIssuer".to_owned(),
        name: "letsencrypt".to_owned(),
    };
    let platform = Platform {
        issuer: Some(issuer),
        ..Platform::default()
    };
    let mut made = desired(&observed.cluster, "tim:1", &BTreeMap::new());
    made.add_short_forms(&observed.cluster, &platform);
    let certificate = made.get(&ObjectId::new("Certificate", "chat-host-tls")).unwrap();
    let issuer_ref = json!({"kind": "ClusterIssuer", "name": "letsencrypt"});
    assert_eq!(
        certificate["spec"],
        json!({"secretName": "chat-host-tls", "dnsNames": [HOST], "issuerRef": issuer_ref})
    );
    observed.desired = made.hashes();
    // It is requested while the first database is still being created.
    let mut founding = observed.clone();
    founding.cluster.spec.managed_databases = serde_json::from_value(json!({"count": 1})).unwrap();
    let request = Action::ApplyObject(ObjectId::new("Certificate", "chat-host-tls"));
    assert!(tim_plan::plan(&founding).actions.contains(&request));

    observed.kubernetes.host.certificate_message = Some("rate limited".to_owned());
    let waiting = message(&observed);
    assert!(
        waiting.starts_with("TIM-K201") && waiting.contains("rate limited"),
        "{waiting}"
    );

    let issued = ListenerCertificate::Found(Certificate {
        not_before: observed.now,
        not_after: jiff::Timestamp::MAX,
    });
    observed
        .listener_certificates
        .insert(ListenerName::Client, issued);
    observed.kubernetes.host.address_warning = Some("no subnet".to_owned());
    let waiting = message(&observed);
    assert!(
        waiting.starts_with("TIM-K202") && waiting.contains("no subnet"),
        "{waiting}"
    );

    observed.kubernetes.host.address = Some("203.0.113.7".to_owned());
    assert_eq!(message(&observed), "point chat.example.com at 203.0.113.7");
}
