//! For each field of the spec and each Secret in `mistakes.yaml`: apply a wrong value, delete a pod, and
//! correct the value.
//!
//! A row names who notices the value. The `schema`, a CEL `rule` and the `operator` are real. The `api`
//! server, a `quota`, the `kubelet`, the volume `provisioner` and a `node` are modelled. A value that
//! `nobody` notices must do no harm.

#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout, reason = "tests")]

mod access;
mod blanks;
mod exposure;
mod pairs;
mod revisions;
mod updates;
mod walks;
mod world;

use std::collections::{BTreeMap, BTreeSet};

use jiff::SignedDuration;
use serde::Deserialize;
use serde_json::{Value, json};
use tim_crds::{API_VERSION, document};
use tim_plan::{last_working, objects::SecretData, observed::RepartitionSummary};

use crate::model::serves;
use world::World;

#[derive(Deserialize)]
struct Table {
    spec: Value,
    alternative: BTreeMap<String, Value>,
    fields: BTreeMap<String, Vec<Value>>,
    secrets: BTreeMap<String, (BTreeMap<String, String>, String, String)>,
    pairs: BTreeMap<String, Vec<String>>,
}

impl Table {
    fn read() -> Self {
        serde_yaml::from_str(include_str!("mistakes.yaml")).unwrap()
    }

    fn world(&self, is_alternative: bool) -> World {
        let mut spec = self.spec.clone();
        for (field, value) in self.alternative.iter().filter(|_| is_alternative) {
            spec[field] = value.clone();
        }
        let secrets = self.secrets.iter().map(|(name, (content, ..))| {
            let data = content
                .iter()
                .map(|(key, text)| (key.clone(), text.clone().into_bytes()));
            (name.clone(), data.collect())
        });
        World::new(spec, secrets.collect())
    }
}

/// Returns a cluster of two nodes with few objects, and with `changes` to its spec.
fn small_world(changes: Value) -> World {
    let mut table = Table::read();
    let kept = ["databases", "drain", "storage"];
    table
        .spec
        .as_object_mut()
        .unwrap()
        .retain(|field, _| kept.contains(&field.as_str()));
    table.spec["replicas"] = 2.into();
    merge(&mut table.spec, changes);
    table.world(false)
}

fn set_repartition(world: &mut World, runs: bool) {
    world.model.repartitions = Vec::from_iter(runs.then(|| RepartitionSummary {
        name: "split".into(),
        created: world.model.now,
        started: true,
        is_step: false,
        blocked: false,
        defers_rollout: true,
        targets: Vec::new(),
        pending: None,
        awaits: None,
        delay: None,
    }));
}

fn set_closed_window(world: &mut World, is_closed: bool) {
    let window = is_closed.then(|| json!({"start": "02:00", "durationMinutes": 60}));
    edit(world, "rollout.maintenanceWindows", Value::from_iter(window));
}

/// Returns the message of a condition that is true, or else nothing.
fn message_of(world: &World, type_: &str) -> String {
    let mut conditions = world.status().conditions.into_iter();
    let found = conditions.find(|condition| condition.type_ == type_ && condition.status == "True");
    found.map(|condition| condition.message).unwrap_or_default()
}

fn leaves(schema: &Value, path: &str) -> BTreeSet<String> {
    if schema["items"]["properties"].is_object() {
        return leaves(&schema["items"], &format!("{path}[0]"));
    }
    match schema["properties"].as_object() {
        Some(fields) => fields
            .iter()
            .flat_map(|(name, field)| leaves(field, &format!("{path}.{name}")))
            .collect(),
        None => [path[1..].to_owned()].into(),
    }
}

fn set(spec: &mut Value, path: &str, value: Value) {
    let field = path.split('.').fold(spec, |parent, part| {
        let Some(list) = part.strip_suffix("[0]") else {
            return &mut parent[part];
        };
        if parent[list].is_null() {
            parent[list] = json!([{}]);
        }
        &mut parent[list][0]
    });
    merge(field, value);
}

fn merge(field: &mut Value, value: Value) {
    match value {
        Value::Object(entries) if field.is_object() => {
            for (key, entry) in entries {
                merge(&mut field[key], entry);
            }
        }
        value => *field = value,
    }
}

fn edit(world: &mut World, path: &str, value: Value) {
    let mut changed = json!(world.model.cluster.spec);
    set(&mut changed, path, value);
    world
        .model
        .edit(|spec| *spec = serde_json::from_value(changed).unwrap());
}

fn overwrite(world: &mut World, secret: &str, text: &str) {
    world
        .secrets
        .get_mut(secret)
        .unwrap()
        .iter_mut()
        .filter(|(key, _)| *key != "administrators.toml")
        .for_each(|(_, value)| *value = text.into());
}

fn admit(spec: &Value) -> Result<document::Documents, document::Problems> {
    let object =
        json!({"apiVersion": API_VERSION, "kind": "TimCluster", "metadata": {"name": "chat"}, "spec": spec});
    document::read("chat.yaml", &object.to_string())
}

fn delete_pod(world: &mut World, ordinal: usize) {
    world.model.nodes[ordinal].terminating = true;
    world.live();
    world.rest();
}

/// Takes a cluster with a mistake through the loss of a pod and back to `before`.
fn survive(mut world: World, before: &World, objector: &str, named: &str) {
    world.objector = objector.into();
    world.rest();
    delete_pod(&mut world, 0);
    let status = world.status();
    let log = world.model.log.join("\n");
    let serving = world.model.nodes.iter().filter(|node| serves(node)).count();
    // The key ring admits peers, so it has no copy.
    let waits = named == "Secret chat-cluster";
    let lost = usize::from(waits || ["kubelet", "quota"].contains(&objector));
    assert_eq!(serving, 3 - lost, "{status:#?}\n{log}");
    if objector != "nobody" {
        assert!(
            waits || world.is_intact(&world.model.nodes[0]),
            "{status:#?}\n{log}"
        );
        // `kubectl tim status` prints these first.
        let degraded = status
            .conditions
            .iter()
            .find(|condition| condition.type_ == "Degraded")
            .unwrap();
        for message in [&degraded.message, status.phase_reason.as_ref().unwrap()] {
            assert!(
                message.starts_with("TIM-") && message.contains(named),
                "{message}"
            );
        }
        assert!(
            world.warnings.iter().any(|note| note.contains(named)),
            "{:?}",
            world.warnings
        );
    }
    let replicas = world.model.cluster.spec.replicas;
    world.model.edit(|spec| *spec = before.model.cluster.spec.clone());
    world.model.cluster.spec.replicas = replicas;
    let is_provided = |name: &String| before.model.objects.keys().all(|id| id.name != *name);
    world.secrets.extend(
        before
            .secrets
            .clone()
            .into_iter()
            .filter(|(name, _)| is_provided(name)),
    );
    world.converge();
    assert!(world.model.nodes.iter().all(|node| world.is_intact(node)));
}

#[test]
fn every_wrong_field_is_named_and_stops_nothing() {
    let table = Table::read();
    let schema = tim_crds::yaml::open_api("TimCluster").unwrap().unwrap();
    let fields = leaves(&schema["properties"]["spec"], "");
    let rows = BTreeSet::from_iter(table.fields.keys().cloned());
    let unmatched: Vec<_> = fields.symmetric_difference(&rows).collect();
    assert!(
        unmatched.is_empty(),
        "mistakes.yaml needs one row per field: {unmatched:?}"
    );

    let mut malformed = table.spec.clone();
    for (path, row) in table.fields.iter().filter(|(_, row)| row[1] == "schema") {
        set(&mut malformed, path, row[0].clone());
    }
    let refusals = admit(&malformed).unwrap_err().to_string();
    let origin = admit(&table.spec).unwrap().objects.remove(0).origin;
    let worlds = [table.world(false), table.world(true)];
    for (path, row) in &table.fields {
        println!("{path}");
        let objector = row[1].as_str().unwrap();
        let named = row.get(2).and_then(Value::as_str).unwrap_or(path);
        if objector == "schema" {
            assert!(refusals.contains(named), "{refusals}");
            continue;
        }
        let before = &worlds[usize::from(path.starts_with("dataCenter") || path.starts_with("storageKey"))];
        let mut world = before.clone();
        edit(&mut world, path, row[0].clone());
        if objector == "rule" {
            let refusal = origin
                .check_change(&before.model.cluster, &world.model.cluster)
                .unwrap_err();
            assert!(refusal.to_string().contains(named), "{refusal}");
            continue;
        }
        // Only a new node gets a new claim.
        world.model.cluster.spec.replicas += i32::from(objector == "provisioner");
        survive(world, before, objector, named);
    }
}

#[test]
fn every_wrong_or_deleted_secret_is_named_and_stops_nothing() {
    let table = Table::read();
    let worlds = [table.world(false), table.world(true)];
    for world in &worlds {
        for name in last_working::secret_names(&world.model.cluster, &SecretData::new()) {
            assert!(
                table.secrets.contains_key(&name),
                "mistakes.yaml needs a row for {name}"
            );
        }
    }
    for (name, (_, wrong, objector)) in &table.secrets {
        println!("{name}");
        let before = &worlds[usize::from(name == "vault" || name == "link")];
        let mut edited = before.clone();
        let mut deleted = before.clone();
        overwrite(&mut edited, name, wrong);
        survive(edited, before, objector, &format!("Secret {name}"));
        // The operator generates that one again.
        if name != "chat-cluster" {
            deleted.secrets.remove(name);
            survive(deleted, before, "operator", &format!("Secret {name}"));
        }
    }
}

#[test]
fn pods_that_start_before_the_mistake_is_known_are_recreated() {
    let before = Table::read().world(false);
    let mut world = before.clone();
    world.objector = "kubelet".into();
    edit(&mut world, "image", json!("tim:typo"));
    world.model.nodes.truncate(1);
    world.rest();
    assert_eq!(
        world
            .model
            .nodes
            .iter()
            .filter(|node| world.is_intact(node))
            .count(),
        2
    );

    let mut world = before;
    world.objector = "node storage.databases.d0".into();
    overwrite(&mut world, "s0", "postgres://wrong");
    world.tick();
    for ordinal in 0..3 {
        delete_pod(&mut world, ordinal);
    }
    // No node is left that has the right value in memory.
    world.model.now += SignedDuration::from_hours(1);
    world.rest();
    assert!(world.model.nodes.iter().all(|node| world.is_intact(node)));
}

#[test]
fn a_revision_reaches_other_pods_only_after_its_canary() {
    let mut world = Table::read().world(false);
    edit(&mut world, "rollout.canary.soakSeconds", json!(60));
    edit(&mut world, "image", json!("tim:2"));
    world.rest();
    delete_pod(&mut world, 0);
    assert_eq!(world.status().updated_replicas, 1);
    world.model.now += SignedDuration::from_mins(1);
    world.converge();

    let second = world.status().current_revision.unwrap();
    edit(&mut world, "image", json!("tim:3"));
    world.rest();
    world.model.nodes[2].restarts += 1;
    delete_pod(&mut world, 0);
    assert_eq!(world.model.nodes[0].revision, second);
    edit(&mut world, "replicas", json!(4));
    world.rest();
    assert_eq!(world.model.nodes[3].revision, second);
}

#[test]
fn the_only_copy_of_the_storage_key_outlives_the_cluster() {
    let mut world = Table::read().world(false);
    world.model.cluster.metadata.uid = Some("cluster".to_owned());
    let is_owned = |world: &mut World| {
        world.rest();
        let id = tim_plan::action::ObjectId::new("Secret", "chat-last-working");
        world.observe().1.get(&id).unwrap()["metadata"]["ownerReferences"].is_array()
    };
    assert!(is_owned(&mut world));
    let key = world.secrets.remove("chat-storage").unwrap();
    assert!(!is_owned(&mut world));
    world.secrets.insert("chat-storage".to_owned(), key);
    assert!(is_owned(&mut world));
    let (_, other, _) = &Table::read().secrets["chat-storage"];
    overwrite(&mut world, "chat-storage", other);
    assert!(!is_owned(&mut world));
}

#[test]
fn a_value_replaces_its_copy_once_it_has_worked() {
    let table = Table::read();
    let mut world = table.world(false);
    let copy = |world: &World, key: &str| {
        String::from_utf8(world.secrets["chat-last-working"][key].clone()).unwrap()
    };
    let (first, second, _) = &table.secrets["chat-storage"];
    let ring = format!("{}\n{second}", first["storage.key"]);
    overwrite(&mut world, "chat-storage", &ring);
    overwrite(&mut world, "s0", "postgres://new");
    world.converge();
    assert_eq!(copy(&world, "storage_storage.key"), ring);
    assert!(copy(&world, "withheld--databases_d0").contains("right"));
    assert!(!world.secrets["chat-last-working"].contains_key("databases_d0"));
    world.model.now += SignedDuration::from_mins(3);
    world.converge();
    assert_eq!(copy(&world, "databases_d0"), "postgres://new");
    assert_eq!(world.model.lives, 3, "a pod was replaced");
}
