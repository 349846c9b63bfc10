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

async fn post(
    it: &Administered,
    (node, token): (usize, &str),
    key: &str,
    path: &str,
    body: &Value,
) -> (u16, Value) {
    let bearer = format!("Bearer {token}");
    let headers = [("Authorization", bearer.as_str()), ("Idempotency-Key", key)];
    let port = it.cluster.nodes[node].admin_port;
    let what = ("POST", &*format!("/api/v1{path}"));
    let body = body.as_str().map_or_else(|| body.to_string(), str::to_owned);
    let (status, body) = http::request_with(port, what, &headers, body.as_bytes())
        .await
        .unwrap();
    (status, serde_json::from_slice(&body).unwrap())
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

#[tim_macros::scenario]
async fn every_post_creates_once_per_key() {
    let cluster = TestCluster::prepare(2, &["d0", "d1"]).with_attachments("");
    let it = Administered::start_on(cluster, "").await;
    let alice = json!({"name": "alice", "password": "secret"});
    it.must("POST", "/accounts", alice).await;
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
        let at =
            async |node: usize, key: &str| Box::pin(post(&it, (node, &it.admin), key, &path, &body)).await;
        let (one, other) = join(at(0, name), at(1, name)).await;
        assert!(one.0 < 300 && other.0 < 300, "{name}: {one:?} {other:?}");
        assert_eq!(one.1, other.1, "{name}");
        assert_eq!(at(1, name).await.1, one.1, "{name}");
        // The password proves that an account is the same, and a system message has no identity.
        if !["registerAccount", "sendSystemMessage"].contains(&name) {
            assert_ne!(at(0, &format!("other {name}")).await.1, one.1, "{name}");
        }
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
        "TIM-A134"
    );
    assert_eq!(create(&it.read, &room).await.0, 403);
    let of_other_token = create(&it.operate, &room).await;
    assert!(
        of_other_token.0 == 201 && of_other_token != first,
        "{of_other_token:?}"
    );
    assert_eq!(create(&it.admin, &room).await, first);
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
    let (status, created) = create("key").await;
    assert!(status == 201 && created["webhookSecret"].is_string(), "{created}");
    let own = ("POST", "/accounts/me/conversations");
    let (status, listed) = it
        .call(0, created["token"].as_str().unwrap(), own, json!({}))
        .await;
    assert_eq!(status, 200, "{listed}");
}
