//! The send hook: what it sees, its verdicts, its failures, order and retries.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::people::to_room;
use crate::support::person::direct;
use crate::support::raw::Raw;
use crate::support::{TestCluster, free_port, operator};
use aws_lc_rs::hmac;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tim_proto::control::v1::StatusRequest;
use tim_wire::extension::message::{EDIT, KEY_EPOCH, REACTION, REPLY_TO};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Encoding, TimMessage, TimReq};

const NO_LINKS: &str = "4105 TIM-P129 refused by moderation: no links";
const SECRET: &str = "only the two of us know";

/// An endpoint that takes its verdict from the first word of each text, or from `forced`.
#[derive(Default)]
struct Hook {
    forced: Option<&'static str>,
    seen: Vec<Value>,
    largest_batch: usize,
    open: usize,
    most_open: usize,
}

type Shared = Arc<Mutex<Hook>>;

async fn respond(State(hook): State<Shared>, headers: HeaderMap, body: Bytes) -> (StatusCode, String) {
    let signed = [headers["tim-timestamp"].as_bytes(), b".", &body].concat();
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), &signed);
    let digits: String = tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(headers["tim-signature"], format!("v1={digits}"));
    let request: Value = serde_json::from_slice(&body).unwrap();
    let messages = request["messages"].as_array().unwrap();
    let forced = {
        let mut hook = hook.lock().unwrap();
        hook.seen.extend(messages.iter().cloned());
        hook.open += 1;
        hook.most_open = hook.most_open.max(hook.open);
        hook.largest_batch = hook.largest_batch.max(messages.len());
        hook.forced
    };
    let mut status = StatusCode::OK;
    let mut results = Vec::new();
    for message in messages {
        let text = forced.or(message["content"]["dataString"].as_str()).unwrap();
        let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
        match word {
            "wait" => tokio::time::sleep(Duration::from_millis(rest.parse().unwrap())).await,
            "fail" => status = StatusCode::INTERNAL_SERVER_ERROR,
            _ => {}
        }
        results.push(match word {
            "refuse" => json!({"action": "refuse", "reason": rest}),
            "replace" => {
                json!({"action": "replace", "content": {"dataString": rest, "extend": {REPLY_TO: "9"}}})
            }
            "invalid" => json!({"action": "maybe"}),
            "huge" => json!({"action": "allow", "padding": " ".repeat(2 << 20)}),
            _ => json!({"action": "allow"}),
        });
    }
    hook.lock().unwrap().open -= 1;
    (status, json!({"results": results}).to_string())
}

/// Two friends on a node with a hook.
struct Stage {
    it: Administered,
    hook: Shared,
    alice: Raw,
    bob: Raw,
    ids: (String, String),
}

impl Stage {
    async fn start(more: &str) -> Self {
        let hook = Shared::default();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0");
        let listener = listener.await.unwrap();
        let url = format!("http://{}/?key=sesame", listener.local_addr().unwrap());
        let router = axum::Router::new()
            .fallback(respond)
            .with_state(Arc::clone(&hook));
        tokio::spawn(async move { axum::serve(listener, router).await });
        let cluster = TestCluster::prepare(1, &["d0"]);
        let secret = cluster.directory.path().join("hook.secret");
        std::fs::write(&secret, format!("{SECRET}\n")).unwrap();
        let config =
            format!("[send_hook]\nurl = {url:?}\nsecret_file = {secret:?}\ntimeout_millis = 5000\n{more}");
        let it = Administered::start_on(cluster, &config).await;
        let ids = it.cluster.friends("alice", "bob").await;
        let port = it.cluster.port(0);
        let alice = Raw::online(port, "alice", None, Encoding::Thrift).await;
        let bob = Raw::online(port, "bob", None, Encoding::Json).await;
        Self {
            it,
            hook,
            alice,
            bob,
            ids,
        }
    }

    async fn send(&mut self, od_type: i8, mid: Option<i64>, text: &str) {
        let message = TimMessage {
            mid,
            data_string: Some(text.to_owned()),
            ..TimMessage::direct(&self.ids.1, od_type)
        };
        self.alice.send_struct(Command::Message, &message).await;
    }

    /// Requires that both friends receive this text next, and returns its `mid`.
    async fn delivered(&mut self, text: &str) -> Option<i64> {
        let echo = self.alice.message().await;
        let message = self.bob.message().await;
        assert_eq!(echo.data_string.as_deref(), Some(text));
        assert_eq!((message.data_string, message.mid), (echo.data_string, echo.mid));
        message.mid
    }

    async fn refused(&mut self, command: Command, expected: &str) {
        let error = self.alice.ack(command).await.error.unwrap();
        let error = format!("{} {}", error.code.unwrap(), error.info.unwrap());
        assert!(error.starts_with(expected), "{error}");
    }

    /// Returns the kinds of all that the hook has seen, beginning with the two friend requests.
    fn kinds(&self) -> String {
        let seen = &self.hook.lock().unwrap().seen;
        let kinds: Vec<&str> = seen.iter().map(|item| item["kind"].as_str().unwrap()).collect();
        kinds.join(" ")
    }

    fn seen(&self, index: usize) -> Value {
        let item = &self.hook.lock().unwrap().seen[index];
        json!(["from", "to", "room", "mid", "id", "byAdministrator"].map(|key| &item[key]))
    }

    async fn post(&self, id: i64, text: &str) -> (u16, Value) {
        let path = format!("/accounts/{}/messages", self.ids.0);
        let body = json!({"id": id, "peer": self.ids.1, "text": text});
        self.it.api("POST", &path, body).await
    }
}

#[tim_macros::scenario]
async fn verdicts_apply_to_messages_edits_and_reactions() {
    let mut stage = Stage::start("").await;
    let mut reply = direct(&stage.ids.1, operation::NORMAL, None, "replace ***");
    reply.extend = Some([(REPLY_TO.into(), "1".into()), ("own".into(), "rude".into())].into());
    stage.alice.send_struct(Command::Message, &reply).await;
    let echo = stage.alice.message().await;
    let message = stage.bob.message().await;
    assert_eq!(
        (echo.data_string.as_deref(), message.data_string.as_deref()),
        (Some("***"), Some("***"))
    );
    assert_eq!(message.extend, Some([(REPLY_TO.into(), "1".into())].into()));
    let mid = message.mid;
    stage.send(EDIT, mid, "replace edited").await;
    assert_eq!(stage.delivered("edited").await, mid);
    for (od_type, mid) in [
        (operation::NORMAL, None),
        (31, None),
        (EDIT, mid),
        (REACTION, mid),
    ] {
        stage.send(od_type, mid, "refuse no links").await;
        stage.refused(Command::Message, NO_LINKS).await;
    }
    // Content that cannot be replaced is refused, instead of passing unchanged.
    stage.send(REACTION, mid, "replace +").await;
    stage.refused(Command::Message, "4105 TIM-P129").await;
    reply.extend = Some([(KEY_EPOCH.into(), "1".into())].into());
    stage.alice.send_struct(Command::Message, &reply).await;
    stage.refused(Command::Message, "4105 TIM-P129").await;
    let kinds = "notice notice message edit message message edit reaction reaction message";
    assert_eq!(stage.kinds(), kinds);
    assert_eq!(
        stage.seen(3),
        json!([stage.ids.0, stage.ids.1, null, mid, null, false])
    );
}

#[tim_macros::scenario]
async fn verdicts_apply_to_notices_rooms_and_the_admin_api() {
    let mut stage = Stage::start("").await;
    let request = |rtype, node: &str| TimReq {
        rtype: Some(rtype),
        node: Some(node.to_owned()),
        req_int: Some(2),
        req_str: Some("refuse no links".to_owned()),
        ..TimReq::default()
    };
    let carol = stage.it.register("carol").await;
    let new_room = request(business::NEW_ROOM, "topic");
    stage
        .alice
        .send_struct(Command::Business, &request(business::ADD_ROSTER, &carol))
        .await;
    stage.refused(Command::Business, NO_LINKS).await;
    let room = stage.alice.ack_of(Command::Business, &new_room).await.n.unwrap();
    stage
        .alice
        .send_struct(
            Command::Message,
            &to_room(&room, operation::NORMAL, "refuse no links"),
        )
        .await;
    stage.refused(Command::Message, NO_LINKS).await;
    let error = stage
        .bob
        .ack_of(Command::Business, &request(business::ADD_ROOM, &room))
        .await
        .error
        .unwrap();
    assert!(error.info.unwrap().starts_with("TIM-P129"));

    let (status, problem) = stage.post(1, "refuse no links").await;
    assert_eq!((status, &problem["code"]), (409, &json!("TIM-P129")));
    let (status, sent) = stage.post(1, "replace by REST").await;
    assert_eq!((status, &sent["message"]["text"]), (201, &json!("by REST")));
    assert_eq!(stage.post(1, "refuse no links").await, (200, sent));
    assert_eq!(stage.bob.text().await, "by REST");

    assert_eq!(
        stage.kinds(),
        "notice notice notice notice message notice message message"
    );
    let (alice, bob) = &stage.ids;
    for topic_or_message in [3, 4] {
        assert_eq!(
            stage.seen(topic_or_message),
            json!([alice, null, room, null, null, false])
        );
    }
    assert_eq!(stage.seen(7), json!([alice, bob, null, null, "1", true]));
}

#[tim_macros::scenario]
async fn overlapping_calls_keep_the_order_and_outlast_the_connection() {
    let mut stage = Stage::start("batch_max = 1\nrequests_max = 4").await;
    stage.send(operation::NORMAL, None, "first").await;
    let first = stage.delivered("first").await.unwrap();
    let texts: Vec<String> = (1..=8).rev().map(|step| format!("wait {}", 100 * step)).collect();
    for text in &texts {
        stage.send(operation::NORMAL, None, text).await;
        stage.send(operation::NORMAL, None, "refuse").await;
    }
    // The hook does not see a revocation, which must not overtake its target.
    stage.send(operation::NORMAL, None, "wait 1000").await;
    stage.send(operation::REVOKE, Some(first + 9), "").await;
    for (mid, text) in (first + 1..).zip(&texts) {
        assert_eq!(stage.delivered(text).await, Some(mid));
    }
    assert!(stage.alice.ack(Command::RevokeMessage).await.ok);
    while stage.bob.message().await.od_type != operation::REVOKE {}
    assert_eq!(stage.hook.lock().unwrap().most_open, 4);

    stage.send(operation::NORMAL, None, "wait 500").await;
    stage.alice.close_with(1000).await;
    assert_eq!(stage.bob.text().await, "wait 500");
}

#[tim_macros::scenario]
async fn retry_of_a_stored_message_is_echoed_whatever_the_hook_does() {
    let mut stage = Stage::start("").await;
    stage
        .alice
        .say_with_id(&stage.ids.1, "replace stored", Some(7))
        .await;
    let mid = stage.delivered("stored").await;
    for forced in ["replace differently", "refuse", "fail", "allow"] {
        stage.hook.lock().unwrap().forced = Some(forced);
        stage
            .alice
            .say_with_id(&stage.ids.1, "replace stored", Some(7))
            .await;
        let echo = stage.alice.message().await;
        assert_eq!((echo.id, echo.mid), (Some(7), mid), "{forced}");
        assert!(
            forced == "allow" || echo.data_string.unwrap() == "stored",
            "{forced}"
        );
    }
    // The same ID with other content is another message.
    stage.hook.lock().unwrap().forced = None;
    stage.alice.say_with_id(&stage.ids.1, "refuse", Some(7)).await;
    stage.refused(Command::Message, "4105 TIM-P129").await;
    stage.send(operation::NORMAL, None, "next").await;
    assert_eq!(stage.delivered("next").await, mid.map(|mid| mid + 1));
}

#[tim_macros::scenario]
async fn failures_have_the_configured_result() {
    let failures = ["wait 6000", "fail", "invalid", "huge"];
    let mut stage = Stage::start("").await;
    for text in failures {
        stage.send(operation::NORMAL, None, text).await;
        stage.refused(Command::Message, "5104 TIM-P130").await;
    }
    let (status, problem) = stage.post(1, "fail").await;
    assert_eq!((status, &problem["code"]), (503, &json!("TIM-P130")));
    let reports = |_, body: &str| body.contains("returned 500") && !body.contains("sesame");
    stage.it.cluster.until(0, "/status", "the failure", reports).await;
    stage.send(operation::NORMAL, None, "recovered").await;
    stage.delivered("recovered").await;
    let resolved = |_, body: &str| !body.contains("TIM-P130");
    stage
        .it
        .cluster
        .until(0, "/status", "the recovery", resolved)
        .await;
    drop(stage);

    let mut stage = Stage::start("on_failure = \"allow\"\nrequests_max = 1\nbatch_max = 5").await;
    for text in failures {
        stage.send(operation::NORMAL, None, text).await;
        stage.delivered(text).await;
    }
    // Messages that queue up behind a slow request share the next ones.
    let texts = || std::iter::once("wait 500".to_owned()).chain((0..20).map(|number| number.to_string()));
    for text in texts() {
        stage.send(operation::NORMAL, None, &text).await;
    }
    for text in texts() {
        stage.delivered(&text).await;
    }
    assert_eq!(stage.hook.lock().unwrap().largest_batch, 5);
}

#[tim_macros::scenario]
async fn hook_on_a_closed_port_raises_the_counters_of_a_canary() {
    let cluster = TestCluster::prepare(1, &["d0"]);
    let secret = cluster.directory.path().join("hook.secret");
    std::fs::write(&secret, SECRET).unwrap();
    let url = format!("http://127.0.0.1:{}/", free_port().unwrap());
    let config = format!("[send_hook]\nurl = {url:?}\nsecret_file = {secret:?}");
    let it = Administered::start_on(cluster, &config).await;
    let sender = it.cluster.register(0, "alice").await;
    let peer = it.cluster.register(0, "bob").await;
    let mut alice = it.cluster.login(0, "alice").await;
    // Only the first of these is the server's failure.
    for (od_type, code) in [(operation::NORMAL, 5104), (operation::BUSINESS, 4104)] {
        let message = direct(&peer, od_type, None, "hello");
        assert_eq!(alice.is_refused(Command::Message, &message).await, code);
    }
    let path = format!("/accounts/{sender}/messages");
    let body = json!({"id": 1, "peer": peer, "text": "hello"});
    assert_eq!(it.api("POST", &path, body).await.0, 503);
    it.cluster.until_text(0, "/status", "TIM-P130").await;

    let mut control = operator::connect(&it.cluster, 0).await;
    let status = control
        .status(StatusRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!((status.n_messages_stored, status.n_messages_failed), (0, 1));
    assert_eq!((status.n_logins, status.n_logins_failed), (1, 0));
    assert_eq!(status.n_requests_failed, 1);
    assert!(status.causes.iter().any(|cause| cause.code == "TIM-P130"));
}
