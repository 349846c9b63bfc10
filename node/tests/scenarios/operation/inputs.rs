//! A wrong value in a reloaded file stops nothing, and is listed under its setting until it is corrected.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::repartition::await_control_group;
use crate::support::{TestCluster, authority, eventually, replace_file};
use aws_lc_rs::hmac;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::{Arc, Mutex};
use tim_config::{
    Role,
    secrets::{Grant, copy_name},
};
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
    let other_key = authority::base64_key(8);
    let other_authority = authority::Authority::new().pem();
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

/// Does what the operator does with a file that has worked.
pub(super) fn keep_copy(cluster: &TestCluster, file: &Path) {
    let copies = cluster.nodes[0].directory.join("copies");
    std::fs::create_dir_all(&copies).unwrap();
    std::fs::copy(file, copies.join(copy_name(file))).unwrap();
}

#[tim_macros::scenario]
async fn node_starts_on_the_copies_and_leaves_each_once_its_file_works() {
    let events = Events::default();
    let mut cluster = start(&events).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let root = cluster.directory.path().to_owned();
    let vapid = root.join("vapid");
    authority::Authority::new().write_server(&root, "localhost", false);
    std::fs::copy(root.join("tls.key"), &vapid).unwrap();
    cluster.extra += &format!("[push.web]\nkey_file = {vapid:?}\nsubject = 'mailto:a@example.org'\n");
    cluster.server_api = format!(
        "enabled = true\ntls = true\ncertificate_file = {:?}\nkey_file = {:?}",
        root.join("tls.crt"),
        root.join("tls.key")
    );
    keep_copy(&cluster, &root.join("tls.crt"));
    let [bucket, identity] = ["bucket", "identity"].map(|name| root.join(name));
    replace_file(&bucket, "key");
    replace_file(&identity, &authority::base64_key(3));
    cluster.extra += &format!(
        "[backup.s3]\nbucket = 'backups'\nendpoint = 'http://127.0.0.1:{}'\n\
         access_key_id_file = {bucket:?}\nsecret_access_key_file = {bucket:?}\n",
        cluster.nodes[0].admin_port
    );
    // Only the stored map tells the restarted node that an empty database is the wrong one.
    await_control_group(&cluster).await;
    cluster.terminate(0).await;
    cluster.federation = format!("[federation]\nnetwork = 'test'\nkey_file = {identity:?}\n");
    let other_key = authority::base64_key(8);
    let empty_database = format!("sqlite:{}", root.join("empty.db").display());
    let mut wrong = Vec::new();
    for (setting, file, value) in [
        ("storage.databases.d0", "dsn/d0", empty_database.as_str()),
        ("trust.storage_key_file", "storage.key", other_key.as_str()),
        ("listeners.server_api.certificate_file", "tls.key", ""),
        ("send_hook.secret_file", "hook", "hunter2"),
        ("webhooks.secret_file", "webhook", "hunter2"),
        ("calls.turn_secret_file", "turn", ""),
        ("push.web.key_file", "vapid", ""),
        ("backup.s3", "bucket", ""),
        ("federation", "identity", other_key.as_str()),
    ] {
        let file = root.join(file);
        keep_copy(&cluster, &file);
        wrong.push((setting, file.clone(), std::fs::read_to_string(&file).unwrap()));
        replace_file(&file, value);
    }
    cluster.run(0).await;
    let mut alice = cluster.login(0, "alice").await;
    loop {
        eventually("exactly the wrong settings are reported", async || {
            alice.send_text(&bob, "trial").await;
            let metrics = cluster.metrics(0).await;
            metrics.matches("tim_input_setting=").count() == wrong.len()
                && wrong
                    .iter()
                    .all(|(setting, ..)| metrics.contains(&format!("{setting}\",tim_input_state=\"refused")))
        })
        .await;
        let Some((_, file, right)) = wrong.pop() else {
            break;
        };
        replace_file(&file, &right);
    }
}

#[tim_macros::scenario]
async fn revoked_admin_tokens_are_refused_whatever_the_configuration_and_the_copies_hold() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    let [inline, in_file] = ["alice", "bob"].map(|name| tim_node_admin::new_token(name, Role::Read));
    let file = cluster.directory.path().join("tokens.toml");
    replace_file(&file, &in_file.lines);
    keep_copy(&cluster, &file);
    cluster.extra = format!(
        "[admin]\ntokens_file = {file:?}\n{}",
        inline.lines.replace("[[tokens", "[[admin.tokens")
    );
    cluster.run_all().await;
    let hash = tim_config::Administrators::parse(&inline.lines, "")
        .unwrap()
        .tokens
        .remove(0)
        .sha256;
    let revoked = cluster.nodes[0].directory.join("revoked");
    for (file, text, expected) in [
        (&revoked, Grant::AdminToken(&hash).to_string(), [401, 200]),
        (&revoked, Grant::TokensFile.to_string(), [200, 401]),
        (&revoked, String::new(), [200, 200]),
        (&file, "[".to_owned(), [200, 401]),
    ] {
        replace_file(file, &text);
        cluster.advance(std::time::Duration::from_secs(1)).await;
        for (token, expected) in [&inline.token, &in_file.token].into_iter().zip(expected) {
            eventually(&text, async || {
                cluster
                    .admin_call(0, token, ("GET", "/sessions"), Value::Null)
                    .await
                    .0
                    == expected
            })
            .await;
        }
    }
}
