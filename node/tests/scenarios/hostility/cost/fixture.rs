//! A node whose conversations are full of the largest content, and the sessions that run the cases.

use super::SESSIONS;
use super::cases::{Case, Target};
use crate::support::administered::Administered;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{PRIVATE, to_room};
use crate::support::raw::Raw;
use crate::support::{TestCluster, http};
use futures::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;
use tim_core::conversation::MAX_PINS;
use tim_wire::extension::message::{EDIT, REACTION_BYTES_MAX};
use tim_wire::extension::{self, TimRequest, TimResponse, op};
use tim_wire::frame::FLAG;
use tim_wire::{Command, Encoding, TimAck, TimMessage, WireStruct as _};

const CONFIG: &str = "[sessions]\nper_account_max = 32\nper_device_class_max = 32\nlogin_interval_seconds = 0\n\
     ping_timeout_seconds = 3600\n[accounts.deletion]\nsettle_seconds = 1\n[directory]\nenabled = true\npresence = true\n";
/// Rooms in which one large message waits for the account `reader`.
const BACKLOG_ROOMS: usize = 12;
/// Higher than the IDs that [`Raw::send_request`] assigns.
const REQUEST_ID: i64 = 1 << 40;

#[derive(Debug, Clone, Copy)]
pub(super) struct Scale {
    pub(super) message_bytes: usize,
    /// The reactions to the newest pinned message.
    pub(super) reactions: usize,
    /// Whether the node is a process, and every case also runs twenty times at once.
    pub(super) is_full: bool,
}

/// The result of one request.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) bytes: usize,
    pub(super) refusal: Option<String>,
    token: Option<String>,
    epoch: Option<String>,
}

pub(super) struct Fixture {
    pub(super) admin: Administered,
    sessions: Vec<Raw>,
    /// The values of the table's placeholders. Concurrent requests take them in turn.
    values: BTreeMap<&'static str, Vec<String>>,
    requests: usize,
}

impl Fixture {
    pub(super) async fn fill(scale: Scale) -> Self {
        let cluster = TestCluster::prepare(1, &["d0"]).steady().with_attachments("");
        let mut fixture = Self {
            admin: Administered::start_on(cluster, CONFIG).await,
            sessions: Vec::new(),
            values: BTreeMap::new(),
            requests: 0,
        };
        for name in ["owner", "peer", "spare", "guest", "reader"] {
            let id = fixture.admin.register(name).await;
            fixture.add(name, id);
        }
        for path in ["/accounts/$owner/roster/$peer", "/accounts/$peer/roster/$owner"] {
            fixture.put(path, Value::Null).await;
        }
        let port = fixture.admin.cluster.port(0);
        let mut owner = Raw::online(port, "owner", None, Encoding::Thrift).await;
        Box::pin(fixture.send_messages(&mut owner, scale)).await;
        owner.close().await;
        for number in 0..scale.reactions {
            let id = fixture.admin.register(&format!("member{number}")).await;
            fixture
                .put(&format!("/rooms/$room/members/{id}"), Value::Null)
                .await;
            let path = format!("/accounts/{id}/rooms/$room/history/$pinned/reaction");
            fixture
                .put(&path, json!({"text": "+".repeat(REACTION_BYTES_MAX)}))
                .await;
        }
        // Otherwise each session would receive the backlog.
        fixture.admin.cluster.nothing_waits("owner").await;
        for _ in 0..SESSIONS {
            let session = Raw::online(port, "owner", None, Encoding::Thrift).await;
            fixture.sessions.push(session);
        }
        fixture
    }

    async fn send_messages(&mut self, owner: &mut Raw, scale: Scale) {
        let peer = self.expand("$peer", 0);
        let reader = self.expand("$reader", 0);
        let text = "x".repeat(scale.message_bytes);
        let room = owner.new_room(PRIVATE, &[&peer]).await;
        self.add("room", &room);
        self.add("empty", owner.new_room(PRIVATE, &[]).await);
        let mut backlog = Vec::new();
        for _ in 0..BACKLOG_ROOMS {
            backlog.push(owner.new_room(PRIVATE, &[&reader]).await);
        }
        self.admin.cluster.nothing_waits("reader").await;
        for room in backlog {
            owner.send_text_in(&room, &text).await;
        }
        for (name, count) in [
            ("large", SESSIONS),
            ("other", if scale.is_full { SESSIONS } else { 1 }),
        ] {
            for _ in 0..count {
                self.add(name, owner.send_text_in(&room, &text).await.mid.unwrap());
            }
        }
        let pin = |request: TimRequest, mid: Option<i64>| TimRequest {
            mid,
            pinned: Some(true),
            ..request
        };
        for _ in 0..MAX_PINS {
            let mid = owner.send_text_in(&room, "short").await.mid;
            let edit = TimMessage {
                mid,
                ..to_room(&room, EDIT, &text)
            };
            owner.echo_of(&edit).await;
            owner.call(pin(in_room(op::PIN_MESSAGE, &room), mid)).await;
            self.add("pinned", mid.unwrap());
            let mid = owner.send_text(&peer, &text).await.mid;
            owner.call(pin(with_peer(op::PIN_MESSAGE, &peer), mid)).await;
            self.add("direct", mid.unwrap());
        }
    }

    /// Adds a value to a placeholder. The first session uses the newest.
    fn add(&mut self, name: &'static str, value: impl ToString) {
        self.values.entry(name).or_default().insert(0, value.to_string());
    }

    fn expand(&mut self, template: &str, session: usize) -> String {
        self.requests += 1;
        let mut text = template.replace("$n", &self.requests.to_string());
        text = text.replace("$session", &(session + 1).to_string());
        for (name, values) in &self.values {
            text = text.replace(&format!("${name}"), &values[session % values.len()]);
        }
        text
    }

    async fn put(&mut self, path: &str, body: Value) {
        let path = self.expand(path, 0);
        let (code, response) = self.admin.api("PUT", &path, body).await;
        assert!(code < 300, "{path}: {response}");
    }

    /// Fetches the offline messages of the account `reader`, and returns their size.
    pub(super) async fn receive_backlog(&self) -> usize {
        let mut reader = Raw::messenger(self.admin.cluster.port(0), "reader", None, Encoding::Thrift).await;
        let texts = reader.offline_texts().await;
        reader.close().await;
        assert!(texts.len() >= BACKLOG_ROOMS, "{} messages", texts.len());
        texts.iter().map(String::len).sum()
    }

    /// Runs a case on these sessions at once, or as many times on the admin API.
    pub(super) async fn run(&mut self, case: &Case, sessions: Range<usize>) -> Vec<Outcome> {
        let mut bodies = Vec::new();
        for session in sessions.clone() {
            bodies.push(self.expand(case.body, session));
        }
        let outcomes = if let Target::Route(method, path) = case.target {
            // They would read nothing from here on.
            self.sessions.clear();
            let paths = Vec::from_iter(sessions.map(|session| self.expand(path, session)));
            let calls = paths.iter().zip(&bodies);
            join_all(calls.map(|(path, body)| call(&self.admin, method, path, body))).await
        } else {
            let sends = self.sessions[sessions].iter_mut().zip(&bodies);
            join_all(sends.map(|(session, body)| exchange(session, case.target, body))).await
        };
        if case.deletes {
            self.admin.await_deletions(0).await;
        }
        if let [outcome] = &outcomes[..] {
            for (name, value) in [("token", &outcome.token), ("epoch", &outcome.epoch)] {
                if let Some(value) = value {
                    self.values.insert(name, vec![value.clone()]);
                }
            }
        }
        outcomes
    }
}

async fn call(admin: &Administered, method: &str, path: &str, body: &str) -> Outcome {
    let bearer = format!("Bearer {}", admin.admin);
    let path = format!("/api/v1{path}");
    let port = admin.cluster.nodes[0].admin_port;
    let headers = [("Authorization", bearer.as_str())];
    let response = http::request_with(port, (method, &path), &headers, body.as_bytes()).await;
    let (code, response) = response.unwrap();
    // A page is not parsed, which would count as the node's memory.
    let short: Value = serde_json::from_slice(&response[..response.len().min(2_048)]).unwrap_or_default();
    Outcome {
        bytes: response.len(),
        refusal: (code >= 300).then(|| format!("{code} {short}")),
        token: short["token"].as_str().map(str::to_owned),
        epoch: None,
    }
}

/// Sends a frame in JSON, and then an `info` request, which the node answers once the frame has taken effect.
async fn exchange(session: &mut Raw, target: Target, body: &str) -> Outcome {
    let (number, payload, mut awaited) = match target {
        Target::Operation(name) => {
            let mut fields: Value = serde_json::from_str(body).unwrap();
            fields["id"] = REQUEST_ID.into();
            fields["op"] = name.into();
            (extension::COMMAND, fields.to_string(), vec![REQUEST_ID])
        }
        Target::Command(number) => (number, body.to_owned(), Vec::new()),
        Target::Route(..) => panic!("a route has no frame"),
    };
    session
        .send([&[number | FLAG][..], payload.as_bytes()].concat().into())
        .await;
    awaited.push(session.send_request(request(op::INFO)).await);
    let mut outcome = Outcome::default();
    while !awaited.is_empty() {
        let frame = session.next().await.unwrap();
        outcome.bytes += frame.payload.len();
        if let Some(sync_id) = frame.sync_id {
            session.confirm(sync_id).await;
        } else if frame.command() == Some(Command::Ack) {
            let ack = TimAck::decode_payload(&frame.payload, Encoding::Thrift).ok();
            if let Some(error) = ack.and_then(|ack| ack.error) {
                outcome.refusal = Some(format!("{error:?}"));
            }
        } else if frame.number == extension::COMMAND {
            let response = TimResponse::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
            awaited.retain(|id| response.id != Some(*id));
            if response.id == Some(REQUEST_ID) {
                outcome.refusal = response.error.map(|error| format!("{error:?}"));
                outcome.token = response.token;
                outcome.epoch = response.epoch;
            }
        }
    }
    outcome
}
