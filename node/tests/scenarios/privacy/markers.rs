//! Each operation carries only the fields of its allow-list, and only to those who may see them.
//!
//! Requests and logins are generated from the wire schema, with a unique marker in every string, binary and
//! map. A field that no list below names must therefore arrive nowhere.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

mod scene;
mod schema;

use crate::support::messenger::in_room;
use crate::support::people::{OPEN, PRIVATE};
use crate::support::person::{DIRECT_HISTORY, ROOM_HISTORY, business_request, room_change};
use scene::Fate::{Delivered, Erased, Refused, Silent, Stripped};
use scene::{Carries, Fate, Request, Scene};
use schema::patch;
use serde_json::{Value, json};
use tim_wire::extension::message::{EDIT, KEY_EPOCH, REACTION};
use tim_wire::extension::{self, TimRequest, op};
use tim_wire::structs::business;
use tim_wire::structs::operation::{APPLICATION_FIRST, BURN, NORMAL, REVOKE, STREAM};
use tim_wire::{Command, TimMessage, TimPresence, TimReq, TimRoomBean, WireStruct as _};

const DEVICE: &[&str] = &[
    "login.domain",
    "login.resource",
    "login.extend",
    "login.extend[tim.]",
];
const CONTENT: &[&str] = &["dataString", "dataBinary", "extend"];

const MESSAGE: Carries = &[DEVICE, CONTENT, &["extend[tim.]", "extra"]];
const STREAMED: Carries = &[
    DEVICE,
    &[
        "startMessage.extend",
        "startMessage.extend[tim.]",
        "appendMessage.text",
    ],
];
const AN_EDIT: Carries = &[DEVICE, CONTENT];
const A_REACTION: Carries = &[&["dataString"]];
const NOTICE: Carries = &[DEVICE, &["reqStr"]];
const PRESENCE: Carries = &[DEVICE, &["status", "extend", "extend[tim.]", "extra"]];
const NOTHING: Carries = &[];

impl Request {
    /// Sets or removes more fields.
    fn with(mut self, fixed: Value) -> Self {
        for (name, value) in fixed.as_object().unwrap() {
            self.fixed[name] = value.clone();
        }
        self
    }
}

/// Returns a message to `chat`, which holds its `msType` and addresses.
fn message(chat: &Value, od_type: i8, mid: Option<i64>) -> Request {
    let mut fixed = chat.clone();
    patch(&mut fixed, &json!({"odType": od_type, "mid": mid}));
    let command = match od_type {
        REVOKE => Command::RevokeMessage,
        BURN => Command::BurnMessage,
        _ => Command::Message,
    };
    Request {
        command: command.number(),
        fields: TimMessage::FIELDS,
        fixed,
    }
}

fn to_peer(peer: &str) -> Value {
    json!({"msType": 2, "toTid": {"node": peer}, "roomTid": null})
}

fn to_room(room: &str) -> Value {
    json!({"msType": 3, "roomTid": {"node": room}})
}

fn to_member(peer: &str, room: &str) -> Value {
    json!({"msType": 2, "toTid": {"node": peer}, "roomTid": {"node": room}})
}

/// A direct conversation, with a marker as its room.
fn in_marked_room(peer: &str) -> Value {
    json!({"msType": 2, "toTid": {"node": peer}})
}

fn notice(rtype: i32, node: &str, other: Option<&str>) -> Request {
    let mut fixed = json!({"rtype": rtype, "node": node});
    patch(&mut fixed, &json!({"node2": other}));
    Request {
        command: Command::Business.number(),
        fields: TimReq::FIELDS,
        fixed,
    }
}

fn presence(command: Command, to: Value) -> Request {
    Request {
        command: command.number(),
        fields: TimPresence::FIELDS,
        fixed: json!({"toTid": to, "toList": null}),
    }
}

fn call(op: &str, peer: Option<&str>, room: Option<&str>) -> Request {
    Request {
        command: extension::COMMAND,
        fields: TimRequest::FIELDS,
        fixed: json!({"id": 1, "op": op, "peer": peer, "room": room}),
    }
}

impl Scene {
    async fn one(&mut self, name: &str, rule: (Carries, Fate), request: Request) {
        self.check(name, rule, &[request]).await;
    }

    /// Returns the `mid` of the newest message in one of Alice's conversations.
    async fn newest(&mut self, rtype: i32, of: &str) -> Option<i64> {
        self.alice.newest(rtype, of, 1).await.first()?.mid
    }
}

/// Every operation on a message, once to keep and once to erase.
async fn messages(scene: &mut Scene, kind: &str, chat: &Value, (rtype, of): (i32, &str)) {
    for fate in [Delivered, Erased] {
        let request = message(chat, NORMAL, None);
        scene
            .one(&format!("{kind} message"), (MESSAGE, fate), request)
            .await;
        let mid = scene.newest(rtype, of).await;
        let claims_epoch = message(chat, REACTION, mid).with(json!({"extend": {KEY_EPOCH: "7"}}));
        for (name, carries, request) in [
            ("edit", AN_EDIT, message(chat, EDIT, mid)),
            ("reaction with a key epoch", A_REACTION, claims_epoch),
        ] {
            scene
                .one(&format!("{kind} {name}"), (carries, fate), request)
                .await;
        }
    }
    let mid = scene.newest(rtype, of).await;
    let removal = message(chat, REACTION, mid).with(json!({"dataString": ""}));
    #[rustfmt::skip]
    let cases = [
        ("removal of a reaction", NOTHING, removal),
        ("revocation", NOTHING, message(chat, REVOKE, mid)),
        ("application message", MESSAGE, message(chat, APPLICATION_FIRST, None)),
        ("transient message", MESSAGE, message(chat, STREAM, None)),
    ];
    for (name, carries, request) in cases {
        scene
            .one(&format!("{kind} {name}"), (carries, Delivered), request)
            .await;
    }
}

async fn other_traffic(scene: &mut Scene, room: &str) {
    let private = message(&to_member("bob", room), NORMAL, None);
    let directed = presence(Command::Presence, json!({"node": "bob"}));
    #[rustfmt::skip]
    let cases = [
        ("private message within a room", MESSAGE, private),
        ("presence", PRESENCE, directed),
        ("typing", NOTHING, call(op::TYPING, Some("bob"), None)),
    ];
    for (name, carries, request) in cases {
        scene.one(name, (carries, Delivered), request).await;
    }
    let step = |op: &str, offset: Option<i64>| {
        call(op, Some("bob"), None).with(json!({"messageId": 7, "offset": offset}))
    };
    let steps = [
        step(op::START_MESSAGE, None),
        step(op::APPEND_MESSAGE, Some(0)),
        step(op::FINISH_MESSAGE, None),
    ];
    scene
        .check("streamed message", (STREAMED, Delivered), &steps)
        .await;
}

async fn burns(scene: &mut Scene) {
    let first = scene.bob.send_text("alice", "first").await.mid;
    let second = scene.bob.send_text("alice", "second").await.mid;
    scene.settle().await;
    let burn = message(&in_marked_room("bob"), BURN, first);
    scene.one("burn", (NOTHING, Delivered), burn).await;
    let burn = message(&to_member("bob", &" ".repeat(70_000)), BURN, second);
    scene
        .one("burn with an oversized room", (NOTHING, Refused), burn)
        .await;
}

async fn replaced_by_the_hook(scene: &mut Scene, room: &str) {
    scene.hook_responds(br#"{"results": [{"action": "replace", "content": {"dataString": "***"}}]}"#);
    for (name, chat, od_type) in [
        ("replaced direct message", to_peer("bob"), NORMAL),
        ("replaced application message", to_peer("bob"), APPLICATION_FIRST),
        ("replaced room message", to_room(room), NORMAL),
    ] {
        scene
            .one(name, (MESSAGE, Stripped), message(&chat, od_type, None))
            .await;
    }
    let edit = message(&to_room(room), EDIT, scene.newest(ROOM_HISTORY, room).await);
    scene.one("replaced edit", (AN_EDIT, Stripped), edit).await;
    scene.hook_responds(br#"{"results": [{"action": "allow"}]}"#);
}

/// Returns Bob's room, in which Alice is muted.
async fn muted(scene: &mut Scene) -> String {
    let room = scene.bob.new_room(OPEN, &["alice"]).await;
    let mid = scene.alice.send_text_in(&room, "before the mute").await.mid;
    let mute = TimRequest {
        account: Some("alice".to_owned()),
        seconds: Some(3_600),
        ..in_room(op::MUTE_MEMBER, &room)
    };
    scene.bob.call(mute).await;
    scene.settle().await;
    let chat = to_room(&room);
    let private = to_member("bob", &room);
    #[rustfmt::skip]
    let cases = [
        ("message", (MESSAGE, Refused), message(&chat, NORMAL, None)),
        ("transient message", (MESSAGE, Refused), message(&chat, STREAM, None)),
        ("private message", (MESSAGE, Refused), message(&private, NORMAL, None)),
        ("edit", (AN_EDIT, Refused), message(&chat, EDIT, mid)),
        ("reaction", (A_REACTION, Refused), message(&chat, REACTION, mid)),
        ("revocation", (NOTHING, Delivered), message(&chat, REVOKE, mid)),
        ("departure", (NOTICE, Silent), notice(business::LEAVE_ROOM, &room, None)),
    ];
    for (name, rule, request) in cases {
        scene.one(&format!("muted member's {name}"), rule, request).await;
    }
    room
}

async fn to_a_blocker(scene: &mut Scene) {
    use business::{ADD_ROOM, ADD_ROSTER, BLOCK_ROSTER, KICK_ROOM, PULL_ROOM, REFUSE_ROOM, REMOVE_ROSTER};
    let mid = scene.alice.send_text("carol", "before the block").await.mid;
    let first = scene.alice.new_room(OPEN, &["carol"]).await;
    let second = scene.alice.new_room(OPEN, &["carol"]).await;
    let applied = scene.alice.new_room(PRIVATE, &[]).await;
    let application = TimReq {
        req_str: Some(String::new()),
        ..business_request(ADD_ROOM, &applied, None)
    };
    scene.carol.send_struct(Command::Business, &application).await;
    let managed = scene.bob.new_room(PRIVATE, &["carol"]).await;
    let managers = TimRoomBean {
        managers: Some(vec!["carol".to_owned()]),
        ..TimRoomBean::default()
    };
    scene
        .bob
        .accepted(Command::Nodes, &room_change(&managed, managers))
        .await;
    scene.carol.performs(BLOCK_ROSTER, "alice", None).await;
    scene.settle().await;

    let carol = Some("carol");
    let private = to_member("carol", &first);
    let directed = presence(Command::Presence, json!({"node": "carol"}));
    let silent_removal = notice(KICK_ROOM, &second, carol).with(json!({"reqStr": null}));
    let revocation = message(&in_marked_room("carol"), REVOKE, mid);
    #[rustfmt::skip]
    let cases = [
        ("message", (MESSAGE, Refused), message(&to_peer("carol"), NORMAL, None)),
        ("private message", (MESSAGE, Refused), message(&private, NORMAL, None)),
        ("transient message", (MESSAGE, Refused), message(&private, STREAM, None)),
        ("presence", (PRESENCE, Silent), directed),
        ("revocation", (NOTHING, Stripped), revocation),
        ("removal", (NOTICE, Stripped), notice(KICK_ROOM, &first, carol)),
        ("removal without a text", (NOTHING, Stripped), silent_removal),
        ("rejection", (NOTHING, Stripped), notice(REFUSE_ROOM, &applied, carol)),
        ("invitation", (NOTICE, Refused), notice(PULL_ROOM, &first, carol)),
        ("join request", (NOTICE, Stripped), notice(ADD_ROOM, &managed, None)),
        ("friend request", (NOTICE, Refused), notice(ADD_ROSTER, "carol", None)),
        ("block", (NOTHING, Silent), notice(BLOCK_ROSTER, "carol", None)),
        ("unblock", (NOTHING, Silent), notice(REMOVE_ROSTER, "carol", None)),
    ];
    for (name, rule, request) in cases {
        scene.one(&format!("{name} to a blocker"), rule, request).await;
    }
    let broadcast = presence(Command::BroadcastPresence, Value::Null);
    scene
        .one("presence to all friends", (PRESENCE, Delivered), broadcast)
        .await;
}

/// Ends the friendship with Bob.
async fn notices(scene: &mut Scene) {
    use business::{ADD_ROOM, ADD_ROSTER, BLOCK_ROOM_MEMBER, KICK_ROOM, PULL_ROOM, REMOVE_ROSTER};
    let own = scene.alice.new_room(OPEN, &[]).await;
    let bob = Some("bob");
    let private = scene.bob.new_room(PRIVATE, &[]).await;
    scene.settle().await;
    #[rustfmt::skip]
    let cases = [
        ("invitation", (NOTICE, Delivered), notice(PULL_ROOM, &own, bob)),
        ("removal", (NOTICE, Delivered), notice(KICK_ROOM, &own, bob)),
        ("ban", (NOTICE, Silent), notice(BLOCK_ROOM_MEMBER, &own, bob)),
        ("join request", (NOTICE, Delivered), notice(ADD_ROOM, &private, None)),
        ("unfriending", (NOTHING, Delivered), notice(REMOVE_ROSTER, "bob", None)),
        ("friend request", (NOTICE, Delivered), notice(ADD_ROSTER, "bob", None)),
    ];
    for (name, rule, request) in cases {
        scene.one(name, rule, request).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn operations_carry_only_their_allowed_fields() {
    let mut scene = Box::pin(Scene::start()).await;
    let room = scene.alice.new_room(OPEN, &["bob"]).await;
    scene.settle().await;
    Box::pin(messages(
        &mut scene,
        "direct",
        &to_peer("bob"),
        (DIRECT_HISTORY, "bob"),
    ))
    .await;
    Box::pin(messages(
        &mut scene,
        "room",
        &to_room(&room),
        (ROOM_HISTORY, &room),
    ))
    .await;
    Box::pin(other_traffic(&mut scene, &room)).await;
    Box::pin(burns(&mut scene)).await;
    Box::pin(replaced_by_the_hook(&mut scene, &room)).await;
    let muting = Box::pin(muted(&mut scene)).await;
    Box::pin(to_a_blocker(&mut scene)).await;
    Box::pin(notices(&mut scene)).await;
    let calls: Vec<Request> = op::ALL.iter().map(|op| call(op, None, Some(&room))).collect();
    scene.check("command 98", (NOTHING, Silent), &calls).await;
    Box::pin(scene.finish(&[&room, &muting])).await;
}
