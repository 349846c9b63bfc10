//! Streamed messages across nodes: who sees them grow, and what each way of ending leaves.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::OPEN;
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::message::{INCOMPLETE, REPLY_TO};
use tim_wire::extension::{COMMAND, TimRequest, TimResponse, event, op};
use tim_wire::{Encoding, WireStruct as _};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const DEVICES: &str = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n";
const CONFIG: &str = "request_timeout_millis = 2000
[accounts]
allow_non_friend_messages = true
[streamed_messages]
message_bytes_max = 200
idle_timeout_seconds = 5
streams_per_account_max = 2";

/// Alice writes on node 0, and Bob reads on node 1.
struct Scene {
    admin: Administered,
    /// For requests that stream.
    token: String,
    alice_id: String,
    bob_id: String,
    alice: Raw,
    bob: Raw,
}

fn about(op: &str, id: i64) -> TimRequest {
    TimRequest {
        message_id: Some(id),
        ..request(op)
    }
}

fn append(id: i64, offset: i64, text: &str) -> TimRequest {
    TimRequest {
        offset: Some(offset),
        text: Some(text.to_owned()),
        ..about(op::APPEND_MESSAGE, id)
    }
}

fn stop(conversation: TimRequest, writer: &str, id: i64) -> TimRequest {
    TimRequest {
        account: Some(writer.to_owned()),
        message_id: Some(id),
        ..conversation
    }
}

fn assert_error(response: TimResponse, code: i32, detail: &str) {
    let error = response.error.unwrap();
    assert!(
        error.code == Some(code) && format!("{error:?}").contains(detail),
        "{error:?}"
    );
}

async fn log_in(admin: &Administered, node: usize, name: &str, device: &str) -> Raw {
    let port = admin.cluster.port(node);
    Raw::online(port, name, Some(device), [Encoding::Json, Encoding::Thrift][node]).await
}

/// Asserts the next piece of a message, and returns its `peer`.
async fn sees(client: &mut Raw, id: i64, offset: i64, text: &str) -> String {
    let piece = client.event_where(|event| event.message_id == Some(id)).await;
    let actual = (piece.kind.as_str(), piece.offset, piece.text.as_deref());
    assert_eq!(actual, (event::PIECE, Some(offset), Some(text)));
    piece.peer.unwrap()
}

/// Asserts the next stored message, and returns its `mid`.
async fn receives(client: &mut Raw, id: i64, text: &str, is_incomplete: bool) -> Option<i64> {
    let message = client.message().await;
    let is_marked = message
        .extend
        .is_some_and(|extend| extend.contains_key(INCOMPLETE));
    assert_eq!(
        (message.id, message.data_string.as_deref(), is_marked),
        (Some(id), Some(text), is_incomplete)
    );
    message.mid
}

async fn send_chunk(socket: &mut TcpStream, bytes: &[u8]) {
    let chunk = [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
    socket.write_all(&chunk).await.unwrap();
}

async fn end_body(mut socket: TcpStream) -> String {
    send_chunk(&mut socket, b"").await;
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    response
}

impl Scene {
    async fn start(more: &str) -> Self {
        Self::start_with(&format!("{CONFIG}\n{DEVICES}{more}")).await
    }

    async fn start_with(config: &str) -> Self {
        let admin = Administered::start_steady(2, config).await;
        let alice_id = admin.register("alice").await;
        let bob_id = admin.register("bob").await;
        let alice = log_in(&admin, 0, "alice", "laptop").await;
        let bob = log_in(&admin, 1, "bob", "laptop").await;
        Self {
            token: admin.admin.clone(),
            admin,
            alice_id,
            bob_id,
            alice,
            bob,
        }
    }

    /// Each start tries to set the server's mark.
    fn start_request(&self, id: i64) -> TimRequest {
        TimRequest {
            message_id: Some(id),
            extend: Some([(INCOMPLETE.to_owned(), "1".to_owned())].into()),
            ..with_peer(op::START_MESSAGE, &self.bob_id)
        }
    }

    async fn begin(&mut self, id: i64, text: &str) {
        let start = self.start_request(id);
        self.alice.call(start).await;
        self.alice.call(append(id, 0, text)).await;
        assert_eq!(sees(&mut self.bob, id, 0, text).await, self.alice_id);
    }

    async fn post(&mut self, id: i64, first: (&[u8], &str)) -> TcpStream {
        self.post_with("", id, first).await
    }

    async fn post_with(&mut self, query: &str, id: i64, (chunk, text): (&[u8], &str)) -> TcpStream {
        let mut socket = TcpStream::connect(("127.0.0.1", self.admin.cluster.nodes[0].admin_port))
            .await
            .unwrap();
        socket.set_nodelay(true).unwrap();
        let head = format!(
            "POST /api/v1/accounts/{}/streamed-messages?peer={}&id={id}{query} HTTP/1.1\r\nHost: localhost\r\n\
             Authorization: Bearer {}\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n",
            self.alice_id, self.bob_id, self.token
        );
        socket.write_all(head.as_bytes()).await.unwrap();
        send_chunk(&mut socket, chunk).await;
        sees(&mut self.bob, id, 0, text).await;
        socket
    }

    async fn late_devices_catch_up(&mut self) {
        self.begin(1, "Hé").await;
        self.alice.call(append(1, 3, "llo")).await;
        sees(&mut self.bob, 1, 3, "llo").await;
        let mut phone = log_in(&self.admin, 1, "alice", "phone").await;
        assert_eq!(sees(&mut phone, 1, 0, "Héllo").await, self.bob_id);
        assert_error(self.alice.try_call(append(1, 7, "?")).await, 4104, "offset 6");
        assert_error(phone.try_call(append(1, 6, "?")).await, 4109, "TIM-P131");
        let unacknowledged = append(1, 6, "!").encode_payload(Encoding::Thrift);
        self.alice
            .send([&[COMMAND], &unacknowledged[..]].concat().into())
            .await;
        let mid = self.alice.call(about(op::FINISH_MESSAGE, 1)).await.mid;
        for client in [&mut self.bob, &mut phone] {
            sees(client, 1, 6, "!").await;
        }
        for client in [&mut self.bob, &mut phone, &mut self.alice] {
            assert_eq!(receives(client, 1, "Héllo!", false).await, mid);
        }
    }

    async fn limits_leave_incomplete_messages(&mut self) {
        self.begin(2, "idle").await;
        self.begin(3, "large").await;
        let third = self.start_request(4);
        assert_error(self.alice.try_call(third).await, 4111, "streams_per_account_max");
        assert_error(
            self.alice.try_call(append(3, 5, &"x".repeat(200))).await,
            4111,
            "message_bytes_max",
        );
        // `extend` counts as 79 bytes.
        receives(&mut self.bob, 3, &format!("large{}", "x".repeat(116)), true).await;
        receives(&mut self.bob, 2, "idle", true).await;
        assert_error(
            self.alice.try_call(about(op::FINISH_MESSAGE, 2)).await,
            4111,
            "idle_timeout_seconds",
        );

        self.begin(5, "gone").await;
        let next = log_in(&self.admin, 0, "alice", "tablet").await;
        std::mem::replace(&mut self.alice, next).close().await;
        let since = tokio::time::Instant::now();
        receives(&mut self.bob, 5, "gone", true).await;
        assert!(
            since.elapsed() < Duration::from_secs(4),
            "on virtual time, before the idle timeout"
        );
    }

    async fn request_body_is_streamed(&mut self) {
        let (head, tail) = "a世".as_bytes().split_at(2);
        let mut socket = self.post(6, (head, "a")).await;
        self.admin.cluster.advance(Duration::from_secs(3)).await;
        send_chunk(&mut socket, tail).await;
        sees(&mut self.bob, 6, 1, "世").await;
        let response = end_body(socket).await;
        let mid = receives(&mut self.bob, 6, "a世", false).await.unwrap();
        assert!(
            response.ends_with(&format!(
                r#"{{"number":"{mid}","id":"6","message":{{"number":{mid}}}}}"#
            )),
            "{response}"
        );

        for (query, id, stored) in [("", 601, " a b "), ("&trimStart=true", 602, "a b ")] {
            let mut socket = self.post_with(query, id, (b" ", " ")).await;
            send_chunk(&mut socket, b"a b ").await;
            end_body(socket).await;
            receives(&mut self.bob, id, stored, false).await;
        }

        drop(self.post(7, (b"broken", "broken")).await);
        receives(&mut self.bob, 7, "broken", true).await;

        let mut socket = self.post(8, (b"valid", "valid")).await;
        send_chunk(&mut socket, b"\xff").await;
        receives(&mut self.bob, 8, "valid", true).await;
        send_chunk(&mut socket, b"ignored").await;
        let response = end_body(socket).await;
        assert!(
            response.starts_with("HTTP/1.1 400") && response.contains("UTF-8"),
            "{response}"
        );
    }

    async fn revoking_a_bot_discards(&mut self) {
        let account = format!("/accounts/{}", self.alice_id);
        let token = self.admin.admin.clone();
        let bot = format!("{account}/bot-credentials");
        let device = format!("{account}/devices/helper");
        let issued = self
            .admin
            .call(0, &token, ("POST", &bot), json!({"device": "helper"}))
            .await
            .1;
        self.token = issued["token"].as_str().unwrap().to_owned();
        let finished = self.post(10, (b"bot", "bot")).await;
        let mut open = self.post(11, (b"bot", "bot")).await;
        assert_eq!(
            self.admin
                .call(1, &token, ("DELETE", &device), Value::Null)
                .await
                .0,
            204
        );
        assert!(end_body(finished).await.contains("revoked"));
        // The chunk postpones the idle timeout, so the periodic check ends this stream.
        self.admin.cluster.advance(Duration::from_secs(3)).await;
        send_chunk(&mut open, b"more").await;
        let since = tokio::time::Instant::now();
        for id in [10, 11] {
            assert_eq!(self.bob.event(event::DISCARDED).await.message_id, Some(id));
        }
        assert!(since.elapsed() < Duration::from_secs(4), "on virtual time");
    }

    async fn peer_stops(&mut self) {
        let alice_id = self.alice_id.clone();
        let of_alice = with_peer(op::STOP_MESSAGE, &self.alice_id);
        let request = |id| stop(of_alice.clone(), &alice_id, id);
        self.begin(1, "half").await;
        self.bob.call(request(1)).await;
        let stopped = self.alice.event(event::STOPPED).await;
        assert_eq!(
            (stopped.message_id, stopped.account.as_ref()),
            (Some(1), Some(&self.bob_id))
        );
        assert_error(self.alice.try_call(append(1, 4, "more")).await, 4111, "TIM-P180");
        receives(&mut self.bob, 1, "half", true).await;
        self.bob.call(request(1)).await;
        assert_error(self.bob.try_call(request(99)).await, 4109, "TIM-P131");

        // The response needs no further chunk.
        let mut socket = self.post(2, (b"half", "half")).await;
        self.bob.call(request(2)).await;
        let mut response = String::new();
        while !response.contains("TIM-P180") {
            response.push(char::from(socket.read_u8().await.unwrap()));
        }
        assert!(response.starts_with("HTTP/1.1 409"), "{response}");
        receives(&mut self.bob, 2, "half", true).await;
    }

    async fn writer_aborts(&mut self) {
        self.begin(3, "half").await;
        let mid = self.alice.call(about(op::ABORT_MESSAGE, 3)).await.mid;
        assert_eq!(receives(&mut self.bob, 3, "half", true).await, mid);
    }

    async fn first_of_two_open_attempts_wins(&mut self) {
        self.begin(4, "first").await;
        let second = self.post(4, (b"second", "second")).await;
        self.alice.call(about(op::FINISH_MESSAGE, 4)).await;
        assert!(end_body(second).await.contains("TIM-P160"));
        receives(&mut self.bob, 4, "first", false).await;
    }

    /// Bob asks, Carol only reads, and Dave leads the room.
    async fn asker_and_leaders_stop_in_a_room(&mut self) {
        let carol_id = self.admin.register("carol").await;
        self.admin.register("dave").await;
        let mut carol = log_in(&self.admin, 1, "carol", "laptop").await;
        let mut dave = log_in(&self.admin, 0, "dave", "laptop").await;
        let members = [&self.alice_id, &self.bob_id, &carol_id].map(String::as_str);
        let room = dave.new_room(OPEN, &members).await;
        let question = self.bob.send_text_in(&room, "why?").await.mid.unwrap();
        for (id, reader) in [(5, &mut self.bob), (6, &mut dave)] {
            let start = TimRequest {
                message_id: Some(id),
                extend: Some([(REPLY_TO.to_owned(), question.to_string())].into()),
                ..in_room(op::START_MESSAGE, &room)
            };
            self.alice.call(start).await;
            let request = stop(in_room(op::STOP_MESSAGE, &room), &self.alice_id, id);
            assert_error(carol.try_call(request.clone()).await, 4105, "leaders");
            self.alice.call(append(id, 0, "because")).await;
            reader.call(request).await;
            assert_eq!(self.alice.event(event::STOPPED).await.message_id, Some(id));
        }
    }

    async fn block_discards(&mut self) {
        self.begin(9, "spam").await;
        let path = format!("/accounts/{}/blocked-accounts/{}", self.bob_id, self.alice_id);
        assert_eq!(
            self.admin
                .call(1, &self.admin.admin, ("PUT", &path), Value::Null)
                .await
                .0,
            204
        );
        assert_eq!(self.bob.event(event::DISCARDED).await.message_id, Some(9));
        assert_error(self.alice.try_call(append(9, 4, "more")).await, 4110, "TIM-P");
    }
}

#[tim_macros::scenario]
async fn streamed_message_grows_on_all_devices_and_is_stored_once() {
    let mut scene = Scene::start("").await;
    Box::pin(scene.late_devices_catch_up()).await;
    Box::pin(scene.limits_leave_incomplete_messages()).await;
    Box::pin(scene.request_body_is_streamed()).await;
    Box::pin(scene.revoking_a_bot_discards()).await;
    Box::pin(scene.block_discards()).await;
    let history = scene
        .bob
        .call(with_peer(op::HISTORY, &scene.alice_id))
        .await
        .messages
        .unwrap();
    let ids: Vec<_> = history.iter().filter_map(|item| item.message.id).collect();
    assert_eq!(ids, [8, 7, 602, 601, 6, 5, 2, 3, 1]);
}

#[tim_macros::scenario]
async fn stream_is_stopped_by_a_reader_or_aborted_by_its_writer() {
    let mut scene = Scene::start("").await;
    Box::pin(scene.peer_stops()).await;
    Box::pin(scene.writer_aborts()).await;
    Box::pin(scene.first_of_two_open_attempts_wins()).await;
    Box::pin(scene.asker_and_leaders_stop_in_a_room()).await;
}

#[tim_macros::scenario]
async fn stream_of_a_revoked_session_is_discarded() {
    let mut scene = Scene::start("login_interval_seconds = 0").await;
    let account = format!("/accounts/{}", scene.alice_id);
    let revocations = [
        ("DELETE", "sessions", Value::Null),
        ("PUT", "password", json!({"password": "secret"})),
        ("DELETE", "devices/laptop", Value::Null),
        ("PUT", "block", json!({"seconds": 3_600})),
    ];
    for ((method, path, body), id) in revocations.into_iter().zip(1..) {
        scene.alice = log_in(&scene.admin, 0, "alice", "laptop").await;
        scene.begin(id, "spam").await;
        let (status, response) = scene.admin.api(method, &format!("{account}/{path}"), body).await;
        assert!(status < 300, "{path}: {response}");
        assert_eq!(scene.bob.event(event::DISCARDED).await.message_id, Some(id));
    }
    let history = scene.bob.call(with_peer(op::HISTORY, &scene.alice_id)).await;
    assert!(history.messages.unwrap().is_empty());
}

#[tim_macros::scenario]
async fn stopping_node_stores_its_open_streams() {
    let mut scene = Scene::start("").await;
    scene.begin(1, "over a WebSocket").await;
    let _socket = scene.post(2, (b"over HTTP", "over HTTP")).await;
    scene.admin.cluster.terminate(0).await;
    let history = scene
        .bob
        .call(with_peer(op::HISTORY, &scene.alice_id))
        .await
        .messages
        .unwrap();
    let marked = history.iter().filter(|item| {
        item.message
            .extend
            .iter()
            .any(|keys| keys.contains_key(INCOMPLETE))
    });
    let mut texts: Vec<_> = marked
        .filter_map(|item| item.message.data_string.as_deref())
        .collect();
    texts.sort_unstable();
    assert_eq!(texts, ["over HTTP", "over a WebSocket"]);
}

#[tim_macros::scenario]
async fn send_hook_withholds_pieces_and_sees_the_whole_text() {
    let hook = Receiver::start().await;
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "only the two of us know").unwrap();
    hook.says(br#"{"results": [{"action": "replace", "content": {"dataString": "checked"}}]}"#);
    let port = hook.port;
    let secret = secret.path();
    let config = format!("[send_hook]\nurl = \"http://127.0.0.1:{port}/\"\nsecret_file = {secret:?}");
    let mut scene = Scene::start(&config).await;
    let start = scene.start_request(1);
    scene.alice.call(start).await;
    scene.alice.call(append(1, 0, "unchecked")).await;
    receives(&mut scene.bob, 1, "checked", true).await;
    assert!(String::from_utf8_lossy(&hook.requests("/")[0].body).contains("unchecked"));
    // Events arrive in order, so a piece would precede this one.
    scene.alice.call(with_peer(op::TYPING, &scene.bob_id)).await;
    let first = scene.bob.event_where(|event| event.kind != event::CHANGED).await;
    assert_eq!(first.kind, event::TYPING);
}

#[tim_macros::scenario]
async fn send_hook_moderates_pieces_in_batches() {
    let hook = Receiver::start().await;
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, "only the two of us know").unwrap();
    hook.says(br#"{"results": [{"action": "allow"}]}"#);
    let port = hook.port;
    let secret = secret.path();
    let config = format!(
        "moderation_interval_millis = 100\n[send_hook]\nurl = \"http://127.0.0.1:{port}/\"\nsecret_file = {secret:?}"
    );
    let mut scene = Scene::start_with(&format!("{CONFIG}\n{config}\n{DEVICES}")).await;
    scene.begin(1, "oh ").await;

    hook.says(br#"{"results": [{"action": "replace", "content": {"dataString": "oh **** "}}]}"#);
    scene.alice.call(append(1, 3, "darn ")).await;
    sees(&mut scene.bob, 1, 3, "**** ").await;
    let seen: Value = serde_json::from_slice(&hook.requests("/").pop().unwrap().body).unwrap();
    assert_eq!(seen["messages"][0]["partial"], true);
    assert_eq!(seen["messages"][0]["content"]["dataString"], "oh darn ");

    hook.says(br#"{"results": [{"action": "refuse", "reason": "no vegetables"}]}"#);
    scene.alice.call(append(1, 8, "turnip ")).await;
    let next = scene.bob.event_where(|event| event.message_id == Some(1)).await;
    assert_eq!(next.kind, event::DISCARDED);
    let finish = scene.alice.try_call(about(op::FINISH_MESSAGE, 1)).await;
    assert_error(finish, 4105, "no vegetables");
}

#[tim_macros::scenario]
async fn pieces_reach_another_data_center() {
    let mut deployment = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        DEVICES.clone_into(&mut deployment[site].extra);
    }
    deployment.run_all().await;
    let id = deployment[EAST].register(0, "alice").await;
    let [east, west] = [EAST, WEST].map(|site| deployment[site].port(0));
    let mut writer = Raw::messenger(east, "alice", Some("laptop"), Encoding::Json).await;
    deployment.in_sync().await;
    let mut reader = Raw::online(west, "alice", Some("phone"), Encoding::Json).await;
    let start = |message_id| TimRequest {
        message_id: Some(message_id),
        ..with_peer(op::START_MESSAGE, &id)
    };
    writer.call(start(1)).await;
    for (offset, text) in [(0, "far "), (4, "away")] {
        writer.call(append(1, offset, text)).await;
        sees(&mut reader, 1, offset, text).await;
    }
    writer.call(about(op::FINISH_MESSAGE, 1)).await;
    receives(&mut reader, 1, "far away", false).await;

    writer.call(start(2)).await;
    reader.call(stop(with_peer(op::STOP_MESSAGE, &id), &id, 2)).await;
    assert_eq!(writer.event(event::STOPPED).await.message_id, Some(2));
}
