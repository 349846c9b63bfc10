//! End-to-end encryption between real `tim-client` devices.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::Administered;
use crate::support::databases::Databases;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::device::Device;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, eventually};
use serde_json::Value;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tim_client::encryption::{Error, Protection, RecoveryKey, Status};
use tim_client::messenger::{Chat, TransferError, Update};
use tim_client::{CloseReason, Event};
use tim_core::id::{AccountId, Seq};
use tim_core::placement;
use tim_store::{EntriesAfter, load};
use tim_test_support::proxy::{ANY_PORT, Direction, Link, connect, tunnel};
use tim_test_support::push::PushReceiver;
use tim_wire::extension::message;
use tim_wire::structs::business;

/// Part of all encrypted content.
const MARKER: &str = "xyzzy-secret";
/// Sent before encryption is enabled, to show that the search for the marker works.
const PLAIN: &str = "plugh-plain";
pub(super) const SESSIONS: &str = "[sessions]\nper_account_max = 10\nlogin_interval_seconds = 0\n";

/// Forwards connections to a node, and records what it sends: every echo, delivery, response and download.
fn record(target: u16, recording: Arc<Mutex<Vec<u8>>>) -> u16 {
    let link = Link::inspected(move |direction, bytes| {
        if direction == Direction::Response {
            recording.lock().unwrap().extend_from_slice(bytes);
        }
    });
    tunnel(ANY_PORT, link, move || connect("127.0.0.1", target)).unwrap()
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn devices_exchange_content_that_the_server_never_sees() {
    let hook = Receiver::start().await;
    let cluster = TestCluster::prepare(3, &["d0", "d1"]).with_attachments("");
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "only the two of us know").unwrap();
    let config = format!(
        "{SESSIONS}[webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\nsecret_file = {secret:?}\ninclude_content = true\n\
         events = [\"message.sent\", \"message.edited\", \"message.reacted\"]",
        hook.port
    );
    let admin = Administered::start_on(cluster, &config).await;
    let cluster = &admin.cluster;
    cluster.friends("alice", "bob").await;
    let frames = Arc::default();
    let mut ports = Vec::new();
    for node in &cluster.nodes {
        ports.push(record(node.client_port, Arc::clone(&frames)));
    }
    let alice_key = RecoveryKey::generate();
    let bob_key = RecoveryKey::generate();
    let mut alice = Device::set_up(cluster, &ports[..1], "alice-laptop", &alice_key).await;
    let mut bob = Device::set_up(cluster, &ports[1..], "bob-json", &bob_key).await;
    alice
        .encryption
        .client()
        .send_text(&bob.id(), PLAIN)
        .await
        .unwrap();
    assert_eq!(Protection::of(&bob.receive(1).await[0]), Protection::Plain);
    alice.encryption.enable(&bob.chat()).await.unwrap();

    Box::pin(edits_reactions_and_files(&mut alice, &mut bob)).await;
    Box::pin(devices(cluster, &ports, &mut alice, &mut bob, &bob_key)).await;
    Box::pin(rooms(&mut alice, &mut bob)).await;

    let path = format!("/accounts/{}/history/{}?limit=100", alice.id(), bob.id());
    let (_, history) = admin.api("GET", &path, Value::Null).await;
    let webhooks = |hook: &Receiver| Value::from(hook.events()).to_string();
    let is_complete =
        |hook: &Receiver| ["message.edited", "message.reacted"].map(|kind| webhooks(hook).contains(kind));
    hook.until("all kinds of events", |hook| is_complete(hook) == [true; 2])
        .await;
    let entries = entries(cluster, &alice.id(), &bob.id()).await;
    let frames = frames.lock().unwrap().clone();
    let places = [
        ("frames", String::from_utf8_lossy(&frames).into_owned()),
        ("admin history", history.to_string()),
        ("webhooks", webhooks(&hook)),
        ("decrypted database", entries),
    ];
    for (place, text) in places {
        assert!(text.contains(PLAIN) && !text.contains(MARKER), "{place}");
    }
    assert!((0..3).all(|node| !cluster.log(node).contains(MARKER)));
}

/// Returns the bodies of a conversation's entries, opened with the storage key.
async fn entries(cluster: &TestCluster, one: &str, other: &str) -> String {
    let one = AccountId::new(one).unwrap();
    let other = AccountId::new(other).unwrap();
    let conversation = placement::direct_conversation(&one, &other);
    let (database, epoch) = Databases::of(cluster).await.at(&conversation.0);
    let query = EntriesAfter {
        conversation,
        epoch,
        after: Seq(0),
        limit: 500,
        max_bytes: usize::MAX,
    };
    let entries = load::entries_after(&database, query).await.unwrap();
    entries
        .iter()
        .map(|entry| String::from_utf8_lossy(&entry.body))
        .collect()
}

async fn edits_reactions_and_files(alice: &mut Device, bob: &mut Device) {
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    let content = MARKER.repeat(20_000).into_bytes();
    let upload = |size| {
        Box::pin(
            alice
                .encryption
                .upload(&to_bob, MARKER, "text/plain", size, &content[..]),
        )
    };
    let too_short = upload(content.len() as u64 + 1).await;
    assert!(
        matches!(too_short, Err(Error::Transfer(TransferError::Io(_)))),
        "{too_short:?}"
    );
    let file = upload(content.len() as u64).await.unwrap();
    alice
        .encryption
        .send_attachment(&to_bob, &file, MARKER)
        .await
        .unwrap();
    let mid = bob.expect(MARKER).await.mid.unwrap();

    let edited = format!("{MARKER} edited");
    let original = alice.fetch(&to_bob, mid).await;
    alice.encryption.edit(&to_bob, &original, &edited).await.unwrap();
    let update = Update::of_message(&bob.expect(&edited).await, &bob.id());
    assert!(matches!(update, Some(Update::Edited { content: Some(_), .. })));
    bob.encryption.react(&to_alice, mid, MARKER).await.unwrap();
    assert_eq!(alice.expect(MARKER).await.od_type, message::REACTION);

    let item = Box::pin(bob.encryption.fetch_message(&to_alice, mid)).await;
    let item = item.unwrap().unwrap();
    assert_eq!(item.message.data_string, Some(edited));
    assert_eq!(item.reactions.unwrap()[0].text, MARKER);
    assert_eq!(
        item.message.extend.as_ref().unwrap()[message::ATTACHMENT_NAME],
        MARKER
    );
    let mut downloaded = Vec::new();
    let download = bob.encryption.download(&to_alice, &item.message, &mut downloaded);
    Box::pin(download).await.unwrap();
    assert!(downloaded == content);
}

async fn devices(
    cluster: &TestCluster,
    ports: &[u16],
    alice: &mut Device,
    bob: &mut Device,
    key: &RecoveryKey,
) {
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    let mut mids = Vec::new();
    for number in 0..10 {
        mids.push(alice.send(&to_bob, &format!("{MARKER} {number}")).await);
    }
    bob.receive(10).await;
    let mut phone = Box::pin(Device::connect(cluster, &ports[2..], "bob-phone")).await;
    Box::pin(phone.encryption.device().await.add_device(key, "phone"))
        .await
        .unwrap();
    let requests = phone.encryption.request_count();
    let middle = phone.fetch(&to_alice, mids[5]).await;
    assert_eq!(middle.data_string, Some(format!("{MARKER} 5")));
    assert_eq!(phone.encryption.request_count() - requests, 2);

    let mut tablet = Device::set_up(cluster, ports, "bob-tablet", key).await;
    phone.encryption.client().request_offline().await.unwrap();
    alice.send(&to_bob, "to all three").await;
    for device in [&mut *bob, &mut phone, &mut tablet] {
        while device.receive(1).await.pop().unwrap().data_string.unwrap() != "to all three" {}
    }
    phone.send(&to_alice, "from the phone").await;
    for device in [&mut *alice, &mut *bob, &mut tablet] {
        device.expect("from the phone").await;
    }

    let mut owner = bob.encryption.device().await;
    let listed = Box::pin(owner.devices()).await.unwrap();
    Box::pin(owner.remove_device(key, &listed[1].id)).await.unwrap();
    drop(owner);
    phone
        .event(|event| (event == Event::Closed(CloseReason::ForcedLogout)).then_some(()))
        .await;
    assert!(phone.events.next().await.is_none() && phone.encryption.client().was_removed());
    drop(phone);
    let mid = alice.send(&to_bob, "after the removal").await;
    bob.expect("after the removal").await;
    tablet.expect("after the removal").await;
    // The thief has the password and the key file.
    let stolen = Box::pin(Device::connect(cluster, ports, "bob-phone")).await;
    stolen.cannot_read(&to_alice, mid).await;
    let status = Box::pin(stolen.encryption.device().await.sync()).await;
    assert_eq!(status.unwrap(), Status::Removed);
}

async fn rooms(alice: &mut Device, bob: &mut Device) {
    alice
        .encryption
        .client()
        .create_room("plans", true)
        .await
        .unwrap();
    let room = alice.acknowledged(business::NEW_ROOM).await;
    let chat = Chat::Room(room.clone());
    alice.encryption.enable(&chat).await.unwrap();
    let mut unreadable = Vec::new();
    for round in ["first", "second"] {
        unreadable.push(alice.send(&chat, MARKER).await);
        Box::pin(alice.encryption.add_members(&room, &[bob.id()]))
            .await
            .unwrap();
        alice.acknowledged(business::PULL_ROOM).await;
        alice.send(&chat, round).await;
        bob.expect(round).await;
        bob.send(&chat, MARKER).await;
        alice.expect(MARKER).await;
        for mid in &unreadable {
            bob.cannot_read(&chat, *mid).await;
        }
        Box::pin(alice.encryption.remove_member(&room, &bob.id()))
            .await
            .unwrap();
        alice.acknowledged(business::KICK_ROOM).await;
    }
}

#[tim_macros::scenario]
async fn messages_arrive_once_and_in_order_across_a_rekey_and_a_killed_node() {
    let mut cluster = TestCluster::prepare(2, &["d0"]);
    SESSIONS.clone_into(&mut cluster.extra);
    cluster.run_all().await;
    cluster.friends("alice", "bob").await;
    let ports: Vec<u16> = cluster.nodes.iter().map(|node| node.client_port).collect();
    let bob_key = RecoveryKey::generate();
    let alice = Device::set_up(&cluster, &ports, "alice-laptop", &RecoveryKey::generate()).await;
    let mut bob = Device::set_up(&cluster, &ports[1..], "bob-laptop", &bob_key).await;
    let chat = bob.chat();
    alice.encryption.enable(&chat).await.unwrap();
    let texts: Vec<String> = (0..30).map(|number| number.to_string()).collect();
    let sending = futures::future::join_all(texts.iter().map(|text| alice.send(&chat, text)));
    let receiving = async {
        let mut received = bob.receive(3).await;
        cluster.kill(0);
        Box::pin(bob.encryption.device().await.reset(&bob_key, "laptop"))
            .await
            .unwrap();
        received.extend(bob.receive(texts.len() - received.len()).await);
        received
    };
    let (mids, received) = tokio::join!(sending, Box::pin(receiving));
    let received = received
        .into_iter()
        .map(|message| (message.mid.unwrap(), message.data_string.unwrap()));
    assert_eq!(
        received.collect::<Vec<_>>(),
        mids.into_iter().zip(texts).collect::<Vec<_>>()
    );
}

#[tim_macros::scenario]
async fn device_in_another_data_center_is_woken_and_reads_a_session_from_a_cut() {
    let receiver = PushReceiver::start().await.unwrap();
    let mut deployment = Deployment::default();
    for _ in [EAST, WEST] {
        let mut cluster = TestCluster::prepare(1, &["d0"]);
        cluster.extra = format!("{SESSIONS}[push]\ndelay_millis = 100\n{}", receiver.config());
        deployment.adopt(cluster);
    }
    deployment.run_all().await;
    let east = &deployment[EAST];
    let west = &deployment[WEST];
    let [east_port, west_port] = [east, west].map(|cluster| [cluster.port(0)]);
    east.friends("alice", "bob").await;
    deployment.in_sync().await;
    let bob_key = RecoveryKey::generate();
    let mut alice = Device::set_up(east, &east_port, "alice-laptop", &RecoveryKey::generate()).await;
    let mut bob = Device::set_up(west, &west_port, "bob-phone", &bob_key).await;
    let client = bob.encryption.client();
    let to_bob = bob.chat();
    assert!(client.push_providers().await.unwrap().vapid_key.is_some());
    let endpoint = receiver.endpoint("phone");
    client.register_push("web", &endpoint).await.unwrap();
    client.clone().close().await;
    while bob.events.next().await.is_some() {}
    drop(bob);
    eventually("the record in the east", async || {
        Box::pin(alice.encryption.enable(&to_bob)).await.is_ok()
    })
    .await;

    deployment.cut(EAST, WEST);
    alice.send(&to_bob, "question").await;
    deployment.heal(EAST, WEST);
    assert_eq!(receiver.next().await.device, "phone");
    let mut bob = Device::set_up(west, &west_port, "bob-phone", &bob_key).await;
    bob.expect("question").await;
    bob.send(&alice.chat(), "answer").await;
    alice.expect("answer").await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn devices_removed_on_both_sides_of_a_cut_both_stay_removed() {
    let mut deployment = Deployment::default();
    for _ in [EAST, WEST] {
        let mut cluster = TestCluster::prepare(1, &["d0"]);
        SESSIONS.clone_into(&mut cluster.extra);
        deployment.adopt(cluster);
    }
    deployment.run_all().await;
    deployment[EAST].friends("alice", "bob").await;
    deployment.in_sync().await;
    let key = RecoveryKey::generate();
    let mut devices = Vec::new();
    for (site, name) in [
        (EAST, "bob-east"),
        (WEST, "bob-west"),
        (EAST, "bob-1"),
        (EAST, "bob-2"),
    ] {
        let cluster = &deployment[site];
        let device = Box::pin(Device::connect(cluster, &[cluster.port(0)], name)).await;
        eventually("the identity", async || {
            let status = Box::pin(device.encryption.device().await.sync()).await;
            devices.is_empty() || status.unwrap() != Status::NotSetUp
        })
        .await;
        Box::pin(device.encryption.device().await.create(&key, name))
            .await
            .unwrap();
        devices.push(device);
        // Replicates this login before the next: concurrent ones can get the same class, which logs one
        // device out.
        cluster.advance(Duration::from_secs(2)).await;
        until_all_list(&devices, devices.len()).await;
    }

    deployment.cut(EAST, WEST);
    for (index, remover) in devices[..2].iter().enumerate() {
        let mut remover = remover.encryption.device().await;
        let listed = Box::pin(remover.devices()).await.unwrap();
        Box::pin(remover.remove_device(&key, &listed[2 + index].id))
            .await
            .unwrap();
    }
    deployment.heal(EAST, WEST);
    until_all_list(&devices[..2], 2).await;
}

async fn until_all_list(devices: &[Device], count: usize) {
    eventually("the same number of devices everywhere", async || {
        let mut agreeing = 0;
        for device in devices {
            let listed = Box::pin(device.encryption.device().await.devices()).await;
            agreeing += usize::from(listed.is_ok_and(|listed| listed.len() == count));
        }
        agreeing == devices.len()
    })
    .await;
}
