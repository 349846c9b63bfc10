//! Disk quotas, retention and the repair of cursors between clusters.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::administered::make_token;
use crate::support::federation::test_peer::{TestPeer, shipment};
use crate::support::federation::users::{Master, Owner, User, add_standby, befriend, ciphertext, join};
use crate::support::federation::{ALPHA, BETA, Federation, GAMMA};
use crate::support::{eventually, sqlite};
use serde_json::Value;
use std::time::Duration;
use tim_catalogue::node::{PEER_STORAGE_FULL, REMOTE_STORAGE_FULL};
use tim_federation::{Body, Scope};
use tim_proto::border::v1::shipment_result::Status;
use tim_wire::structs::operation::NORMAL;

const ALICE: Master = Master(1);
const BOB: Master = Master(2);
const CAROL: Master = Master(3);
const DELTA: usize = 3;
const ACCOUNT_BYTES: u64 = 84 << 10;

fn retention(entries: u32) -> String {
    format!("[storage.retention]\nentries_per_conversation_max = {entries}\ninterval_seconds = 1\n")
}

async fn usage(net: &Federation, token: &str) -> Value {
    let call = net[ALPHA].admin_call(0, token, ("GET", "/federation/storage"), Value::Null);
    call.await.1
}

async fn deliver(sender: &mut User, recipient: &mut User, chat: &str, text: &str) {
    sender.send(chat, text).await;
    recipient
        .message_where(|message| ciphertext(message) == text)
        .await;
}

/// Prepares clusters of which the first has a small account quota, and returns a token for its admin API.
fn with_quota(nodes: &[usize]) -> (Federation, String) {
    let mut net = Federation::prepare(nodes);
    let (token, lines) = make_token("read", "read");
    let file = net[ALPHA].directory.path().join("administrators.toml");
    std::fs::write(&file, lines).unwrap();
    net[ALPHA].extra = format!("[admin]\ntokens_file = {file:?}\n");
    net.configure(ALPHA, |site| {
        site.limits = format!("stored_bytes_per_account = {ACCOUNT_BYTES}")
    });
    (net, token)
}

/// Returns the clusters, the ID of Alice's owner, and the two of Bob's messages that wait.
async fn exceed_quota() -> (Federation, String, Vec<String>) {
    let (mut net, token) = with_quota(&[1, 1]);
    net.run_all().await;
    let (owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    let (_, mut carol) = join(&net, BETA, "carol", CAROL).await;
    befriend(&mut alice, &mut bob).await;
    befriend(&mut alice, &mut carol).await;
    eventually("quotas are enforced", async || {
        usage(&net, &token).await["enforced"] == true
    })
    .await;

    // Three of them fit beside Bob's key record.
    let address = alice.id.clone();
    let texts = ["1", "2", "3", "4", "5"].map(|digit| digit.repeat(8_000));
    for text in &texts {
        bob.send(&address, text).await;
    }
    for (site, cause) in [(ALPHA, &REMOTE_STORAGE_FULL), (BETA, &PEER_STORAGE_FULL)] {
        eventually(cause.code, async || net[site].log(0).contains(cause.code)).await;
    }
    deliver(&mut carol, &mut alice, &address, "same host").await;
    deliver(
        &mut alice,
        &mut bob,
        &BOB.address().to_string(),
        "other direction",
    )
    .await;
    for text in &texts[..3] {
        assert!(ciphertext(&alice.receive().await) == *text);
    }
    alice.client.ping().await;
    let series = "tim_federation_storage_refused_total{tim_federation_quota=\"account\"}";
    net[ALPHA].until_text(0, "/metrics", series).await;

    net.restart(ALPHA).await;
    eventually("measured", async || usage(&net, &token).await["enforced"] == true).await;
    let largest = usage(&net, &token).await["accounts"][0].take();
    assert_eq!(largest["account"], bob.id);
    assert!(
        (4 * 16_000..=ACCOUNT_BYTES).contains(&largest["bytes"].as_u64().unwrap()),
        "{largest}"
    );
    let metrics = net[ALPHA].metrics(0).await;
    let gauge = format!(
        "tim_federation_storage_usage_bytes{{tim_federation_quota=\"account\"}} {}",
        largest["bytes"]
    );
    assert!(metrics.contains(&gauge) && !metrics.contains(&bob.id), "{gauge}");
    (net, owner.id, texts[3..].to_vec())
}

#[tim_macros::scenario]
async fn account_over_its_quota_waits_alone() {
    Box::pin(exceed_quota()).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn standby_charges_a_friend_but_not_its_own_user() {
    let (mut net, token) = with_quota(&[1, 1]);
    net.run_all().await;
    let (_, mut alice) = join(&net, BETA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    let to_alice = alice.id.clone();
    let to_bob = bob.id.clone();
    // Either of them exceeds the quota.
    let copied = "1".repeat(50_000);
    let later = "2".repeat(50_000);
    deliver(&mut alice, &mut bob, &to_bob, &copied).await;
    let mut standby = add_standby(&net, (BETA, ALPHA), "standby", ALICE)
        .await
        .open("laptop")
        .await;
    deliver(&mut alice, &mut standby, &to_bob, &later).await;
    assert_eq!(standby.history(&to_bob).await.len(), 2);
    assert!(!net[ALPHA].log(0).contains(REMOTE_STORAGE_FULL.code));

    deliver(&mut bob, &mut alice, &to_alice, &"3".repeat(50_000)).await;
    eventually("refused", async || {
        net[ALPHA].log(0).contains(REMOTE_STORAGE_FULL.code)
    })
    .await;
    net[ALPHA].advance(Duration::from_secs(11)).await;
    let measured = usage(&net, &token).await;
    let bytes = measured["bytes"].as_u64().unwrap();
    assert!((1..50_000).contains(&bytes), "{measured}");
}

#[tim_macros::scenario]
async fn friend_cannot_pass_for_a_hosted_user() {
    let (mut net, _) = with_quota(&[1]);
    net.run_all().await;
    let (_, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let peer = TestPeer::connect(&net, ALPHA, 2).await;
    let heads = peer.befriend(BOB, &mut alice).await;
    let names_both = BOB.record(2, &[peer.id, net.id(ALPHA)]);
    for (sender, recipient, record) in [(ALICE, BOB, None), (BOB, ALICE, Some(names_both))] {
        let mut draft = peer.draft(sender, Scope::Direct(recipient.address()), &heads);
        draft.header.record = record;
        let event = peer.sign(draft.message(&"1".repeat(50_000)));
        let result = peer.ship(shipment(&[&event])).await;
        assert!(
            result.reason.starts_with(REMOTE_STORAGE_FULL.code),
            "{sender:?}: {result:?}"
        );
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn retention_waits_only_for_hosted_participants_and_for_shipping() {
    let mut net = Federation::prepare(&[1, 1]);
    net[ALPHA].extra =
        "[storage.retention]\ndirect_seconds = 1\nundelivered_seconds = 86400\ninterval_seconds = 1\n"
            .to_owned();
    net[ALPHA].write_configs();
    net.run_all().await;
    let (mut owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    let to_alice = alice.id.clone();
    let to_bob = bob.id.clone();
    let scans = Duration::from_secs(5);
    deliver(&mut bob, &mut alice, &to_alice, "confirmed").await;
    eventually("confirmed message expires", async || {
        alice.history(&to_bob).await.is_empty()
    })
    .await;

    net.cut(ALPHA, BETA);
    alice.send(&to_bob, "owed").await;
    net[ALPHA].advance(scans).await;
    assert_eq!(alice.history(&to_bob).await, ["owed"]);
    net.heal(ALPHA, BETA);
    bob.message_where(|message| ciphertext(message) == "owed").await;
    eventually("shipped message expires", async || {
        alice.history(&to_bob).await.is_empty()
    })
    .await;

    alice.client.close().await;
    bob.send(&to_alice, "undelivered").await;
    net[ALPHA].advance(scans).await;
    assert_eq!(
        ciphertext(&owner.open("phone").await.receive().await),
        "undelivered"
    );
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn waiting_events_arrive_once_retention_frees_space() {
    let (mut net, owner, texts) = Box::pin(exceed_quota()).await;
    net[ALPHA].extra += &retention(2);
    net[ALPHA].write_configs();
    net.restart(ALPHA).await;
    let mut alice = Owner::log_in(&net, ALPHA, ("alice", &owner))
        .await
        .open("phone")
        .await;
    for text in &texts {
        alice.message_where(|message| ciphertext(message) == *text).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn expired_messages_neither_return_nor_block_a_standby_or_a_new_member() {
    let mut net = Federation::prepare(&[1, 1, 1, 1]);
    for site in [ALPHA, BETA] {
        net[site].extra = retention(1);
        net[site].write_configs();
    }
    net.run_all().await;
    let (_, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    let room = alice.create_room().await;
    let to_bob = bob.id.clone();
    alice.pull(&room, &mut bob).await;
    for (chat, reply_to) in [(&to_bob, alice.id.clone()), (&room, room.clone())] {
        deliver(&mut alice, &mut bob, chat, "expired").await;
        deliver(&mut bob, &mut alice, &reply_to, "expired too").await;
        deliver(&mut alice, &mut bob, chat, "kept").await;
        eventually("expiry", async || {
            alice.history(chat).await == ["kept"] && bob.history(&reply_to).await == ["kept"]
        })
        .await;
    }

    // Bob's host cannot prove that Alice's message in the room has expired.
    net.cut(ALPHA, GAMMA);
    let mut standby = add_standby(&net, (BETA, GAMMA), "standby", BOB)
        .await
        .open("laptop")
        .await;
    for chat in [&alice.id, &room] {
        assert_eq!(standby.history(chat).await, ["kept"]);
    }
    net.heal(ALPHA, GAMMA);

    let (_, mut carol) = join(&net, DELTA, "carol", CAROL).await;
    befriend(&mut alice, &mut carol).await;
    alice.pull(&room, &mut carol).await;
    deliver(&mut carol, &mut standby, &room, "new").await;
    assert!(
        !carol
            .history(&room)
            .await
            .iter()
            .any(|text| text.starts_with("expired"))
    );

    let peer = TestPeer::connect(&net, ALPHA, 2).await;
    let heads = peer.befriend(Master(4), &mut alice).await;
    let mut withheld = peer.sign(
        peer.draft(Master(4), Scope::Direct(ALICE.address()), &heads)
            .message("text"),
    );
    withheld.transfer.body = Body::Expired(None);
    let result = peer.ship(shipment(&[&withheld])).await;
    assert!(
        result.status() == Status::Refused && result.reason.contains("no proof"),
        "{result:?}"
    );
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn restored_host_fetches_cursors_from_the_other_host() {
    let mut net = Federation::start(&[1, 1]).await;
    let (owner, mut alice) = join(&net, ALPHA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    let mut standby = add_standby(&net, (ALPHA, BETA), "standby", ALICE).await;
    alice.client.close().await;
    let backup = net.backup(ALPHA);
    let mut alice = standby.open("phone").await;
    deliver(&mut bob, &mut alice, &ALICE.address().to_string(), "confirmed").await;
    alice.client.ping().await;
    alice.client.close().await;
    net[BETA].advance(Duration::from_secs(3)).await;
    net.nothing_owed().await;

    net.restore(ALPHA, &backup);
    net.run(ALPHA).await;
    net[ALPHA].advance(Duration::from_secs(15)).await;
    let mut alice = Owner::log_in(&net, ALPHA, ("alice", &owner.id))
        .await
        .open("phone")
        .await;
    assert_eq!(alice.history(&bob.id).await, ["confirmed"]);
    assert!(
        alice.inbox.iter().all(|message| message.od_type != NORMAL),
        "{:?}",
        alice.inbox
    );
}

/// The events of a hosted address name no payer, like all events in old data.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn count_of_older_events_charges_nothing_for_a_hosted_address() {
    let mut net = Federation::prepare(&[1, 1]);
    net.run_all().await;
    let (_, mut alice) = join(&net, BETA, "alice", ALICE).await;
    let (_, mut bob) = join(&net, BETA, "bob", BOB).await;
    befriend(&mut alice, &mut bob).await;
    let mut owner = add_standby(&net, (BETA, ALPHA), "standby", ALICE).await;
    let mut standby = owner.open("laptop").await;
    deliver(&mut alice, &mut standby, &bob.id, &"1".repeat(50_000)).await;
    deliver(&mut bob, &mut standby, &alice.id, &"2".repeat(50_000)).await;
    net.kill(ALPHA);
    let data = net[ALPHA].directory.path().join("data");
    let charged = || sqlite::sum(&data, "SELECT COALESCE(SUM(bytes), 0) FROM tim_remote_usage");
    assert!(
        (100_000..150_000).contains(&charged()),
        "only Bob's message is charged"
    );

    for database in &net[ALPHA].databases {
        sqlite::query(
            &data.join(format!("{database}.db")),
            "DELETE FROM tim_remote_usage",
        );
    }
    net.run(ALPHA).await;
    net[ALPHA].advance(Duration::from_secs(30)).await;
    let counted = "SELECT COUNT(*) FROM tim_remote_usage WHERE item = zeroblob(16)";
    let conversations = sqlite::sum(&data, "SELECT COUNT(*) FROM tim_replica");
    eventually("every conversation is counted", async || {
        sqlite::sum(&data, counted) == conversations
    })
    .await;
    assert!(charged() < 50_000, "{} bytes", charged());
}
