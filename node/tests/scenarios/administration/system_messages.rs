//! System messages from the admin APIs reach online and offline devices once and in order. Also covers
//! messages on behalf of a connection.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::{Administered, FORM, JSON};
use crate::support::person::{DIRECT_HISTORY, befriend, texts};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::structs::{message_kind, operation};
use tim_wire::{Command, ConnectionId, Encoding, TimMessage, WireStruct};

/// How long to wait for a frame that must not arrive.
const SOON: Duration = Duration::from_millis(500);

async fn tell(it: &Administered, node: usize, body: Value) -> Value {
    let (code, told) = it
        .call(node, &it.operate, ("POST", "/system-messages"), body)
        .await;
    assert_eq!(code, 200, "{told}");
    told
}

async fn login(it: &Administered, node: usize, name: &str) -> (Raw, String) {
    let mut client = Raw::connect(it.cluster.port(node)).await;
    let ack = client.login(name, "secret").await;
    (client, ack.n2.unwrap())
}

fn is_from_the_system(message: &TimMessage, to: &str, text: &str) {
    // Some clients read the sender of every offline message, so it is the recipient there.
    let from = message.is_offline.and(Some(to));
    assert_eq!(
        (message.ms_type, message.od_type, message.from_node()),
        (message_kind::SYSTEM, operation::NORMAL, from)
    );
    assert_eq!(
        (message.to_node(), message.data_string.as_deref()),
        (Some(to), Some(text))
    );
}

#[tim_macros::scenario]
async fn system_messages_reach_online_and_offline_accounts() {
    let it = Administered::start(3, "").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let (mut here, _) = login(&it, 1, "alice").await;
    let body = json!({"accounts": [alice, bob, "nobody", alice], "text": "maintenance at ten", "id": 7, "extend": {"k": "v"}});
    let told = tell(&it, 0, body.clone()).await;
    assert_eq!(
        (&told["told"], told["untold"].as_array().unwrap().len()),
        (&json!(2), 1),
        "{told}"
    );
    assert_eq!(
        (&told["untold"][0]["account"], &told["untold"][0]["code"]),
        (&json!("nobody"), &json!("TIM-A105"))
    );
    let (message, sync_id) = here.unconfirmed_message().await;
    is_from_the_system(&message, &alice, "maintenance at ten");
    assert_eq!(
        (message.id, message.extend.unwrap()["k"].as_str()),
        (Some(7), "v")
    );
    here.confirm(sync_id.expect("it is confirmed as any other")).await;

    // A repeated request has no effect.
    tell(&it, 2, body).await;
    for text in ["second", "third"] {
        tell(&it, 1, json!({"accounts": [alice, bob], "text": text})).await;
    }
    for text in ["second", "third"] {
        is_from_the_system(&here.message().await, &alice, text);
    }

    let (mut late, _) = login(&it, 2, "bob").await;
    let waited = late.offline().await;
    let texts: Vec<_> = waited
        .iter()
        .map(|message| message.data_string.as_deref().unwrap())
        .collect();
    assert_eq!(texts, ["maintenance at ten", "second", "third"]);
    is_from_the_system(&waited[0], &bob, "maintenance at ten");
    assert_eq!(waited[0].is_offline, Some(true));
    assert_eq!(late.newest(DIRECT_HISTORY, &alice, 10).await, []);
    // Confirmations become durable shortly after they are sent.
    loop {
        late.close().await;
        (late, _) = login(&it, 0, "bob").await;
        if late.offline().await.is_empty() {
            break;
        }
    }
}

#[tim_macros::scenario]
async fn system_messages_survive_a_node_crash() {
    let mut it = Administered::start(3, "").await;
    let bob = it.register("bob").await;
    for number in 0..5 {
        tell(&it, 0, json!({"accounts": [bob], "text": number.to_string()})).await;
    }
    it.cluster.kill(0);
    let (mut late, _) = login(&it, 1, "bob").await;
    let waited = late.offline().await;
    let texts = texts(waited);
    assert_eq!(texts, ["0", "1", "2", "3", "4"]);
}

#[tim_macros::scenario]
async fn invalid_messages_and_connection_ids_are_refused() {
    let it = Administered::start(1, "").await;
    let alice = it.register("alice").await;
    for (body, wanted) in [
        (
            json!({"accounts": [], "text": "x"}),
            "accounts: 0 accounts; valid: 1 to 1000",
        ),
        (json!({"accounts": [alice]}), "text: text or data is required"),
        (json!({"accounts": [alice], "data": "?"}), "data: not base64"),
        (
            json!({"accounts": [alice], "text": "x", "operation": 2}),
            "message.odType: 2",
        ),
    ] {
        let (code, problem) = it.call(0, &it.operate, ("POST", "/system-messages"), body).await;
        assert_eq!(code, 400, "{problem}");
        let said = format!(
            "{}: {}",
            problem["field"].as_str().unwrap_or_default(),
            problem["detail"].as_str().unwrap()
        );
        assert!(said.contains(wanted.split_once(": ").unwrap().1), "{said}");
    }
    let (code, _) = it
        .call(
            0,
            &it.read,
            ("POST", "/system-messages"),
            json!({"accounts": [alice], "text": "x"}),
        )
        .await;
    assert_eq!(code, 403);
    let frame = json!({"frame": "WhMCEwEA"});
    for (connection, body, wanted) in [
        ("0x12", frame.clone(), 400),
        ("12", json!({"frame": "DQ=="}), 400),
        ("12", frame, 404),
    ] {
        let path = format!("/connections/{connection}/messages");
        let (code, problem) = it.api("POST", &path, body).await;
        assert_eq!(code, wanted, "{problem}");
    }
}

/// Returns a direct message as a JSON client encodes it.
fn json_frame(to: &str, text: &str) -> Vec<u8> {
    let mut message = TimMessage::direct(to, operation::NORMAL);
    message.data_string = Some(text.to_owned());
    let mut frame = vec![Command::Message.number() | 0x80];
    frame.extend_from_slice(&message.encode_payload(Encoding::Json));
    frame
}

#[tim_macros::scenario]
async fn tim_2_0_api_sends_as_the_system_and_as_a_connection() {
    let it = Administered::start(3, "tim_2_0_api = true").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let (mut hers, connection) = login(&it, 2, "alice").await;
    let (mut his, _) = login(&it, 1, "bob").await;
    befriend((&mut hers, &alice), (&mut his, &bob)).await;
    let list = json!({"nodes": {"nodelist": [alice, bob]}, "message": {"msType": 1, "odType": 1, "dataString": "one"}});
    assert_eq!(
        it.post("/timOsMessage", JSON, &list.to_string()).await,
        (200, json!({"ok": true, "timType": 0}))
    );
    let bare = json!({"nodes": [bob], "message": {"msType": 1, "odType": 1, "dataString": "two"}});
    assert_eq!(
        it.post("/timOsMessage", JSON, &bare.to_string()).await.1["ok"],
        json!(true)
    );
    let form = format!("nodes={alice}%2C{bob}&message=%7B%22dataString%22%3A%22three%22%7D");
    assert_eq!(it.post("/timOsMessage", FORM, &form).await.1["ok"], json!(true));
    for text in ["one", "two", "three"] {
        is_from_the_system(&his.message().await, &bob, text);
    }
    for text in ["one", "three"] {
        is_from_the_system(&hers.message().await, &alice, text);
    }
    let unknown = json!({"nodes": [bob, "nobody"], "message": {"dataString": "four"}});
    let (_, refused) = it.post("/timOsMessage", JSON, &unknown.to_string()).await;
    assert_eq!(refused["error"]["code"], json!(4106), "{refused}");
    assert!(
        refused["error"]["info"].as_str().unwrap().contains("1 of 2"),
        "{refused}"
    );
    is_from_the_system(&his.message().await, &bob, "four");
    // Backends send long lists with unknown and empty names.
    let mut names: Vec<String> = (0..1_500).map(|number| format!("nobody{number}")).collect();
    names.extend([String::new(), bob.clone()]);
    let long = json!({"nodes": names, "message": {"dataString": "five"}});
    let (_, refused) = it.post("/timOsMessage", JSON, &long.to_string()).await;
    assert_eq!(refused["error"]["code"], json!(4106), "{refused}");
    is_from_the_system(&his.message().await, &bob, "five");

    // The connection ID works as the text from the login's ack, and as a number.
    let number = connection
        .parse::<ConnectionId>()
        .unwrap()
        .0
        .cast_signed()
        .to_string();
    for id in [connection, number] {
        let frame = json_frame(&bob, "for her");
        let sent = it.post_with("/timMessage", &[("id", &id)], &frame).await;
        assert_eq!(sent, (200, json!({"ok": true, "timType": 0})), "{id}");
        let message = his.message().await;
        assert_eq!(
            (message.from_node(), message.data_string.as_deref()),
            (Some(alice.as_str()), Some("for her"))
        );
        let echo = hers.message().await;
        assert_eq!(echo.data_string.as_deref(), Some("for her"), "her echo");
    }
    let (_, gone) = it
        .post_with("/timMessage", &[("id", "12")], &json_frame(&bob, "x"))
        .await;
    assert_eq!(gone["error"]["code"], json!(4106), "{gone}");
    assert!(his.silent(Command::Message, SOON).await);
}

#[tim_macros::scenario]
async fn tim_message_without_a_connection_id_is_a_system_message() {
    let it = Administered::start(1, "tim_2_0_api = true").await;
    let bob = it.register("bob").await;
    let (mut his, _) = login(&it, 0, "bob").await;
    let listed =
        json!({"nodes": {"nodelist": [bob]}, "message": {"msType": 1, "odType": 1, "dataString": "one"}});
    let form = format!("nodes={bob}&message=%7B%22dataString%22%3A%22two%22%7D");
    for (kind, body, text) in [(JSON, listed.to_string(), "one"), (FORM, form, "two")] {
        let sent = it.post("/timMessage", kind, &body).await;
        assert_eq!(sent, (200, json!({"ok": true, "timType": 0})), "{text}");
        is_from_the_system(&his.message().await, &bob, text);
    }
    // A raw frame needs a connection ID.
    let (_, refused) = it.post_with("/timMessage", &[], &json_frame(&bob, "x")).await;
    assert_eq!(refused["error"]["code"], json!(4104), "{refused}");
}
