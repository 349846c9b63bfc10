//! Invitations and links end with their creator's permission, moderation has no side door, and an author can
//! always remove its own reaction.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::Administered;
use crate::support::eventually;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{OPEN, PRIVATE, to_room};
use crate::support::person::{befriend, business_request, direct, room_change};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tim_wire::extension::message::{EVERYONE, MENTIONS, REACTION};
use tim_wire::extension::room::{LEADERS, MEMBERS, MENTION_EVERYONE};
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::business::{ADD_ROOM, BLOCK_ROSTER, KICK_ROOM, PULL_ROOM};
use tim_wire::structs::operation::{NORMAL, STREAM};
use tim_wire::{Command, Encoding, TimMessage, TimRoomBean};

const CONFIG: &str = "[sessions]\nlogin_interval_seconds = 0\n[rooms]\ninvitations_need_consent = true";

/// A call of the admin API: its method, path and body.
type Call = (&'static str, String, Value);

/// A room, and three accounts that are not friends.
struct Scene {
    it: Administered,
    room: String,
    founder: String,
    manager: String,
    guest: String,
}

async fn error(client: &mut Raw, request: TimRequest) -> Option<i32> {
    client.try_call(request).await.error.and_then(|error| error.code)
}

async fn is_invited(client: &mut Raw) -> bool {
    let list = client.call(request(op::CONVERSATIONS)).await.conversations;
    list.unwrap().iter().any(|one| one.invited == Some(true))
}

fn pin(conversation: TimRequest, mid: i64, pinned: bool) -> TimRequest {
    TimRequest {
        mid: Some(mid),
        pinned: Some(pinned),
        ..conversation
    }
}

impl Scene {
    async fn start(kind: i64) -> Self {
        let it = Administered::start(1, CONFIG).await;
        let founder = it.register("founder").await;
        let manager = it.register("manager").await;
        let guest = it.register("guest").await;
        let room = json!({"founder": founder, "topic": "plans", "private": kind == PRIVATE});
        let made = it.api("POST", "/rooms", room).await.1;
        let room = made["room"].as_str().unwrap().to_owned();
        let scene = Self {
            it,
            room,
            founder,
            manager,
            guest,
        };
        scene.appoint().await;
        scene
    }

    async fn run(&self, (method, path, body): Call) {
        let (status, response) = self.it.api(method, &path, body).await;
        assert!(status < 300, "{method} {path}: {response}");
    }

    async fn log_in(&self, name: &str) -> Raw {
        Raw::online(self.it.cluster.port(0), name, None, Encoding::Json).await
    }

    /// Adding a member fails, and changes nothing.
    async fn admit(&self, account: &str) {
        let path = format!("/rooms/{}/members/{account}", self.room);
        let (status, problem) = self.it.api("PUT", &path, Value::Null).await;
        assert!([204, 409].contains(&status), "{problem}");
    }

    /// Gives the manager all of its permissions.
    async fn appoint(&self) {
        let block = format!("/accounts/{}/block", self.manager);
        self.run(("DELETE", block, Value::Null)).await;
        self.admit(&self.manager).await;
        self.run(self.mute(&self.manager, 0)).await;
        self.run(self.change(json!({"managers": [self.manager]}))).await;
    }

    fn change(&self, body: Value) -> Call {
        ("PATCH", format!("/rooms/{}", self.room), body)
    }

    fn mute(&self, account: &str, seconds: i64) -> Call {
        let path = format!("/rooms/{}/muted/{account}", self.room);
        ("PUT", path, json!({"seconds": seconds}))
    }

    fn close(&self) -> Call {
        let path = format!("/rooms/{}/settings", self.room);
        ("PATCH", path, json!({"closed": true}))
    }

    fn ban(&self) -> Call {
        let path = format!("/rooms/{}/banned/{}", self.room, self.manager);
        ("PUT", path, Value::Null)
    }

    /// Returns the request that joins by a new link.
    async fn link(&self, creator: &mut Raw) -> TimRequest {
        let create = TimRequest {
            seconds: Some(3_600),
            ..in_room(op::CREATE_LINK, &self.room)
        };
        TimRequest {
            token: creator.call(create).await.token,
            ..request(op::JOIN_BY_LINK)
        }
    }

    /// The manager invites the guest. Returns both sessions.
    async fn invite(&self) -> (Raw, Raw) {
        let mut manager = self.log_in("manager").await;
        let mut guest = self.log_in("guest").await;
        manager.performs(PULL_ROOM, &self.room, Some(&self.guest)).await;
        assert!(is_invited(&mut guest).await);
        (manager, guest)
    }
}

#[tim_macros::scenario]
async fn invitation_and_link_end_with_their_creators_permission_and_do_not_return() {
    let scene = Scene::start(PRIVATE).await;
    let room = &scene.room;
    let account = format!("/accounts/{}", scene.manager);
    let founders_link = scene.link(&mut scene.log_in("founder").await).await;
    let losses: [Call; 9] = [
        scene.ban(),
        scene.change(json!({"managers": []})),
        scene.mute(&scene.manager, 3_600),
        (
            "DELETE",
            format!("/rooms/{room}/members/{}", scene.manager),
            Value::Null,
        ),
        ("DELETE", format!("{account}/rooms/{room}"), Value::Null),
        ("PUT", format!("{account}/block"), json!({"seconds": 3_600})),
        ("DELETE", format!("{account}/sessions"), Value::Null),
        (
            "PUT",
            format!("{account}/password"),
            json!({"password": "secret"}),
        ),
        ("DELETE", account.clone(), Value::Null),
    ];
    for loss in losses {
        let what = format!("{loss:?}");
        let is_final = loss.1 == account;
        let (mut manager, mut guest) = scene.invite().await;
        let link = scene.link(&mut manager).await;
        scene.run(loss).await;
        eventually(&what, async || !is_invited(&mut guest).await).await;
        assert_eq!(error(&mut guest, link.clone()).await, Some(4105), "{what}");
        if !is_final {
            scene.appoint().await;
        }
        for entry in [link, in_room(op::ACCEPT_INVITATION, room)] {
            assert_eq!(error(&mut guest, entry).await, Some(4105), "{what}");
        }
    }
    scene.log_in("guest").await.call(founders_link).await;
}

#[tim_macros::scenario]
async fn invitation_to_an_open_room_ends_with_a_mute_a_ban_or_the_invitees_block() {
    let scene = Scene::start(OPEN).await;
    for loss in [scene.mute(&scene.manager, 3_600), scene.ban()] {
        let what = format!("{loss:?}");
        let (_, mut guest) = scene.invite().await;
        scene.run(loss).await;
        eventually(&what, async || !is_invited(&mut guest).await).await;
        scene.appoint().await;
    }
    let (_, mut guest) = scene.invite().await;
    guest.performs(BLOCK_ROSTER, &scene.founder, None).await;
    assert!(is_invited(&mut guest).await, "another account has invited");
    guest.performs(BLOCK_ROSTER, &scene.manager, None).await;
    assert!(!is_invited(&mut guest).await);
}

#[tim_macros::scenario]
async fn leaders_page_through_the_open_invitations() {
    let scene = Scene::start(PRIVATE).await;
    let other = scene.it.register("other").await;
    let (mut manager, mut guest) = scene.invite().await;
    let mut founder = scene.log_in("founder").await;
    founder.performs(PULL_ROOM, &scene.room, Some(&other)).await;
    let mut list = in_room(op::INVITATIONS, &scene.room);
    let mut found = BTreeSet::new();
    list.limit = Some(1);
    assert_eq!(error(&mut guest, list.clone()).await, Some(4105));
    for more in [true, false] {
        let page = manager.call(list.clone()).await;
        assert_eq!((page.more, page.token.is_some()), (Some(more), more));
        for one in page.invitations.unwrap() {
            found.insert((one.account, one.invited_by.unwrap()));
        }
        list.token = page.token;
    }
    assert_eq!(
        found,
        BTreeSet::from([(scene.guest, scene.manager), (other, scene.founder)])
    );
}

#[tim_macros::scenario]
async fn muted_leader_shows_no_text_but_an_administrator_can_act_as_it() {
    let scene = Scene::start(PRIVATE).await;
    let room = &scene.room;
    scene.run(scene.mute(&scene.founder, 3_600)).await;
    scene.admit(&scene.guest).await;
    let mut founder = scene.log_in("founder").await;
    let mut guest = scene.log_in("guest").await;
    let topic = TimRoomBean {
        topic: Some("spam".to_owned()),
        ..TimRoomBean::default()
    };
    let change = room_change(room, topic);
    assert_eq!(founder.is_refused(Command::Nodes, &change).await, 4105);
    let create = TimRequest {
        seconds: Some(60),
        ..in_room(op::CREATE_LINK, room)
    };
    assert_eq!(error(&mut founder, create).await, Some(4105));

    scene.run(scene.mute(&scene.guest, 3_600)).await;
    founder.performs(KICK_ROOM, room, Some(&scene.guest)).await;
    let mut apply = business_request(ADD_ROOM, room, None);
    apply.req_str = Some("spam".to_owned());
    guest.send_struct(Command::Business, &apply).await;
    assert_eq!(founder.notice(ADD_ROOM).await.data_string, None);

    scene.run(scene.close()).await;
    scene.run(scene.change(json!({"topic": "reset"}))).await;
}

#[tim_macros::scenario]
async fn author_removes_its_reaction_once_although_it_may_not_send() {
    let scene = Scene::start(PRIVATE).await;
    let mut founder = scene.log_in("founder").await;
    let mut author = scene.log_in("manager").await;
    befriend((&mut founder, &scene.founder), (&mut author, &scene.manager)).await;
    let mut removals = Vec::new();
    for text in ["muted", "closed", "banned"] {
        let mid = founder.send_text_in(&scene.room, text).await.mid;
        removals.push(TimMessage {
            mid,
            ..to_room(&scene.room, REACTION, "")
        });
    }
    let mid = founder.send_text(&scene.manager, "blocked").await.mid;
    removals.push(direct(&scene.founder, REACTION, mid, ""));
    for removal in &removals {
        let reaction = TimMessage {
            data_string: Some("spam".to_owned()),
            ..removal.clone()
        };
        author.echo_of(&reaction).await;
    }
    let block = format!("/accounts/{}/blocked-accounts/{}", scene.founder, scene.manager);
    let losses = [
        scene.mute(&scene.manager, 3_600),
        scene.close(),
        scene.ban(),
        ("PUT", block, Value::Null),
    ];
    for (removal, loss) in removals.iter().zip(losses) {
        scene.run(loss).await;
        // Both are in flight at once.
        for _ in 0..2 {
            author.send_struct(Command::Message, removal).await;
        }
        assert_eq!(author.error_code(Command::Message).await, 4105);
        for client in [&mut author, &mut founder] {
            let is_removal = |one: &TimMessage| {
                one.od_type == REACTION && one.data_string.as_deref().unwrap_or_default().is_empty()
            };
            assert_eq!(client.skip_to(is_removal).await.mid, removal.mid);
        }
    }
}

#[tim_macros::scenario]
async fn account_can_free_the_pins_of_a_direct_conversation() {
    let scene = Scene::start(OPEN).await;
    let mut pinner = scene.log_in("manager").await;
    let mut victim = scene.log_in("guest").await;
    befriend((&mut pinner, &scene.manager), (&mut victim, &scene.guest)).await;
    let theirs = with_peer(op::PIN_MESSAGE, &scene.guest);
    let ours = with_peer(op::PIN_MESSAGE, &scene.manager);
    let mut mid = 0;
    for number in 0..10 {
        let echo = pinner.send_text(&scene.guest, &number.to_string()).await;
        mid = echo.mid.unwrap();
        pinner.call(pin(theirs.clone(), mid, true)).await;
    }
    let clear = TimRequest {
        mid: Some(mid),
        ..with_peer(op::CLEAR_HISTORY, &scene.manager)
    };
    victim.call(clear).await;
    mid = pinner.send_text(&scene.guest, "new").await.mid.unwrap();
    assert_eq!(error(&mut pinner, pin(theirs, mid, true)).await, Some(4111));
    victim.call(pin(ours.clone(), mid, true)).await;

    victim.performs(BLOCK_ROSTER, &scene.manager, None).await;
    pinner.performs(BLOCK_ROSTER, &scene.guest, None).await;
    victim.call(pin(ours.clone(), mid, false)).await;
    assert_eq!(error(&mut victim, pin(ours, mid, true)).await, Some(4105));
    let pins = pinner.call(with_peer(op::PINS, &scene.guest)).await.messages;
    assert_eq!(pins.unwrap().len(), 9);
}

#[tim_macros::scenario]
async fn room_restricts_mentioning_everyone_to_its_leaders() {
    let scene = Scene::start(OPEN).await;
    scene.admit(&scene.guest).await;
    let mut manager = scene.log_in("manager").await;
    let mut guest = scene.log_in("guest").await;
    let entry = |key: &str, value: &str| Some(BTreeMap::from([(key.to_owned(), value.to_owned())]));
    let configure = |rule: &str| TimRequest {
        mention_everyone: Some(rule.to_owned()),
        ..in_room(op::CONFIGURE_ROOM, &scene.room)
    };
    let mention = |id: i64, od_type: i8| TimMessage {
        id: Some(id),
        extend: entry(MENTIONS, EVERYONE),
        ..to_room(&scene.room, od_type, &id.to_string())
    };
    let first = guest.echo_of(&mention(1, NORMAL)).await.mid;
    assert_eq!(error(&mut guest, configure(LEADERS)).await, Some(4105));
    assert_eq!(error(&mut manager, configure("nobody")).await, Some(4104));
    manager.call(configure(LEADERS)).await;
    scene.run(scene.change(json!({"extend": {"own": "1"}}))).await;

    for message in [mention(2, NORMAL), mention(3, STREAM)] {
        assert_eq!(guest.is_refused(Command::Message, &message).await, 4105);
    }
    let stream = TimRequest {
        message_id: Some(4),
        extend: entry(MENTIONS, EVERYONE),
        ..in_room(op::START_MESSAGE, &scene.room)
    };
    assert_eq!(error(&mut guest, stream).await, Some(4105));
    assert_eq!(guest.echo_of(&mention(1, NORMAL)).await.mid, first, "a retry");
    manager.echo_of(&mention(5, NORMAL)).await;

    let misplaced = TimRequest {
        extend: entry(MENTION_EVERYONE, MEMBERS),
        ..in_room(op::CONFIGURE_ROOM, &scene.room)
    };
    assert_eq!(error(&mut manager, misplaced).await, Some(4104));
    manager.call(configure(MEMBERS)).await;
    guest.echo_of(&mention(6, NORMAL)).await;
    let details = scene.it.get(0, &format!("/rooms/{}", scene.room)).await.1;
    assert_eq!(details["extend"], json!({"own": "1", MENTION_EVERYONE: MEMBERS}));
}

#[tim_macros::scenario]
async fn manager_can_pin_although_hidden_pins_fill_the_limit() {
    let scene = Scene::start(OPEN).await;
    let settings = format!("/rooms/{}/settings", scene.room);
    scene
        .run(("PATCH", settings, json!({"historyHidden": true})))
        .await;
    let mut manager = scene.log_in("manager").await;
    let room = in_room(op::PIN_MESSAGE, &scene.room);
    for number in 0..10 {
        let mid = manager.send_text_in(&scene.room, &number.to_string()).await.mid;
        manager.call(pin(room.clone(), mid.unwrap(), true)).await;
    }
    scene.admit(&scene.guest).await;
    scene.run(scene.change(json!({"managers": [scene.guest]}))).await;
    let mut guest = scene.log_in("guest").await;
    let mid = guest.send_text_in(&scene.room, "new").await.mid;
    guest.call(pin(room, mid.unwrap(), true)).await;
    let pins = guest.call(in_room(op::PINS, &scene.room)).await.messages.unwrap();
    assert_eq!(Vec::from_iter(pins.iter().map(|item| item.message.mid)), [mid]);
}
