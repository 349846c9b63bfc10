//! Edits to `spec.databases`: what reaches the nodes, and what is refused.

#![allow(clippy::expect_used, reason = "tests may stop at the first surprise")]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use serde_json::json;
use tim_crds::cluster::{Database, PartitioningMode, Range};
use tim_plan::{
    Action, Observed,
    action::ObjectId,
    control_api::node_report,
    databases::{LIST_FILE, Usage, parse_list, unopened},
    objects::{DatabaseSecrets, SecretData, desired},
    observed::{NodeReport, RepartitionSummary},
    plan,
};
use tim_proto::control::v1 as control;

use crate::model::{Model, planned_condition, running};

fn database(name: &str) -> Database {
    serde_json::from_value(json!({"name": name, "dsnSecretRef": {"name": name}})).expect("a database")
}

fn data(entries: &[(&str, &str)]) -> SecretData {
    let entries = entries.iter();
    entries
        .map(|(key, text)| ((*key).to_owned(), text.as_bytes().to_vec()))
        .collect()
}

/// Three serving nodes whose ranges are in d0 and d1, and the Secrets.
struct Cluster {
    observed: Observed,
    secrets: DatabaseSecrets,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self {
            observed: running(),
            secrets: DatabaseSecrets::default(),
        };
        cluster.declare(&["d0", "d1"]);
        cluster
    }

    /// Sets `spec.databases`, deletes the Secrets of the other databases, and returns the nodes' list.
    fn declare(&mut self, names: &[&str]) -> Vec<String> {
        self.observed.cluster.spec.databases = names.iter().copied().map(database).collect();
        let secret = |name: &&str| {
            (
                (*name).to_owned(),
                data(&[("dsn", &format!("postgres://canary@h/{name}"))]),
            )
        };
        self.secrets.referenced = names.iter().map(secret).collect();
        self.reconcile()
    }

    /// Writes the nodes' Secret as the operator does, and returns its list.
    fn reconcile(&mut self) -> Vec<String> {
        let usage = Usage {
            cluster: &self.observed.cluster,
            nodes: &self.observed.nodes,
            repartitions: &self.observed.repartitions,
        };
        let mut objects = desired(usage.cluster, "tim:1", &BTreeMap::new());
        self.observed.databases = objects.add_databases(&usage, &self.secrets);
        let secret = objects.get(&ObjectId::new("Secret", "chat-node-databases"));
        let secret: Secret = serde_json::from_value(json!(secret)).expect("a Secret");
        let files = secret.data.into_iter().flatten();
        self.secrets.current = files.map(|(key, value)| (key, value.0)).collect();
        parse_list(&self.secrets.current[LIST_FILE])
    }

    fn file(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.secrets.current.get(name)?).ok()
    }

    fn change_reports(&mut self, change: impl Fn(&mut NodeReport)) {
        let nodes = self.observed.nodes.iter_mut();
        nodes.filter_map(|node| node.report.as_mut()).for_each(change);
    }

    fn move_everything_to_d1(&mut self) {
        self.change_reports(|report| {
            report.ranges[0].database = "d1".into();
            report.ranges[0].epoch = 2;
            report.map_version = 2;
        });
    }

    fn condition(&self) -> String {
        planned_condition(&self.observed, "DatabasesReady")
    }
}

#[test]
fn databases_and_layout_change_neither_the_pods_nor_their_configuration() {
    let mut cluster = Model::new(json!({})).cluster;
    let before = desired(&cluster, "tim:1", &BTreeMap::new());
    cluster.spec.databases = vec![database("d0"), database("d1")];
    cluster.spec.partitioning.layout = vec![Range {
        from: 0,
        database: "d1".into(),
    }];
    let after = desired(&cluster, "tim:1", &BTreeMap::new());
    assert_eq!(after.problem(), None);
    assert_eq!(after.workload(1), before.workload(1));
    assert_eq!(after.hashes(), before.hashes());
}

#[test]
fn list_keeps_its_order_and_carries_the_layout() {
    let mut cluster = Cluster::new();
    cluster.observed.cluster.spec.partitioning.layout = vec![Range {
        from: 0,
        database: "d2".into(),
    }];
    assert_eq!(cluster.declare(&["d2", "d1", "d0"]), ["d0", "d1", "d2"]);
    assert_eq!(cluster.file("d2"), Some("postgres://canary@h/d2"));
    let file = cluster.file(LIST_FILE).expect("the list");
    let config: tim_config::NodeConfig = toml::from_str(file).expect("a configuration");
    assert_eq!(config.partitioning.layout[0].database, "d2");
}

#[test]
fn failing_source_may_leave_once_only_its_cleanup_is_left() {
    for (is_cleaning, is_failing) in [(false, true), (true, false), (true, true)] {
        let mut cluster = Cluster::new();
        cluster.move_everything_to_d1();
        cluster.change_reports(|report| {
            report.repartition_databases = vec!["d0".into(), "d1".into()];
            if is_cleaning {
                report.cleaned_sources = vec!["d0".into()];
            }
            if is_failing {
                report.database_causes = vec![tim_plan::databases::DatabaseCause {
                    database: "d0".into(),
                    code: "TIM-S103".into(),
                    details: "connection refused".into(),
                }];
            }
        });
        let has_left = cluster.declare(&["d1"]) == ["d1"];
        assert_eq!(has_left, is_cleaning && is_failing);
    }
}

#[test]
fn database_in_use_is_retained_until_it_is_empty_and_its_repartition_has_ended() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.declare(&["d1"]), ["d0", "d1"]);
    assert_eq!(cluster.file("d0"), Some("postgres://canary@h/d0"));
    assert_eq!(
        cluster.condition(),
        "False TIM-S121 databases: \"d0\" stays in use until tim move has moved its range at slot 0"
    );
    let refused = plan(&cluster.observed);
    assert_eq!(refused.actions, []);
    assert!(!format!("{refused:?}").contains("canary"));
    cluster.observed.cluster.spec.replicas = 4;
    let scales_out = |action: &Action| matches!(action, Action::ApplyWorkload { replicas: 4, .. });
    assert!(plan(&cluster.observed).actions.iter().any(scales_out));
    cluster.observed.cluster.spec.replicas = 3;

    cluster.move_everything_to_d1();
    let object = json!({
        "apiVersion": tim_crds::API_VERSION, "kind": "TimRepartition", "metadata": {"name": "back"},
        "spec": {"clusterRef": {"name": "chat"}, "operation": {"move": {"from": 0, "to": "d0"}}},
    });
    let object = serde_json::from_value(object).expect("a TimRepartition");
    cluster
        .observed
        .repartitions
        .extend(RepartitionSummary::of(&object));
    assert_eq!(cluster.reconcile(), ["d0", "d1"]);
    assert!(cluster.condition().contains("until repartition back ends"));
    cluster.observed.repartitions.clear();
    cluster.change_reports(|report| report.repartition_databases = vec!["d0".into(), "d1".into()]);
    assert_eq!(cluster.reconcile(), ["d0", "d1"]);
    cluster.change_reports(|report| report.repartition_databases.clear());
    assert_eq!(cluster.reconcile(), ["d1"]);
    assert_eq!(cluster.file("d0"), None);
    assert!(cluster.condition().starts_with("True"));
    assert_eq!(cluster.declare(&["d0", "d1"]), ["d1", "d0"]);
}

#[test]
fn deleted_entry_is_progress_in_balanced_mode() {
    let mut cluster = Cluster::new();
    let partitioning = &mut cluster.observed.cluster.spec.partitioning;
    partitioning.mode = PartitioningMode::Balanced;
    partitioning.layout.clear();
    let expect_healthy = |cluster: &Cluster| {
        for (type_, status) in [
            ("Ready", "True"),
            ("DatabasesReady", "True"),
            ("Degraded", "False"),
            ("Stalled", "False"),
        ] {
            let condition = planned_condition(&cluster.observed, type_);
            assert!(condition.starts_with(status), "{type_}: {condition}");
        }
    };
    assert_eq!(cluster.declare(&["d1"]), ["d0", "d1"]);
    expect_healthy(&cluster);

    cluster.move_everything_to_d1();
    cluster.change_reports(|report| report.repartition_databases = vec!["d0".into(), "d1".into()]);
    assert_eq!(cluster.reconcile(), ["d0", "d1"]);
    expect_healthy(&cluster);

    cluster.change_reports(|report| report.repartition_databases.clear());
    assert_eq!(cluster.reconcile(), ["d1"]);
    expect_healthy(&cluster);
}

#[test]
fn database_is_dropped_only_on_a_current_map() {
    let outdate: [fn(&mut Cluster); 3] = [
        |cluster| cluster.observed.nodes.clear(),
        |cluster| cluster.change_reports(|report| report.map_version = 0),
        |cluster| {
            let status = cluster.observed.cluster.status.as_mut().expect("a status");
            status.partitions.as_mut().expect("a map").epoch = 3;
        },
    ];
    for outdate in outdate {
        let mut cluster = Cluster::new();
        cluster.move_everything_to_d1();
        outdate(&mut cluster);
        assert_eq!(cluster.declare(&["d1"]), ["d0", "d1"]);
    }
    let mut new = Cluster::new();
    new.observed.cluster.status = None;
    new.change_reports(|report| report.map_version = 0);
    assert_eq!(
        new.declare(&["d1"]),
        ["d1"],
        "a cluster that never served holds nothing"
    );
    assert!(!new.condition().starts_with("False"));
}

#[test]
fn dsn_is_rotated_with_the_files_that_it_names_and_outlives_its_secret() {
    let mut cluster = Cluster::new();
    let dsn = "postgres://new@h/d0?sslrootcert=/etc/tim/databases/d0.ca.crt&sslmode=verify-full";
    let secret = data(&[("dsn", dsn), ("ca.crt", "a CA"), ("ca", "unrelated")]);
    cluster.secrets.referenced.insert("d0".into(), secret);
    for _ in 0..2 {
        cluster.reconcile();
        let files = ["d0", "d0.ca.crt", "d0.ca"].map(|name| cluster.file(name));
        assert_eq!(files, [Some(dsn), Some("a CA"), None]);
        cluster.secrets.referenced.remove("d0");
    }
    assert!(cluster.condition().starts_with("False TIM-S102"));
}

#[test]
fn sqlite_is_never_shared_by_several_pods() {
    let mut cluster = Cluster::new();
    cluster.observed.cluster.spec.databases.push(database("d2"));
    cluster
        .secrets
        .referenced
        .insert("d2".into(), data(&[("dsn", "sqlite:/d2.db")]));
    cluster.reconcile();
    assert_eq!(cluster.file("d2"), None);
    assert!(cluster.condition().starts_with("False TIM-C107"));

    let mut cluster = Cluster::new();
    cluster.secrets.current.clear();
    cluster.observed.cluster.spec.replicas = 1;
    cluster.change_reports(|report| {
        report
            .ranges
            .iter_mut()
            .for_each(|range| range.database = "sqlite".into())
    });
    assert_eq!(cluster.declare(&[]), ["sqlite"]);
    cluster.observed.cluster.spec.replicas = 3;
    assert_eq!(cluster.declare(&["d0"]), ["sqlite", "d0"]);
    assert_eq!(cluster.file("sqlite"), Some("sqlite:/var/lib/tim/sqlite.db"));
    assert!(cluster.condition().starts_with("False TIM-C107"));
}

/// Returns the report of a node that cannot open these databases, each with a code and details.
fn failing(causes: &[(&str, &str, &str)]) -> NodeReport {
    let databases = causes.iter().map(|&(name, code, detail)| control::Database {
        name: name.into(),
        cause: Some(control::Cause {
            code: code.into(),
            detail: detail.into(),
        }),
        ..control::Database::default()
    });
    node_report(control::StatusReply {
        databases: databases.collect(),
        ..control::StatusReply::default()
    })
}

#[test]
fn nodes_that_have_not_opened_the_target_are_named() {
    let open = NodeReport {
        open_databases: vec!["d2".into()],
        ..NodeReport::default()
    };
    let denied = failing(&[("d2", "TIM-S104", "database d2 (h:5432) denies access")]);
    assert_eq!(unopened("d2", [("chat-0", &open)]), None);
    let report = unopened("d2", [("chat-0", &open), ("chat-1", &denied)]).expect("a wait");
    assert_eq!(
        report.condition_message(),
        "TIM-R106 waiting for chat-1 to open database d2: TIM-S104 database d2 (h:5432) denies access"
    );
}

#[test]
fn wait_names_the_cause_of_its_own_database_whatever_the_wording() {
    let report = failing(&[
        ("eu1", "TIM-S103", "database eu2 shares its unreachable server"),
        ("eu2", "TIM-S113", "eu2's DSN leads to d0's data"),
    ]);
    let wait = |target| unopened(target, [("chat-0", &report)]).expect("a wait");
    assert_eq!(
        wait("eu2").observed(),
        "waiting for chat-0 to open database eu2: TIM-S113 eu2's DSN leads to d0's data"
    );
    assert_eq!(wait("eu3").observed(), "waiting for chat-0 to open database eu3");
}

#[test]
fn nodes_have_the_record_of_held_data_for_as_long_as_the_keys_secret() {
    let mut cluster = Cluster::new();
    for has_held_data in [true, false] {
        cluster.secrets.has_held_data = has_held_data;
        assert_eq!(cluster.reconcile(), ["d0", "d1"]);
        assert_eq!(cluster.file(tim_config::HELD_DATA_FILE).is_some(), has_held_data);
    }
}
