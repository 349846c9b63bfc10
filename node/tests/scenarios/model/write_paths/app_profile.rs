//! What the profile `app` keeps from users, and the setting that allows each.

use super::world::World;
use crate::model::action::is_offensive;
use crate::model::driver::text;
use crate::model::hook;
use crate::support::administered::Administered;
use crate::support::{TestCluster, backend, eventually};
use serde_json::{Value, json};

const FIELDS: &str = "accounts.editable_profile_fields";
const TRANSIENT: &str = "accounts.allow_unmoderated_messages";
const KEYS: &str = r#"{"record":"AA==","vault":"AA=="}"#;

/// The setting that a refusal names, and the request.
const REFUSED: &[(&str, &str, &str)] = &[
    (
        FIELDS,
        "42",
        r#"{"ntype":6,"usermap":{"$writer":{"nickName":"Support"}}}"#,
    ),
    (
        FIELDS,
        "42",
        r#"{"ntype":6,"usermap":{"$writer":{"cover":"picture"}}}"#,
    ),
    (FIELDS, "setUnlisted", r#"{"unlisted":true}"#),
    (FIELDS, "19", r#"{"status":"$text"}"#),
    (
        "backend",
        "90",
        r#"{"msType":2,"odType":1,"toTid":{"node":"$reader"},"dataString":"$text"}"#,
    ),
    (
        "rooms.private_messages",
        "90",
        r#"{"msType":2,"odType":1,"toTid":{"node":"$reader"},"roomTid":{"node":"$room"},"dataString":"$text"}"#,
    ),
    (
        TRANSIENT,
        "90",
        r#"{"msType":3,"odType":5,"roomTid":{"node":"$room"},"dataString":"$text"}"#,
    ),
    (TRANSIENT, "95", "$third|$text"),
    ("accounts.allow_encryption", "putKeys", KEYS),
];

const ALLOWING: &str = "[rooms]\nprivate_messages = true\n[accounts]\nallow_non_friend_messages = true\n\
    allow_encryption = true\nshow_declared_names = true\n\
    allow_unmoderated_messages = true\n\
    editable_profile_fields = [\"nickname\", \"cover\", \"unlisted\", \"status\"]\n";

#[tim_macros::boxed]
async fn start(settings: &str) -> Administered {
    start_with(backend::APP_PROFILE, settings).await
}

#[tim_macros::boxed]
async fn start_with(profile: &str, settings: &str) -> Administered {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let secret = cluster.directory.path().join("storage.key");
    let port = hook::start().await;
    let hook = format!("[send_hook]\nurl = \"http://127.0.0.1:{port}/\"\nsecret_file = {secret:?}\n");
    Box::pin(backend::start_on(cluster, &[profile, &hook, settings].concat())).await
}

/// The writer has founded a room with the reader, and is a friend of the third account.
async fn world(it: &Administered) -> World<'_> {
    let mut world = World::with_accounts(it, "").await;
    let created = world
        .api("POST", "/rooms", json!({"founder": "$writer", "topic": "order"}))
        .await;
    world.keep("room", &created["room"]);
    for path in [
        "/rooms/$room/members/$reader",
        "/accounts/$writer/roster/$third",
        "/accounts/$third/roster/$writer",
    ] {
        world.api("PUT", path, Value::Null).await;
    }
    world
}

async fn declared_name(world: &mut World<'_>) -> Option<Value> {
    let profiles = world
        .must("writer", "42", r#"{"ntype":4,"nodelist":["$third"]}"#)
        .await;
    profiles.field(&world.expand("/usermap/$third/extend/tim.declaredName"))
}

#[tim_macros::scenario]
async fn users_write_only_in_their_rooms_and_to_assigned_friends() {
    let it = start("").await;
    let mut world = world(&it).await;
    for (setting, target, body) in REFUSED {
        let response = world.write(target, body).await;
        assert!(
            !response.is_success() && response.to_string().contains(setting),
            "{body}: {response}"
        );
    }
    for message in [
        r#"{"msType":3,"odType":1,"roomTid":{"node":"$room"},"dataString":"$text"}"#,
        r#"{"msType":2,"odType":1,"toTid":{"node":"$third"},"dataString":"$text"}"#,
    ] {
        world.must("writer", "90", message).await;
    }
    assert_eq!(declared_name(&mut world).await, None);
    // The backend is not bound, and its account can still revoke what it has sent.
    let warning = json!({"id": 1, "room": "$room", "peer": "$reader", "text": "warning"});
    let sent = world.api("POST", "/accounts/$writer/messages", warning).await;
    world.keep("warning", &sent["message"]["number"]);
    let revoke =
        r#"{"msType":2,"odType":2,"toTid":{"node":"$reader"},"roomTid":{"node":"$room"},"mid":$warning}"#;
    world.must("writer", "92", revoke).await;
    for (field, profile) in [
        ("nameLocked", json!({"nameLocked": true})),
        ("extend", json!({"extend": {"tim.handle": "support"}})),
    ] {
        let problem = backend::api(&it, "PUT", "/accounts/name:writer", profile, 400).await;
        assert_eq!(problem["field"], field);
    }
}

#[tim_macros::scenario]
async fn by_default_no_text_bypasses_the_hook() {
    let it = start_with("[security]\n", "").await;
    let mut world = world(&it).await;
    for (setting, target, body) in REFUSED {
        if *setting == TRANSIENT {
            let response = world.write(target, body).await;
            assert!(response.to_string().contains(setting), "{body}: {response}");
        }
    }
    let offensive = text((1..).find(|marker| is_offensive(*marker)).unwrap());
    for (target, body) in [
        ("19", r#"{"status":"TEXT"}"#),
        ("41", r#"{"rtype":8,"node":"TEXT","reqInt":1}"#),
        ("42", r#"{"ntype":7,"roommap":{"$room":{"topic":"TEXT"}}}"#),
        ("42", r#"{"ntype":7,"roommap":{"$room":{"label":"TEXT"}}}"#),
    ] {
        let response = world.write(target, &body.replace("TEXT", &offensive)).await;
        assert!(response.to_string().contains("TIM-P129"), "{body}: {response}");
        world
            .must("writer", target, &body.replace("TEXT", "polite"))
            .await;
    }
}

#[tim_macros::scenario]
async fn settings_allow_what_the_profile_refuses() {
    let it = start(ALLOWING).await;
    let mut world = world(&it).await;
    for (_, target, body) in REFUSED {
        world.must("writer", target, body).await;
    }
    assert_eq!(declared_name(&mut world).await, Some(json!("third")));
    let role = r#"{"ntype":6,"usermap":{"$writer":{"nickName":"Ann","extend":{"role":"agent"}}}}"#;
    assert!(world.write("42", role).await.to_string().contains(FIELDS));
}

#[tim_macros::scenario]
async fn encrypted_conversation_outlasts_the_setting() {
    let mut it = start(ALLOWING).await;
    let mut before = world(&it).await;
    for user in ["writer", "reader", "third"] {
        before.must(user, "putKeys", KEYS).await;
    }
    before.must("writer", "encrypt", r#"{"peer":"$third"}"#).await;
    drop(before);
    it.cluster.extra = it.cluster.extra.replace("allow_encryption = true\n", "");
    it.cluster.kill(0);
    Box::pin(it.cluster.run_all()).await;

    let mut world = World::with_accounts(&it, "").await;
    let response = world.write("encrypt", r#"{"peer":"$reader"}"#).await;
    assert!(
        response.to_string().contains("accounts.allow_encryption"),
        "{response}"
    );
    world.must("writer", "encrypt", r#"{"peer":"$third"}"#).await;
    let own = world.must("writer", "keys", "{}").await;
    let update = json!({"record": "AQ==", "vault": "AQ==", "token": own.field("/token")});
    world.must("writer", "putKeys", &update.to_string()).await;
    let keys = world
        .must("writer", "conversationKeys", r#"{"peer":"$third"}"#)
        .await;
    world.keep("epoch", &keys.field("/epoch").unwrap());
    let grants = r#"{"peer":"$third","epoch":"$epoch","session":"s","header":"AA==","boxes":[{"account":"$third","data":"AA=="}]}"#;
    world.must("writer", "putGrants", grants).await;
}

async fn advice(it: &Administered) -> String {
    it.get(0, "/cluster").await.1["advice"].to_string()
}

#[tim_macros::scenario]
async fn only_an_older_cluster_lists_the_unset_keys_that_refuse_more() {
    let new = start("").await;
    let older = start("[upgrade]\nhold_feature_level = 7\n[rooms]\nprivate_messages = false\n").await;
    eventually("the status reports it", async || {
        advice(&older).await.contains("TIM-N273")
    })
    .await;
    let listed = advice(&older).await;
    assert!(listed.contains("accounts.allow_non_friend_messages"), "{listed}");
    assert!(!listed.contains("rooms.private_messages"), "{listed}");
    assert!(!advice(&new).await.contains("TIM-N273"));
}
