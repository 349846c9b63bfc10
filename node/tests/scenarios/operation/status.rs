//! The node's status through `/status`, gRPC and the admin API.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

use crate::support::{TestCluster, Wait, operator};
use tim_proto::control::v1::{DrainRequest, StatusReply, StatusRequest};

/// Removes what changes between two readings.
fn lasting(reply: StatusReply) -> StatusReply {
    StatusReply {
        uptime_seconds: 0,
        resident_bytes: 0,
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
    let mut through_grpc = async || lasting(control.status(StatusRequest {}).await.unwrap().into_inner());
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
