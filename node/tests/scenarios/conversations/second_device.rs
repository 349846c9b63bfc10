//! A device misses nothing after its first login, including the account's own messages from other devices. It
//! does not get messages that were read before that login.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::databases::Databases;
use crate::support::people::{OPEN, PRIVATE};
use crate::support::person::of_class;
use crate::support::raw::Raw;
use crate::support::socket::Socket;
use crate::support::{TestCluster, WAIT_TIMEOUT, eventually};
use std::time::Duration;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::placement;
use tim_store::{PositionQuery, load};
use tim_wire::frame::client_frame;
use tim_wire::structs::business;
use tim_wire::{Command, Encoding, TimReq, WireStruct};

const TELEPHONE: i8 = 1;
const LAPTOP: i8 = 2;

/// Logs in as one of Bob's devices.
async fn device(cluster: &TestCluster, class: i8) -> Raw {
    let node = usize::from(class.unsigned_abs()) % cluster.nodes.len();
    Raw::logged_in(cluster.port(node), &of_class("bob", class)).await
}

/// Logs a device in and out, and returns the texts of its offline messages.
async fn visit(cluster: &TestCluster, class: i8) -> Vec<String> {
    let mut device = device(cluster, class).await;
    let texts = device.offline_texts().await;
    device.close().await;
    texts
}

/// Returns the texts of all offline messages of a device, once its confirmations are durable.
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

#[tim_macros::scenario]
async fn normal_close_confirms_the_echo() {
    let cluster = TestCluster::start(1, &["d0"]).await;
    let (alice_id, bob_id) = cluster.friends("alice", "bob").await;
    let mut telephone = device(&cluster, TELEPHONE).await;
    telephone.say(&alice_id, "good night").await;
    let mid = telephone.message().await.mid.unwrap();
    telephone.close_with(1000).await;
    // The cursor is saved shortly after the close. Checking it by a login would confirm the message.
    let [alice, bob] = [alice_id, bob_id].map(|id| AccountId::new(id).unwrap());
    let conversation = placement::direct_conversation(&alice, &bob);
    let (database, epoch) = Databases::of(&cluster).await.at(&conversation.0);
    let query = PositionQuery {
        conversation,
        epoch,
        account: bob,
    };
    let is_confirmed = async || {
        let found = load::positions(&database, std::slice::from_ref(&query))
            .await
            .unwrap();
        let mut cursors = found[0].as_ref().unwrap().cursors.iter();
        cursors.any(|cursor| cursor.class == DeviceClass(TELEPHONE) && cursor.cursor.0 == mid.cast_unsigned())
    };
    eventually("the cursor is saved", is_confirmed).await;
    assert_eq!(visit(&cluster, TELEPHONE).await, Vec::<String>::new());
}

#[tim_macros::scenario]
async fn a_laptop_misses_nothing() {
    let cluster = TestCluster::start_for_many_devices(3, &["d0", "d1"]).await;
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
    // The laptop has confirmed nothing. While it is offline, the phone keeps reading and new conversations
    // begin.
    let mut texts: Vec<String> = (0..12).map(|number| number.to_string()).collect();
    for text in &texts {
        alice.say(&bob, text).await;
        alice.message().await;
    }
    let carol = cluster.register(0, "carol").await;
    let mut friend = cluster.login(0, "carol").await;
    friend.add_friend(&bob).await;
    // The response follows the result of the earlier request.
    friend.offline().await;
    texts.push("hi".to_owned());
    let room = alice.new_room(OPEN, &[&bob]).await;
    alice.says_in(&room, "to the room").await;
    texts.push("to the room".to_owned());
    texts.sort();
    for class in [TELEPHONE, LAPTOP] {
        let mut read = read_all(&cluster, class).await;
        read.sort();
        assert_eq!(read, texts, "class {class}, with the friend request of {carol}");
    }
}

/// Returns the text and the notice type of each offline message.
async fn waits_for(device: &mut Raw) -> Vec<(Option<String>, Option<i32>)> {
    let waited = device.offline().await.into_iter();
    waited
        .map(|message| (message.data_string, message.bn_type.filter(|notice| *notice > 0)))
        .collect()
}

async fn second_device_skips_settled_friend_requests(nodes: usize) {
    let cluster = TestCluster::start_for_many_devices(nodes, &["d0", "d1"]).await;
    let bob = cluster.register(0, "bob").await;
    let carol = cluster.register(0, "carol").await;
    let _ = cluster.register(0, "dave").await;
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
    tokio::time::timeout(WAIT_TIMEOUT, is_read).await.unwrap();
    let mut laptop = device(&cluster, LAPTOP).await;
    let mut told = waits_for(&mut laptop).await;
    told.sort();
    let texts: Vec<_> = told
        .iter()
        .map(|(text, notice)| (text.as_deref(), *notice))
        .collect();
    // Carol's request and its acceptance are obsolete. Dave's request is still open.
    assert_eq!(
        texts,
        [(Some("hello"), None), (Some("hi"), Some(business::ADD_ROSTER))]
    );
}

async fn second_device_gets_only_open_applications(nodes: usize) {
    let cluster = TestCluster::start_for_many_devices(nodes, &["d0", "d1"]).await;
    cluster.register(0, "bob").await;
    let mut telephone = device(&cluster, TELEPHONE).await;
    telephone.offline().await;
    visit(&cluster, LAPTOP).await;
    let room = telephone.new_room(PRIVATE, &[]).await;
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
            telephone
                .performs(business::PULL_ROOM, &room, Some(&account))
                .await;
        }
    }
    telephone.close().await;
    let is_read = async { while !visit(&cluster, TELEPHONE).await.is_empty() {} };
    tokio::time::timeout(WAIT_TIMEOUT, is_read).await.unwrap();
    let mut laptop = device(&cluster, LAPTOP).await;
    let told = waits_for(&mut laptop).await;
    // Carol has joined. Dave's notice is delivered, because no request lists open applications.
    assert_eq!(told, [(Some("dave".to_owned()), Some(business::ADD_ROOM))]);
}

on_one_node_and_on_three!(
    second_device_skips_settled_friend_requests,
    second_device_gets_only_open_applications,
);

/// Skips frames up to one of this command without a sync ID.
async fn reads_up_to(socket: &mut Socket, command: Command) {
    while socket.frame().await.1.first() != Some(&command.number()) {}
}

#[tim_macros::scenario]
async fn unread_copy_from_another_device_is_redelivered() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let (alice, _) = cluster.friends("alice", "bob").await;
    let mut laptop = device(&cluster, LAPTOP).await;
    // The test reads the phone's socket directly, so the phone responds to no WebSocket ping.
    let mut telephone = Socket::upgraded(cluster.port(0)).await;
    let login = of_class("bob", TELEPHONE).encode_payload(Encoding::Thrift);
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

#[tim_macros::scenario]
async fn read_copy_from_another_device_is_not_redelivered() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0"]).await;
    let (alice, _) = cluster.friends("alice", "bob").await;
    let mut laptop = device(&cluster, LAPTOP).await;
    let mut telephone = device(&cluster, TELEPHONE).await;
    telephone.offline().await;
    laptop.say(&alice, "hello").await;
    laptop.message().await;
    let (copy, sync_id) = telephone.unconfirmed_message().await;
    assert_eq!((copy.data_string.as_deref(), sync_id), (Some("hello"), None));
    // While it waits for the response, the client also answers the node's WebSocket ping.
    telephone.ping().await;
    telephone.close().await;
    eventually("the pong counts as a confirmation", async || {
        !device(&cluster, TELEPHONE).await.has_missed_something().await
    })
    .await;
}
