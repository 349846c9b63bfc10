//! The health checks for Argo CD, run on the planners' statuses.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use std::process::Command;

use jiff::SignedDuration;
use serde::Serialize;
use serde_json::{Value, json};
use tim_crds::{TimBackup, TimRepartition, labels, repartition::RepartitionPhase};
use tim_plan::{
    backup,
    repartition::{self, OperationLookup, OperationReport},
};
use tim_proto::control::v1::{Backup, BackupPhase, BackupReply};

use crate::model::{BAD_IMAGE, Model, running};

const CHECKS: &str = include_str!("../../../../charts/argocd/health.yaml");

fn lua(value: &Value) -> String {
    let fields: Vec<String> = match value {
        Value::Array(items) => items.iter().map(lua).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, value)| format!("[{key:?}] = {}", lua(value)))
            .collect(),
        Value::String(text) => return format!("[==[{text}]==]"),
        Value::Null => return "nil".to_owned(),
        other => return other.to_string(),
    };
    format!("{{{}}}", fields.join(", "))
}

/// Runs an object's check as Argo CD does: on Lua 5.1, without the libraries.
fn health(object: &impl Serialize) -> String {
    let object = serde_json::to_value(object).unwrap();
    let checks: Value = serde_yaml::from_str(CHECKS).unwrap();
    let kind = object["kind"].as_str().unwrap();
    let key = format!("resource.customizations.health.timcluster.io_{kind}");
    let script = format!(
        "getmetatable('').__index = nil; local check = assert(loadstring({})); \
         io.write(setfenv(check, {{obj = {}, ipairs = ipairs}})().status)",
        lua(&checks["data"][key.as_str()]),
        lua(&object)
    );
    let output = Command::new("lua5.1").args(["-e", &script]).output();
    let output = output.expect("start Lua, which e2e/install-prerequisites installs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
#[ignore = "needs Lua: e2e/test-all.sh processes"]
fn cluster_is_healthy_once_it_matches_its_spec() {
    let mut model = Model::chat();
    for (replicas, image) in [(3, "tim:1"), (4, "tim:2"), (0, "tim:2")] {
        model.edit(|spec| {
            spec.replicas = replicas;
            spec.image = Some(image.into());
        });
        for _ in 0..2 {
            assert_eq!(
                health(&model.cluster),
                "Progressing",
                "{:?}",
                model.cluster.status
            );
            model.run(1);
        }
        model.settle();
        model.run(2);
        assert_eq!(health(&model.cluster), "Healthy", "{:?}", model.cluster.status);
    }
}

#[test]
#[ignore = "needs Lua: e2e/test-all.sh processes"]
fn cluster_is_degraded_or_suspended_only_by_its_main_conditions() {
    let after = |change: fn(&mut Model)| {
        let mut model = Model::chat();
        model.settle();
        change(&mut model);
        model.run(100);
        model.cluster
    };
    let bad_image = after(|model| model.edit(|spec| spec.image = Some(BAD_IMAGE.into())));
    assert_eq!(health(&bad_image), "Degraded");
    assert_eq!(health(&after(|model| model.missing_dsn = true)), "Degraded");
    let paused = after(|model| model.annotate(labels::ANNOTATION_PAUSE, "true".into()));
    assert_eq!(health(&paused), "Suspended");
    let waiting = after(|model| {
        let window = json!({"days": ["Saturday"], "start": "02:00", "durationMinutes": 1});
        let rollout = serde_json::from_value(json!({"maintenanceWindows": [window]})).unwrap();
        model.edit(|spec| {
            spec.rollout = rollout;
            spec.image = Some("tim:2".into());
        });
    });
    assert_eq!(health(&waiting), "Suspended");

    let mut cluster = serde_json::to_value(after(|_| ())).unwrap();
    let conditions = cluster["status"]["conditions"].as_array_mut().unwrap();
    conditions.retain(|condition| condition["type"] != "DataIntact");
    conditions.push(json!({"type": "DataIntact", "status": "False"}));
    assert_eq!(health(&cluster), "Healthy");
}

/// Argo CD fails a sync wave as soon as one of its resources is degraded.
#[test]
#[ignore = "needs Lua: e2e/test-all.sh processes"]
fn starting_node_degrades_the_cluster_only_after_a_minute() {
    let mut observed = running();
    let node = &mut observed.nodes[2];
    node.ready = false;
    node.created = observed.now;
    let cause = (
        tim_catalogue::node::STARTING.code.to_owned(),
        "waiting for databases".to_owned(),
    );
    node.report.as_mut().unwrap().causes.push(cause);
    for expected in ["Progressing", "Degraded"] {
        observed.cluster.status = Some(tim_plan::plan(&observed).status);
        assert_eq!(
            health(&observed.cluster),
            expected,
            "{:?}",
            observed.cluster.status
        );
        observed.now += SignedDuration::from_secs(60);
    }
}

#[test]
#[ignore = "needs Lua: e2e/test-all.sh processes"]
fn repartition_health_follows_its_phase() {
    let split = json!({"from": 0, "at": [262_144], "targets": [{"database": "undeclared"}]});
    let spec = json!({"clusterRef": {"name": "chat"}, "operation": {"split": split}});
    let mut new = TimRepartition::new("split", serde_json::from_value(spec).unwrap());
    new.metadata.generation = Some(1);
    assert_eq!(health(&new), "Progressing");
    let planned = |known: OperationLookup| {
        let model = Model::chat();
        let mut observed = repartition::Observed {
            now: model.now,
            repartition: new.clone(),
            cluster: Some(model.cluster),
            ranges: Vec::new(),
            others: Vec::new(),
            known,
            refusal: None,
            nodes: Vec::new(),
        };
        observed.repartition.status = Some(repartition::plan(&observed).status);
        observed.repartition
    };
    assert_eq!(health(&planned(OperationLookup::Nothing)), "Degraded");
    // The last column is after a change to the spec that the operator has not seen.
    for (phase, expected, outdated) in [
        (RepartitionPhase::Copying, "Progressing", "Progressing"),
        (RepartitionPhase::Paused, "Suspended", "Progressing"),
        (RepartitionPhase::ReadyToCutOver, "Suspended", "Progressing"),
        (RepartitionPhase::Switched, "Healthy", "Progressing"),
        (RepartitionPhase::Completed, "Healthy", "Healthy"),
        (RepartitionPhase::Canceled, "Healthy", "Healthy"),
        (RepartitionPhase::RolledBack, "Healthy", "Healthy"),
        (RepartitionPhase::Failed, "Degraded", "Degraded"),
    ] {
        let mut object = planned(OperationLookup::Report(Box::new(OperationReport {
            phase,
            ..OperationReport::default()
        })));
        assert_eq!(health(&object), expected, "{:?}", object.status);
        object.metadata.generation = Some(2);
        assert_eq!(health(&object), outdated, "{phase:?}");
    }
}

#[test]
#[ignore = "needs Lua: e2e/test-all.sh processes"]
fn backup_health_follows_its_phase() {
    let spec = serde_json::from_value(json!({"clusterRef": {"name": "chat"}})).unwrap();
    let mut observed = backup::Observed {
        now: Model::chat().now,
        backup: TimBackup::new("manual", spec),
        cluster: None,
        nodes: Vec::new(),
    };
    assert_eq!(health(&observed.backup), "Progressing");
    let request = backup::Request {
        call: backup::Call::Start,
        node: "chat-0".into(),
        backup_name: "manual".into(),
    };
    let reply = BackupReply {
        backup: Some(Backup {
            phase: BackupPhase::Complete.into(),
            ..Backup::default()
        }),
        cause: None,
    };
    let mut completed = observed.backup.clone();
    completed.status = Some(backup::plan(&observed, Some((request, Ok(reply)))).status);
    assert_eq!(health(&completed), "Healthy");

    // Without its cluster, it waits and then fails.
    for expected in ["Progressing", "Degraded"] {
        observed.backup.status = Some(backup::plan(&observed, None).status);
        assert_eq!(health(&observed.backup), expected);
        observed.now += SignedDuration::from_hours(1);
    }
}
