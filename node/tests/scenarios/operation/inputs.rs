//! A wrong value in a reloaded file stops nothing, and is listed under its setting until it is corrected.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::{TestCluster, authority, eventually, replace_file};
use aws_lc_rs::hmac;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use tim_wire::{Command, TimMessage};

const SECRET: &str = "only the two of us know";

/// The bodies of the accepted webhook requests.
type Events = Arc<Mutex<String>>;

/// A send hook and webhook endpoint that verifies signatures.
async fn respond(State(events): State<Events>, headers: HeaderMap, body: Bytes) -> (StatusCode, String) {
    let signed = [headers["tim-timestamp"].as_bytes(), b".", &body].concat();
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), &signed);
    let digits: String = tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    if headers["tim-signature"] != format!("v1={digits}") {
        return (StatusCode::UNAUTHORIZED, String::new());
    }
    let request: Value = serde_json::from_slice(&body).unwrap();
    events.lock().unwrap().push_str(&request["events"].to_string());
    let count = request["messages"].as_array().map_or(0, Vec::len);
    (
        StatusCode::OK,
        json!({"results": vec![json!({"action": "allow"}); count]}).to_string(),
    )
}

async fn start(events: &Events) -> TestCluster {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let router = axum::Router::new()
        .fallback(respond)
        .with_state(Arc::clone(events));
    tokio::spawn(async move { axum::serve(listener, router).await });
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let [hook, webhook, turn] = ["hook", "webhook", "turn"].map(|name| {
        let file = cluster.directory.path().join(name);
        replace_file(&file, SECRET);
        file
    });
    cluster.extra = format!(
        "[send_hook]\nurl = {url:?}\nsecret_file = {hook:?}\ntimeout_millis = 5000\non_failure = \"refuse\"\n\
         [webhooks]\nurl = {url:?}\nsecret_file = {webhook:?}\ninclude_content = true\n\
         [calls]\nturn_urls = [\"turn:127.0.0.1\"]\nturn_secret_file = {turn:?}\n"
    );
    cluster.run_all().await;
    cluster
}

#[tim_macros::scenario]
async fn wrong_value_is_listed_while_the_previous_one_serves() {
    let events = Events::default();
    let cluster = start(&events).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    let (other_key, other_authority) = (authority::base64_key(8), authority::Authority::new().pem());
    for (setting, file, wrong, code) in [
        ("send_hook.secret_file", "hook", "hunter2", "TIM-C120"),
        ("webhooks.secret_file", "webhook", "hunter2", "TIM-C120"),
        ("calls.turn_secret_file", "turn", "", "TIM-C120"),
        ("trust.keyring_file", "chat-0/keyring.toml", "", "TIM-N114"),
        (
            "trust.storage_key_file",
            "storage.key",
            other_key.as_str(),
            "TIM-S123",
        ),
        (
            "trust.tls_directory",
            "tls/ca.crt",
            other_authority.as_str(),
            "TIM-N109",
        ),
        ("configuration", "chat-0/node.toml", "[", "TIM-C103"),
    ] {
        let file = cluster.directory.path().join(file);
        let right = std::fs::read_to_string(&file).unwrap();
        replace_file(&file, wrong);
        let mut chat = async |text: &str| {
            let message = TimMessage {
                data_string: Some(text.to_owned()),
                ..TimMessage::direct(&bob, 1)
            };
            alice.send_struct(Command::Message, &message).await;
            assert_eq!(alice.message().await.data_string.as_deref(), Some(text));
        };
        eventually(setting, async || {
            chat("trial").await;
            cluster.status(0).await["inputs"] != json!([])
        })
        .await;
        chat(setting).await;
        eventually("the webhook", async || events.lock().unwrap().contains(setting)).await;

        let status = cluster.status(0).await;
        let cause = &status["inputs"][0]["cause"];
        assert_eq!(
            status["inputs"],
            json!([{"setting": setting, "code": code, "cause": cause, "previousInUse": true}])
        );
        assert!(
            status["ready"] == true && status["causes"][0]["code"] == code,
            "{status}"
        );
        let labels = format!("tim_input_setting=\"{setting}\",tim_input_state=\"refused\"");
        cluster.until_text(0, "/metrics", &labels).await;

        replace_file(&file, &right);
        eventually("no refusal", async || {
            cluster.status(0).await["inputs"] == json!([])
        })
        .await;
        cluster
            .until(0, "/metrics", "no series", |_, body| !body.contains(&labels))
            .await;
    }
    assert!(!cluster.log(0).contains("hunter2"));
}
