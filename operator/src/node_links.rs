//! Client of the nodes' control API: one channel per pod instance, with mutual TLS.

use crate::failure::Failure;
use futures::future::join_all;
use jiff::Timestamp;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;
use tim_core::id::NodeName;
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tim_proto::control::v1::{StatusReply, StatusRequest};
use tim_trust::links::operator_channel;
use tim_trust::tls::{Material, PeerIdentity, Trust};
use tonic::transport::Channel;

/// Timeout of a status request.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of other calls. They start long operations without awaiting them.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent status requests per cluster.
const ASKED_AT_ONCE: usize = 64;
/// Maximum number of unresponsive pods tracked. Above it all entries are dropped, which only restarts their timers.
const REMEMBERED_LIVES_MAX: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeAddress {
    pub(crate) name: String,
    /// UID of the pod.
    pub(crate) uid: String,
    /// Address of its peer listener.
    pub(crate) address: SocketAddr,
}

/// The operator's client certificate for a cluster, and the CA bundle that it trusts, in PEM.
#[derive(Clone)]
pub(crate) struct OperatorTrust {
    pub(crate) cluster_id: String,
    pub(crate) roots: String,
    pub(crate) certificate: String,
    pub(crate) key: zeroize::Zeroizing<String>,
}

impl OperatorTrust {
    fn open(&self) -> Result<Trust, Failure> {
        let identity = PeerIdentity::Operator {
            cluster_id: self.cluster_id.clone(),
        };
        Material::from_pem(
            self.roots.as_bytes(),
            self.certificate.as_bytes(),
            self.key.as_bytes(),
            &identity,
        )
        .and_then(Trust::new)
        .map_err(|error| Failure::Trust(format!("certificate of the operator: {error}")))
    }
}

/// Channels to nodes, by pod UID.
#[derive(Default)]
pub(crate) struct NodeLinks {
    channels: Mutex<HashMap<String, Channel>>,
    silent_since: Mutex<HashMap<String, Timestamp>>,
}

impl NodeLinks {
    /// Queries the status of all nodes concurrently. Nodes that do not respond in time are omitted.
    pub(crate) async fn statuses(
        &self,
        trust: &OperatorTrust,
        nodes: &[NodeAddress],
    ) -> HashMap<String, StatusReply> {
        let Ok(opened) = trust.open() else {
            return HashMap::new();
        };
        let mut replies = HashMap::new();
        for round in nodes.chunks(ASKED_AT_ONCE) {
            let asked = round.iter().map(|node| async {
                let status = self.status(&opened, &trust.cluster_id, node);
                (
                    node.uid.clone(),
                    tokio::time::timeout(STATUS_TIMEOUT, status).await,
                )
            });
            for (uid, reply) in join_all(asked).await {
                match reply {
                    Ok(Some(reply)) => drop(replies.insert(uid, reply)),
                    _ => self.forget(&uid),
                }
            }
        }
        replies
    }

    async fn status(&self, trust: &Trust, cluster_id: &str, node: &NodeAddress) -> Option<StatusReply> {
        let channel = self.channel(trust, cluster_id, node).await.ok()?;
        NodeControlClient::new(channel)
            .status(StatusRequest {})
            .await
            .ok()
            .map(tonic::Response::into_inner)
    }

    /// Calls one node.
    ///
    /// # Errors
    /// The node is unreachable or refuses the call. Its next status shows whether the call took effect.
    pub(crate) async fn call<Reply, Call>(
        &self,
        trust: &OperatorTrust,
        node: &NodeAddress,
        operation: &str,
        call: impl FnOnce(NodeControlClient<Channel>) -> Call,
    ) -> Result<Reply, Failure>
    where
        Call: Future<Output = Result<tonic::Response<Reply>, tonic::Status>>,
    {
        self.call_within(CALL_TIMEOUT, trust, node, operation, call).await
    }

    /// As [`Self::call`], with another timeout.
    pub(crate) async fn call_within<Reply, Call>(
        &self,
        timeout: Duration,
        trust: &OperatorTrust,
        node: &NodeAddress,
        operation: &str,
        call: impl FnOnce(NodeControlClient<Channel>) -> Call,
    ) -> Result<Reply, Failure>
    where
        Call: Future<Output = Result<tonic::Response<Reply>, tonic::Status>>,
    {
        let failure = |reason: String| Failure::Node {
            operation: format!("{operation} {}", node.name),
            reason,
        };
        let channel = self
            .channel(&trust.open()?, &trust.cluster_id, node)
            .await
            .map_err(|error| failure(error.to_string()))?;
        match tokio::time::timeout(timeout, call(NodeControlClient::new(channel))).await {
            Ok(Ok(reply)) => Ok(reply.into_inner()),
            Ok(Err(status)) => {
                self.forget(&node.uid);
                Err(failure(status.message().to_owned()))
            }
            Err(_) => {
                self.forget(&node.uid);
                Err(failure(format!("no response within {} s", timeout.as_secs())))
            }
        }
    }

    async fn channel(&self, trust: &Trust, cluster_id: &str, node: &NodeAddress) -> Result<Channel, String> {
        if let Some(channel) = self.channels.lock().get(&node.uid) {
            return Ok(channel.clone());
        }
        let name = NodeName::new(&node.name).map_err(|error| error.to_string())?;
        let channel = operator_channel(trust, cluster_id, &name, node.address)
            .await
            .map_err(|error| error.to_string())?;
        self.channels.lock().insert(node.uid.clone(), channel.clone());
        Ok(channel)
    }

    /// Records whether a pod responds, and returns since when it has not.
    pub(crate) fn silence(&self, uid: &str, answers: bool) -> Option<Timestamp> {
        let mut silent = self.silent_since.lock();
        if answers {
            silent.remove(uid);
            return None;
        }
        if silent.len() >= REMEMBERED_LIVES_MAX {
            silent.clear();
        }
        Some(*silent.entry(uid.to_owned()).or_insert_with(Timestamp::now))
    }

    /// Drops the channel to an unresponsive or deleted pod.
    pub(crate) fn forget(&self, uid: &str) {
        self.channels.lock().remove(uid);
    }
}
