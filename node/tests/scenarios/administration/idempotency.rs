//! Every `POST` that creates something honours `Idempotency-Key`.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::raw::{Raw, auth};
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, http, sqlite};
use futures::future::join;
use serde_json::{Value, json};
use tim_wire::TimAuth;

/// The `POST` operations that only read, or whose repeat creates nothing anyway.
const REPEATABLE: &str = "acknowledgeRewind announceSwitchover eraseDeletedRooms eraseRecentMessages eraseTenant \
    importAccounts importFile importLookup importRecords inferDomains joinByLink linkIdentity listConversations \
    rebalance refill searchMessages sendAsConnection sendUpload takeOver";

/// Returns the status, the body, and whether the response is marked as a replay.
async fn post(
    it: &Administered,
    (node, token): (usize, &str),
    key: &str,
    path: &str,
    body: &Value,
) -> (u16, Value, bool) {
    let bearer = format!("Bearer {token}");
    let headers = [("Authorization", bearer.as_str()), ("Idempotency-Key", key)];
    let port = it.cluster.nodes[node].admin_port;
    let path = format!("/api/v1{path}");
    let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
    loop {
        let answer = http::send(port, "POST", &path, &headers, body.as_bytes())
            .await
            .unwrap();
        let response: Value = serde_json::from_slice(&answer.body).unwrap();
        // On a busy machine, the first of two racing requests can outlast the other's wait.
        if response["code"] != "TIM-A134" {
            return (
                answer.code,
                response,
                answer.headers.contains_key("idempotent-replayed"),
            );
        }
    }
}

/// Returns the text of a JSON object with its members in reverse order.
fn respelled(body: &Value) -> Value {
    let Some(members) = body.as_object() else {
        return body.clone();
    };
    let members = members
        .iter()
        .rev()
        .map(|(name, value)| format!("{name:?} : {value}"));
    json!(format!("{{ {} }}", Vec::from_iter(members).join(", ")))
}

/// Returns requests that differ from an operation's example in one field each.
fn different(operation: &str, body: &Value) -> Vec<Value> {
    let changes = match operation {
        "registerAccount" => json!({"name": "carol", "password": "another secret", "displayName": "Bob"}),
        "createBot" | "beginUpload" => json!({"name": "other"}),
        "createInvitationCode" => json!({"uses": 2}),
        "createRoom" => json!({"private": false, "topic": "Twice"}),
        "createVirtualRoom" => json!({"owner": "name:dave"}),
        "sendSystemMessage" => json!({"text": "other", "accounts": ["name:dave"]}),
        "createLink" | "issueBotCredential" => json!({"seconds": 900}),
        "sendMessage" => json!({"text": "other", "extend": {"a": "b"}, "peer": "name:dave"}),
        "postBackendMessage" => json!({"text": "other", "silent": true, "visibleTo": ["name:alice"]}),
        "copyAttachment" => json!({"number": 1_000}),
        "streamMessage" => return vec![json!("other")],
        // It has neither a body nor parameters.
        "makeLoginToken" => json!({}),
        _ => panic!("{operation} needs a different request here"),
    };
    let changed = |(field, value): (&String, &Value)| {
        let mut body = body.clone();
        body[field] = value.clone();
        body
    };
    changes.as_object().unwrap().iter().map(changed).collect()
}

/// Checks a race on two nodes, a repeat in another spelling, different requests, and another key.
#[tim_macros::boxed]
async fn check_operation(it: &Administered, name: &str, path: &str, body: &Value) {
    let at = async |node: usize, key: &str, body: &Value| {
        Box::pin(post(it, (node, &it.admin), key, path, body)).await
    };
    let (one, other) = join(at(0, name, body), at(1, name, body)).await;
    assert!(one.0 < 300 && other.0 < 300, "{name}: {one:?} {other:?}");
    assert_eq!(one.1, other.1, "{name}");
    assert_ne!(one.2, other.2, "{name}: exactly one is a replay");
    for changed in different(name, body) {
        let (status, refusal, _) = at(0, name, &changed).await;
        assert!(
            status == 422 && refusal["code"] == "TIM-A150",
            "{name}: {changed} got {refusal}"
        );
    }
    let (_, repeated, is_replay) = at(1, &format!("{name:?}"), &respelled(body)).await;
    assert_eq!((&repeated, is_replay), (&one.1, true), "{name}");
    // The password proves that an account is the same, and a system message has no identity.
    if !["registerAccount", "sendSystemMessage"].contains(&name) {
        let (_, quoted_first, _) = at(0, &format!("\"other {name}\""), body).await;
        assert_ne!(quoted_first, one.1, "{name}");
        // Such as a bot whose name is taken.
        if quoted_first["remedy"].is_null() {
            assert_eq!(
                at(1, &format!("other {name}"), body).await.1,
                quoted_first,
                "{name}"
            );
        }
    }
}

/// Returns the path and body of a request of each operation. The room has a message with a file.
fn example(operation: &str, room: &str, with_file: &Value) -> (String, Value) {
    let of_alice = |path: &str| format!("/accounts/name:alice/{path}");
    match operation {
        "registerAccount" => ("/accounts".into(), json!({"name": "bob", "password": "secret"})),
        "createBot" => ("/bots".into(), json!({"name": "helper"})),
        "createInvitationCode" => ("/invitation-codes".into(), json!({})),
        "createRoom" => ("/rooms".into(), json!({"founder": "name:alice", "topic": "Once"})),
        "createVirtualRoom" => ("/virtual-rooms".into(), json!({"owner": "name:alice"})),
        "sendSystemMessage" => (
            "/system-messages".into(),
            json!({"accounts": ["name:alice"], "text": "notice"}),
        ),
        "createLink" => (format!("/rooms/{room}/links"), json!({"seconds": 600})),
        "makeLoginToken" => (of_alice("tokens"), json!("")),
        "issueBotCredential" => (of_alice("bot-credentials"), json!({"device": "script"})),
        "sendMessage" => (of_alice("messages"), json!({"room": room, "text": "posted"})),
        "postBackendMessage" => (format!("/rooms/{room}/messages"), json!({"text": "card"})),
        "streamMessage" => (
            of_alice(&format!("streamed-messages?room={room}")),
            json!("streamed"),
        ),
        "beginUpload" => (
            of_alice("attachments"),
            json!({"room": room, "name": "a", "size": 1}),
        ),
        "copyAttachment" => (
            of_alice("attachment-copies"),
            json!({"room": room, "number": with_file, "toRoom": room}),
        ),
        _ => panic!(
            "{operation} needs the header Idempotency-Key and an example here, or an entry in REPEATABLE"
        ),
    }
}

/// An edit does not turn a retry into a different request.
#[tim_macros::boxed]
async fn check_edited_message(it: &Administered, room: &str) {
    let (path, body) = example("sendMessage", room, &Value::Null);
    let (_, first, _) = post(it, (0, &it.admin), "sendMessage", &path, &body).await;
    let number = &first["message"]["number"];
    let edit = format!("/accounts/name:alice/rooms/{room}/history/{number}");
    it.must("PUT", &edit, json!({"text": "edited"})).await;
    let (status, repeated, is_replay) = post(it, (0, &it.admin), "sendMessage", &path, &body).await;
    assert_eq!(
        (status, &repeated["message"]["number"], is_replay),
        (200, number, true)
    );
}

#[tim_macros::scenario]
async fn every_post_creates_once_per_key() {
    let cluster = TestCluster::prepare(2, &["d0", "d1"]).with_attachments("");
    let it = Administered::start_on(cluster, "").await;
    let alice = json!({"name": "alice", "password": "secret"});
    it.must("POST", "/accounts", alice).await;
    it.must("PUT", "/accounts", json!({"accounts": {"dave": {}}}))
        .await;
    let room = it
        .must(
            "POST",
            "/rooms",
            json!({"founder": "name:alice", "topic": "First"}),
        )
        .await;
    let room = room["room"].as_str().unwrap();
    let uploads = "/accounts/name:alice/attachments";
    let upload = it
        .must("POST", uploads, json!({"room": room, "name": "a", "size": 1}))
        .await;
    let stored = http::request(it.cluster.port(0), "PUT", upload["path"].as_str().unwrap(), b"a").await;
    assert_eq!(stored.unwrap().0, 201);
    let send = format!("{uploads}/{}/message", upload["id"].as_str().unwrap());
    let with_file = it.must("POST", &send, json!({"room": room})).await["number"].take();

    let document: Value = serde_json::from_str(&tim_node_admin::api_document()).unwrap();
    let posts = document["paths"]
        .as_object()
        .unwrap()
        .values()
        .filter_map(|path| path.get("post"));
    for operation in posts {
        let name = operation["operationId"].as_str().unwrap();
        if REPEATABLE.split_whitespace().any(|repeatable| repeatable == name) {
            continue;
        }
        let (path, body) = example(name, room, &with_file);
        assert!(
            operation["parameters"].to_string().contains("Idempotency-Key"),
            "{name}"
        );
        check_operation(&it, name, &path, &body).await;
    }

    let rooms = it.must("GET", "/accounts/name:alice/rooms", Value::Null).await;
    assert_eq!(rooms["rooms"].as_array().unwrap().len(), 3);
    let codes = it.must("GET", "/invitation-codes", Value::Null).await;
    assert_eq!(codes["codes"].as_array().unwrap().len(), 2);
    assert_eq!(it.must("GET", uploads, Value::Null).await["usedBytes"], 5);
    let login = TimAuth {
        domain: None,
        ..auth("alice", "secret")
    };
    let texts = Raw::logged_in(it.cluster.port(0), &login)
        .await
        .offline_texts()
        .await;
    assert_eq!(texts.iter().filter(|text| *text == "notice").count(), 1);
    assert!(!texts.iter().any(|text| text == "other"), "{texts:?}");
    check_edited_message(&it, room).await;
    let other_password = json!({"name": "bob", "password": "other"});
    assert_eq!(
        post(&it, (0, &it.admin), "one", "/accounts", &other_password)
            .await
            .0,
        409
    );
    let without_id = json!({"room": room, "text": "x"});
    assert_eq!(
        it.api("POST", "/accounts/name:alice/messages", without_id)
            .await
            .1["field"],
        "id"
    );
}

#[tim_macros::scenario]
async fn stored_response_goes_only_to_the_same_request_and_a_refusal_frees_the_key() {
    let it = Administered::start(1, "").await;
    let room = json!({"owner": "name:alice"});
    let create = async |token: &str, body: &Value| post(&it, (0, token), "key", "/virtual-rooms", body).await;
    assert_eq!(create(&it.admin, &room).await.0, 404);
    it.must("PUT", "/accounts", json!({"accounts": {"alice": {}, "bob": {}}}))
        .await;
    let first = create(&it.admin, &room).await;
    assert_eq!(first.0, 201);
    assert_eq!(
        create(&it.admin, &json!({"owner": "name:bob"})).await.1["code"],
        "TIM-A150"
    );
    assert_eq!(create(&it.read, &room).await.0, 403);
    let of_other_token = create(&it.operate, &room).await;
    assert!(
        of_other_token.0 == 201 && of_other_token.1 != first.1,
        "{of_other_token:?}"
    );
    assert_eq!(create(&it.admin, &room).await, (201, first.1, true));
}

#[tim_macros::scenario]
async fn repeat_completes_a_bot_whose_creation_has_failed_halfway() {
    let receiver = Receiver::start().await;
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]), "").await;
    let file = it.cluster.directory.path().join("data/d0.db");
    let bot = json!({"name": "helper", "webhookUrl": format!("http://127.0.0.1:{}/bot", receiver.port)});
    let create = async |key: &str| post(&it, (0, &it.admin), key, "/bots", &bot).await;
    sqlite::query(
        &file,
        "CREATE TRIGGER halfway BEFORE INSERT ON tim_bot_webhook BEGIN SELECT RAISE(ABORT, 'refused'); END",
    );
    assert_eq!(create("key").await.0, 503);
    sqlite::query(&file, "DROP TRIGGER halfway");
    // A request that began in the bot's own millisecond could have created it.
    tokio::time::sleep(std::time::Duration::from_millis(2)).await;
    assert_eq!(create("another key").await.1["code"], "TIM-A106");
    let (status, created, _) = create("key").await;
    assert!(status == 201 && created["webhookSecret"].is_string(), "{created}");
    let own = ("POST", "/accounts/me/conversations");
    let (status, listed) = it
        .call(0, created["token"].as_str().unwrap(), own, json!({}))
        .await;
    assert_eq!(status, 200, "{listed}");
}
