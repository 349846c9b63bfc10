//! Devices that share a cursor do not get the messages that one of them has confirmed. Other devices do.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::TestCluster;
use crate::support::person::of_class;
use crate::support::raw::Raw;
use tim_wire::Encoding;

async fn cluster(cursors: &str) -> TestCluster {
    let extra = format!("[sessions]\nper_account_max = 10\nper_device_class_max = 10\n{cursors}\n");
    TestCluster::start_with(3, &["d0", "d1"], &extra).await
}

/// Logs in as one of Bob's devices, and returns the session and the texts of its offline messages.
async fn device(cluster: &TestCluster, node: usize, class: i8) -> (Raw, Vec<String>) {
    let mut client = Raw::logged_in(cluster.port(node), &of_class("bob", class)).await;
    let texts = client.offline_texts().await;
    (client, texts)
}

/// Waits until a device class has no offline messages, which shows that its confirmations are durable.
async fn is_durable(cluster: &TestCluster, class: i8) {
    loop {
        let (client, waited) = device(cluster, 0, class).await;
        client.close().await;
        if waited.is_empty() {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

#[tim_macros::scenario]
async fn classes_of_a_set_share_one_cursor() {
    let cluster = cluster("shared_cursors = [[1, 2]]").await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    // A class that has confirmed a message keeps its own cursor.
    alice.say(&bob, "hello").await;
    alice.message().await;
    let (third, waited) = device(&cluster, 0, 3).await;
    assert_eq!(waited, ["hello"]);
    third.close().await;
    is_durable(&cluster, 3).await;
    let port = cluster.port(0);
    let named = async || Raw::messenger(port, "bob", Some("watch"), Encoding::Thrift).await;
    named().await.offline().await;
    let texts: Vec<String> = (0..15).map(|number| number.to_string()).collect();
    for text in &texts {
        alice.say(&bob, text).await;
        alice.message().await;
    }
    let (first, waited) = device(&cluster, 1, 2).await;
    assert_eq!(
        (&waited[0], &waited[1..]),
        (&"hello".to_owned(), &texts[..]),
        "all of it, in order"
    );
    first.close().await;
    is_durable(&cluster, 2).await;
    let (mut phone, waited) = device(&cluster, 2, 1).await;
    assert_eq!(waited, [""; 0], "the other device of the set has it");
    let (mut other, waited) = device(&cluster, 1, 3).await;
    assert_eq!(waited, texts, "another class has a cursor of its own");
    let waited = named().await.offline().await;
    assert_eq!(waited.len(), texts.len(), "a named device is in no set");
    // As in upstream tim, a live message reaches both devices.
    let (mut tablet, _) = device(&cluster, 0, 2).await;
    alice.say(&bob, "live").await;
    for device in [&mut phone, &mut tablet, &mut other] {
        assert_eq!(device.text().await, "live");
    }
}

#[tim_macros::scenario]
async fn per_account_cursor_covers_all_devices() {
    let cluster = cluster("cursors = \"per_account\"").await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut alice = cluster.login(0, "alice").await;
    alice.say(&bob, "once").await;
    // Waits for the echo. A device that logged in before it would get the message live.
    alice.message().await;
    let (first, waited) = device(&cluster, 1, 7).await;
    assert_eq!(waited, ["once"]);
    first.close().await;
    is_durable(&cluster, 7).await;
    for class in [0, 1, -4] {
        assert_eq!(device(&cluster, 2, class).await.1, [""; 0], "{class}");
    }
    let port = cluster.port(0);
    let named = async || Raw::messenger(port, "bob", Some("watch"), Encoding::Thrift).await;
    let mut watch = named().await;
    assert_eq!(watch.offline().await, []);
    watch.close().await;
    alice.say(&bob, "twice").await;
    alice.message().await;
    is_durable(&cluster, 7).await;
    assert_eq!(named().await.offline().await, [], "a named device shares it");
}
