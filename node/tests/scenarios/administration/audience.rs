//! Guests and accounts watch a declared room without being members.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::backend::{self, APP_PROFILE};
use crate::support::caches::counted;
use crate::support::messenger::{in_room, request};
use crate::support::people::to_room;
use crate::support::person::business_request;
use crate::support::raw::{self, Raw};
use crate::support::{eventually, http, sqlite};
use bytes::Bytes;
use peak_alloc::PeakAlloc;
use serde_json::{Value, json};
use std::sync::Arc;
use tim_app::{Config, ItemState, Messenger, Outgoing, Timeline, TimelineSnapshot};
use tim_core::conversation::{Mandates, QuietRuns, Room, RoomProfile, RoomSettings};
use tim_core::id::{AccountId, NodeName, RoomId, Seq, SessionId, Version};
use tim_core::stream::audience::{Effect, Event, RoomRead, Snapshot};
use tim_core::stream::{self, Streams};
use tim_core::time::Moment;
use tim_core::view::View;
use tim_wire::extension::message::{BACKEND, REACTION};
use tim_wire::extension::{COMMAND, TimFetch, TimRequest, TimResponse, event, op};
use tim_wire::frame::empty_client_frame;
use tim_wire::structs::business;
use tim_wire::structs::operation::{NORMAL, REVOKE};
use tim_wire::{Command, Encoding, TimAck, TimAuth, TimError, TimMessage, Token, WireStruct as _};

const NULL: Value = Value::Null;
const FAR_FUTURE: u64 = 32_000_000_000;
const JSON_FLAG: u8 = 0x80;

/// The room `class` for writers, whose only member is its moderator `teacher`. `pupil` has an account too.
struct Class {
    it: Administered,
    room: String,
}

impl Class {
    #[tim_macros::boxed]
    async fn start(nodes: usize, more: &str) -> Self {
        let it = backend::start(nodes, &format!("{APP_PROFILE}{more}")).await;
        for name in ["teacher", "pupil"] {
            it.must(
                "PUT",
                &format!("/accounts/name:{name}"),
                json!({"nickname": name}),
            )
            .await;
        }
        let teacher = ["name:teacher"];
        let declaration = json!({"audience": "writers", "members": teacher, "moderators": teacher});
        let declared = it.must("PUT", "/rooms/name:class", declaration).await;
        let room = declared["room"].as_str().unwrap().to_owned();
        Self { it, room }
    }

    #[tim_macros::boxed]
    async fn declare(&self, fields: Value) {
        self.it.must("PUT", "/rooms/name:class", fields).await;
    }

    /// Posts as the backend.
    #[tim_macros::boxed]
    async fn post(&self, message: Value) {
        self.it.must("POST", "/rooms/name:class/messages", message).await;
    }

    #[tim_macros::boxed]
    async fn guest(&self, node: usize, encoding: Encoding) -> Raw {
        let mut guest = Raw::connect(self.it.cluster.port(node)).await;
        guest.encoding = encoding;
        guest.accepted(Command::Auth, &guest_of("class")).await;
        let attended = guest.call(attend("class")).await.attended.unwrap();
        assert_eq!((&attended.room, attended.member), (&self.room, false));
        guest
    }

    /// Returns an account's session, which attends the room, and the account's ID.
    #[tim_macros::boxed]
    async fn account(&self, node: usize, name: &str) -> (Raw, String) {
        let (mut client, ack) = Raw::attempt(self.it.cluster.port(node), &backend::login(name, 3_600)).await;
        client.offline().await;
        let attended = client.call(attend("class")).await.attended.unwrap();
        assert_eq!(attended.member, name == "teacher");
        (client, ack.n.unwrap())
    }

    /// Returns the texts of the newest page.
    #[tim_macros::boxed]
    async fn page(&self, client: &mut Raw) -> Vec<String> {
        let page = client
            .call(in_room(op::HISTORY, &self.room))
            .await
            .messages
            .unwrap();
        page.into_iter()
            .filter_map(|item| item.message.data_string)
            .collect()
    }

    /// Returns the nicknames of those accounts whose profiles a client may read.
    #[tim_macros::boxed]
    async fn authors(&self, client: &mut Raw, accounts: Vec<String>) -> Vec<String> {
        let request = TimRequest {
            accounts: Some(accounts),
            ..in_room(op::AUTHORS, &self.room)
        };
        let authors = client.call(request).await.authors.unwrap();
        authors
            .into_iter()
            .filter_map(|author| author.nick_name)
            .collect()
    }

    /// Returns an app that prefers the last of two nodes, and its timeline of the room.
    #[tim_macros::boxed]
    async fn app(&self, store: &str, login: TimAuth) -> (Arc<Messenger>, Arc<Timeline>) {
        let cluster = &self.it.cluster;
        let servers = format!("{},{}", cluster.client_url(1), cluster.client_url(0));
        let store = cluster.directory.path().join(store);
        let config = Config::new(&servers, store.to_str().unwrap(), tim_app::generate_store_key());
        let app = Box::pin(Messenger::open(config)).await.unwrap();
        let Some(Token::Text(token)) = login.token else {
            panic!("the login has no JWT");
        };
        Box::pin(app.login_with_token(token)).await.unwrap();
        let timeline = Box::pin(app.attend("class".to_owned())).await.unwrap();
        (app, timeline)
    }

    fn about(&self, od_type: i8, mid: i64, text: &str) -> TimMessage {
        TimMessage {
            mid: Some(mid),
            ..to_room(&self.room, od_type, text)
        }
    }
}

fn guest_of(room: &str) -> TimAuth {
    backend::login_with(json!({"tim_guest": [room], "exp": FAR_FUTURE}))
}

fn attend(name: &str) -> TimRequest {
    TimRequest {
        name: Some(name.to_owned()),
        ..request(op::ATTEND)
    }
}

fn info(error: Option<TimError>) -> String {
    error.and_then(|error| error.info).unwrap_or_default()
}

#[track_caller]
fn assert_code(error: Option<TimError>, code: &str) {
    let info = info(error);
    assert!(info.starts_with(code), "{code}: {info}");
}

#[tim_macros::scenario]
async fn class_is_watched_written_and_moderated_across_nodes() {
    let class = Class::start(2, "").await;
    let room = class.room.as_str();
    let private = |id: i64| json!({"id": id, "text": "private", "visibleTo": ["name:teacher"]});
    class.declare(json!({"slowModeSeconds": 300})).await;
    class.post(private(1)).await;
    let (mut teacher, teacher_id) = class.account(0, "teacher").await;
    let (mut pupil, pupil_id) = class.account(1, "pupil").await;
    let mut guest = class.guest(1, Encoding::Json).await;
    assert!(class.page(&mut guest).await.is_empty());

    class.post(private(2)).await;
    let question = pupil.says_in(room, "question").await;
    assert_eq!(guest.message().await.data_string.as_deref(), Some("question"));
    teacher.skip_to_text("question").await;
    assert_eq!(class.page(&mut guest).await, ["question"]);
    let both = vec![teacher_id, pupil_id.clone()];
    assert_eq!(class.authors(&mut guest, both).await, ["pupil"]);
    let members = business_request(business::ROOM_USERS, room, None);
    let refused = info(pupil.ack_of(Command::Business, &members).await.error);
    assert!(refused.contains("can only attend"), "{refused}");
    for name in [op::PIN_MESSAGE, op::MUTE_MEMBER] {
        let request = TimRequest {
            mid: (name == op::PIN_MESSAGE).then_some(question),
            pinned: (name == op::PIN_MESSAGE).then_some(true),
            account: (name == op::MUTE_MEMBER).then(|| pupil_id.clone()),
            seconds: (name == op::MUTE_MEMBER).then_some(600),
            ..in_room(name, room)
        };
        let refused = info(pupil.try_call(request).await.error);
        assert!(refused.contains("can only attend"), "{name}: {refused}");
    }
    let list = pupil.call(request(op::CONVERSATIONS)).await;
    assert!(list.conversations.unwrap_or_default().is_empty());
    let again = to_room(room, NORMAL, "again");
    assert_code(pupil.ack_of(Command::Message, &again).await.error, "TIM-P235");

    // The pupil's next frame is this echo, so its own message has not come a second time.
    let reaction = class.about(REACTION, question, "+1");
    pupil.send_struct(Command::Message, &reaction).await;
    for client in [&mut pupil, &mut guest] {
        assert_eq!(client.message().await.od_type, REACTION);
    }
    pupil
        .send_struct(Command::RevokeMessage, &class.about(REVOKE, question, ""))
        .await;
    for client in [&mut pupil, &mut guest] {
        assert_eq!(client.message().await.od_type, REVOKE);
    }
    assert!(class.page(&mut guest).await.is_empty());
    for client in [&mut teacher, &mut guest] {
        client.event_where(|event| event.viewers == Some(3)).await;
    }
    let shown = class.it.must("GET", "/rooms/name:class", NULL).await;
    assert_eq!(
        (&shown["audience"], &shown["viewers"]),
        (&json!("writers"), &json!(3))
    );

    let mute = TimRequest {
        account: Some(pupil_id.clone()),
        seconds: Some(600),
        ..in_room(op::MUTE_MEMBER, room)
    };
    teacher.call(mute).await;
    let answer = teacher.send_text_in(room, "answer").await.mid.unwrap();
    let reaction = class.about(REACTION, answer, "-1");
    assert!(!pupil.ack_of(Command::Message, &reaction).await.ok);
    teacher
        .performs(business::BLOCK_ROOM_MEMBER, room, Some(&pupil_id))
        .await;
    let ended = pupil.event(event::ATTENDANCE_ENDED).await;
    assert_eq!(ended.reason.as_deref(), Some("banned"));
    assert_code(pupil.try_call(attend("class")).await.error, "TIM-P247");
    assert_code(pupil.ack_of(Command::Message, &again).await.error, "TIM-P247");
    assert!(pupil.try_call(in_room(op::HISTORY, room)).await.error.is_some());

    class.declare(json!({"topic": "Fractions"})).await;
    guest.event(event::CHANGED).await;
    let details = guest.call(attend("class")).await.attended.unwrap();
    assert_eq!(details.topic.as_deref(), Some("Fractions"));
    class.declare(json!({"audience": "none"})).await;
    let ended = guest.event(event::ATTENDANCE_ENDED).await;
    assert_eq!(ended.reason.as_deref(), Some("withdrawn"));
    assert_code(guest.try_call(in_room(op::HISTORY, room)).await.error, "TIM-P248");
    assert_code(guest.try_call(attend("class")).await.error, "TIM-P246");
}

#[tim_macros::scenario]
async fn guest_reaches_only_the_listed_operations_and_its_token_opens_no_account() {
    let class = Class::start(1, "").await;
    let port = class.it.cluster.port(0);
    let now = tim_environment::clock::unix_time().as_secs();
    let as_teacher = json!({"tim_guest": ["class"], "sub": "teacher", "iat": now, "exp": FAR_FUTURE});
    let auth = backend::login_with(as_teacher);
    let mut guest = Raw::logged_in(port, &auth).await;
    for number in (0..JSON_FLAG).filter(|number| ![Command::Ping.number(), COMMAND].contains(number)) {
        guest
            .send(Bytes::from(vec![number | JSON_FLAG, b'{', b'}']))
            .await;
        let frame = guest.frame(Command::Ack).await;
        let ack = TimAck::decode_payload(&frame.payload, guest.encoding).unwrap();
        assert_code(ack.error, "TIM-P245");
    }
    guest.ping().await;
    let mut reached = Vec::new();
    for name in op::ALL {
        if !info(guest.try_call(in_room(name, &class.room)).await.error).starts_with("TIM-P245") {
            reached.push(*name);
        }
    }
    reached.sort_unstable();
    assert_eq!(reached, ["attend", "authors", "history", "pins", "stopAttending"]);
    class
        .it
        .must("PUT", "/rooms/name:other", json!({"audience": "readers"}))
        .await;
    assert_code(guest.try_call(attend("other")).await.error, "TIM-P245");

    let Some(Token::Text(token)) = &auth.token else {
        unreachable!("the backend's tokens are text");
    };
    let as_guest = class.it.call(0, token, ("GET", "/rooms/name:class"), NULL);
    assert_eq!(as_guest.await.0, 401);
    // Only `/tim2` takes a login. The other routes of the client port need a ticket, a provider or nothing.
    for command in [Command::Register, Command::Token] {
        assert!(!raw::post(port, command, Encoding::Json, &auth).await.ok);
    }
    for name in TimFetch::OPERATIONS {
        let fetch = TimFetch {
            auth: auth.clone(),
            request: in_room(name, &class.room),
        };
        let frame = [&[COMMAND][..], &fetch.encode_payload(Encoding::Thrift)[..]].concat();
        let (_, body) = http::request(port, "POST", "/tim2", &frame).await.unwrap();
        let response = TimResponse::decode_payload(&Bytes::from(body).slice(1..), Encoding::Thrift).unwrap();
        assert!(info(response.error).contains("opens no account"), "{name}");
    }
    for claims in [
        json!({"tim_guest": ["class"], "exp": 1}),
        json!({"tim_guest": [], "exp": FAR_FUTURE}),
        json!({"tim_guest": "class", "sub": "teacher", "iat": now, "exp": FAR_FUTURE}),
    ] {
        let (_, ack) = Raw::attempt(port, &backend::login_with(claims)).await;
        assert_code(ack.error, "TIM-P161");
    }
    let issuers_own = json!({"guest": ["class"], "sub": "teacher", "iat": now, "exp": FAR_FUTURE});
    let (_, ack) = Raw::attempt(port, &backend::login_with(issuers_own)).await;
    assert!(ack.ok && ack.n.is_some(), "{ack:?}");
}

#[tim_macros::scenario]
async fn room_of_another_tenant_cannot_be_attended() {
    let class = Class::start(1, "[tenants]\nenabled = true\n").await;
    let declaration = json!({"audience": "readers"});
    let foreign = class
        .it
        .must("PUT", "/rooms/name:board?domain=bank", declaration)
        .await;
    let by_id = in_room(op::ATTEND, foreign["room"].as_str().unwrap());
    let (mut pupil, _) = class.account(0, "pupil").await;
    let mut guest = Raw::logged_in(class.it.cluster.port(0), &guest_of("board")).await;
    assert_code(pupil.try_call(by_id.clone()).await.error, "TIM-P246");
    assert_code(guest.try_call(by_id).await.error, "TIM-P245");
    for client in [&mut pupil, &mut guest] {
        assert_code(client.try_call(attend("board")).await.error, "TIM-P246");
    }
}

#[tim_macros::scenario]
async fn deletion_of_a_writer_erases_its_messages_and_that_of_the_room_ends_watching() {
    let class = Class::start(1, "[accounts.deletion]\nsettle_seconds = 1\n").await;
    class.post(json!({"id": 1, "text": "welcome"})).await;
    let (mut pupil, _) = class.account(0, "pupil").await;
    pupil.says_in(&class.room, "question").await;
    let mut guest = class.guest(0, Encoding::Thrift).await;
    assert_eq!(class.page(&mut guest).await, ["question", "welcome"]);
    class.it.must("DELETE", "/accounts/name:pupil", NULL).await;
    // No entry announces an erasure.
    loop {
        guest.event(event::LAGGED).await;
        if class.page(&mut guest).await == ["welcome"] {
            break;
        }
    }
    class
        .it
        .must("DELETE", "/rooms/name:class?removeMembers=true", NULL)
        .await;
    guest.event(event::ATTENDANCE_ENDED).await;
    assert_code(guest.try_call(attend("class")).await.error, "TIM-P246");
}

#[tim_macros::scenario]
async fn slow_mode_bounds_reactions_and_outlasts_an_erasure() {
    let class = Class::start(1, "[accounts.deletion]\nsettle_seconds = 1\n").await;
    let room = class.room.as_str();
    for name in ["kim", "lee"] {
        let path = format!("/accounts/name:{name}");
        class.it.must("PUT", &path, json!({"nickname": name})).await;
    }
    class
        .declare(json!({"slowModeSeconds": 300, "members": ["name:teacher", "name:lee"]}))
        .await;
    let (mut kim, _) = class.account(0, "kim").await;
    kim.says_in(room, "bye").await;
    let mut guest = class.guest(0, Encoding::Thrift).await;
    assert_eq!(class.page(&mut guest).await, ["bye"]);
    let (mut pupil, _) = class.account(0, "pupil").await;
    pupil
        .send_struct(Command::Message, &to_room(room, NORMAL, "question"))
        .await;
    let question = loop {
        let message = pupil.message().await;
        if message.data_string.as_deref() == Some("question") {
            break message.mid.unwrap();
        }
    };
    let react = |text: &str| class.about(REACTION, question, text);
    for text in ["1", "2", "3", "4", "5"] {
        pupil.send_struct(Command::Message, &react(text)).await;
        assert_eq!(pupil.message().await.od_type, REACTION);
    }
    // A watcher's removal is an ordinary reaction, and a member's always works.
    for text in ["6", ""] {
        assert_code(
            pupil.ack_of(Command::Message, &react(text)).await.error,
            "TIM-P235",
        );
    }
    let (mut lee, _) = Raw::attempt(class.it.cluster.port(0), &backend::login("lee", 3_600)).await;
    for text in ["a", "b", "c", "d", "e", ""] {
        lee.send_struct(Command::Message, &react(text)).await;
        lee.skip_to(|echo| {
            echo.od_type == REACTION && echo.data_string.as_deref().unwrap_or_default() == text
        })
        .await;
    }
    assert_code(lee.ack_of(Command::Message, &react("f")).await.error, "TIM-P235");

    class.it.must("DELETE", "/accounts/name:kim", NULL).await;
    while class.page(&mut guest).await != ["question"] {
        guest.event(event::LAGGED).await;
    }
    for message in [to_room(room, NORMAL, "again"), react("7")] {
        assert_code(pupil.ack_of(Command::Message, &message).await.error, "TIM-P235");
    }
}

#[tim_macros::scenario]
async fn coming_and_going_write_nothing_and_reads_do_not_grow_with_the_guests() {
    const GUESTS: usize = 40;
    const ROWS: &str = "SELECT (SELECT COUNT(*) FROM tim_account) + (SELECT COUNT(*) FROM tim_token) \
        + (SELECT COUNT(*) FROM tim_account_conversation) + (SELECT COUNT(*) FROM tim_member) \
        + (SELECT COUNT(*) FROM tim_room_member) + (SELECT COALESCE(SUM(head), 0) FROM tim_conversation)";
    let class = Class::start(2, "").await;
    class
        .post(json!({"id": 1, "text": "welcome", "from": "name:teacher"}))
        .await;
    let teacher = class.it.must("GET", "/rooms/name:class", NULL).await["managers"][0].take();
    let teacher = teacher.as_str().unwrap();
    let cluster = &class.it.cluster;
    let rows = || sqlite::sum(&cluster.directory.path().join("data"), ROWS);
    let reads = async || {
        let series = ["tim_database_queue_started", "interactive"];
        counted(cluster.nodes[0].admin_port, &series).await
            + counted(cluster.nodes[1].admin_port, &series).await
    };
    let rows_before = rows();
    let reads_before = reads().await;
    let mut guests = Vec::new();
    for number in 0..GUESTS {
        let mut guest = class.guest(number % 2, Encoding::Thrift).await;
        assert_eq!(class.page(&mut guest).await, ["welcome"]);
        guest.call(in_room(op::PINS, &class.room)).await;
        assert_eq!(
            class.authors(&mut guest, vec![teacher.to_owned()]).await,
            ["teacher"]
        );
        guests.push(guest);
    }
    // Without sharing, each guest would cause four.
    let count = reads().await - reads_before;
    assert!((1..GUESTS as u64).contains(&count), "{count} reads");

    let viewers = async || class.it.must("GET", "/rooms/name:class", NULL).await["viewers"].take();
    eventually("all are counted", async || viewers().await == GUESTS).await;
    guests[0].call(in_room(op::STOP_ATTENDING, &class.room)).await;
    guests.truncate(2);
    eventually("one is left", async || viewers().await == 1).await;
    assert_eq!(rows(), rows_before);
}

/// Applies a guest's frames to its page of texts and `mid`s until only the message "kept" is left.
#[tim_macros::boxed]
async fn follow(class: &Class, guest: &mut Raw) {
    let mut page = Vec::new();
    let mut must_reload = true;
    loop {
        if std::mem::take(&mut must_reload) {
            let loaded = guest
                .call(in_room(op::HISTORY, &class.room))
                .await
                .messages
                .unwrap();
            page = Vec::from_iter(loaded.into_iter().map(|item| item.message));
        }
        if page
            .iter()
            .map(|message| message.data_string.as_deref())
            .eq([Some("kept")])
        {
            return;
        }
        let frame = guest.next().await.unwrap();
        if frame.number == COMMAND {
            let response = TimResponse::decode_payload(&frame.payload, guest.encoding).unwrap();
            must_reload = response.event.is_some_and(|event| event.kind == event::LAGGED);
            continue;
        }
        let message = TimMessage::decode_payload(&frame.payload, guest.encoding).unwrap();
        page.retain(|known| known.mid != message.mid);
        if message.od_type == REVOKE {
            assert_eq!(message.from_node(), Some(BACKEND));
        } else {
            page.insert(0, message);
        }
    }
}

#[tim_macros::scenario]
async fn after_a_killed_node_and_a_deletion_every_guest_has_the_same_page() {
    let mut class = Class::start(3, "").await;
    let (mut teacher, _) = class.account(0, "teacher").await;
    teacher.send_text_in(&class.room, "kept").await;
    let deleted = teacher.send_text_in(&class.room, "deleted").await.mid.unwrap();
    let mut guests = Vec::new();
    for node in 0..3 {
        let mut guest = class.guest(node, Encoding::Thrift).await;
        // Each node now has a cached page with the message.
        assert_eq!(class.page(&mut guest).await, ["deleted", "kept"]);
        guests.push(guest);
    }
    class.it.cluster.kill(2);
    teacher
        .send_struct(Command::RevokeMessage, &class.about(REVOKE, deleted, ""))
        .await;
    guests[2] = class.guest(1, Encoding::Thrift).await;
    for guest in &mut guests {
        follow(&class, guest).await;
    }
    // The page of a node that has missed the commit ends up right too.
    for guest in &mut guests {
        assert_eq!(class.page(guest).await, ["kept"]);
    }
}

/// Waits until a timeline is in sync, and the server has stored exactly these texts of it.
async fn shows(timeline: &Timeline, texts: &[&str]) {
    let is_shown = |shown: TimelineSnapshot| {
        let sent = shown.items.iter().filter(|item| item.state == ItemState::Sent);
        let sent: Vec<&str> = sent.filter_map(|item| item.text.as_deref()).collect();
        shown.details.is_synced && sent == texts
    };
    let what = format!("the timeline shows {texts:?}");
    eventually(&what, async || is_shown(timeline.snapshot().await.unwrap())).await;
}

#[tim_macros::scenario]
async fn apps_of_a_guest_and_a_writer_follow_a_deletion_a_killed_node_and_a_ban() {
    let mut class = Class::start(2, "").await;
    let (mut teacher, _) = class.account(0, "teacher").await;
    let typo = teacher.says_in(&class.room, "typo").await;
    let (guest, watched) = class.app("guest.db", guest_of("class")).await;
    let (pupil, written) = class.app("pupil.db", backend::login("pupil", 3_600)).await;
    let pupil_id = pupil.account().await.unwrap().unwrap();
    let details = async |timeline: &Timeline| timeline.snapshot().await.unwrap().details;
    assert!(details(&watched).await.is_read_only && !details(&written).await.is_read_only);
    let refused = Box::pin(watched.send(Outgoing::text("hello"))).await;
    assert_eq!(refused, Err(tim_app::Error::LoginRequired));

    Box::pin(written.send(Outgoing::text("question"))).await.unwrap();
    shows(&watched, &["typo", "question"]).await;
    let authors = Box::pin(watched.authors(vec![pupil_id.clone()])).await.unwrap();
    assert_eq!(authors[0].name, "pupil");
    let is_counted = async || details(&watched).await.viewers == Some(3);
    eventually("all three are counted", is_counted).await;
    let revoke = class.about(REVOKE, typo, "");
    teacher.send_struct(Command::RevokeMessage, &revoke).await;
    shows(&watched, &["question"]).await;

    class.it.cluster.kill(1);
    Box::pin(written.send(Outgoing::text("again"))).await.unwrap();
    for timeline in [&watched, &written] {
        shows(timeline, &["question", "again"]).await;
    }
    for app in [&guest, &pupil] {
        assert!(app.conversations().snapshot().await.unwrap().is_empty());
    }

    teacher
        .performs(business::BLOCK_ROOM_MEMBER, &class.room, Some(&pupil_id))
        .await;
    let is_banned = async || details(&written).await.ended.as_deref() == Some("banned");
    eventually("the ban ends the attendance", is_banned).await;
    assert_eq!(details(&watched).await.ended, None);
    for app in [guest, pupil] {
        Box::pin(app.close()).await;
    }
}

#[tim_macros::scenario]
async fn guests_are_limited_in_requests_connections_and_time() {
    const REQUESTS: usize = 1_000;
    const LEEWAY_SECONDS: u64 = 30;
    let class = Class::start(1, "[limits]\nconnections_max = 20\n").await;
    let port = class.it.cluster.port(0);
    let expires = tim_environment::clock::unix_time().as_secs() + 15 - LEEWAY_SECONDS;
    let auth = backend::login_with(json!({"tim_guest": ["class"], "exp": expires}));
    assert_eq!(Raw::logged_in(port, &auth).await.closed().await, Some(1013));

    let mut eager = class.guest(0, Encoding::Thrift).await;
    let mut accepted = 0;
    let stop = in_room(op::STOP_ATTENDING, &class.room);
    while accepted < REQUESTS && eager.try_call(stop.clone()).await.error.is_none() {
        accepted += 1;
    }
    assert!((599..REQUESTS).contains(&accepted), "{accepted}");

    let mut others = Vec::new();
    for _ in 1..18 {
        others.push(class.guest(0, Encoding::Thrift).await);
    }
    let mut one_too_many = Raw::connect(port).await;
    one_too_many.send_struct(Command::Auth, &guest_of("class")).await;
    let (code, reason) = one_too_many.closed_because().await.unwrap();
    assert_eq!(code, 1013, "{reason}");
    class.account(0, "pupil").await;
}

#[tim_macros::scenario]
async fn slow_guest_delays_nobody_and_skips_to_the_newest_page() {
    let class = Class::start(1, "").await;
    let (mut teacher, _) = class.account(0, "teacher").await;
    let mut fast = class.guest(0, Encoding::Thrift).await;
    let mut slow = Raw::connect_with_small_window(class.it.cluster.port(0)).await;
    slow.accepted(Command::Auth, &guest_of("class")).await;
    slow.call(attend("class")).await;
    let texts = ["a", "b", "c", "d", "e", "f"].map(|letter| letter.repeat(100 << 10));
    for text in &texts {
        teacher.send_text_in(&class.room, text).await;
        assert_eq!(fast.message().await.data_string.as_ref(), Some(text));
    }
    slow.event(event::LAGGED).await;
    // The messages before the event are queued, and so precede the answer to a ping.
    slow.send(empty_client_frame(Command::Ping, slow.encoding)).await;
    let mut received = 0;
    while let Some(frame) = slow
        .next()
        .await
        .filter(|frame| frame.command() != Some(Command::Ping))
    {
        received += usize::from(frame.command() == Some(Command::Message));
    }
    // 256 KiB may wait in the node, and less than a message in the kernel.
    assert!((3..=4).contains(&received), "{received}");
    assert_eq!(class.page(&mut slow).await.first(), texts.last());
}

/// Counts the node's tables. The connection adds one `Attendance`, whose size its own test pins.
#[tim_macros::scenario]
async fn watcher_takes_less_than_400_bytes_of_its_node() {
    const WATCHERS: usize = 5_000;
    let id = RoomId::new("stage").unwrap();
    let room = Arc::new(Room {
        id: id.clone(),
        private: true,
        founder: AccountId::system(),
        managers: Vec::new(),
        members: 0,
        members_since: Seq(0),
        quiet: QuietRuns::default(),
        cancelled: false,
        created_ns: 0,
        profile: RoomProfile::default(),
        settings: RoomSettings::default(),
        mandates: Mandates::default(),
    });
    let name = NodeName::new("n0").unwrap();
    let view = Arc::new(View::new(Vec::new()));
    let mut node = Streams::new(stream::Config::default(), name, view, Moment(0));
    let mut admitted = 0;
    let before = PeakAlloc.current_usage();
    for session in 0..WATCHERS {
        let mut next = Some(Event::Attend {
            session: SessionId(session as u64),
            room: id.clone(),
            account: None,
        });
        while let Some(event) = next.take() {
            let mut effects = Vec::new();
            node.handle(Moment(0), stream::Event::Audience(event), &mut effects);
            for effect in effects {
                match effect {
                    stream::Effect::Audience(Effect::ReadRoom { ticket, .. }) => {
                        let found = Snapshot {
                            room: Arc::clone(&room),
                            version: Version(1),
                            rewind_epoch: 0,
                        };
                        next = Some(Event::RoomRead(ticket, RoomRead::Found(found)));
                    }
                    stream::Effect::Audience(Effect::Admitted(_)) => admitted += 1,
                    _ => {}
                }
            }
        }
    }
    let each = PeakAlloc.current_usage().saturating_sub(before) / WATCHERS;
    assert_eq!((admitted, node.attending()), (WATCHERS, WATCHERS));
    assert!((1..400).contains(&each), "{each} bytes");
}
