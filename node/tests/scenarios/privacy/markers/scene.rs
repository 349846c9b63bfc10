//! Sends marked requests, records everything that leaves the node, and compares it with each case's rule.

use super::schema::{Markers, find, patch};
use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::person::{DIRECT_HISTORY, ROOM_HISTORY, befriend};
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_test_support::push::PushReceiver;
use tim_wire::extension::{TimRequest, login, op};
use tim_wire::frame::empty_client_frame;
use tim_wire::{Command, Encoding, Field, ServerFrame, TimAck, TimAuth, WireStruct as _};

/// Virtual time in which a request has all its effects.
const SETTLE: Duration = Duration::from_millis(500);
const JSON_FLAG: u8 = 0x80;

/// The paths of the fields that an operation may carry.
pub(super) type Carries = &'static [&'static [&'static str]];

/// What becomes of a case's requests. The send hook may always see the fields that the operation carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// The carried fields reach the recipient.
    Delivered,
    /// As [`Self::Delivered`], but a later case erases them.
    Erased,
    /// The recipient gets a frame without them.
    Stripped,
    /// The sender gets an error.
    Refused,
    /// The requests may succeed or fail, but nothing of them arrives.
    Silent,
}

/// Where a marker can show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place {
    LiveFrames,
    Webhooks,
    SendHook,
    /// This and the next two are read after the last case.
    OfflineMessages,
    /// All that an export reads, and search.
    History,
    AdminHistory,
    Blocker,
    Push,
    Log,
}

/// A request, whose fields are all marked except for those that `fixed` sets or removes.
pub(super) struct Request {
    pub(super) command: u8,
    pub(super) fields: &'static [Field],
    pub(super) fixed: Value,
}

struct Case {
    name: String,
    carries: Carries,
    fate: Fate,
}

impl Case {
    fn carries(&self, path: &str) -> bool {
        self.carries.iter().any(|paths| paths.contains(&path))
    }

    fn allows(&self, path: &str, place: Place) -> bool {
        self.carries(path)
            && match place {
                Place::SendHook => true,
                Place::LiveFrames | Place::Webhooks => matches!(self.fate, Fate::Delivered | Fate::Erased),
                Place::OfflineMessages | Place::History | Place::AdminHistory => self.fate == Fate::Delivered,
                Place::Blocker | Place::Push | Place::Log => false,
            }
    }
}

/// Alice sends every marked request, from a new session with a marked login. Bob is her friend, and Carol
/// will block her.
pub(super) struct Scene {
    it: Administered,
    endpoints: Receiver,
    push: PushReceiver,
    pub(super) alice: Raw,
    pub(super) bob: Raw,
    pub(super) carol: Raw,
    /// A Thrift session without the extensions.
    old_bob: Raw,
    markers: Markers,
    cases: Vec<Case>,
    seen: BTreeMap<Place, BTreeSet<usize>>,
    problems: Vec<String>,
}

impl Scene {
    pub(super) async fn start() -> Self {
        let endpoints = Receiver::start().await;
        let push = PushReceiver::start().await.unwrap();
        endpoints.says(br#"{"results": [{"action": "allow"}]}"#);
        let cluster = TestCluster::prepare(1, &["d0"]);
        let secret = cluster.directory.path().join("secret");
        std::fs::write(&secret, "only the two of us know").unwrap();
        // With names as IDs, each login can have its own domain, and a marker is a valid ID.
        let config = format!(
            r#"[accounts]
ids = "names"
[sessions]
per_account_max = 10
per_device_class_max = 10
[streamed_messages]
unmoderated_pieces = true
[send_hook]
url = "http://127.0.0.1:{port}/moderate"
secret_file = {secret:?}
timeout_millis = 5000
batch_max = 1
[webhooks]
url = "http://127.0.0.1:{port}/hook"
secret_file = {secret:?}
include_content = true
events = ["message.sent", "message.edited", "message.reacted", "message.deleted", "room.changed", "account.online"]
[push]
delay_millis = 100
{providers}"#,
            port = endpoints.port,
            providers = push.config(),
        );
        let it = Administered::start_on(cluster, &config).await;
        for name in ["alice", "bob", "carol"] {
            it.cluster.register(0, name).await;
        }
        let port = it.cluster.port(0);
        let mut tablet = Raw::online(port, "bob", Some("tablet"), Encoding::Json).await;
        let registration = TimRequest {
            provider: Some("web".to_owned()),
            address: Some(push.endpoint("tablet")),
            ..request(op::REGISTER_PUSH)
        };
        tablet.call(registration).await;
        tablet.close().await;
        let mut alice = Raw::online(port, "alice", Some("phone"), Encoding::Json).await;
        let mut bob = Raw::online(port, "bob", Some("phone"), Encoding::Json).await;
        let mut carol = Raw::online(port, "carol", Some("phone"), Encoding::Json).await;
        let mut old_bob = it.cluster.login(0, "bob").await;
        old_bob.offline().await;
        befriend((&mut alice, "alice"), (&mut bob, "bob")).await;
        befriend((&mut alice, "alice"), (&mut carol, "carol")).await;
        Self {
            it,
            endpoints,
            push,
            alice,
            bob,
            carol,
            old_bob,
            markers: Markers::default(),
            cases: Vec::new(),
            seen: BTreeMap::new(),
            problems: Vec::new(),
        }
    }

    /// Sets the send hook's later responses.
    pub(super) fn hook_responds(&self, body: &'static [u8]) {
        self.endpoints.says(body);
    }

    /// Lets unmarked requests take effect, so that the next case does not count their frames.
    pub(super) async fn settle(&mut self) {
        self.it.cluster.advance(SETTLE).await;
        self.receive().await;
    }

    /// Runs one case. It records problems instead of failing, so that one run reports them all.
    pub(super) async fn check(&mut self, name: &str, rule: (Carries, Fate), requests: &[Request]) {
        let (carries, fate) = rule;
        let case = Case {
            name: name.to_owned(),
            carries,
            fate,
        };
        self.markers.case = self.cases.len();
        let (mut sender, mut sent) = self.log_in().await;
        let mut errors = Vec::new();
        for request in requests {
            let op = request.fixed["op"].as_str();
            let prefix = op.map(|op| format!("{op}.")).unwrap_or_default();
            let frame = self.frame(request, &prefix);
            // Only what the case carries must arrive.
            if !carries.is_empty() {
                sent.extend(find(&frame));
            }
            sender.send(frame.into()).await;
            if op.is_some() {
                let response = sender.response_where(|response| response.id == Some(1)).await;
                errors.extend(response.error.map(|error| format!("{error:?}")));
            }
            if op.is_none() || fate != Fate::Silent {
                self.it.cluster.advance(SETTLE).await;
            }
        }
        errors.extend(drain(&mut sender).await.iter().filter_map(error));
        sender.close().await;
        let delivered = self.receive().await;
        let arrived = find(&delivered);
        let missing = sent
            .difference(&arrived)
            .map(|index| &self.markers.all[*index].path);
        let missing: BTreeSet<_> = missing.filter(|path| case.carries(path)).collect();
        let problem = match fate {
            Fate::Silent => None,
            Fate::Refused => errors.is_empty().then(|| "it was not refused".to_owned()),
            _ if !errors.is_empty() => Some(format!("it was refused: {errors:?}")),
            _ if delivered.is_empty() => Some("its recipient received no frame".to_owned()),
            Fate::Stripped => None,
            Fate::Delivered | Fate::Erased => {
                (!missing.is_empty()).then(|| format!("its recipient did not receive {missing:?}"))
            }
        };
        self.problems
            .extend(problem.map(|problem| format!("{name}: {problem}")));
        self.cases.push(case);
    }

    fn frame(&mut self, request: &Request, prefix: &str) -> Vec<u8> {
        let mut payload = self.markers.fill(request.fields, prefix);
        patch(&mut payload, &request.fixed);
        let mut frame = vec![request.command | JSON_FLAG];
        frame.extend(payload.to_string().into_bytes());
        frame
    }

    /// Returns a new session of Alice, and the markers of its login.
    async fn log_in(&mut self) -> (Raw, BTreeSet<usize>) {
        let request = Request {
            command: Command::Auth.number(),
            fields: TimAuth::FIELDS,
            fixed: json!({"name": "alice", "pwd": "secret", "token": null, "extend": {login::EXTENSIONS: "1"}}),
        };
        let frame = self.frame(&request, "login.");
        let mut session = Raw::connect(self.it.cluster.port(0)).await;
        let markers = find(&frame);
        session.encoding = Encoding::Json;
        session.send(frame.into()).await;
        let ack = session.ack(Command::Auth).await;
        assert!(ack.ok, "a login with a marker in every field: {ack:?}");
        (session, markers)
    }

    /// Records the frames of all lasting sessions. Returns those of the recipients, Bob and Carol.
    async fn receive(&mut self) -> Vec<u8> {
        let mut delivered = Vec::new();
        for (session, place, is_recipient) in [
            (&mut self.bob, Place::LiveFrames, true),
            (&mut self.carol, Place::Blocker, true),
            (&mut self.old_bob, Place::LiveFrames, false),
            (&mut self.alice, Place::LiveFrames, false),
        ] {
            for frame in drain(session).await {
                self.seen.entry(place).or_default().extend(find(&frame.payload));
                if is_recipient {
                    delivered.extend_from_slice(&frame.payload);
                }
            }
        }
        delivered
    }

    fn record(&mut self, place: Place, bytes: &[u8]) {
        self.seen.entry(place).or_default().extend(find(bytes));
    }

    /// Reads what is stored of Bob's conversations with Alice and in `rooms`, in every way.
    async fn read_stored(&mut self, rooms: &[&str]) {
        let port = self.it.cluster.port(0);
        let mut tablet = Raw::messenger(port, "bob", Some("tablet"), Encoding::Json).await;
        for message in tablet.offline().await {
            self.record(Place::OfflineMessages, &message.encode_payload(Encoding::Thrift));
        }
        let search = TimRequest {
            text: Some("zq0".to_owned()),
            ..request(op::SEARCH)
        };
        let mut reads = vec![
            request(op::CONVERSATIONS),
            search,
            with_peer(op::HISTORY, "alice"),
        ];
        let mut pulled = tablet.newest(DIRECT_HISTORY, "alice", 100).await;
        let mut paths = vec!["/accounts/bob/history/alice".to_owned()];
        for room in rooms {
            reads.push(in_room(op::HISTORY, room));
            pulled.extend(tablet.newest(ROOM_HISTORY, room, 100).await);
            paths.push(format!("/rooms/{room}/history"));
        }
        for read in reads {
            let response = tablet.call(read).await;
            self.record(Place::History, &response.encode_payload(Encoding::Thrift));
        }
        for message in pulled {
            self.record(Place::History, &message.encode_payload(Encoding::Thrift));
        }
        for path in paths {
            let (status, body) = self.it.api("GET", &path, Value::Null).await;
            assert_eq!(status, 200, "{path}: {body}");
            self.record(Place::AdminHistory, body.to_string().as_bytes());
        }
    }

    /// Searches all places, and fails with every problem of every case.
    pub(super) async fn finish(mut self, rooms: &[&str]) {
        self.settle().await;
        self.read_stored(rooms).await;
        for (path, place) in [("/hook", Place::Webhooks), ("/moderate", Place::SendHook)] {
            for request in self.endpoints.requests(path) {
                self.record(place, &request.body);
            }
        }
        while let Some(push) = self.push.try_next() {
            self.record(Place::Push, format!("{push:?}").as_bytes());
            self.record(Place::Push, &push.body);
        }
        let log = self.it.cluster.log(0);
        self.record(Place::Log, log.as_bytes());

        let mut leaks: BTreeMap<(usize, &str), BTreeSet<Place>> = BTreeMap::new();
        for (place, indices) in &self.seen {
            for marker in indices.iter().map(|index| &self.markers.all[*index]) {
                if !self.cases[marker.case].allows(&marker.path, *place) {
                    let key = (marker.case, marker.path.as_str());
                    leaks.entry(key).or_default().insert(*place);
                }
            }
        }
        let mut problems = self.problems.clone();
        for ((case, path), places) in leaks {
            let Case { name, fate, .. } = &self.cases[case];
            problems.push(format!("{name} ({fate:?}): {path} leaked to {places:?}"));
        }
        problems.extend(self.blind_spots());
        assert!(problems.is_empty(), "\n{}\n", problems.join("\n"));
    }

    /// Reports the places that received too little for their search to prove anything.
    fn blind_spots(&self) -> Vec<String> {
        use Place::{AdminHistory, Blocker, History, LiveFrames, OfflineMessages, Push, SendHook, Webhooks};
        let with_content = [
            LiveFrames,
            Webhooks,
            SendHook,
            OfflineMessages,
            History,
            AdminHistory,
        ];
        let unmarked = with_content
            .into_iter()
            .filter(|place| self.seen.get(place).is_none_or(BTreeSet::is_empty));
        let unused = [Blocker, Push]
            .into_iter()
            .filter(|place| !self.seen.contains_key(place));
        unmarked
            .chain(unused)
            .map(|place| format!("{place:?}: the expected traffic did not arrive"))
            .collect()
    }
}

/// Confirms and returns the frames that precede the response to a ping.
async fn drain(session: &mut Raw) -> Vec<ServerFrame> {
    let ping = empty_client_frame(Command::Ping, session.encoding);
    session.send(ping).await;
    let mut frames = Vec::new();
    loop {
        let frame = session.next().await.expect("the session stays open");
        if frame.command() == Some(Command::Ping) {
            return frames;
        }
        if let Some(sync_id) = frame.sync_id {
            session.confirm(sync_id).await;
        }
        frames.push(frame);
    }
}

/// Returns the error of an ack.
fn error(frame: &ServerFrame) -> Option<String> {
    if frame.command() != Some(Command::Ack) {
        return None;
    }
    let ack = TimAck::decode_payload(&frame.payload, Encoding::Json).unwrap();
    ack.error.map(|error| format!("{error:?}"))
}
