//! Starts and observes repartitions through the control API.

use super::{TestCluster, Wait, operator};
use std::time::Duration;
use tim_proto::control::v1::RepartitionPhase;
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tim_proto::control::v1::{
    Repartition, RepartitionOperation, RepartitionStatusRequest, StartRepartitionRequest,
};
use tonic::transport::Channel;

pub type Control = NodeControlClient<Channel>;

async fn await_everywhere(cluster: &TestCluster, what: &str, wanted: impl Fn(&serde_json::Value) -> bool) {
    for index in 0..cluster.nodes.len() {
        let fits = |code, body: &str| code == 200 && wanted(&serde_json::from_str(body).unwrap());
        cluster.until(index, "/status", what, fits).await;
    }
}

/// Waits until every node votes, knows a leader and has the partition map in its control state.
pub async fn await_control_group(cluster: &TestCluster) {
    await_everywhere(cluster, "a control group leader", |status| {
        let control = &status["control"];
        // The number of voters is odd.
        control["leader"].is_string()
            && control["voters"].as_array().map(Vec::len) == Some((cluster.nodes.len() - 1) | 1)
    })
    .await;
    // No range begins at this slot, so a node that has the map rejects the request without a query.
    let split = StartRepartitionRequest {
        operation_id: "probe".to_owned(),
        operation: RepartitionOperation::Split.into(),
        from: 1,
        at: 2,
        ..Default::default()
    };
    let mut wait = Wait::start();
    for index in 0..cluster.nodes.len() {
        let mut control = operator::connect(cluster, index).await;
        loop {
            let reply = control.estimate_repartition(split.clone()).await.unwrap();
            match reply.into_inner().cause.filter(|cause| cause.code == "TIM-N111") {
                Some(cause) => assert!(wait.continues(), "{cause:?}"),
                None => break,
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

/// Returns the error code, if the request is refused.
pub async fn start(control: &mut Control, request: StartRepartitionRequest) -> Option<String> {
    let reply = control.start_repartition(request).await.unwrap().into_inner();
    reply.cause.map(|cause| cause.code)
}

pub async fn find(control: &mut Control, id: &str) -> Option<Repartition> {
    let request = RepartitionStatusRequest {
        operation_id: id.to_owned(),
    };
    control
        .repartition_status(request)
        .await
        .unwrap()
        .into_inner()
        .repartition
}

pub async fn until(control: &mut Control, id: &str, wanted: impl Fn(&Repartition) -> bool) -> Repartition {
    let mut wait = Wait::start();
    loop {
        match find(control, id).await {
            Some(repartition) if wanted(&repartition) => return repartition,
            other => assert!(
                wait.progresses(|| other.as_ref().map(|found| (found.phase, found.n_rows_copied))),
                "{other:?}"
            ),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Returns a request that moves the slots from `at` upwards to `d1`.
pub fn split_request(id: &str, at: u32, write_pause_max_ms: u32) -> StartRepartitionRequest {
    StartRepartitionRequest {
        operation_id: id.to_owned(),
        operation: RepartitionOperation::Split.into(),
        at,
        target_database: "d1".to_owned(),
        write_pause_max_ms,
        ..Default::default()
    }
}

/// Waits until a repartition is in a phase.
pub async fn until_phase(control: &mut Control, id: &str, phase: RepartitionPhase) -> Repartition {
    until(control, id, |found| found.phase() == phase).await
}
