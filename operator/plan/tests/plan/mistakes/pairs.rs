//! One input is wrong while another is revoked, corrected or scaled.

use serde_json::json;
use tim_plan::last_working::nodes_on_fallback;

use super::{
    Table, delete_pod, edit, overwrite,
    world::{ADMINISTRATORS, World},
};
use crate::model::serves;

const STORE: &str = "chat-last-working";

/// Runs `check` on a cluster with each mistake of the table's `pairs`.
fn with_each_mistake(check: impl Fn(&mut World)) {
    let table = Table::read();
    let before = table.world(false);
    let run = |name: &str, objector: &str, make: &dyn Fn(&mut World)| {
        println!("{name}, noticed by {objector}");
        let mut world = before.clone();
        world.objector = objector.into();
        make(&mut world);
        world.rest();
        check(&mut world);
    };
    for path in &table.pairs["fields"] {
        let row = &table.fields[path];
        run(path, row[1].as_str().unwrap(), &|world| {
            edit(world, path, row[0].clone())
        });
    }
    for name in &table.pairs["secrets"] {
        let (_, wrong, objector) = &table.secrets[name];
        run(name, objector, &|world| overwrite(world, name, wrong));
        run(name, "operator", &|world| drop(world.secrets.remove(name)));
    }
}

fn remove_alice(world: &mut World) {
    if let Some(files) = world.secrets.get_mut("hook") {
        files.insert("administrators.toml".into(), "bob".into());
    }
}

fn remove_carol(world: &mut World) {
    edit(
        world,
        "config.inline.admin.users",
        json!([{"name": "dave", "password_hash": "$argon2id$2"}]),
    );
}

fn faults(world: &mut World) -> Vec<String> {
    let faults = world.observe().0.kubernetes.fallback.unwrap().faults;
    faults
        .iter()
        .map(|fault| fault.report.observed().to_owned())
        .collect()
}

#[test]
fn revoked_access_stays_revoked() {
    with_each_mistake(|world| {
        remove_alice(world);
        remove_carol(world);
        edit(world, "config.inline.accounts.jwt.issuer", json!("another"));
        world.rest();
        delete_pod(world, 0);
        let wanted = world.status().update_revision.unwrap();
        for node in &world.model.nodes {
            assert!(!world.read(node, "hook", ADMINISTRATORS).contains("alice"));
            let expected = if node.revision == wanted {
                ""
            } else {
                "accounts.jwt\nadmin.users \"carol\"\n"
            };
            assert_eq!(world.revocations(node), expected);
        }
    });
}

#[test]
fn replicas_work() {
    with_each_mistake(|world| {
        // One pod keeps trying a revision that does not start.
        let lost = usize::from(["kubelet", "quota"].contains(&world.objector.as_str()));
        edit(world, "replicas", json!(5));
        // While a quota refuses pods, the templates alternate.
        for _ in 0..if world.objector == "quota" { 20 } else { 1 } {
            world.rest();
        }
        assert!(world.model.nodes.iter().filter(|node| serves(node)).count() >= 5 - lost);
        edit(world, "replicas", json!(4));
        world.rest();
        assert_eq!(world.model.workload.as_ref().unwrap().replicas, 4);
    });
}

#[test]
fn a_correction_reaches_a_pod_that_started_on_the_copy() {
    with_each_mistake(|world| {
        let before = faults(world);
        let right = world.secrets["s1"].clone();
        overwrite(world, "s1", "wrong");
        world.rest();
        delete_pod(world, 0);
        assert!(world.is_intact(&world.model.nodes[0]));
        assert_eq!(faults(world).len(), before.len() + 1);
        world.secrets.insert("s1".into(), right);
        world.tick();
        assert_eq!(faults(world), before);
        assert!(
            world
                .read(&world.model.nodes[0], "databases", "/etc/tim/databases/d1")
                .contains("right")
        );
    });
}

#[test]
fn a_refusal_names_only_its_secret_and_ends_when_the_server_accepts_the_value() {
    let before = Table::read().world(false);
    for (secret, setting) in [("s0", "storage.databases.d0"), ("hook", "webhooks.secret_file")] {
        let mut world = before.clone();
        world.objector = format!("node {setting}");
        overwrite(&mut world, secret, "postgres://early");
        overwrite(&mut world, "push", "accepted");
        world.rest();
        for ordinal in 0..3 {
            delete_pod(&mut world, ordinal);
        }
        let faults = faults(&mut world);
        assert!(
            matches!(&faults[..], [only] if only.contains(&format!("Secret {secret} "))),
            "{faults:?}"
        );
        assert_eq!(nodes_on_fallback(&world.observe().0), 3);
        world.objector.clear();
        world.converge();
        assert_eq!(world.model.lives, 6, "a pod was replaced");
    }
}

#[test]
fn only_a_fault_counts_as_a_fallback_but_revocations_need_none() {
    let mut world = Table::read().world(false);
    edit(&mut world, "rollout.canary.soakSeconds", json!(600));
    remove_carol(&mut world);
    for (limit, on_fallback) in [(json!(null), 0), (json!(-1), 3), (json!(null), 0)] {
        edit(&mut world, "config.inline.sessions.per_account_max", limit);
        world.rest();
        assert!(world.revocations(&world.model.nodes[0]).contains("carol"));
        assert_eq!(nodes_on_fallback(&world.observe().0), on_fallback);
    }
}

#[test]
fn a_deleted_dsn_starts_a_stopped_cluster_but_no_second_node_on_sqlite() {
    let mut world = Table::read().world(false);
    let scale = |world: &mut World, replicas: u32| {
        edit(world, "replicas", json!(replicas));
        for _ in 0..60 {
            world.tick();
        }
        world.model.nodes.len()
    };
    overwrite(&mut world, "s0", "sqlite:/var/lib/tim/d0.db");
    assert_eq!(scale(&mut world, 0), 0);
    world.secrets.remove("s0");
    assert_eq!(scale(&mut world, 3), 1);
}

#[test]
fn without_copies_faults_are_still_named() {
    let mut world = Table::read().world(false);
    edit(&mut world, "rollout.copySecrets", json!(false));
    world.converge();
    world.objector = "node storage.databases.d0".into();
    overwrite(&mut world, "s0", "postgres://wrong");
    world.rest();
    assert!(faults(&mut world)[0].contains("Secret s0 is refused"));
    assert_eq!(Vec::from_iter(world.secrets[STORE].keys()), ["record.json"]);
}
