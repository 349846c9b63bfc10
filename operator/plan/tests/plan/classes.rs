//! What a cluster takes from the platform, the companions and CAs of its databases, and `ProductionReady`.

#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Value, from_value, json};
use tim_crds::{
    TimCluster,
    cluster::{ManagedDatabaseStatus, ObjectKind},
    labels,
};
use tim_plan::{
    intent::Intent,
    managed::{Found, Inventory, authority, companions, objects, placeholders},
    objects::{DatabaseSecrets, SecretData},
    platform::Platform,
    short_forms::{class, expand},
};

use crate::model::{planned_condition, running};

fn platform() -> Platform {
    let class = json!({
        "dsnSecret": {"suffix": "-app", "key": "uri"},
        "caSecret": {"suffix": "-ca", "key": "ca.crt"},
        "template": {"apiVersion": "example.test/v1", "kind": "Server", "spec": {
            "size": "$(TIM_SIZE)",
            "class": "$(TIM_STORAGE_CLASS)",
            "archive": "s3://$(TIM_S3_PATH)/$(TIM_DATABASE)-$(TIM_DATABASE_ID)",
        }},
        "companions": [schedule(None)],
    });
    let platform = json!({"databaseClasses": {"archived": class}, "otlpEndpoint": "http://platform:4317"});
    Platform::parse(&platform.to_string()).unwrap()
}

fn schedule(name: Option<&str>) -> Value {
    json!({
        "apiVersion": "example.test/v1",
        "kind": "Schedule",
        "metadata": {"name": name},
        "spec": {"server": "$(TIM_DATABASE)"},
    })
}

fn kind(kind: &str) -> ObjectKind {
    from_value(json!({"apiVersion": "example.test/v1", "kind": kind})).unwrap()
}

fn expanded(spec: Value) -> TimCluster {
    expand(&TimCluster::new("chat", from_value(spec).unwrap()), &platform())
}

fn of_class(name: &str, size: &str) -> TimCluster {
    expanded(json!({
        "clusterId": "one",
        "managedDatabases": {"class": name, "size": size},
        "objectStorage": {"bucket": "files", "prefix": "tim/", "credentialsSecretRef": {"name": "s3"}},
    }))
}

fn with_companions(companions: &[Value]) -> TimCluster {
    expanded(json!({"managedDatabases": {"template": kind("Server"), "companions": companions}}))
}

#[test]
fn class_fills_in_its_template_and_gives_each_database_its_own_archive() {
    let cluster = of_class("archived", "50Gi");
    assert_eq!(expand(&cluster, &platform()), cluster);
    let managed = json!(cluster.spec.managed_databases);
    assert_eq!(managed["count"], 1);
    assert_eq!(managed["dsnSecret"], json!({"suffix": "-app", "key": "uri"}));
    let mut object = objects::from_template(&cluster, "db-2").unwrap();
    placeholders::identify(&mut object, "f00d");
    assert_eq!(
        object["spec"],
        json!({"size": "50Gi", "archive": "s3://files/tim/one/chat-db-2-f00d"})
    );
    let live: ObjectMeta = from_value(object["metadata"].take()).unwrap();
    assert_eq!(placeholders::database_id(&live), "f00d");
    let wanted = objects::from_template(&cluster, "db-2");
    assert!(!objects::found(&cluster, "db-2", Some(&kind("Server")), &live, wanted.as_ref()).is_outdated);
}

#[test]
fn capacity_follows_the_size_even_without_the_class() {
    for (size, capacity) in [
        ("50Gi", "35Gi"),
        ("1Gi", "716Mi"),
        ("1Mi", "1Mi"),
        ("2Ti", "1433Gi"),
        ("99999Ti", "69999Ti"),
    ] {
        let managed = of_class("unknown", size).spec.managed_databases.unwrap();
        assert_eq!(managed.capacity.as_deref(), Some(capacity));
    }
    let stated =
        expanded(json!({"managedDatabases": {"class": "archived", "size": "50Gi", "capacity": "9Gi"}}));
    assert_eq!(json!(stated.spec)["managedDatabases"]["capacity"], "9Gi");
}

#[test]
fn capacity_grows_only_with_the_real_volume() {
    let cluster = of_class("archived", "100Gi");
    for (volume, capacity) in [(Some("50Gi"), "35Gi"), (Some("128Gi"), "70Gi"), (None, "70Gi")] {
        let mut inventory = Inventory::default();
        inventory.objects.push(Found {
            name: "db-1".into(),
            template: Some(kind("Server")),
            volume: volume.map(str::to_owned),
            ..Found::default()
        });
        inventory.adopt(&cluster, jiff::Timestamp::UNIX_EPOCH);
        let merged = inventory.merge(&cluster);
        assert_eq!(merged.spec.databases[0].capacity.as_deref(), Some(capacity));
    }
}

#[test]
fn unusable_class_names_what_makes_it_usable() {
    let without_bucket = expanded(json!({"managedDatabases": {"class": "archived", "size": "1Gi"}}));
    for (cluster, advice) in [
        (of_class("archive", "1Gi"), "which has archived"),
        (without_bucket, "needs spec.objectStorage"),
    ] {
        let message = class::check(&cluster, &platform())
            .unwrap_err()
            .condition_message();
        assert!(
            message.starts_with("TIM-K215") && message.contains(advice),
            "{message}"
        );
        assert_eq!(objects::from_template(&cluster, "db-1"), None);
    }
    assert_eq!(class::check(&of_class("archived", "1Gi"), &platform()), Ok(()));
}

#[test]
fn class_grants_its_kinds_to_no_template_of_an_author() {
    let grants = |cluster: &TimCluster| {
        ["Server", "Schedule", "Other"].map(|name| class::grants(cluster, &platform(), &kind(name)))
    };
    assert_eq!(grants(&of_class("archived", "1Gi")), [true, true, false]);
    assert_eq!(grants(&with_companions(&[schedule(None)])), [false; 3]);
    // The databases of an earlier class can still be retired.
    let moved = expanded(json!({"managedDatabases": {"template": kind("Other")}}));
    assert_eq!(grants(&moved), [true, true, false]);
}

/// A database's object and the namespace's Schedules.
struct Namespace {
    owner: ObjectMeta,
    schedules: Vec<ObjectMeta>,
}

impl Namespace {
    fn new() -> Self {
        Self {
            owner: from_value(json!({"name": "chat-db-1", "uid": "owner"})).unwrap(),
            schedules: Vec::new(),
        }
    }

    /// Reconciles until nothing changes, and returns the writes of companions, or the error.
    fn follow(&mut self, cluster: &TimCluster) -> Vec<String> {
        let mut log = Vec::new();
        for _ in 0..3 {
            let kinds = companions::kinds(cluster, &self.owner).into_iter();
            let live: BTreeMap<_, _> = kinds.map(|kind| (kind, self.schedules.clone())).collect();
            let changes = match companions::changes(cluster, "db-1", &self.owner, &live) {
                Ok(changes) if changes == companions::Changes::default() => return log,
                Ok(changes) => changes,
                Err(report) => return vec![report.condition_message()],
            };
            if let Some(record) = changes.record {
                self.owner.annotations = Some([(labels::ANNOTATION_COMPANIONS.to_owned(), record)].into());
            }
            for companion in changes.apply {
                assert_eq!(companion.object["spec"]["server"], "chat-db-1");
                self.schedules
                    .retain(|other| other.name.as_ref() != Some(&companion.name));
                self.schedules
                    .push(from_value(companion.object["metadata"].clone()).unwrap());
                log.push(format!("apply {}", companion.name));
            }
            for (_, name, _) in changes.delete {
                self.schedules.retain(|other| other.name.as_ref() != Some(&name));
                log.push(format!("delete {name}"));
            }
        }
        vec![format!("does not settle: {log:?}")]
    }
}

#[test]
fn companions_are_created_restored_updated_and_removed() {
    let mut namespace = Namespace::new();
    let mut weekly = schedule(Some("$(TIM_DATABASE)-weekly"));
    let first = with_companions(&[schedule(None), weekly.clone()]);
    assert_eq!(
        namespace.follow(&first),
        ["apply chat-db-1", "apply chat-db-1-weekly"]
    );
    assert_eq!(
        json!(namespace.schedules[0])["ownerReferences"][0]["uid"],
        "owner"
    );
    namespace.schedules.remove(0);
    assert_eq!(namespace.follow(&first), ["apply chat-db-1"]);

    weekly["spec"]["day"] = "Monday".into();
    let second = with_companions(&[weekly]);
    // That makes the change wait for each database's turn.
    assert_ne!(
        objects::from_template(&first, "db-1"),
        objects::from_template(&second, "db-1")
    );
    assert_eq!(
        namespace.follow(&second),
        ["apply chat-db-1-weekly", "delete chat-db-1"]
    );

    let none = with_companions(&[]);
    assert_eq!(namespace.follow(&none), ["delete chat-db-1-weekly"]);
    assert!(companions::kinds(&none, &namespace.owner).is_empty());
}

#[test]
fn companion_touches_no_other_object() {
    let mut namespace = Namespace::new();
    namespace
        .schedules
        .push(from_value(json!({"name": "chat-db-1"})).unwrap());
    for (companions, expected) in [
        (vec![schedule(None)], "TIM-K104"),
        (vec![schedule(Some("nightly"))], "TIM-K171"),
        (vec![schedule(Some("$(TIM_DATABASE)0"))], "TIM-K171"),
        (vec![schedule(None), schedule(None)], "TIM-K171"),
        (vec![json!(kind("Server"))], "TIM-K171"),
    ] {
        let log = namespace.follow(&with_companions(&companions));
        assert!(log[0].starts_with(expected), "{companions:?}: {log:?}");
    }
    let beside = with_companions(&[schedule(Some("$(TIM_DATABASE)-own"))]);
    assert_eq!(namespace.follow(&beside), ["apply chat-db-1-own"]);
}

fn database(template: Option<ObjectKind>) -> ManagedDatabaseStatus {
    let secret = json!({"name": "chat-db-1-app", "key": "uri"});
    let since = "2027-01-01T00:00:00Z";
    from_value(json!({"name": "db-1", "state": "Serving", "since": since, "template": template, "dsnSecretRef": secret}))
        .unwrap()
}

#[test]
fn nodes_get_a_verifying_dsn_or_none() {
    let cluster = of_class("archived", "1Gi");
    assert_eq!(authority::reference(&cluster, &database(None)), None);
    let database = database(Some(kind("Server")));
    let reference = authority::reference(&cluster, &database).unwrap();
    let missing = authority::certificate(&reference, None)
        .unwrap_err()
        .condition_message();
    assert!(
        missing.starts_with("TIM-K216") && missing.contains("chat-db-1-ca"),
        "{missing}"
    );
    let file = |key: &str, value: &str| (key.to_owned(), value.as_bytes().to_vec());
    let published = SecretData::from([file("ca.crt", "public"), file("ca.key", "private")]);
    let certificate = authority::certificate(&reference, Some(&published)).unwrap();

    for (dsn, expected) in [
        (
            "postgresql://h/d\n",
            "postgresql://h/d?sslmode=verify-full&sslrootcert=",
        ),
        (
            "postgres://h/d?sslmode=require&port=1",
            "postgres://h/d?port=1&sslmode=verify-full&sslrootcert=",
        ),
        (
            "mysql://h/d?ssl-mode=DISABLED",
            "mysql://h/d?ssl-mode=VERIFY_IDENTITY&ssl-ca=",
        ),
    ] {
        let mut secrets = DatabaseSecrets::default();
        secrets
            .referenced
            .insert("db-1".into(), [file("uri", dsn)].into());
        authority::require(&mut secrets, &database, Some(certificate.as_slice()));
        let expected = format!("{expected}/etc/tim/databases/db-1.ca.crt");
        let files = SecretData::from([file("uri", &expected), file("ca.crt", "public")]);
        assert_eq!(secrets.referenced["db-1"], files);
        authority::require(&mut secrets, &database, None);
        assert!(secrets.referenced.is_empty());
    }
}

#[test]
fn nodes_export_to_the_platform_unless_their_cluster_chooses_otherwise() {
    let variable = json!({"name": "OTEL_EXPORTER_OTLP_ENDPOINT", "value": "http://own:4317"});
    let overlay = json!({"spec": {"containers": [{"name": "node", "env": [variable]}]}});
    for (spec, expected) in [
        (json!({}), Some("http://platform:4317")),
        (json!({"telemetry": {"otlpEndpoint": ""}}), Some("")),
        (json!({"pod": {"overlay": overlay}}), None),
    ] {
        assert_eq!(expanded(spec).spec.telemetry.otlp_endpoint.as_deref(), expected);
    }
}

#[test]
fn only_the_clusters_own_endpoint_restarts_its_nodes() {
    let revision = |cluster: &TimCluster| Intent::new(cluster, "tim:1", &BTreeMap::new()).revision;
    let written = TimCluster::new("chat", from_value(json!({})).unwrap());
    assert_eq!(revision(&expanded(json!({}))), revision(&written));
    let own = expanded(json!({"telemetry": {"otlpEndpoint": "http://platform:4317"}}));
    assert_ne!(revision(&own), revision(&written));
}

#[test]
fn production_ready_lists_what_is_missing_and_leaves_ready_alone() {
    let mut observed = running();
    let unsaved =
        "a verified backup, proof that its key is saved outside Kubernetes (a backup with a recovery key)";
    assert_eq!(
        planned_condition(&observed, "ProductionReady"),
        format!("False lacks {unsaved}")
    );
    assert!(planned_condition(&observed, "Ready").starts_with("True"));

    let mut worst = observed.clone();
    let spec = &mut worst.cluster.spec;
    spec.replicas = 1;
    spec.databases.clear();
    spec.listeners =
        from_value(json!([{"name": "client", "port": 80, "service": {"type": "NodePort"}}])).unwrap();
    assert_eq!(
        planned_condition(&worst, "ProductionReady"),
        format!("False lacks production databases, three nodes, {unsaved}, TLS on a public listener")
    );

    let now = observed.now.to_string();
    let s3 = json!({"bucket": "backups", "credentialsSecretRef": {"name": "s3"}});
    observed.cluster.spec.backup = from_value(json!({"s3": s3})).unwrap();
    observed.cluster.status.as_mut().unwrap().backup = from_value(json!({"lastVerifiedTime": now})).unwrap();
    let key = json!({"secretName": "chat-key", "id": "1-a", "recoveryKey": "fingerprint"});
    let backup = json!({
        "apiVersion": "timcluster.io/v1alpha1",
        "kind": "TimBackup",
        "metadata": {"name": "first", "creationTimestamp": now},
        "spec": {"clusterRef": {"name": "chat"}},
        "status": {"phase": "Completed", "pointInTime": now, "storageKey": key},
    });
    observed.kubernetes.backups.push(from_value(backup).unwrap());
    assert_eq!(
        planned_condition(&observed, "ProductionReady"),
        "True nothing is missing"
    );
}
