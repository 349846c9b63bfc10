//! A stored message that cannot be decoded is skipped. It blocks neither later messages nor its batch or
//! page.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::databases::Databases;
use crate::support::person::{DIRECT_HISTORY, texts};
use crate::support::raw::Raw;
use crate::support::{TestCluster, Wait};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::{ConversationBatch, ConversationOutcome, Operation, Submission};
use tim_core::id::{AccountId, DeviceClass, MessageKey};
use tim_core::placement;
use tim_peer::envelope::Envelope;
use tim_store::{append, load};
use tim_wire::structs::operation;
use tim_wire::{Encoding, Tid, TimMessage};

/// The text that marks a message for corruption.
const DAMAGED: &[u8] = b"damaged";

/// Returns `body` with the marker, if any, replaced by invalid UTF-8.
fn found_later(body: &Bytes) -> Bytes {
    let mut bytes = body.to_vec();
    let mut places = bytes.windows(DAMAGED.len());
    if let Some(begin) = places.position(|text| text == DAMAGED) {
        bytes[begin..begin + DAMAGED.len()].fill(0xff);
    }
    bytes.into()
}

/// Writes direct messages into the database of a stopped node.
async fn store(cluster: &TestCluster, [from, to]: &[AccountId; 2], texts: &[&str]) {
    let conversation = placement::direct_conversation(from, to);
    let (database, epoch) = Databases::of(cluster).await.at(&conversation.0);
    let asked = [(conversation, epoch)];
    let state = load::open_conversations(&database, &asked)
        .await
        .unwrap()
        .remove(0);
    let state = state.unwrap();
    let submissions = texts.iter().zip(state.head.0 + 1..).map(|(text, number)| {
        let message = TimMessage {
            data_string: Some((*text).to_owned()),
            ..TimMessage::direct(to.as_str(), operation::NORMAL)
        };
        let sender = Tid::of(from.as_str());
        let receiver = Tid::of(to.as_str());
        let (body, content_hash) = Envelope::seal(message, &sender, Some(receiver), None);
        Arc::new(Submission {
            key: MessageKey(u128::from(number).to_be_bytes()),
            conversation,
            sender: from.clone(),
            peer: to.clone(),
            sender_class: DeviceClass(1),
            operation: Operation::Message,
            client_id: None,
            content_hash,
            attempt: 1,
            vouched: false,
            key_epoch: None,
            body: found_later(&body),
            replicated: None,
            federated: None,
            claim: None,
        })
    });
    let batch = ConversationBatch {
        conversation,
        expected_version: state.version,
        epoch,
        room_members_max: 1,
        encrypted_members_max: 1,
        last_sent_ns: std::collections::BTreeMap::new(),
        submissions: submissions.collect(),
    };
    let now = tim_environment::clock::unix_time();
    let now_ns = i64::try_from(now.as_nanos()).unwrap();
    let outcome = append::commit(&database, &[batch], now_ns)
        .await
        .unwrap()
        .remove(0);
    assert!(matches!(outcome, ConversationOutcome::Done { .. }), "{outcome:?}");
}

/// Logs Bob in with JSON, for which the node must decode each stored message.
async fn bob(cluster: &TestCluster) -> Raw {
    let mut bob = Raw::connect(cluster.port(0)).await;
    bob.encoding = Encoding::Json;
    bob.login("bob", "secret").await;
    bob
}

/// Waits until Bob has durably confirmed everything.
async fn nothing_waits(cluster: &TestCluster) {
    let mut wait = Wait::start();
    loop {
        let mut bob = bob(cluster).await;
        let waited = bob.offline().await;
        bob.close().await;
        if waited.is_empty() {
            return;
        }
        assert!(wait.continues(), "delivered repeatedly: {waited:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tim_macros::scenario]
async fn damaged_message_is_skipped() {
    let mut cluster = TestCluster::start(1, &["d0"]).await;
    let (alice, bob_id) = cluster.friends("alice", "bob").await;
    let both = [&alice, &bob_id].map(|id| AccountId::new(id).unwrap());
    cluster.terminate(0).await;
    store(&cluster, &both, &["damaged", "in a batch"]).await;
    cluster.run(0).await;
    let mut client = bob(&cluster).await;
    assert_eq!(texts(client.offline().await), ["in a batch"]);
    assert_eq!(
        texts(client.newest(DIRECT_HISTORY, &alice, 50).await),
        ["in a batch"]
    );
    client.close().await;
    nothing_waits(&cluster).await;
    cluster.terminate(0).await;
    store(&cluster, &both, &["damaged", "by itself"]).await;
    cluster.run(0).await;
    // A client that does not request its offline messages gets them one by one.
    let mut client = bob(&cluster).await;
    assert_eq!(client.text().await, "by itself");
    client.close().await;
    nothing_waits(&cluster).await;
}
