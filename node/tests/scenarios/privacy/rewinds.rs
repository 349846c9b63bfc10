//! Encrypted chat between open `tim-client` devices while their database goes back in time.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use super::client::SESSIONS;
use crate::support::TestCluster;
use crate::support::device::Device;
use crate::support::rewind::Snapshot;
use tim_client::encryption::{RecoveryKey, Status};
use tim_client::messenger::{Chat, Update};

async fn until_told(device: &mut Device) {
    device.update(|update| *update == Update::Rewind).await;
}

/// A new device has no session in memory, so it reads only what the server has the grants and the vault for.
async fn assert_in_history(device: &Device, chat: &Chat, messages: &[(i64, &str)]) {
    for (mid, text) in messages {
        let message = device.fetch(chat, *mid).await;
        assert_eq!(message.data_string.as_deref(), Some(*text));
    }
}

#[tim_macros::scenario]
async fn open_clients_chat_again_after_losing_a_session_and_a_removal() {
    let mut cluster = TestCluster::prepare(1, &["d0"]);
    SESSIONS.clone_into(&mut cluster.extra);
    cluster.run_all().await;
    cluster.friends("alice", "bob").await;
    let ports = [cluster.port(0)];
    let database = cluster.directory.path().join("data/d0.db");
    let alice_key = RecoveryKey::generate();
    let bob_key = RecoveryKey::generate();
    let mut alice = Device::set_up(&cluster, &ports, "alice-laptop", &alice_key).await;
    let mut bob = Device::set_up(&cluster, &ports, "bob-laptop", &bob_key).await;
    let to_alice = alice.chat();
    let to_bob = bob.chat();
    alice.encryption.enable(&to_bob).await.unwrap();

    // The grants of Alice's session are lost, and she sends before she is told.
    let snapshot = Box::pin(Snapshot::take(&database)).await;
    alice.send(&to_bob, "lost").await;
    bob.expect("lost").await;
    Box::pin(snapshot.promote()).await;
    let first = alice.send(&to_bob, "first").await;
    bob.expect("first").await;
    until_told(&mut alice).await;

    // The removal of Bob's phone is lost, after Alice has seen it.
    let mut phone = Device::set_up(&cluster, &ports, "bob-phone", &bob_key).await;
    let snapshot = Box::pin(Snapshot::take(&database)).await;
    let mut owner = bob.encryption.device().await;
    let listed = Box::pin(owner.devices()).await.unwrap();
    Box::pin(owner.remove_device(&bob_key, &listed[1].id))
        .await
        .unwrap();
    drop(owner);
    while phone.events.next().await.is_some() {}
    drop(phone);
    alice.send(&to_bob, "also lost").await;
    bob.expect("also lost").await;
    Box::pin(snapshot.promote()).await;
    until_told(&mut alice).await;
    let second = alice.send(&to_bob, "second").await;
    bob.expect("second").await;
    let reply = bob.send(&to_alice, "reply").await;
    alice.expect("reply").await;

    let stolen = Box::pin(Device::connect(&cluster, &ports, "bob-phone")).await;
    stolen.cannot_read(&to_alice, second).await;
    let status = Box::pin(stolen.encryption.device().await.sync()).await;
    assert_eq!(status.unwrap(), Status::Removed);
    let messages = [(first, "first"), (second, "second"), (reply, "reply")];
    for (name, key, chat) in [
        ("alice-new", &alice_key, &to_bob),
        ("bob-new", &bob_key, &to_alice),
    ] {
        let device = Device::set_up(&cluster, &ports, name, key).await;
        assert_in_history(&device, chat, &messages).await;
    }
}
