//! A client of the control API, over mutual TLS with the operator's certificate.

use super::{CLUSTER, TestCluster};
use std::net::SocketAddr;
use tim_cluster::links::operator_channel;
use tim_cluster::tls::{Material, PeerIdentity, Trust};
use tim_core::id::NodeName;
use tim_proto::control::v1::StatusRequest;
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tonic::transport::Channel;

pub async fn connect(cluster: &TestCluster, index: usize) -> NodeControlClient<Channel> {
    Box::pin(connect_in(cluster, CLUSTER, index)).await
}

/// As [`connect`], for nodes with another cluster ID.
pub async fn connect_in(cluster: &TestCluster, id: &str, index: usize) -> NodeControlClient<Channel> {
    let tls = cluster.directory.path().join("tls");
    if !tls.join("operator.crt").exists() {
        cluster.authority.write_operator(&tls, id);
    }
    let identity = PeerIdentity::Operator {
        cluster_id: id.to_owned(),
    };
    let trust = Trust::new(Material::load(&tls, "operator", &identity).unwrap()).unwrap();
    let node = &cluster.nodes[index];
    let address = SocketAddr::from(([127, 0, 0, 1], node.peer_port));
    let name = NodeName::new(&node.name).unwrap();
    let mut wait = super::wait::Wait::start();
    loop {
        match operator_channel(&trust, id, &name, address).await {
            Ok(channel) => return NodeControlClient::new(channel),
            // On a busy machine, the handshake can time out.
            Err(error) => assert!(wait.continues(), "{error}"),
        }
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
}

/// Returns whether the code or the detail of any of a node's security advice contains `text`.
pub async fn is_advised(cluster: &TestCluster, index: usize, text: &str) -> bool {
    let mut control = connect(cluster, index).await;
    let status = control
        .status(StatusRequest::default())
        .await
        .unwrap()
        .into_inner();
    let advice = status.security.unwrap().advice;
    advice
        .iter()
        .any(|one| one.code == text || one.detail.contains(text))
}
