//! The node's status through `/status`, gRPC and the admin API.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::{TestCluster, Wait, operator};
use serde_json::json;
use std::time::Duration;
use tim_proto::control::v1::{DrainRequest, StatusReply, StatusRequest};
use tim_status::snapshot::{NodeObservation, Snapshot};

/// Removes what changes between two readings, and the advice, which the page omits.
fn lasting(reply: StatusReply) -> StatusReply {
    StatusReply {
        uptime_seconds: 0,
        resident_bytes: 0,
        slow_requests: Vec::new(),
        security: None,
        ..reply
    }
}

#[tim_macros::scenario]
async fn status_page_converts_to_the_grpc_response() {
    let cluster = TestCluster::start(1, &["d0", "d1"]).await;
    let mut control = operator::connect(&cluster, 0).await;
    let drain = DrainRequest {
        drain_id: "pod-0".to_owned(),
        ..DrainRequest::default()
    };
    control.drain(drain).await.unwrap();
    cluster
        .until_status(0, "drained", |status| status["drain"]["done"] == true)
        .await;
    let mut through_grpc = async || {
        lasting(
            control
                .status(StatusRequest::default())
                .await
                .unwrap()
                .into_inner(),
        )
    };
    let mut wait = Wait::start();
    loop {
        let before = through_grpc().await;
        let page: tim_status::Status = serde_json::from_value(cluster.status(0).await).unwrap();
        // Background work may change the status between two readings.
        if before == through_grpc().await {
            assert!(!before.causes.is_empty() && before.drain.is_some());
            return assert_eq!(lasting(page.into()), before);
        }
        assert!(wait.continues(), "the status keeps changing");
    }
}

#[tim_macros::scenario]
async fn advice_needs_a_token() {
    // Tests run with the profile `compatible`.
    let it = Administered::start(1, "").await;
    assert!(operator::is_advised(&it.cluster, 0, "TIM-N266").await);
    let (_, overview) = it.get(0, "/cluster").await;
    assert!(overview["advice"].to_string().contains("TIM-N266"), "{overview}");
    let page = it.cluster.status(0).await;
    assert!(!page.to_string().contains("TIM-N266"), "{page}");
}

#[tim_macros::scenario]
async fn overview_counts_a_wanted_node_that_no_node_knows() {
    let it = Administered::start(1, "").await;
    let wanted = |name: &str| NodeObservation {
        name: name.to_owned(),
        wanted: true,
        present: true,
        ..NodeObservation::default()
    };
    let own = it.cluster.status(0).await;
    let snapshot = Snapshot {
        replicas: 2,
        nodes: vec![wanted(own["node"].as_str().unwrap()), wanted("gone")],
        ..Snapshot::default()
    };
    let mut control = operator::connect(&it.cluster, 0).await;
    control.status(snapshot.to_request()).await.unwrap();
    // That of `tim status` has no snapshot.
    control.status(StatusRequest::default()).await.unwrap();

    let (_, overview) = it.get(0, "/cluster").await;
    let health = &overview["health"];
    assert_eq!(health["verdict"], "DEGRADED");
    assert_eq!(health["reason"], "1 of 2 nodes is not responding: gone");
    assert_eq!(health["serving"], 1);
    assert_eq!(health["replicas"], 2);
    assert_eq!(overview["nodes"][1]["state"], "unreachable");
}

#[tim_macros::scenario]
async fn message_of_the_admin_api_counts_in_the_rate() {
    let it = Administered::start(1, "[accounts]\nallow_non_friend_messages = true").await;
    let alice = it.register("alice").await;
    let bob = it.register("bob").await;
    let body = json!({"id": 1, "peer": bob, "text": "hello"});
    it.must("POST", &format!("/accounts/{alice}/messages"), body)
        .await;
    let mut wait = Wait::start();
    loop {
        // A point appears when its interval has ended.
        let (_, traffic) = it.get(0, "/cluster/traffic").await;
        let points = traffic["points"].as_array().unwrap();
        if points
            .iter()
            .any(|point| point["messagesPerSecond"].as_f64() > Some(0.0))
        {
            return;
        }
        assert!(wait.continues(), "{traffic}");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tim_macros::scenario]
async fn slow_message_is_listed_by_every_interface() {
    let it = Administered::start(2, "").await;
    let cluster = &it.cluster;
    let (alice, bob) = cluster.friends("alice", "bob").await;
    let mut senders = [cluster.login(0, "alice").await, cluster.login(1, "bob").await];
    let mut n_listed = 0;
    // Only the message whose home is the other node is slow.
    for (node, to) in [(0, &bob), (1, &alice)] {
        let [before, slow, after] = ["before", "slow", "after"].map(|text| format!("{text} {node}"));
        senders[node].send_text(to, &before).await;
        cluster.pause(1 - node);
        let resume = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            cluster.resume(1 - node);
        };
        let (sent, ()) = tokio::join!(senders[node].send_text(to, &slow), resume);
        senders[node].send_text(to, &after).await;
        let id = sent.id.unwrap().to_string();
        let page = cluster.status(node).await;
        let mut requests = page["slowRequests"].as_array().unwrap().iter();
        let Some(request) = requests.find(|request| request["messageId"] == id) else {
            continue;
        };
        n_listed += 1;
        assert_eq!(request["waits"][0]["cause"], "peer");
        assert!(
            request["durationMilliseconds"].as_u64().unwrap() >= 900,
            "{request}"
        );
        assert_eq!(page["ready"], true);

        let mut control = operator::connect(cluster, node).await;
        let reply = control
            .status(StatusRequest::default())
            .await
            .unwrap()
            .into_inner();
        assert!(
            reply
                .slow_requests
                .iter()
                .any(|request| request.message_id() == id)
        );

        let (_, overview) = it.get(1 - node, "/cluster").await;
        let mut shown = overview["nodes"][node]["summary"]["slowRequests"]
            .as_array()
            .unwrap()
            .iter();
        let shown = shown.find(|shown| shown["messageId"] == id).unwrap();
        assert_eq!(shown["waits"], request["waits"]);
    }
    assert_eq!(n_listed, 1);
}
