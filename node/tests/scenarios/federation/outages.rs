//! Owed events outlast outages, and the sweep repairs what is no longer owed.

#![allow(clippy::unwrap_used, reason = "tests stop at the first failure")]

use crate::support::federation::users::{Master, Owner, User, befriend, ciphertext, join};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::messenger::{request, with_peer};
use crate::support::repartition::{self, until_phase};
use crate::support::{TestCluster, eventually, operator};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_proto::control::v1::{RepartitionOperation, RepartitionPhase, StartRepartitionRequest};
use tim_wire::extension::{TimRequest, op};

/// Makes a stopped cluster's owed rows 31 days older.
fn age_owed_rows(net: &Federation, site: usize) {
    let sql = "UPDATE tim_owed SET since_ns = since_ns - 31 * 86400 * 1000000000";
    let file = net[site]
        .directory
        .path()
        .join(format!("data/{}.db", net[site].databases[0]));
    crate::support::sqlite::query(&file, sql);
}

async fn reopen(net: &Federation, site: usize, (name, id): (&str, &str)) -> User {
    Owner::log_in(net, site, (name, id)).await.open("phone").await
}

#[tim_macros::scenario]
async fn events_survive_a_restart_a_restore_and_the_expiry_of_their_rows() {
    let mut net = Federation::start(&[1, 1]).await;
    let (alice_owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (bob_owner, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    let alice_login = ("alice", alice_owner.id.as_str());
    let bob_login = ("bob", bob_owner.id.as_str());
    befriend(&mut alice, &mut bob).await;

    // The sender restarts while the receiver is down.
    net.kill(BETA);
    let backup = net.backup(BETA);
    alice.send(&bob.id, "owed").await;
    net.until(ALPHA, "a row is owed", |status| status["owed"] != 0)
        .await;
    net.restart(ALPHA).await;
    net.run(BETA).await;
    bob = reopen(&net, BETA, bob_login).await;
    assert_eq!(ciphertext(&bob.receive().await), "owed");
    bob.send(&alice.id, "lost with the disk").await;
    alice = reopen(&net, ALPHA, alice_login).await;
    alice
        .message_where(|one| ciphertext(one) == "lost with the disk")
        .await;
    net.nothing_owed().await;

    // The receiver stays down for 30 days, and returns with its backup.
    net.kill(BETA);
    alice.send(&bob.id, "expired").await;
    let history = alice.history(&bob.id).await;
    assert_eq!(history.len(), 3);
    net.until(ALPHA, "a row is owed", |status| status["owed"] != 0)
        .await;
    net.kill(ALPHA);
    age_owed_rows(&net, ALPHA);
    net.run(ALPHA).await;
    let is_counted = |_, body: &str| {
        body.lines()
            .any(|line| line.starts_with("tim_federation_expired"))
    };
    net[ALPHA]
        .until(0, "/metrics", "rows have expired", is_counted)
        .await;
    net.until(ALPHA, "nothing is owed", |status| status["owed"] == 0)
        .await;
    net.restore(BETA, &backup);
    net.run(BETA).await;
    bob = reopen(&net, BETA, bob_login).await;
    eventually("the sweep refills the restored host", async || {
        bob.history(&alice.id).await == history
    })
    .await;
}

#[tim_macros::scenario]
async fn restored_copy_federates_only_after_its_takeover() {
    let mut net = Federation::start(&[1, 1]).await;
    let (_alice_owner, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (bob_owner, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    net[BETA].terminate(0).await;
    let place = net[BETA].directory.path().join("backup");
    net[BETA].subcommand(&["backup", "--to"], &place).unwrap();
    net.wipe(BETA);
    net[BETA].subcommand(&["restore", "--from"], &place).unwrap();
    net.spawn(BETA);
    net[BETA].see_each_other(1).await;

    alice.send(&bob.id, "for the original").await;
    net[BETA].advance(Duration::from_secs(20)).await;
    assert_ne!(net.status(ALPHA).await["owed"], 0);
    net[BETA].take_over().await;
    net.ready(BETA).await;
    bob = reopen(&net, BETA, ("bob", bob_owner.id.as_str())).await;
    bob.message_where(|one| ciphertext(one) == "for the original")
        .await;
}

const DAY_SECONDS: i64 = 86_400;

async fn exchange_with_present_dates(from: &mut User, to: &mut User, text: &str) {
    from.send(&to.id, text).await;
    let received = to.message_where(|one| ciphertext(one) == text).await;
    let error_ns = received
        .timestamp
        .unwrap()
        .abs_diff(tim_node_runtime::clock::wall_ns());
    assert!(
        Duration::from_nanos(error_ns) < Duration::from_mins(1),
        "{text}: {error_ns}"
    );
}

#[tim_macros::scenario]
async fn messages_flow_during_and_after_a_wrong_clock() {
    let mut net = Federation::start(&[1, 1]).await;
    let (_alice, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (bob_owner, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    for days in [1, 0, -1, -1_000, 0] {
        net[BETA].nodes[0]
            .clock_step
            .store(days * DAY_SECONDS, Ordering::Relaxed);
        exchange_with_present_dates(&mut bob, &mut alice, &format!("from beta at {days}")).await;
        exchange_with_present_dates(&mut alice, &mut bob, &format!("from alpha at {days}")).await;
    }
    net[BETA].nodes[0]
        .clock_step
        .store(DAY_SECONDS, Ordering::Relaxed);
    net.restart(BETA).await;
    bob = reopen(&net, BETA, ("bob", &bob_owner.id)).await;
    exchange_with_present_dates(&mut bob, &mut alice, "after a start with a wrong clock").await;
}

#[tim_macros::scenario]
async fn messages_that_arrive_after_a_cut_are_unread_on_both_hosts() {
    let net = Federation::start(&[1, 1]).await;
    let (_alice, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_bob, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;
    let read = |peer: &User, mid| TimRequest {
        mid: Some(mid),
        ..with_peer(op::READ, &peer.id)
    };
    let listed = async |user: &mut User| {
        user.client
            .call(request(op::CONVERSATIONS))
            .await
            .conversations
            .unwrap()
            .remove(0)
    };
    let first = alice.send(&bob.id, "before").await;
    bob.receive().await;
    net.cut(ALPHA, BETA);
    for text in ["1", "2", "3"] {
        alice.send(&bob.id, text).await;
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let own = bob.send(&alice.id, "own").await;
    bob.client.call(read(&alice, own)).await;
    net.heal(ALPHA, BETA);
    bob.message_where(|one| ciphertext(one) == "3").await;
    eventually("the read position arrives", async || {
        listed(&mut alice).await.peer_read_mid.is_some()
    })
    .await;
    let of_bob = listed(&mut bob).await;
    assert_eq!((of_bob.unread, of_bob.read_mid), (3, Some(first)));
    assert_eq!(listed(&mut alice).await.peer_read_mid, Some(first));
    bob.client.call(read(&alice, own)).await;
    assert_eq!(listed(&mut bob).await.unread, 0);
    eventually("the receipt", async || {
        listed(&mut alice).await.peer_read_mid == Some(own)
    })
    .await;
}

/// Kills real processes.
#[tim_macros::scenario]
#[ignore = "slow"]
async fn owed_events_follow_a_split_and_outlast_their_gateway() {
    let mut net = Federation::default();
    let mut cluster = TestCluster::prepare(2, &["d0", "d3"]);
    cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
    net.adopt(cluster);
    net.add(1);
    net.run_all().await;
    let (_alice, mut alice) = join(&net, ALPHA, "alice", Master(1)).await;
    let (_bob, mut bob) = join(&net, BETA, "bob", Master(2)).await;
    befriend(&mut alice, &mut bob).await;

    net.cut(ALPHA, BETA);
    alice.send(&bob.id, "before the split").await;
    bob.send(&alice.id, "from beta").await;
    let mut control = operator::connect(&net[ALPHA], 0).await;
    let request = StartRepartitionRequest {
        operation_id: "split".to_owned(),
        operation: RepartitionOperation::Split.into(),
        at: 1,
        target_database: "d3".to_owned(),
        write_pause_max_ms: 60_000,
        ..Default::default()
    };
    eventually("the control group to accept the split", async || {
        repartition::start(&mut control, request.clone()).await.is_none()
    })
    .await;
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    net.heal(ALPHA, BETA);
    assert_eq!(ciphertext(&bob.receive().await), "before the split");
    assert_eq!(ciphertext(&alice.receive().await), "from beta");

    // Rendezvous hashing makes node 1 the gateway of `d3`.
    net.cut(ALPHA, BETA);
    alice.send(&bob.id, "before the drain").await;
    net[ALPHA].terminate(1).await;
    net.heal(ALPHA, BETA);
    assert_eq!(ciphertext(&bob.receive().await), "before the drain");
    net.nothing_owed().await;
}
