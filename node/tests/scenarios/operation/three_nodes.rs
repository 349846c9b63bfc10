//! Three nodes on two SQLite partitions: chat across nodes during crashes, drains and a split.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::load::{Pair, TRICKLE, more_of_each, pace_each};
use crate::support::repartition::{await_control_group, split_request};
use crate::support::{TestCluster, Wait, http, operator};
use std::time::Duration;
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tim_proto::control::v1::{
    DrainRequest, NodeState, RepartitionPhase, RepartitionStatusRequest, StatusRequest, UndrainRequest,
};
use tim_wire::structs::operation;
use tim_wire::{Command, TimMessage};
use tonic::transport::Channel;

on_redis!(on_redis:
    users_of_different_nodes_chat,
);
on_redis!(full_on_redis:
    #[ignore = "slow"]
    a_killed_node_loses_doubles_and_reorders_nothing,
    #[ignore = "slow"]
    a_drained_node_hands_over_and_may_serve_again,
    messages_go_on_arriving_at_a_node_that_waits_for_load_balancers_to_leave_it,
);

const PAUSE: Duration = Duration::from_millis(3);
/// More messages than a sender has in flight.
const ROUND: usize = 12;

/// Returns once every pair sends at the full rate.
async fn full_load(pairs: &[Pair]) {
    pace_each(pairs, PAUSE);
    more_of_each(pairs, ROUND).await;
}

async fn users_of_different_nodes_chat() {
    let cluster = TestCluster::prepare(3, &["d0", "d1"]).steady();
    let cluster = cluster.run_for_many_devices().await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut phones = Vec::new();
    for node in 0..3 {
        phones.push(cluster.login(node, "bob").await);
    }
    for phone in &mut phones {
        phone.offline().await;
    }
    let mut sender = cluster.login(1, "alice").await;
    for number in 0..20 {
        sender.say(&bob, &number.to_string()).await;
        let echo = sender.message().await;
        for phone in &mut phones {
            let delivered = phone.message().await;
            assert_eq!((delivered.mid, delivered.id), (echo.mid, echo.id));
            assert_eq!(delivered.data_string, Some(number.to_string()));
        }
    }
    let mut stream = TimMessage::direct(bob.as_str(), operation::STREAM);
    stream.data_string = Some("live".to_owned());
    sender.send_struct(Command::Message, &stream).await;
    for phone in &mut phones {
        let (message, sync_id) = phone.unconfirmed_message().await;
        assert_eq!((message.data_string.as_deref(), sync_id), (Some("live"), None));
    }
    // The sender's other device gets a copy.
    let mut tablet = cluster.login(2, "alice").await;
    tablet.offline().await;
    sender.say(&bob, "to both").await;
    let heard = tablet.message().await;
    assert_eq!(heard.from_node(), Some(alice.as_str()));
    assert_eq!(heard.data_string.as_deref(), Some("to both"));
}

async fn a_killed_node_loses_doubles_and_reorders_nothing() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]).sharded();
    cluster.run_all().await;
    let mut pairs = Vec::new();
    for number in 0..4 {
        pairs.push(Pair::begin(&cluster, number, TRICKLE).await);
    }
    for victim in [0, 1, 2] {
        full_load(&pairs).await;
        cluster.kill(victim);
        pace_each(&pairs, TRICKLE);
        more_of_each(&pairs, ROUND).await;
        full_load(&pairs).await;
        cluster.run(victim).await;
        cluster.see_each_other(3).await;
    }
    for pair in pairs {
        assert!(pair.check().await > 3 * 3 * ROUND);
    }
}

async fn a_drained_node_hands_over_and_may_serve_again() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]).sharded();
    cluster.run_all().await;
    let mut pairs = Vec::new();
    for number in 0..3 {
        pairs.push(Pair::begin(&cluster, number, TRICKLE).await);
    }
    let mut control = operator::connect(&cluster, 1).await;
    let request = DrainRequest {
        drain_id: "pod-1".to_owned(),
        ..DrainRequest::default()
    };
    full_load(&pairs).await;
    loop {
        let reply = control.drain(request.clone()).await.unwrap().into_inner();
        let progress = reply.progress.unwrap();
        if progress.done {
            assert_eq!(progress.n_sessions_remaining, 0);
            assert!(progress.control_leadership_handed_over);
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.see_each_other(2).await;
    pace_each(&pairs, TRICKLE);
    more_of_each(&pairs, ROUND).await;
    full_load(&pairs).await;
    let status = control
        .status(StatusRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(status.state(), NodeState::Left);
    assert_eq!(status.causes[0].code, "TIM-N112");
    control
        .undrain(UndrainRequest {
            drain_id: "pod-1".to_owned(),
        })
        .await
        .unwrap();
    cluster.see_each_other(3).await;
    cluster.ready(1).await;
    more_of_each(&pairs, ROUND).await;
    // A node that gets SIGTERM drains by itself.
    cluster.terminate(2).await;
    pace_each(&pairs, TRICKLE);
    more_of_each(&pairs, ROUND).await;
    full_load(&pairs).await;
    cluster.run(2).await;
    for pair in pairs {
        pair.check().await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn operator_does_not_cancel_a_pre_stop_drain() {
    let cluster = TestCluster::start(3, &["d0", "d1"]).await;
    let pair = Pair::begin(&cluster, 0, Duration::from_millis(100)).await;
    let mut control = operator::connect(&cluster, 1).await;
    loop {
        let asked = "/drain?id=before-the-stop&limit_seconds=60";
        let (code, answer) = http::request(cluster.nodes[1].admin_port, "POST", asked, b"")
            .await
            .unwrap();
        assert_eq!(code, 200);
        // The operator sends this to every draining node that it has not chosen itself.
        control.undrain(UndrainRequest::default()).await.unwrap();
        let answer: serde_json::Value = serde_json::from_slice(&answer).unwrap();
        if answer["done"] == true {
            break;
        }
        let status = control
            .status(StatusRequest::default())
            .await
            .unwrap()
            .into_inner();
        assert_ne!(status.state(), NodeState::Serving, "it goes back and forth");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    pair.more(ROUND).await;
    pair.pace(TRICKLE);
    // The process was not stopped after all, and the drain is not renewed, so it ends.
    cluster.ready(1).await;
    cluster.see_each_other(3).await;
    pair.check().await;
}

#[tim_macros::scenario]
async fn delivery_continues_after_a_cancelled_drain() {
    let cluster = TestCluster::start_for_many_devices(3, &["d0"]).await;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(2, "alice").await;
    let mut receiver = cluster.login(1, "bob").await;
    receiver.offline().await;
    sender.say(&bob, "before").await;
    let (message, unconfirmed) = receiver.unconfirmed_message().await;
    assert_eq!(message.data_string.as_deref(), Some("before"));
    let mut control = operator::connect(&cluster, 1).await;
    control.drain(DrainRequest::default()).await.unwrap();
    // The session has unconfirmed frames, so its node waits for it.
    cluster
        .until(1, "/status", "a node that closes its sessions", |_, body| {
            let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
            status["drain"]["phase"] == "closingSessions"
        })
        .await;
    control.undrain(UndrainRequest::default()).await.unwrap();
    sender.say(&bob, "after").await;
    assert_eq!(receiver.text().await, "after");
    receiver.say(&alice, "mine").await;
    assert_eq!(receiver.text().await, "mine");
    receiver.confirm(unconfirmed.unwrap()).await;
}

async fn messages_go_on_arriving_at_a_node_that_waits_for_load_balancers_to_leave_it() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]);
    // The default on Kubernetes, and longer than this test takes on a busy machine.
    cluster.settle_seconds = 30;
    cluster.run_all().await;
    let (_, bob) = cluster.friends("alice", "bob").await;
    let mut sender = cluster.login(2, "alice").await;
    let mut receiver = cluster.login(1, "bob").await;
    receiver.offline().await;
    let mut control = operator::connect(&cluster, 1).await;
    control.drain(DrainRequest::default()).await.unwrap();
    cluster.see_each_other(2).await;
    // This outlasts the search for undelivered messages after a view change, so only live delivery can bring
    // the later ones.
    for number in 0..20 {
        sender.say(&bob, &number.to_string()).await;
        let message = receiver.message().await;
        assert_eq!(message.data_string, Some(number.to_string()));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let status = cluster.status(1).await;
    assert_eq!(
        status["drain"]["phase"], "leavingView",
        "it had not closed its sessions"
    );
}

/// Returns the leader of the control group, once all three nodes vote.
async fn leader(cluster: &TestCluster) -> usize {
    let led = cluster
        .until(
            0,
            "/status",
            "a led control group with all nodes in it",
            |_, body| {
                let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
                let voters = status["control"]["voters"].as_array().map_or(0, Vec::len);
                status["control"]["leader"].is_string() && voters == 3
            },
        )
        .await;
    let status: serde_json::Value = serde_json::from_str(&led).unwrap();
    let leader = status["control"]["leader"].as_str().unwrap().to_owned();
    cluster.nodes.iter().position(|node| node.name == leader).unwrap()
}

async fn succeeded(control: &mut NodeControlClient<Channel>) {
    let mut wait = Wait::start();
    loop {
        let status = control
            .repartition_status(RepartitionStatusRequest {
                operation_id: "split-1".to_owned(),
            })
            .await
            .unwrap()
            .into_inner();
        let repartition = status.repartition.unwrap();
        match repartition.phase() {
            RepartitionPhase::Succeeded => break,
            RepartitionPhase::Failed | RepartitionPhase::Cancelled => panic!("{repartition:?}"),
            _ => assert!(
                wait.progresses(|| (repartition.phase, repartition.n_rows_copied)),
                "{repartition:?}"
            ),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn a_split_under_load_and_a_killed_coordinator_lose_nothing() {
    let mut cluster = TestCluster::prepare(3, &["d0", "d1"]).sharded();
    // All slots start in d0, and d1 is empty.
    cluster.extra = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n".to_owned();
    cluster.run_all().await;
    await_control_group(&cluster).await;
    let mut pairs = Vec::new();
    for number in 0..4 {
        pairs.push(Pair::begin(&cluster, number, TRICKLE).await);
    }
    full_load(&pairs).await;
    let leader = leader(&cluster).await;
    let other = (leader + 1) % 3;
    let mut control = operator::connect(&cluster, other).await;
    let request = split_request("split-1", 524_288, 1_000);
    let started = control
        .start_repartition(request.clone())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(started.cause, None);
    let again = control.start_repartition(request).await.unwrap().into_inner();
    assert_eq!(again.cause, None, "asking twice is asking once");
    cluster.kill(leader);
    pace_each(&pairs, TRICKLE);
    let has_successor = |status: &serde_json::Value| {
        let name = status["control"]["leader"].as_str();
        name.is_some_and(|name| name != cluster.nodes[leader].name)
    };
    cluster.until_status(other, "another leader", has_successor).await;
    pace_each(&pairs, PAUSE);
    succeeded(&mut control).await;
    cluster.run(leader).await;
    for index in 0..3 {
        cluster
            .until(index, "/status", "the new map", |_, body| {
                let status: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
                let ranges = status["partitions"]["ranges"]
                    .as_array()
                    .cloned()
                    .unwrap_or_default();
                ranges.len() == 2 && ranges[1]["database"] == "d1" && ranges[1]["from"] == 524_288
            })
            .await;
    }
    more_of_each(&pairs, ROUND).await;
    for pair in pairs {
        pair.check().await;
    }
}
