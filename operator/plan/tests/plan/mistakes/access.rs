//! Each way to remove access is either revoked on outdated pods or reported.

use serde_json::{Value, json};
use tim_crds::labels::ANNOTATION_PAUSE;
use tim_plan::{action::ObjectId, last_working::secret_names};

use super::{edit, message_of, overwrite, set_repartition, small_world, world::World};

const STORE: &str = "chat-last-working";

fn pending(world: &mut World) -> String {
    world.tick();
    message_of(world, "RevocationPending")
}

fn users(names: &[&str]) -> Value {
    names
        .iter()
        .map(|name| json!({"name": name, "password_hash": "$argon2id$1"}))
        .collect()
}

fn provider(groups: &[&str]) -> Value {
    json!([{
        "id": "staff", "issuer": "https://idp.example", "client_id": "chat",
        "redirect_url": "https://chat.example/chat", "required_claims": {"groups": groups},
    }])
}

/// Returns a cluster with each kind of grant, whose updates wait for a repartition.
fn delayed() -> World {
    let jwt = json!({"issuer": "idp", "audience": "chat", "algorithms": ["HS256"], "secret_file": "/files/webhook.secret"});
    let mut world = small_world(json!({
        "config": {"inline": {
            "admin": {"users": users(&["carol", "dave"]), "tokens_file": "/files/administrators.toml"},
            "accounts": {"jwt": jwt, "providers": provider(&["a", "b"])},
        }},
        "pod": {"overlay": {"spec": {
            "volumes": [{"name": "hook", "secret": {"secretName": "hook"}}],
            "containers": [{"name": "node", "volumeMounts": [{"name": "hook", "mountPath": "/files"}]}],
        }}},
    }));
    set_repartition(&mut world, true);
    world
}

#[test]
fn only_what_narrows_access_is_revoked_or_delivered() {
    let before = delayed();
    for (key, value, revoked, has_claims) in [
        ("providers", json!([]), "accounts.providers \"staff@\"\n", false),
        ("providers", provider(&["a", "b", "c"]), "", false),
        ("providers", provider(&["a"]), "", true),
        ("jwt.audience", json!("other"), "accounts.jwt\n", false),
        ("jwt.leeway_seconds", json!(5), "", false),
        ("jwt.required_claims.hd", json!(["a"]), "", true),
    ] {
        let mut world = before.clone();
        edit(&mut world, &format!("config.inline.accounts.{key}"), value);
        assert_eq!(pending(&mut world), "");
        let claims = world.access_file(&world.model.nodes[0], ".claims");
        assert_eq!(claims.ends_with(" = [\"a\"]\n"), has_claims, "{key}: {claims}");
        assert_eq!(world.revocations(&world.model.nodes[0]), revoked);
    }
}

#[test]
fn a_renamed_secret_revokes_only_the_files_that_differ() {
    let mut world = delayed();
    let mut files = world.secrets["hook"].clone();
    files.insert(
        "administrators.toml".into(),
        "users = [{name = 'erin', password_hash = '$argon2id$1'}]".into(),
    );
    world.secrets.insert("hook-2".into(), files);
    edit(
        &mut world,
        "pod.overlay.spec.volumes[0].secret.secretName",
        json!("hook-2"),
    );
    assert_eq!(pending(&mut world), "");
    let node = &world.model.nodes[0];
    assert_eq!(world.revocations(node), "admin.tokens_file\n");
    assert!(world.access_file(node, ".toml").contains("erin"));
}

#[test]
fn an_invalid_spec_removes_administrators_but_adds_none() {
    let mut world = delayed();
    edit(&mut world, "config.inline.admin.users", users(&["dave", "erin"]));
    edit(&mut world, "config.inline.accounts.registration", Value::Null);
    world.tick();
    let text = world.access_file(&world.model.nodes[0], ".toml");
    assert_eq!(
        ["carol", "dave", "erin"].map(|name| text.contains(name)),
        [false, true, false]
    );
}

#[test]
fn revocations_that_may_not_arrive_are_reported() {
    let mut before = delayed();
    edit(&mut before, "config.inline.admin.users", users(&["dave"]));
    let mut world = before.clone();
    world.objector = "api Secret".into();
    assert!(pending(&mut world).contains("cannot write Secret"));
    assert!(world.warnings.iter().any(|note| note.starts_with("TIM-K162")));
    world.objector.clear();
    assert_eq!(pending(&mut world), "");
    let mut world = before;
    world.secrets.remove(STORE);
    world.model.objects.remove(&ObjectId::new("Secret", STORE));
    assert!(pending(&mut world).contains("no record"));
    let text = world.access_file(&world.model.nodes[0], ".toml");
    assert!(text.contains("dave") && !text.contains("carol"), "{text}");
}

#[test]
fn credentials_that_a_pod_reads_once_are_reported_until_it_is_replaced() {
    let key = json!({"name": "source", "key": "TOKENS"});
    let file = json!({"name": "TIM_ADMIN__TOKENS_FILE", "value": "/tokens"});
    let before = small_world(json!({}));
    for (source, mut node) in [
        (
            "source",
            json!({"envFrom": [{"prefix": "TIM_ADMIN__", "secretRef": {"name": "source"}}]}),
        ),
        (
            "configmap/source",
            json!({"env": [{"name": "TIM_ADMIN__TOKENS", "valueFrom": {"configMapKeyRef": key}}]}),
        ),
        (
            "source",
            json!({"env": [{"name": "A", "valueFrom": {"secretKeyRef": key}}, {"name": "TIM_ADMIN__TOKENS", "value": "[$(A)]"}]}),
        ),
        (
            "source",
            json!({"env": [file], "volumeMounts": [{"name": "source", "mountPath": "/tokens", "subPath": "TOKENS"}]}),
        ),
    ] {
        let mut world = before.clone();
        world
            .secrets
            .insert(source.into(), [("TOKENS".into(), "alice".into())].into());
        node["name"] = "node".into();
        let volume = node
            .get("volumeMounts")
            .map(|_| json!({"name": "source", "secret": {"secretName": "source"}}));
        edit(
            &mut world,
            "pod.overlay.spec",
            json!({"containers": [node], "volumes": Value::from_iter(volume)}),
        );
        assert!(secret_names(&world.model.cluster, &Default::default()).contains(source));
        world.converge();
        world
            .secrets
            .get_mut(source)
            .unwrap()
            .insert("OTHER".into(), "1".into());
        assert_eq!(pending(&mut world), "");

        overwrite(&mut world, source, "bob");
        world.tick();
        assert!(
            pending(&mut world).starts_with("TIM-K162 chat-0 still gives access"),
            "{node}"
        );
        super::delete_pod(&mut world, 0);
        assert!(pending(&mut world).starts_with("TIM-K162 chat-1"));
        super::delete_pod(&mut world, 1);
        assert_eq!(pending(&mut world), "");
    }
}

#[test]
fn a_pause_does_not_delay_the_denial_of_a_federated_cluster() {
    let mut world = small_world(json!({"federation": {"network": "example"}}));
    let id = world.status().federation.unwrap().id;
    world.model.annotate(ANNOTATION_PAUSE, "true".into());
    assert!(!world.tick());
    edit(&mut world, "federation.deny", json!([id]));
    world.tick();
    let settings = &world.secrets[&tim_plan::names::federation_settings_secret("chat")];
    assert!(String::from_utf8_lossy(&settings["federation.toml"]).contains(&id));
}
