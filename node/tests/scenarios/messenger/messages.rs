//! Command 98, replies, edits, reactions, history and moderation, as clients and administrators see them.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::to_room;
use crate::support::person::{Person, direct};
use crate::support::raw::Raw;
use bytes::Bytes;
use serde_json::{Value, json};
use tim_wire::extension::message::{ATTACHMENT_NAME, CONTENT_WITHHELD, EDIT, REACTION, REPLY_TO};
use tim_wire::extension::{self, TimHistoryItem, TimRequest, TimResponse, op};
use tim_wire::structs::business;
use tim_wire::structs::operation::{NORMAL, REVOKE};
use tim_wire::{Command, Encoding, TimMessage, WireStruct};

/// Alice (JSON) and Bob (Thrift) have opted in, and Carol has not. Alice is the founder of the room that all
/// three are in.
struct Scene {
    admin: Administered,
    alice: Person,
    bob: Person,
    carol: Person,
    room: String,
}

impl Person {
    /// Sends a message and returns its echo, which must be the next message.
    async fn submit(&mut self, message: &TimMessage) -> TimMessage {
        self.send_struct(Command::Message, message).await;
        let echo = self.message().await;
        assert_eq!(echo.od_type, message.od_type, "{echo:?}");
        echo
    }

    /// Asserts the `odType`, `mid` and text of the next message.
    async fn receives(&mut self, od_type: i8, mid: Option<i64>, text: Option<&str>) -> TimMessage {
        let message = self.message().await;
        let received = (message.od_type, message.mid, message.data_string.as_deref());
        assert_eq!(received, (od_type, mid, text));
        message
    }

    async fn history(&mut self, request: TimRequest) -> Vec<TimHistoryItem> {
        self.call(request).await.messages.unwrap()
    }

    /// Returns the texts of command 21.
    async fn pulled(&mut self, rtype: i32, node: &str) -> Vec<String> {
        let messages = self.newest(rtype, node, 100).await.into_iter();
        messages.map(|message| message.data_string.unwrap()).collect()
    }
}

impl Scene {
    async fn start() -> Self {
        let admin = Administered::start_steady(2, "[accounts]\nallow_non_friend_messages = true").await;
        let [first, second] = [0, 1].map(|node| admin.cluster.port(node));
        let alice = Person {
            id: admin.register("alice").await,
            raw: Raw::messenger(first, "alice", None, Encoding::Json).await,
        };
        let bob = Person {
            id: admin.register("bob").await,
            raw: Raw::messenger(second, "bob", None, Encoding::Thrift).await,
        };
        let carol = Person {
            id: admin.register("carol").await,
            raw: admin.cluster.login(1, "carol").await,
        };
        let mut scene = Self {
            admin,
            alice,
            bob,
            carol,
            room: String::new(),
        };
        let room = json!({"founder": scene.alice.id, "topic": "plans", "private": false});
        scene.room = scene.api("POST", "/rooms", room, 201).await["room"]
            .as_str()
            .unwrap()
            .to_owned();
        for member in [&scene.bob.id, &scene.carol.id] {
            let path = format!("/rooms/{}/members/{member}", scene.room);
            scene.api("PUT", &path, Value::Null, 204).await;
        }
        scene.alice.raw.offline().await;
        for member in [&mut scene.bob, &mut scene.carol] {
            member.raw.notice(business::PULL_ROOM).await;
        }
        scene
    }

    async fn api(&self, method: &str, path: &str, body: Value, status: u16) -> Value {
        let (actual, response) = self.admin.api(method, path, body).await;
        assert_eq!(actual, status, "{method} {path}: {response}");
        response
    }

    fn to_room(&self, od_type: i8, mid: Option<i64>, text: &str) -> TimMessage {
        TimMessage {
            mid,
            ..to_room(&self.room, od_type, text)
        }
    }

    /// Bob sends a message to the room, which the others receive next.
    async fn bob_says(&mut self, od_type: i8, text: &str) -> Option<i64> {
        let message = self.to_room(od_type, None, text);
        let mid = self.bob.submit(&message).await.mid;
        for member in [&mut self.alice, &mut self.carol] {
            member.receives(od_type, mid, Some(text)).await;
        }
        mid
    }

    async fn all_receive_revoke(&mut self, mid: Option<i64>) {
        for member in [&mut self.alice, &mut self.bob, &mut self.carol] {
            let revoke = member.raw.message().await;
            assert_eq!((revoke.od_type, revoke.mid), (REVOKE, mid));
        }
    }
}

#[tim_macros::scenario]
async fn edits_reactions_and_moderation() {
    let mut scene = Scene::start().await;
    Box::pin(direct_edits_and_reactions(&mut scene)).await;
    Box::pin(message_to_oneself(&mut scene)).await;
    Box::pin(room_edits_and_reactions(&mut scene)).await;
    Box::pin(deleting_and_muting(&mut scene)).await;
    Box::pin(hidden_history(&mut scene)).await;
    Box::pin(old_client_receives_nothing_new_and_misses_nothing(&mut scene)).await;
    Box::pin(closing_and_deleting_the_room(&mut scene)).await;
}

async fn direct_edits_and_reactions(scene: &mut Scene) {
    let Scene { alice, bob, .. } = scene;
    let pairs = [(REPLY_TO, "1"), (ATTACHMENT_NAME, "forged.exe")];
    let reply = TimMessage {
        extend: Some(
            pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        ),
        ..direct(&bob.id, NORMAL, None, "helo")
    };
    let mid = alice.submit(&reply).await.mid;
    let extend = bob.receives(NORMAL, mid, Some("helo")).await.extend;
    assert_eq!(extend, Some([(REPLY_TO.to_owned(), "1".to_owned())].into()));
    let edit = alice.submit(&direct(&bob.id, EDIT, mid, "hello")).await;
    bob.receives(EDIT, mid, Some("hello")).await;
    assert_eq!(
        bob.is_refused(Command::Message, &direct(&alice.id, EDIT, mid, "mine"))
            .await,
        4105
    );
    for text in ["👎", "👍"] {
        bob.submit(&direct(&alice.id, REACTION, mid, text)).await;
        alice.receives(REACTION, mid, Some(text)).await;
    }

    let history = alice.history(with_peer(op::HISTORY, &bob.id)).await;
    assert_eq!(history, bob.history(with_peer(op::HISTORY, &alice.id)).await);
    let [item] = &history[..] else {
        panic!("{history:?}")
    };
    assert_eq!(item.message.data_string.as_deref(), Some("hello"));
    assert_eq!((item.edited_at, &item.message.extend), (edit.timestamp, &extend));
    let reactions = item.reactions.iter().flatten();
    let reactions: Vec<_> = reactions.map(|it| (&*it.account, &*it.text)).collect();
    assert_eq!(reactions, [(&*bob.id, "👍")]);

    // The admin API edits, reacts, reads and deletes.
    let alice_id = alice.id.clone();
    let bob_id = bob.id.clone();
    let history = format!("/accounts/{alice_id}/history/{bob_id}");
    let path = format!("{history}/{}", mid.unwrap());
    scene.api("PUT", &path, json!({"text": "hi"}), 204).await;
    scene
        .api("PUT", &format!("{path}/reaction"), json!({"text": "+"}), 204)
        .await;
    let listed = &scene.api("GET", &history, Value::Null, 200).await["messages"][0];
    assert_eq!(listed["reactions"], json!({&alice_id: "+", &bob_id: "👍"}));
    assert!(
        listed["text"] == "hi" && listed["editedUnixMillis"].is_i64(),
        "{listed}"
    );
    for (od_type, text) in [(EDIT, "hi"), (REACTION, "+")] {
        for person in [&mut scene.alice, &mut scene.bob] {
            person.receives(od_type, mid, Some(text)).await;
        }
    }
    let path = format!("/accounts/{bob_id}/history/{alice_id}/{}", mid.unwrap());
    for status in [204, 404] {
        scene.api("DELETE", &path, Value::Null, status).await;
    }
    for person in [&mut scene.alice, &mut scene.bob] {
        let revoke = person.receives(REVOKE, mid, None).await;
        assert_eq!(
            (revoke.from_node(), revoke.to_node()),
            (Some(&*alice_id), Some(&*bob_id))
        );
    }
    assert_eq!(scene.bob.history(with_peer(op::HISTORY, &alice_id)).await, []);
}

async fn message_to_oneself(Scene { alice, .. }: &mut Scene) {
    let id = alice.id.clone();
    let mid = alice.submit(&direct(&id, NORMAL, None, "milk")).await.mid;
    alice.submit(&direct(&id, EDIT, mid, "oat milk")).await;
    assert_eq!(alice.pulled(1, &id).await, ["oat milk"]);
}

async fn room_edits_and_reactions(scene: &mut Scene) {
    let mid = scene.bob_says(NORMAL, "at 8").await;
    let edit = scene.to_room(EDIT, mid, "at 9");
    scene.bob.submit(&edit).await;
    scene.alice.receives(EDIT, mid, Some("at 9")).await;
    let path = format!(
        "/accounts/{}/rooms/{}/history/{}",
        scene.carol.id,
        scene.room,
        mid.unwrap()
    );
    scene
        .api("PUT", &format!("{path}/reaction"), json!({"text": "+"}), 204)
        .await;
    for member in [&mut scene.alice, &mut scene.bob] {
        member.receives(REACTION, mid, Some("+")).await;
    }
    // Carol's next message shows that she has received neither.
    scene.bob_says(33, "application").await;
    assert_eq!(scene.carol.pulled(2, &scene.room).await, ["at 9"]);
    let history = scene.carol.history(in_room(op::HISTORY, &scene.room)).await;
    assert_eq!(history[0].reactions.as_ref().unwrap()[0].account, scene.carol.id);
    let reaction = scene.to_room(REACTION, mid, "-");
    assert_eq!(scene.carol.is_refused(Command::Message, &reaction).await, 4104);
}

async fn deleting_and_muting(scene: &mut Scene) {
    let mid = scene.bob_says(NORMAL, "spam").await;
    let revoke = scene.to_room(REVOKE, mid, "");
    assert_eq!(scene.carol.is_refused(Command::Message, &revoke).await, 4105);
    scene.alice.raw.accepted(Command::RevokeMessage, &revoke).await;
    scene.all_receive_revoke(mid).await;
    let mid = scene.bob_says(NORMAL, "more spam").await;
    let path = format!("/rooms/{}/history/{}", scene.room, mid.unwrap());
    scene.api("DELETE", &path, Value::Null, 204).await;
    scene.all_receive_revoke(mid).await;
    assert_eq!(scene.carol.pulled(2, &scene.room).await, ["at 9"]);

    let mute = TimRequest {
        account: Some(scene.bob.id.clone()),
        seconds: Some(600),
        ..in_room(op::MUTE_MEMBER, &scene.room)
    };
    scene.alice.raw.call(mute).await;
    let message = scene.to_room(NORMAL, None, "again");
    assert_eq!(scene.bob.is_refused(Command::Message, &message).await, 4105);
    let path = format!("/rooms/{}/muted/{}", scene.room, scene.bob.id);
    scene.api("PUT", &path, json!({"seconds": 0}), 204).await;
}

async fn hidden_history(scene: &mut Scene) {
    let mid = scene.bob_says(NORMAL, "secret").await;
    let hide = TimRequest {
        history_hidden: Some(true),
        ..in_room(op::CONFIGURE_ROOM, &scene.room)
    };
    scene.alice.raw.call(hide).await;
    let id = scene.admin.register("dave").await;
    scene
        .api(
            "PUT",
            &format!("/rooms/{}/members/{id}", scene.room),
            Value::Null,
            204,
        )
        .await;
    let edit = scene.to_room(EDIT, mid, "secret!");
    assert_eq!(scene.bob.submit(&edit).await.data_string, edit.data_string);
    let withheld = scene.alice.receives(EDIT, mid, None).await.extend;
    assert!(withheld.unwrap().contains_key(CONTENT_WITHHELD));
    scene.bob_says(NORMAL, "welcome").await;
    assert_eq!(
        scene.alice.pulled(2, &scene.room).await,
        ["welcome", "secret!", "at 9"]
    );

    let port = scene.admin.cluster.port(0);
    let raw = Raw::messenger(port, "dave", None, Encoding::Json).await;
    let mut dave = Person { id, raw };
    let offline = dave.raw.offline().await;
    let texts: Vec<_> = offline
        .iter()
        .filter_map(|it| it.data_string.as_deref())
        .collect();
    assert_eq!(texts, ["welcome"]);
    assert_eq!(dave.pulled(2, &scene.room).await, ["welcome"]);
    let page = dave.raw.call(in_room(op::HISTORY, &scene.room)).await;
    assert_eq!((page.messages.unwrap().len(), page.more), (1, Some(false)));
    let reaction = scene.to_room(REACTION, mid, "?");
    assert_eq!(dave.is_refused(Command::Message, &reaction).await, 4104);
}

async fn old_client_receives_nothing_new_and_misses_nothing(scene: &mut Scene) {
    let id = scene.admin.register("erin").await;
    let mid = scene.alice.submit(&direct(&id, NORMAL, None, "one")).await.mid;
    for (od_type, text) in [(EDIT, "1"), (REACTION, "+"), (NORMAL, "two"), (REACTION, "")] {
        scene.alice.submit(&direct(&id, od_type, mid, text)).await;
    }
    let raw = scene.admin.cluster.login(0, "erin").await;
    let mut erin = Person { id, raw };
    let offline = erin.raw.offline().await;
    let offline: Vec<_> = offline
        .iter()
        .map(|it| (it.od_type, it.data_string.as_deref()))
        .collect();
    assert_eq!(offline, [(NORMAL, Some("1")), (NORMAL, Some("two"))]);

    scene.alice.raw.call(with_peer(op::TYPING, &erin.id)).await;
    scene.alice.submit(&direct(&erin.id, EDIT, mid, "uno")).await;
    let third = scene
        .alice
        .submit(&direct(&erin.id, NORMAL, None, "three"))
        .await
        .mid;
    let received = erin.receives(NORMAL, third, Some("three")).await;
    assert!(received.from_tid.unwrap().extend.unwrap_or_default().is_empty());
    assert_eq!(erin.pulled(1, &scene.alice.id).await, ["three", "two", "uno"]);
    for old in [&mut erin, &mut scene.carol] {
        let ping = tim_wire::frame::empty_client_frame(Command::Ping, old.raw.encoding);
        old.raw.send(ping).await;
        let next = old.raw.frame_where(|_| true).await;
        assert_eq!(next.command(), Some(Command::Ping), "{next:?}");
    }
    erin.raw.close().await;
    scene.admin.cluster.nothing_waits("erin").await;
}

async fn closing_and_deleting_the_room(scene: &mut Scene) {
    let path = format!("/rooms/{}", scene.room);
    let settings = format!("{path}/settings");
    scene.api("PATCH", &settings, json!({"closed": true}), 204).await;
    let room = scene.api("GET", &path, Value::Null, 200).await;
    assert!(room["closed"] == true && room["historyHidden"] == true, "{room}");
    let message = scene.to_room(NORMAL, None, "anyone?");
    assert_eq!(scene.alice.is_refused(Command::Message, &message).await, 4105);
    scene.api("PATCH", &settings, json!({"closed": false}), 204).await;
    scene.bob_says(NORMAL, "open again").await;

    scene.api("DELETE", &path, Value::Null, 409).await;
    scene
        .api("DELETE", &format!("{path}?removeMembers=yes"), Value::Null, 400)
        .await;
    scene
        .api("DELETE", &format!("{path}?removeMembers=true"), Value::Null, 204)
        .await;
    for member in [&mut scene.bob, &mut scene.carol] {
        member.raw.notice(business::KICK_ROOM).await;
    }
    scene.api("GET", &path, Value::Null, 404).await;
}

#[tim_macros::scenario]
async fn refused_requests_get_a_response() {
    let cluster = TestCluster::start_with(1, &["d0"], "[sessions]\ncommands_off = [98]\n").await;
    cluster.register(0, "alice").await;
    let mut client = cluster.login(0, "alice").await;
    let error = client.try_call(request(op::INFO)).await.error.unwrap();
    assert_eq!(error.code, Some(4107));
    assert!(error.info.unwrap().contains("sessions.commands_off"));

    client.send(Bytes::from_static(&[extension::COMMAND, 0xff])).await;
    let frame = client
        .frame_where(|frame| frame.number == extension::COMMAND)
        .await;
    let response = TimResponse::decode_payload(&frame.payload, client.encoding).unwrap();
    assert_eq!((response.id, response.error.unwrap().code), (None, Some(4107)));
}
