//! A change of the spec that nodes cannot reload restarts them, and an upgrade of the operator does not.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tim_crds::{TimCluster, TimClusterSpec};
use tim_plan::{
    intent::{Intent, config_hashes, hash},
    objects,
};

use super::{Table, leaves, set};

/// What the operator makes of a spec.
struct Rendered {
    revision: String,
    /// The name of the Secret with the files that a node reads only at start. It is a hash of their content.
    configuration: String,
    template: String,
}

/// Returns `None` if the spec is invalid.
fn render(spec: &Value) -> Option<Rendered> {
    let spec: TimClusterSpec = serde_json::from_value(spec.clone()).ok()?;
    let mut secrets = BTreeMap::new();
    for reference in &spec.config.secret_refs {
        let name = format!("{}/{}", reference.name, reference.key);
        secrets.insert(name.clone(), Some(format!("# {name}")));
    }
    let cluster = TimCluster::new("chat", spec);
    let desired = objects::desired(&cluster, "tim:1", &secrets);
    if desired.problem().is_some() {
        return None;
    }
    Some(Rendered {
        revision: Intent::new(&cluster, "tim:1", &config_hashes(&secrets)).revision,
        configuration: desired.ids().find(|id| id.kind == "Secret")?.name.clone(),
        template: hash(desired.template()),
    })
}

/// Returns values to try in the field at `path`, which may be of any type.
fn candidates(schema: &Value, path: &str) -> Vec<Value> {
    let mut field = schema;
    for part in path.split('.') {
        field = match part.strip_suffix("[0]") {
            Some(list) => &field["properties"][list]["items"],
            None => &field["properties"][part],
        };
    }
    if let Some(variants) = field["enum"].as_array() {
        return variants.clone();
    }
    match field["type"].as_str() {
        Some("boolean") => vec![json!(true), json!(false)],
        Some("integer") => vec![json!(7)],
        Some("array") => vec![json!(["turn:other.example"])],
        Some("object") => vec![json!({"sessions.per_account_max": 3})],
        _ => vec![json!("other"), json!("https://other.example")],
    }
}

#[test]
fn every_field_that_changes_the_configuration_changes_the_revision() {
    let table = Table::read();
    let schema = tim_crds::yaml::open_api("TimCluster").unwrap().unwrap();
    let schema = &schema["properties"]["spec"];
    let mut alternative = table.spec.clone();
    for (field, value) in &table.alternative {
        alternative[field] = value.clone();
    }
    let mut n_restarts = 0;
    let rendered = [&table.spec, &alternative].map(|spec| (spec, render(spec).unwrap()));
    // The cluster's ID is immutable.
    for path in leaves(schema, "").iter().filter(|path| *path != "clusterId") {
        let (spec, before) = &rendered[usize::from(path.starts_with("dataCenter"))];
        for value in candidates(schema, path) {
            let mut changed = Value::clone(spec);
            set(&mut changed, path, value);
            let Some(after) = render(&changed) else {
                continue;
            };
            if after.configuration != before.configuration {
                assert_ne!(after.revision, before.revision, "{path} would have no effect");
                n_restarts += 1;
            }
        }
    }
    assert!(n_restarts > 25, "only {n_restarts} changes reached the nodes");
}

/// The expected values are those of release 0.7.0.
#[test]
fn upgrade_of_the_operator_changes_no_revision_configuration_or_pod() {
    let s3 = |name| json!({"s3": {"bucket": name, "credentialsSecretRef": {"name": name}}});
    let full = json!({
        "replicas": 3,
        "imagePullSecrets": [{"name": "registry"}],
        "databases": [{"name": "d0", "dsnSecretRef": {"name": "s0"}}],
        "config": {"inline": {"sessions.per_account_max": 3}, "secretRefs": [{"name": "settings"}]},
        "listeners": [{"name": "client", "port": 443, "tls": true, "certificateSecretRef": {"name": "tls"}}],
        "attachments": s3("files"),
        "backup": s3("backups"),
        "presence": {"redis": {"urlSecretRef": {"name": "redis"}}},
        "calls": {"turn": {"urls": ["turn:turn.example"], "secretRef": {"name": "turn"}}},
        "rebalance": {"enabled": true},
        "storageKeySecretRef": {"name": "vault"},
        "federation": {"network": "example"},
    });
    let role = json!({"attachments": {"s3": {"bucket": "files", "credentials": "WebIdentity"}}});
    let rendered = [json!({}), role, full].map(|spec| {
        let rendered = render(&spec).unwrap();
        format!(
            "{} {} {}",
            rendered.revision, rendered.configuration, rendered.template
        )
    });
    assert_eq!(
        rendered,
        [
            "e9bd3c864365 chat-config-30ab0acd1522 ec8ab83db1dc",
            "51ade2a54c9a chat-config-982bd20fd810 ee2690dbcb79",
            "7dfb1eb85c52 chat-config-74b670c01e93 889574a53b33"
        ]
    );
}
