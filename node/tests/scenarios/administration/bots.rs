//! Sending by REST, and the scope of a bot's credential.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::{TestCluster, http};
use serde_json::{Value, json};
use tim_wire::Command;
use tim_wire::extension::message::{ATTACHMENT, ATTACHMENT_NAME, MENTIONS, REPLY_TO};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Issues a credential for one of an account's bots.
async fn issue(it: &Administered, account: &str, device: &str) -> String {
    let path = format!("/accounts/{account}/bot-credentials");
    let (status, issued) = it.api("POST", &path, json!({"device": device})).await;
    assert_eq!(status, 201, "{issued}");
    issued["token"].as_str().unwrap().to_owned()
}

async fn send(it: &Administered, node: usize, (token, from): (&str, &str), body: Value) -> (u16, Value) {
    let path = format!("/accounts/{from}/messages");
    it.call(node, token, ("POST", &path), body).await
}

#[tim_macros::scenario]
async fn first_request_with_an_id_wins() {
    let it = Administered::start_on(TestCluster::prepare(2, &["d0"]).with_attachments(""), "").await;
    let (bot, bob) = it.cluster.friends("bot", "bob").await;
    let token = issue(&it, &bot, "helper").await;
    let as_bot = (&token[..], &bot[..]);
    let mut session = it.cluster.login(1, "bob").await;
    session.offline().await;
    let path = format!("/accounts/{bot}/attachments");
    let file = json!({"peer": bob, "name": "a.txt", "size": 2});
    let (status, upload) = it.call(0, &token, ("POST", &path), file).await;
    assert_eq!(status, 201, "{upload}");
    let put = http::request(it.cluster.port(0), "PUT", upload["path"].as_str().unwrap(), b"hi");
    assert!(put.await.unwrap().0 < 300);

    let body = json!({"id": 7, "peer": bob, "text": "one", "replyTo": 1, "mentions": [bob], "attachment": upload["id"]});
    let (status, sent) = send(&it, 0, as_bot, body.clone()).await;
    assert_eq!(status, 201, "{sent}");
    let message = session.message().await;
    let number = &sent["message"]["number"];
    assert_eq!(
        json!([message.id, message.mid, message.data_string]),
        json!([7, number, "one"])
    );
    let extend =
        [REPLY_TO, MENTIONS, ATTACHMENT, ATTACHMENT_NAME].map(|key| &message.extend.as_ref().unwrap()[key]);
    assert_eq!(json!(extend), json!(["1", bob, upload["id"], "a.txt"]));
    let history = format!("/accounts/{bot}/history/{bob}");
    assert_eq!(
        it.api("GET", &history, Value::Null).await.1["messages"],
        json!([sent["message"]])
    );

    let text = |id: i64, text: &str| json!({"id": id, "peer": bob, "text": text});
    assert_eq!(send(&it, 1, as_bot, body).await, (200, sent.clone()));
    assert_eq!(
        send(&it, 1, (&it.admin, &bot), text(7, "two")).await,
        (200, sent.clone())
    );
    let (one, other) = tokio::join!(
        send(&it, 0, as_bot, text(8, "a")),
        send(&it, 1, as_bot, text(8, "b"))
    );
    assert_eq!((one.0 + other.0, &one.1), (200 + 201, &other.1));
    let delete = format!("{history}/{number}");
    assert_eq!(it.api("DELETE", &delete, Value::Null).await.0, 204);
    let (status, erased) = send(&it, 0, as_bot, text(7, "one")).await;
    let shown = json!([
        status,
        erased["deleted"],
        erased["message"]["number"],
        erased["message"]["text"]
    ]);
    assert_eq!(shown, json!([200, true, number, null]));
    assert_eq!(
        it.api("GET", &history, Value::Null).await.1["messages"],
        json!([one.1["message"]])
    );

    let path = format!("/accounts/{bot}/conversations/{bob}");
    let cleared = json!({"clearedNumber": one.1["message"]["number"]});
    assert_eq!(it.api("PATCH", &path, cleared).await.0, 204);
    let (status, unreadable) = send(&it, 0, as_bot, text(8, "a")).await;
    assert_eq!((status, &unreadable["message"]["text"]), (200, &Value::Null));
}

#[tim_macros::scenario]
async fn posted_and_streamed_messages_take_each_others_numbers() {
    let it = Administered::start(1, "").await;
    let bob = it.register("bob").await;
    let (_, first) = send(
        &it,
        0,
        (&it.admin, &bob),
        json!({"id": 1, "peer": bob, "text": "one"}),
    )
    .await;
    let first = &first["message"]["number"];
    let path = format!("/accounts/{bob}/streamed-messages?peer={bob}&replyTo={first}&mentions={bob}");
    let (status, streamed) = it.cluster.admin_send(0, &it.admin, ("POST", &path), b"two").await;
    assert_eq!(status, 200, "{streamed}");
    let second = streamed["message"]["number"].as_i64().unwrap().to_string();
    assert_eq!(streamed["number"], second);
    let reply = json!({"id": "9007199254740993", "peer": bob, "text": "three", "replyTo": second});
    assert_eq!(send(&it, 0, (&it.admin, &bob), reply).await.0, 201);
    let repeat = json!({"id": 9_007_199_254_740_993_i64, "peer": bob, "text": "four"});
    assert_eq!(send(&it, 0, (&it.admin, &bob), repeat).await.0, 200);

    let path = format!("/accounts/{bob}/history/{bob}");
    let (_, history) = it.api("GET", &path, Value::Null).await;
    let [three, two] = [0_usize, 1].map(|index| &history["messages"][index]["extend"]);
    assert_eq!(
        json!([three[REPLY_TO], two[REPLY_TO], two[MENTIONS]]),
        json!([second, first.to_string(), bob])
    );
}

#[tim_macros::scenario]
async fn invalid_request_names_its_field() {
    let it = Administered::start(1, "").await;
    let bob = it.register("bob").await;
    for (field, body) in [
        ("id", json!({"id": 0, "peer": bob, "text": "text"})),
        ("text", json!({"id": 9, "peer": bob})),
        ("peer", json!({"id": 9, "text": "text"})),
        (
            "replyTo",
            json!({"id": 9, "peer": bob, "text": "text", "replyTo": 0}),
        ),
        (
            "mentions",
            json!({"id": 9, "peer": bob, "text": "text", "mentions": ["a,b"]}),
        ),
        (
            "operation",
            json!({"id": 9, "peer": bob, "text": "text", "operation": 2}),
        ),
    ] {
        let (status, problem) = send(&it, 0, (&it.admin, &bob), body).await;
        assert_eq!((status, &problem["field"]), (400, &json!(field)), "{problem}");
    }
}

/// Covers every operation in the OpenAPI document, so a new route cannot admit bots unnoticed.
#[tim_macros::scenario]
async fn credential_opens_only_the_listed_routes_of_its_account() {
    let it = Administered::start(
        1,
        "failed_authentications_per_address_per_minute = 0\ntim_2_0_api = true",
    )
    .await;
    let bot = it.register("bot").await;
    let other = it.register("other").await;
    let token = issue(&it, &bot, "helper").await;
    let (_, document) = it.call(0, "", ("GET", "/openapi.json"), Value::Null).await;
    let mut open = Vec::new();
    for (template, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let is_listed = operation["security"]
                .as_array()
                .unwrap()
                .contains(&json!({"token": ["bot"]}));
            for account in [&bot, &other] {
                let path = template.replace("{account}", account).replace(['{', '}'], "");
                let request = (&method.to_uppercase()[..], path.trim_start_matches("/api/v1"));
                let (status, problem) = it.call(0, &token, request, json!({})).await;
                let expected = if is_listed && *account == bot { 400 } else { 403 };
                assert_eq!(status, expected, "{method} {path}: {problem}");
            }
            open.extend(operation["operationId"].as_str().filter(|_| is_listed));
        }
    }
    open.sort_unstable();
    let documented =
        "beginUpload editMessage editRoomMessage reactToMessage reactToRoomMessage sendMessage streamMessage";
    assert_eq!(open.join(" "), documented);

    // tim 2.0, Thrift and the admin WebSocket share one check of a name and a password or token.
    for (name, password, expected) in [
        ("admin", &it.admin, 200),
        ("admin", &token, 401),
        ("(bot)", &token, 401),
    ] {
        let headers = [("username", name), ("password", password)];
        let asked = http::request_with(
            it.cluster.nodes[0].admin_port,
            ("POST", "/timOnline"),
            &headers,
            b"",
        );
        assert_eq!(asked.await.unwrap().0, expected, "{name}");
    }
}

#[tim_macros::scenario]
async fn bot_is_an_ordinary_user_until_its_credential_ends() {
    let it = Administered::start(2, "").await;
    let bot = it.register("bot").await;
    let stranger = it.register("stranger").await;
    let to = |peer: &str| json!({"id": 1, "peer": peer, "text": "hello"});
    let token = issue(&it, &bot, "helper").await;
    assert_eq!(send(&it, 1, (&token, &bot), to(&stranger)).await.0, 409);
    assert_eq!(send(&it, 1, (&it.operate, &bot), to(&stranger)).await.0, 403);
    assert_eq!(send(&it, 1, (&it.admin, &bot), to(&stranger)).await.0, 201);
    for (method, path, body) in [
        ("POST", "/bot-credentials", json!({"device": "helper"})),
        ("DELETE", "/devices/helper", Value::Null),
        ("PUT", "/block", json!({"seconds": 60})),
        ("DELETE", "", Value::Null),
    ] {
        let token = issue(&it, &bot, "helper").await;
        assert!(send(&it, 1, (&token, &bot), to(&bot)).await.0 < 300, "{path}");
        let url = format!("/accounts/{bot}{path}");
        assert!(it.api(method, &url, body).await.0 < 300, "{path}");
        assert_eq!(send(&it, 1, (&token, &bot), to(&bot)).await.0, 401, "{path}");
        if path == "/block" {
            let issued_later = issue(&it, &bot, "later").await;
            assert_eq!(send(&it, 1, (&issued_later, &bot), to(&bot)).await.0, 401);
            assert!(it.api("DELETE", &url, Value::Null).await.0 < 300);
            assert_eq!(send(&it, 1, (&token, &bot), to(&bot)).await.0, 401);
        }
    }
}

#[tim_macros::scenario]
async fn bot_shares_its_accounts_rate_limit() {
    let limits = "[limits]\nsession_requests_per_second = 2\naccount_requests_per_second = 3";
    let it = Administered::start(1, limits).await;
    let bot = it.register("bot").await;
    let tokens = [issue(&it, &bot, "one").await, issue(&it, &bot, "two").await];
    let mut session = it.cluster.login(0, "bot").await;
    let mut limits = Vec::new();
    for token in &tokens {
        for attempt in 0.. {
            assert!(attempt < 100, "no rate limit");
            let (status, problem) = send(&it, 0, (token, &bot), json!({})).await;
            if status == 429 {
                limits.push(problem["detail"].to_string());
                break;
            }
        }
    }
    assert!(
        limits[0].contains("session_requests") && limits[1].contains("account_requests"),
        "{limits:?}"
    );
    for _ in 0..2 {
        session.say(&bot, "note").await;
    }
    let error = session.ack(Command::Message).await.error.unwrap();
    assert!(error.info.unwrap().contains("account_requests"));
}

#[tim_macros::scenario]
async fn slow_bots_leave_room_for_administrators() {
    let it = Administered::start(1, "requests_max = 2").await;
    let bot = it.register("bot").await;
    let token = issue(&it, &bot, "helper").await;
    let address = ("127.0.0.1", it.cluster.nodes[0].admin_port);
    let mut slow = TcpStream::connect(address).await.unwrap();
    let head = format!(
        "POST /api/v1/accounts/{bot}/messages HTTP/1.1\r\nHost: node\r\nAuthorization: Bearer {token}\r\n\
         Expect: 100-continue\r\nContent-Length: 2\r\n\r\n"
    );
    slow.write_all(head.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    slow.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 100");
    let note = json!({"id": 1, "peer": bot, "text": "note"});
    assert_eq!(send(&it, 0, (&token, &bot), note.clone()).await.0, 503);
    assert_eq!(send(&it, 0, (&it.admin, &bot), note).await.0, 201);
}
