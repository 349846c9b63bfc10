//! Private contacts while a cluster does not respond.

use super::{Device, stored};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::raw::DOMAIN;
use std::time::Duration;
use tim_client::encryption::{DeviceStore, Encryption, RecoveryKey, Status};
use tim_client::messenger::MessengerOptions;
use tim_client::private::{ContactState, PrivateOptions};
use tim_client::{Credentials, Options};
use tim_test_support::proxy::{ANY_PORT, Link, Proxy};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// Adds a device to a local account.
async fn device(url: &str, name: &str, key: &RecoveryKey) -> Device {
    let options = Options::new(
        url.parse().unwrap(),
        Credentials::password(name, "secret", DOMAIN),
    );
    let connecting = Encryption::connect(options, MessengerOptions::default(), DeviceStore::in_memory());
    let (encryption, mut ordinary) = Box::pin(connecting).await.unwrap();
    tokio::spawn(async move { while ordinary.next().await.is_some() {} });
    let mut device = encryption.device().await;
    match Box::pin(device.sync()).await.unwrap() {
        Status::NotSetUp => Box::pin(device.create(key, "test")).await.unwrap(),
        _ => Box::pin(device.add_device(key, "test")).await.unwrap(),
    }
    drop(device);
    let starting = encryption.private_contacts(PrivateOptions::default());
    let (contacts, events) = Box::pin(starting).await.unwrap();
    Device {
        encryption,
        contacts,
        events,
    }
}

/// Registers an account, and returns its first device.
async fn first_device(net: &Federation, site: usize, name: &str, key: &RecoveryKey) -> Device {
    net[site].register(0, name).await;
    Box::pin(device(&net[site].client_url(0), name, key)).await
}

/// Runs `work` while the cluster `BETA` is paused for `duration`, and checks that the device stays usable.
async fn while_stalled<T>(
    net: &Federation,
    device: &Device,
    duration: Duration,
    work: impl Future<Output = T>,
) -> T {
    net[BETA].pause(0);
    let watch = async {
        let end = Instant::now() + duration;
        while Instant::now() < end {
            sleep(SECOND / 5).await;
            let asked = Instant::now();
            drop(device.encryption.device().await);
            assert!(asked.elapsed() < SECOND, "locked for {:?}", asked.elapsed());
        }
        net[BETA].resume(0);
    };
    tokio::join!(work, watch).0
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn stalled_cluster_of_a_contact_does_not_lock_the_device() {
    let net = Federation::start(&[1, 1]).await;
    let mut alice = Box::pin(first_device(&net, ALPHA, "alice", &RecoveryKey::generate())).await;
    let mut bob = Box::pin(first_device(&net, BETA, "bob", &RecoveryKey::generate())).await;
    let invitation = bob.contacts.invite("").await.unwrap();
    let accept = Box::pin(alice.contacts.accept(&invitation.text, ""));
    while_stalled(&net, &alice, 2 * SECOND, accept).await.unwrap();

    for (text, seconds) in [("late response", 3), ("timeout", 12)] {
        let sent = while_stalled(&net, &alice, seconds * SECOND, Box::pin(alice.send(text))).await;
        assert!(sent.pending);
        alice.receive(text).await;
        bob.receive(text).await;
        if seconds == 3 {
            let records = stored(&net, &[BETA]);
            let entries = records
                .iter()
                .filter(|record| record.source == "tim_mailbox_entry");
            assert_eq!(entries.count(), 2, "the card and the message are each put once");
        }
    }
}

#[tim_macros::scenario]
async fn deleting_an_account_deletes_the_mailboxes_that_respond() {
    let mut net = Federation::prepare(&[1]);
    net[ALPHA].extra = "[sessions]\nper_account_max = 10\nper_device_class_max = 10\n".to_owned();
    net.run_all().await;
    let key = RecoveryKey::generate();
    let mut alice = Box::pin(first_device(&net, ALPHA, "alice", &key)).await;
    let bob = Box::pin(first_device(&net, ALPHA, "bob", &RecoveryKey::generate())).await;
    let invitation = alice.contacts.invite("").await.unwrap();
    bob.contacts.accept(&invitation.text, "").await.unwrap();
    let encryption = alice.encryption.clone();
    let delete = |password| Box::pin(encryption.delete_account("alice", password, PrivateOptions::default()));
    delete("wrong").await.unwrap_err();
    bob.send("still there").await;
    alice.receive("still there").await;

    // Only the vault tells the first device of these two mailboxes.
    let proxy = Proxy::spawn(ANY_PORT, Link::default(), vec![net[ALPHA].port(0)]).unwrap();
    let url = format!("ws://127.0.0.1:{}/tim", proxy.port());
    let tablet = Box::pin(device(&url, "alice", &key)).await;
    tablet.contacts.invite("").await.unwrap();
    // New connections are neither refused nor answered.
    let silent = std::net::TcpListener::bind(ANY_PORT).unwrap();
    proxy.switch_to(silent.local_addr().unwrap().port());
    let phone = Box::pin(device(&net[ALPHA].client_url(0), "alice", &key)).await;
    let open = phone.contacts.invite("").await.unwrap();

    assert_eq!(delete("secret").await.unwrap(), [url]);
    bob.send("gone").await;
    assert_eq!(bob.contact().await.state, ContactState::Unreachable);
    let refusal = bob.contacts.accept(&open.text, "").await.unwrap_err();
    assert_eq!(refusal.code(), "withdrawnInvitation");
}
