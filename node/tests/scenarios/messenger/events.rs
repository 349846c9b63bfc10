//! Events and transient messages over slow links and in a large room.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::caches::counted;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::people::{OPEN, to_room};
use crate::support::person::{Person, direct};
use crate::support::raw::Raw;
use crate::support::{TestCluster, eventually};
use futures::future::join_all;
use std::time::Duration;
use tim_app::{Config, ConversationId, Messenger, Status};
use tim_core::id::{AccountId, Generation, NodeName};
use tim_core::placement;
use tim_core::view::{NodeInfo, View};
use tim_wire::extension::{TimRequest, TimResponse, event, op};
use tim_wire::structs::business;
use tim_wire::{Command, Encoding, ServerFrame, Tid, TimPresence, WireStruct as _, extension};
use tokio::time::{Instant, timeout};

const TRANSIENT: i8 = 5;
const SECOND: Duration = Duration::from_secs(1);

async fn log_in(cluster: &TestCluster, node: usize, name: &str) -> Raw {
    Box::pin(Raw::messenger(cluster.port(node), name, None, Encoding::Thrift)).await
}

async fn join(cluster: &TestCluster, node: usize, name: &str) -> Person {
    let id = cluster.register(node, name).await;
    let mut raw = log_in(cluster, node, name).await;
    raw.offline().await;
    Person { id, raw }
}

fn is_primary(cluster: &TestCluster, node: usize, account: &str) -> bool {
    let nodes = cluster.nodes.iter().map(|node| NodeInfo {
        name: NodeName::new(&node.name).unwrap(),
        zone: String::new(),
        boot_generation: Generation(1),
    });
    let view = View::new(nodes.collect());
    let account = AccountId::new(account).unwrap();
    placement::shard_owners_of(&account, &view)
        .primary
        .unwrap()
        .as_str()
        == cluster.nodes[node].name
}

/// Adds up a node's series of a metric that contain `label`.
async fn total(cluster: &TestCluster, node: usize, metric: &str, label: &str) -> u64 {
    counted(cluster.nodes[node].admin_port, &[metric, label]).await
}

/// Reads up to a message, and asserts that its `typing` event comes first or not at all. Returns whether it
/// has come.
pub(super) async fn typing_precedes(receiver: &mut Raw, typist: &str) -> bool {
    let is_typing = |frame: &ServerFrame| {
        let decode = || TimResponse::decode_payload(&frame.payload, Encoding::Thrift).unwrap();
        frame.number == extension::COMMAND
            && decode()
                .event
                .is_some_and(|found| found.kind == event::TYPING && found.account.as_deref() == Some(typist))
    };
    let is_either = |frame: &ServerFrame| is_typing(frame) || frame.command() == Some(Command::Message);
    let has_come = is_typing(&receiver.frame_where(is_either).await);
    if has_come {
        receiver.message().await;
    }
    let late = timeout(SECOND, receiver.frame_where(is_typing)).await;
    assert!(late.is_err(), "{late:?}");
    has_come
}

/// Alice is on Bob's presence primary, so her lookups would overtake his registration.
#[tim_macros::scenario]
async fn user_is_reachable_once_the_login_is_acknowledged() {
    let cluster = TestCluster::start_for_many_devices(2, &["d0"]).await;
    let mut alice = join(&cluster, 0, "alice").await;
    let mut name = "bob".to_owned();
    let mut bob = join(&cluster, 1, &name).await;
    while !is_primary(&cluster, 0, &bob.id) {
        name.push('b');
        bob = join(&cluster, 1, &name).await;
    }
    alice.befriend(&mut bob).await;
    cluster.delay(0, 1, Duration::from_millis(100));
    let signal = direct(&bob.id, TRANSIENT, None, "caches the route");
    alice.send_struct(Command::Message, &signal).await;
    bob.skip_to_text("caches the route").await;

    let mut phone = log_in(&cluster, 1, &name).await;
    let presence = TimPresence {
        to_tid: Some(Tid::of(bob.id.as_str())),
        ..TimPresence::default()
    };
    alice.send_struct(Command::Presence, &presence).await;
    alice
        .send_struct(Command::Message, &direct(&bob.id, TRANSIENT, None, "signal"))
        .await;
    alice.call(with_peer(op::TYPING, &bob.id)).await;
    assert_eq!(phone.presence().await.from_tid.unwrap().node, alice.id);
    phone.skip_to_text("signal").await;
    phone.event(event::TYPING).await;

    drop((bob, phone));
    drop(log_in(&cluster, 1, &name).await);
    let departure = timeout(8 * SECOND, alice.presence()).await.unwrap();
    assert_eq!(departure.offline, Some(true));

    cluster.cut(0, 1);
    let began = Instant::now();
    log_in(&cluster, 1, &name).await;
    assert!(
        began.elapsed() < 3 * SECOND,
        "{:?} of virtual time",
        began.elapsed()
    );
}

/// In one of the rounds, the message takes a quicker way through the third node, which is its home.
#[tim_macros::scenario]
async fn slow_link_delays_only_its_own_events_and_typing_never_follows_its_message() {
    let cluster = TestCluster::start(3, &["d0"]).await;
    let mut people = [
        join(&cluster, 0, "alice").await,
        join(&cluster, 1, "bob").await,
        join(&cluster, 2, "carol").await,
    ];
    let [alice, bob, carol] = &mut people;
    let room = alice.new_room(OPEN, &[&bob.id, &carol.id]).await;
    alice.say_in(&room, "ready").await;
    for person in &mut people {
        person.skip_to_text("ready").await;
    }
    let mut overtaken = 0;
    for node in 0..3 {
        let [typist, far, near] = &mut people;
        cluster.delay(node, (node + 1) % 3, SECOND / 2);
        let began = Instant::now();
        typist.call(in_room(op::TYPING, &room)).await;
        near.event(event::TYPING).await;
        assert!(began.elapsed() < SECOND / 2);
        cluster.advance(SECOND / 10).await;
        typist.send_text_in(&room, "typed").await;
        near.skip_to_text("typed").await;
        overtaken += usize::from(!typing_precedes(far, &typist.id).await);
        cluster.heal(node, (node + 1) % 3);
        people.rotate_left(1);
    }
    assert!(overtaken > 0);
}

/// Returns the room of the next `typing` or `read` event of an account.
async fn next_room(receiver: &mut Raw, kind: &str, account: &str) -> Option<String> {
    let found = receiver.event_where(|found| found.kind == kind && found.account.as_deref() == Some(account));
    found.await.room
}

/// Alice acts in the hidden room first, so an event from there would arrive first.
#[tim_macros::scenario]
async fn watch_passes_the_shown_room_direct_conversations_and_own_reads() {
    let cluster = TestCluster::start(2, &["d0"]).await;
    let mut alice = join(&cluster, 0, "alice").await;
    let mut bob = join(&cluster, 1, "bob").await;
    alice.befriend(&mut bob).await;
    let mut rooms = Vec::new();
    for text in ["hidden", "shown"] {
        let room = alice.new_room(OPEN, &[&bob.id]).await;
        let mid = bob.send_text_in(&room, text).await.mid;
        let read = TimRequest {
            mid,
            ..in_room(op::READ, &room)
        };
        rooms.push((room, read));
    }
    let (hidden, read_hidden) = &rooms[0];
    let (shown, _) = &rooms[1];
    bob.call(in_room(op::WATCH, shown)).await;
    let error = bob.try_call(in_room(op::WATCH, "")).await.error.unwrap();
    assert_eq!(error.code, Some(4104));
    for (room, read) in &rooms {
        alice.call(in_room(op::TYPING, room)).await;
        alice.call(read.clone()).await;
        cluster.advance(SECOND).await;
    }
    for kind in [event::TYPING, event::READ] {
        assert_eq!(next_room(&mut bob, kind, &alice.id).await.as_ref(), Some(shown));
    }

    bob.send_request(in_room(op::WATCH, hidden)).await;
    let receipts = bob.call(in_room(op::RECEIPTS, hidden)).await.receipts.unwrap();
    let missed = receipts.iter().find(|receipt| receipt.account == alice.id);
    assert_eq!(missed.map(|receipt| receipt.mid), read_hidden.mid);

    bob.call(request(op::WATCH)).await;
    alice.call(with_peer(op::TYPING, &bob.id)).await;
    assert_eq!(next_room(&mut bob, event::TYPING, &alice.id).await, None);
    let own = TimRequest {
        mid: alice.send_text_in(hidden, "unread").await.mid,
        ..in_room(op::READ, hidden)
    };
    bob.call(own).await;
    let room = next_room(&mut bob.raw, event::READ, &bob.id).await;
    assert_eq!(room.as_ref(), Some(hidden));
}

/// Returns a room with 100 further members, who are offline.
async fn large_room(cluster: &TestCluster, founder: &mut Raw, members: &[&str]) -> String {
    let mut ids = Vec::new();
    for number in 0..100 {
        ids.push(cluster.register(0, &format!("offline{number}")).await);
    }
    let all = Vec::from_iter(ids.iter().map(String::as_str).chain(members.iter().copied()));
    founder.new_room(OPEN, &all).await
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn large_room_needs_no_lookup_and_no_receipts_after_a_reconnect() {
    let cluster = &TestCluster::start_for_many_devices(2, &["d0"]).await;
    let mut alice = join(cluster, 0, "alice").await;
    let mut bob = join(cluster, 1, "bob").await;
    let mut carol = join(cluster, 1, "carol").await;
    let room = large_room(cluster, &mut alice, &[&bob.id, &carol.id]).await;
    alice.send_text_in(&room, "ready").await;
    cluster.advance(SECOND).await;
    let items = async |kind: &str| total(cluster, 0, "tim_peer_items", kind).await;
    let before = [items("lookup").await, items("transient").await + 1];
    alice
        .send_struct(Command::Message, &to_room(&room, TRANSIENT, "both"))
        .await;
    alice.call(in_room(op::TYPING, &room)).await;
    for member in [&mut bob, &mut carol] {
        member.skip_to_text("both").await;
        member.event(event::TYPING).await;
    }
    assert_eq!([items("lookup").await, items("transient").await], before);
    alice.has_nothing_of(Command::Message).await;

    alice.performs(business::KICK_ROOM, &room, Some(&carol.id)).await;
    cluster.advance(SECOND).await;
    alice
        .send_struct(Command::Message, &to_room(&room, TRANSIENT, "one"))
        .await;
    bob.skip_to_text("one").await;
    assert!(timeout(SECOND, carol.skip_to_text("one")).await.is_err());
    Box::pin(reconnect_takes_few_requests(cluster, &mut alice, room)).await;
}

async fn reconnect_takes_few_requests(cluster: &TestCluster, founder: &mut Raw, room: String) {
    let store = cluster.directory.path().join("app.db");
    let config = Config::new(
        &cluster.client_url(1),
        store.to_str().unwrap(),
        tim_app::generate_store_key(),
    );
    let app = Messenger::open(config).await.unwrap();
    Box::pin(app.register("dave".into(), "correct horse".into(), None))
        .await
        .unwrap();
    let dave = app.account().await.unwrap();
    founder
        .performs(business::PULL_ROOM, &room, dave.as_deref())
        .await;
    let requests = async || {
        eventually("the app is online", async || app.status() == Status::Online).await;
        cluster.advance(2 * SECOND).await;
        let metric = "tim_request_duration_seconds_count";
        (
            total(cluster, 1, metric, "").await,
            total(cluster, 1, metric, op::RECEIPTS).await,
        )
    };
    requests().await;
    app.set_receipts_on_demand(true).await.unwrap();
    let timeline = app.timeline(ConversationId::Room { room }).await.unwrap();
    assert_eq!(requests().await.1, 0);
    timeline.load_receipts().await.unwrap();
    app.set_receipts_on_demand(false).await.unwrap();
    Box::pin(app.suspend()).await;
    let before = total(cluster, 1, "tim_request_duration_seconds_count", "").await;
    app.resume().await;
    let (after, receipts) = requests().await;
    assert_eq!(receipts, 1);
    // The fourth is the request for offline messages.
    assert!((1..=3).contains(&(after - before)), "{}", after - before);
}

/// Sends to a room and a friend in turn, each with `typing` and `read`.
async fn chat(user: &mut Raw, (room, friend): (&str, &str), times: impl Iterator<Item = (u32, Instant)>) {
    for (number, time) in times {
        tokio::time::sleep_until(time).await;
        let text = format!("{friend} {time:?}");
        let (echo, mut read) = match number % 2 {
            0 => (user.send_text_in(room, &text).await, in_room(op::READ, room)),
            _ => (user.send_text(friend, &text).await, with_peer(op::READ, friend)),
        };
        let op = op::TYPING.to_owned();
        user.send_request(TimRequest { op, ..read.clone() }).await;
        read.mid = echo.mid;
        user.send_request(read).await;
    }
}

/// Each of four nodes gets 100 messages a second, half of them for rooms with members on all nodes.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_app_message_takes_at_most_four_peer_writes() {
    const USERS: u32 = 96;
    const ROUNDS: u32 = 4;
    let cluster = TestCluster::start_for_many_devices(4, &["d0", "d1", "d2", "d3"]).await;
    let mut users = Vec::new();
    let mut rooms = Vec::new();
    for number in 0..USERS as usize {
        users.push(join(&cluster, number % 4, &format!("user{number}")).await);
    }
    let ids = Vec::from_iter(users.iter().map(|user| user.id.clone()));
    for [one, other] in users.as_chunks_mut::<2>().0 {
        one.befriend(other).await;
    }
    for (members, ids) in users.chunks_mut(8).zip(ids.chunks(8)) {
        let others = Vec::from_iter(ids[1..].iter().map(String::as_str));
        rooms.push(members[0].new_room(OPEN, &others).await);
    }
    let mut writes = [0; 2];
    // The first pass opens the lanes and makes the nodes busy.
    for sum in &mut writes {
        let began = Instant::now();
        let mut chats = Vec::new();
        for (index, user) in users.iter_mut().enumerate() {
            // Scatters the members of a room over the round.
            let turn = index as u32 * 37 % USERS;
            let times = (0..ROUNDS)
                .map(move |round| (round + turn / 3, began + (round * USERS + turn) * SECOND / 400));
            chats.push(Box::pin(chat(
                user,
                (rooms[index / 8].as_str(), ids[index ^ 1].as_str()),
                times,
            )));
        }
        join_all(chats).await;
        for node in 0..4 {
            *sum += total(&cluster, node, "tim_peer_writes", "").await;
        }
    }
    let per_message = (writes[1] - writes[0]) as f64 / f64::from(USERS * ROUNDS);
    eprintln!("{per_message:.2} peer writes per message");
    assert!((1.0..=4.0).contains(&per_message));
}
