//! From its first login on a device misses nothing, not even what its owner wrote on another one, and it is not given
//! what was read before. On one node and on three.

#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use crate::support::databases::Databases;
use crate::support::raw::{self, Raw};
use crate::support::socket::Socket;
use crate::support::{PATIENCE, TestCluster};
use std::time::Duration;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::placement;
use tim_store::PositionQuery;
use tim_wire::frame::client_frame;
use tim_wire::structs::{business, message_kind, operation};
use tim_wire::{Command, Encoding, Tid, TimAuth, TimMessage, TimReq, WireStruct};

const TELEPHONE: i8 = 1;
const LAPTOP: i8 = 2;

fn auth(class: i8) -> TimAuth {
    TimAuth {
        termtyp: Some(class),
        ..raw::auth("bob", "secret")
    }
}

/// A device of Bob's.
async fn device(cluster: &TestCluster, class: i8) -> Raw {
    let node = usize::from(class.unsigned_abs()) % cluster.nodes.len();
    let mut device = Raw::connect(cluster.nodes[node].client_port).await;
    device.send_struct(Command::Auth, &auth(class)).await;
    assert!(device.ack(Command::Auth).await.ok);
    device
}

/// One that was there for a moment; the texts that have waited for it.
async fn visit(cluster: &TestCluster, class: i8) -> Vec<String> {
    let mut device = device(cluster, class).await;
    let waited = device.offline().await;
    device.close().await;
    let texts = waited.into_iter().filter_map(|message| message.data_string);
    texts.collect()
}

/// Everything that has waited for a device, once its confirmations are durable.
async fn read_all(cluster: &TestCluster, class: i8) -> Vec<String> {
    let mut all = Vec::new();
    loop {
        let waited = visit(cluster, class).await;
        if waited.is_empty() {
            return all;
        }
        all.extend(
            waited
                .into_iter()
                .filter(|text| !all.contains(text))
                .collect::<Vec<_>>(),
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn what_somebody_wrote_before_closing_politely_has_not_waited() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut telephone = device(&cluster, TELEPHONE).await;
    telephone.say(&alice_id, "good night").await;
    let mid = telephone.message().await.mid.unwrap();
    telephone.close_with(1000).await;
    // It is written down a moment later. Whoever looked by a login would confirm it.
    let [alice, bob] = [alice_id, bob_id].map(|id| AccountId::new(id).unwrap());
    let conversation = placement::direct_conversation(&alice, &bob);
    let (database, epoch) = Databases::of(&cluster).await.at(&conversation.0);
    let query = PositionQuery {
        conversation,
        epoch,
        account: bob,
    };
    let is_confirmed = async || {
        let found = database.positions(std::slice::from_ref(&query)).await.unwrap();
        let mut cursors = found[0].as_ref().unwrap().cursors.iter();
        cursors.any(|cursor| cursor.class == DeviceClass(TELEPHONE) && cursor.cursor.0 == mid.cast_unsigned())
    };
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while !is_confirmed().await {
        assert!(tokio::time::Instant::now() < deadline, "it waits");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(visit(&cluster, TELEPHONE).await, Vec::<String>::new());
}

/// Makes a room, 1 for a private and 2 for an open one.
async fn new_room(founder: &mut Raw, kind: i64) -> String {
    let request = TimReq {
        rtype: Some(business::NEW_ROOM),
        node: Some("topic".to_owned()),
        req_int: Some(kind),
        ..TimReq::default()
    };
    founder.send_struct(Command::Business, &request).await;
    founder.ack(Command::Business).await.n.unwrap()
}

/// Makes an open room, takes somebody in, and says something there.
async fn say_in_new_room(founder: &mut Raw, member: &str, text: &str) {
    let room = new_room(founder, 2).await;
    let pull = TimReq {
        rtype: Some(business::PULL_ROOM),
        node: Some(room.clone()),
        node2: Some(member.to_owned()),
        ..TimReq::default()
    };
    founder.send_struct(Command::Business, &pull).await;
    assert!(founder.ack(Command::Business).await.ok);
    let message = TimMessage {
        ms_type: message_kind::ROOM,
        od_type: operation::NORMAL,
        room_tid: Some(Tid::of(room)),
        data_string: Some(text.to_owned()),
        ..TimMessage::default()
    };
    founder.send_struct(Command::Message, &message).await;
    founder.message().await;
}

async fn a_laptop_misses_nothing(nodes: usize) {
    let cluster = TestCluster::start_for_many_devices(nodes, &["d0", "d1"]).await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    alice.say(&bob, "long ago").await;
    alice.message().await;
    assert_eq!(read_all(&cluster, TELEPHONE).await, ["long ago"]);
    assert_eq!(
        visit(&cluster, LAPTOP).await,
        [""; 0],
        "a new device begins where the other is"
    );
    // It has confirmed nothing. While it is off the telephone reads on, and conversations begin.
    let mut texts: Vec<String> = (0..12).map(|number| number.to_string()).collect();
    for text in &texts {
        alice.say(&bob, text).await;
        alice.message().await;
    }
    let carol = cluster.register(0, "carol").await;
    let mut friend = cluster.login(0, "carol").await;
    friend.add_friend(&bob).await;
    // An answer comes after the outcome of what was sent before.
    friend.offline().await;
    texts.push("hi".to_owned());
    say_in_new_room(&mut alice, &bob, "to the room").await;
    texts.push("to the room".to_owned());
    texts.sort();
    for class in [TELEPHONE, LAPTOP] {
        let mut read = read_all(&cluster, class).await;
        read.sort();
        assert_eq!(read, texts, "class {class}; {carol} has asked");
    }
}

#[tokio::test(start_paused = true)]
async fn a_laptop_misses_nothing_on_one_node() {
    a_laptop_misses_nothing(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_laptop_misses_nothing_on_three_nodes() {
    a_laptop_misses_nothing(3).await;
}

/// What waits for a device, as texts and types of notices.
async fn waits_for(device: &mut Raw) -> Vec<(Option<String>, Option<i32>)> {
    let waited = device.offline().await.into_iter();
    waited
        .map(|message| (message.data_string, message.bn_type.filter(|notice| *notice > 0)))
        .collect()
}

async fn one_device_tells_who_has_become_a_friend(nodes: usize) {
    let cluster = TestCluster::start_for_many_devices(nodes, &["d0", "d1"]).await;
    let bob = cluster.register(0, "bob").await;
    let (carol, _) = (
        cluster.register(0, "carol").await,
        cluster.register(0, "dave").await,
    );
    let mut telephone = device(&cluster, TELEPHONE).await;
    telephone.offline().await;
    visit(&cluster, LAPTOP).await;
    let mut friend = cluster.login(0, "carol").await;
    friend.add_friend(&bob).await;
    telephone.notice(business::ADD_ROSTER).await;
    telephone.add_friend(&carol).await;
    telephone.notice(business::FRIEND).await;
    friend.notice(business::FRIEND).await;
    friend.say(&bob, "hello").await;
    telephone.message().await;
    let mut stranger = cluster.login(0, "dave").await;
    stranger.add_friend(&bob).await;
    telephone.notice(business::ADD_ROSTER).await;
    telephone.close().await;
    let is_read = async { while !visit(&cluster, TELEPHONE).await.is_empty() {} };
    tokio::time::timeout(PATIENCE, is_read).await.unwrap();
    let mut laptop = device(&cluster, LAPTOP).await;
    let mut told = waits_for(&mut laptop).await;
    told.sort();
    let texts: Vec<_> = told
        .iter()
        .map(|(text, notice)| (text.as_deref(), *notice))
        .collect();
    // Carol's request and its answer are old. Dave still waits for his.
    assert_eq!(
        texts,
        [(Some("hello"), None), (Some("hi"), Some(business::ADD_ROSTER))]
    );
}

async fn each_device_tells_who_still_wants_to_join(nodes: usize) {
    let cluster = TestCluster::start_for_many_devices(nodes, &["d0", "d1"]).await;
    cluster.register(0, "bob").await;
    let mut telephone = device(&cluster, TELEPHONE).await;
    telephone.offline().await;
    visit(&cluster, LAPTOP).await;
    let room = new_room(&mut telephone, 1).await;
    for name in ["carol", "dave"] {
        let account = cluster.register(0, name).await;
        let application = TimReq {
            rtype: Some(business::ADD_ROOM),
            node: Some(room.clone()),
            req_str: Some(name.to_owned()),
            ..TimReq::default()
        };
        let mut applicant = cluster.login(0, name).await;
        applicant.send_struct(Command::Business, &application).await;
        telephone.notice(business::ADD_ROOM).await;
        if name == "carol" {
            let pull = TimReq {
                rtype: Some(business::PULL_ROOM),
                node: Some(room.clone()),
                node2: Some(account),
                ..TimReq::default()
            };
            telephone.send_struct(Command::Business, &pull).await;
            assert!(telephone.ack(Command::Business).await.ok);
        }
    }
    telephone.close().await;
    let is_read = async { while !visit(&cluster, TELEPHONE).await.is_empty() {} };
    tokio::time::timeout(PATIENCE, is_read).await.unwrap();
    let mut laptop = device(&cluster, LAPTOP).await;
    let told = waits_for(&mut laptop).await;
    // Carol is in; nobody could ask who else waits.
    assert_eq!(told, [(Some("dave".to_owned()), Some(business::ADD_ROOM))]);
}

on_one_node_and_on_three!(
    one_device_tells_who_has_become_a_friend,
    each_device_tells_who_still_wants_to_join,
);

/// Reads up to a frame without a sync id.
async fn reads_up_to(socket: &mut Socket, command: Command) {
    while socket.frame().await.1.first() != Some(&command.number()) {}
}

#[tokio::test(start_paused = true)]
async fn what_a_device_has_not_read_of_another_one_waits_for_it() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let (alice, _) = cluster.friends("alice", "bob").await;
    let mut laptop = device(&cluster, LAPTOP).await;
    // The test looks into the telephone's socket. The telephone itself reads nothing: it answers no ping of WebSocket.
    let mut telephone = Socket::upgraded(cluster.nodes[0].client_port).await;
    let login = auth(TELEPHONE).encode_payload(Encoding::Thrift);
    let login = client_frame(Command::Auth, Encoding::Thrift, &login);
    telephone.send_message(&login).await;
    telephone.send_message(&[Command::OfflineMessages.number()]).await;
    reads_up_to(&mut telephone, Command::OfflineEnd).await;
    laptop.say(&alice, "a picture").await;
    laptop.message().await;
    reads_up_to(&mut telephone, Command::Message).await;
    telephone.send_message(&[Command::Ping.number()]).await;
    reads_up_to(&mut telephone, Command::Ping).await;
    drop(telephone);
    assert_eq!(visit(&cluster, TELEPHONE).await, ["a picture"]);
}

#[tokio::test(start_paused = true)]
async fn what_a_device_has_read_of_another_one_is_not_given_again() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let (alice, _) = cluster.friends("alice", "bob").await;
    let mut laptop = device(&cluster, LAPTOP).await;
    let mut telephone = device(&cluster, TELEPHONE).await;
    telephone.offline().await;
    laptop.say(&alice, "hello").await;
    laptop.message().await;
    let (copy, sync_id) = telephone.unconfirmed_message().await;
    assert_eq!((copy.data_string.as_deref(), sync_id), (Some("hello"), None));
    // Who waits for an answer reads on.
    telephone.ping().await;
    telephone.close().await;
    let is_durable = async {
        while device(&cluster, TELEPHONE).await.has_missed_something().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let counts = tokio::time::timeout(PATIENCE, is_durable).await.is_ok();
    assert!(counts, "the receipt is a confirmation");
}
