//! Client of the nodes' control API: one channel per pod instance, with mutual TLS.

mod pool;

use crate::failure::Failure;
use futures::future::join_all;
use jiff::Timestamp;
use parking_lot::Mutex;
use pool::Pool;
use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::time::Duration;
use tim_core::id::NodeName;
use tim_plan::observed::SILENCE;
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tim_proto::control::v1::{BalanceReply, BalanceRequest, StatusReply, StatusRequest};
use tim_trust::links::operator_channel;
use tim_trust::tls::{Material, PeerIdentity, Trust};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};
use tonic::transport::Channel;

/// Timeout of the first status request of a poll.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout of other calls. They start long operations without awaiting them.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent status requests per cluster.
const ASKED_AT_ONCE: usize = 64;
/// Maximum number of connected pods tracked, and of unresponsive ones. Above it, all entries are dropped and
/// learned again.
const REMEMBERED_LIVES_MAX: usize = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeAddress {
    pub(crate) name: String,
    /// UID of the pod.
    pub(crate) uid: String,
    /// Address of its peer listener.
    pub(crate) address: SocketAddr,
    /// Whether the pod passes its readiness probe.
    pub(crate) is_ready: bool,
    pub(crate) is_terminating: bool,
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
    channels: Mutex<Pool<Channel>>,
    /// The pods that have accepted a connection and not failed since, even if the pool has closed it.
    connected: Mutex<HashSet<String>>,
    silent_since: Mutex<HashMap<String, Timestamp>>,
}

impl NodeLinks {
    /// Queries the status of all nodes concurrently. Nodes that do not respond are omitted; see
    /// [`Self::poll`].
    pub(crate) async fn statuses(
        &self,
        trust: &OperatorTrust,
        nodes: &[NodeAddress],
        request: &StatusRequest,
    ) -> HashMap<String, StatusReply> {
        let Ok(opened) = trust.open() else {
            return HashMap::new();
        };
        let opened = &opened;
        let cluster_id = trust.cluster_id.as_str();
        let ask =
            move |node: NodeAddress| async move { self.status(opened, cluster_id, &node, request).await };
        self.poll(nodes, ask).await
    }

    /// Asks every node once. A node that was expected to respond is asked again until it has been silent for
    /// [`SILENCE`], so that a missed response changes no status and triggers no action. Later polls do not
    /// wait for it.
    async fn poll<Asked>(
        &self,
        nodes: &[NodeAddress],
        ask: impl Fn(NodeAddress) -> Asked,
    ) -> HashMap<String, StatusReply>
    where
        Asked: Future<Output = Option<StatusReply>>,
    {
        let ask = &ask;
        let began = Timestamp::now();
        let turns = Semaphore::new(ASKED_AT_ONCE);
        let mut replies = HashMap::new();
        let mut missed = Vec::new();
        for round in nodes.chunks(ASKED_AT_ONCE) {
            let asked = round.iter().map(|node| async move {
                let is_expected = self.is_expected(node);
                (
                    is_expected,
                    tokio::time::timeout(STATUS_TIMEOUT, ask(node.clone())).await,
                )
            });
            let results = join_all(asked).await;
            for (node, (is_expected, reply)) in round.iter().zip(results) {
                match reply {
                    Ok(Some(reply)) => drop(replies.insert(node.uid.clone(), reply)),
                    _ if is_expected => missed.push(node),
                    _ => {}
                }
            }
        }
        let deadline = Instant::now() + SILENCE.unsigned_abs().saturating_sub(STATUS_TIMEOUT);
        let mut retries = Vec::new();
        for node in missed {
            retries.push(timeout_at(deadline, self.ask_again(node, ask, &turns)));
        }
        let late = join_all(retries).await;
        replies.extend(late.into_iter().flatten().flatten());
        for node in nodes {
            let answers = replies.contains_key(&node.uid);
            self.record(&node.uid, (!answers).then_some(began));
            if !answers {
                self.forget(&node.uid);
            }
        }
        replies
    }

    /// Returns whether the pod is ready or has responded before, and has not missed a poll since.
    fn is_expected(&self, node: &NodeAddress) -> bool {
        let has_responded = self.connected.lock().contains(&node.uid);
        (node.is_ready || has_responded)
            && !node.is_terminating
            && !self.silent_since.lock().contains_key(&node.uid)
    }

    /// Asks over new connections while they time out, and returns the pod's UID with its status. A refusal is
    /// final, because a node that is only slow still has its port.
    async fn ask_again<Asked>(
        &self,
        node: &NodeAddress,
        ask: &impl Fn(NodeAddress) -> Asked,
        turns: &Semaphore,
    ) -> Option<(String, StatusReply)>
    where
        Asked: Future<Output = Option<StatusReply>>,
    {
        let _turn = turns.acquire().await;
        loop {
            self.forget(&node.uid);
            let began = Instant::now();
            if let Some(reply) = ask(node.clone()).await {
                return Some((node.uid.clone(), reply));
            }
            if began.elapsed() < STATUS_TIMEOUT {
                return None;
            }
        }
    }

    async fn status(
        &self,
        trust: &Trust,
        cluster_id: &str,
        node: &NodeAddress,
        request: &StatusRequest,
    ) -> Option<StatusReply> {
        let channel = self.channel(trust, cluster_id, node).await.ok()?;
        NodeControlClient::new(channel)
            .status(request.clone())
            .await
            .ok()
            .map(tonic::Response::into_inner)
    }

    /// Exchanges the state of a balanced layout with the nodes, and returns their replies by pod UID.
    pub(crate) async fn exchange_balance(
        &self,
        trust: &OperatorTrust,
        nodes: &[NodeAddress],
        request: &BalanceRequest,
    ) -> HashMap<String, BalanceReply> {
        let mut replies = HashMap::new();
        let Ok(opened) = trust.open() else {
            return replies;
        };
        for round in nodes.chunks(ASKED_AT_ONCE) {
            let mut calls = Vec::new();
            for node in round {
                calls.push(self.balance(&opened, &trust.cluster_id, node, request));
            }
            let results = join_all(calls).await;
            for (node, reply) in round.iter().zip(results) {
                replies.extend(reply.map(|reply| (node.uid.clone(), reply)));
            }
        }
        replies
    }

    async fn balance(
        &self,
        trust: &Trust,
        cluster_id: &str,
        node: &NodeAddress,
        request: &BalanceRequest,
    ) -> Option<BalanceReply> {
        let channel = self.channel(trust, cluster_id, node).await.ok()?;
        let mut client = NodeControlClient::new(channel);
        let reply = tokio::time::timeout(CALL_TIMEOUT, client.balance(request.clone())).await;
        Some(reply.ok()?.ok()?.into_inner())
    }

    /// Calls one node.
    ///
    /// # Errors
    /// The node is unreachable or refuses the call. Its next status shows whether the call took effect.
    #[tim_macros::boxed]
    pub(crate) async fn send(
        &self,
        trust: &OperatorTrust,
        node: &NodeAddress,
        call: tim_control::Call,
    ) -> Result<tim_control::Response, Failure> {
        let operation = call.operation();
        self.call_within(CALL_TIMEOUT, trust, node, operation, |client| call.send(client))
            .await
    }

    /// As [`Self::send`], for any request and timeout.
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
                Err(failure(tim_control::failure_reason(&status)))
            }
            Err(_) => {
                self.forget(&node.uid);
                Err(failure(format!("no response within {} s", timeout.as_secs())))
            }
        }
    }

    async fn channel(&self, trust: &Trust, cluster_id: &str, node: &NodeAddress) -> Result<Channel, String> {
        if let Some(channel) = self.channels.lock().get(&node.uid) {
            return Ok(channel);
        }
        let name = NodeName::new(&node.name).map_err(|error| error.to_string())?;
        let channel = operator_channel(trust, cluster_id, &name, node.address)
            .await
            .map_err(|error| error.to_string())?;
        self.channels.lock().insert(&node.uid, channel.clone());
        let mut connected = self.connected.lock();
        if connected.len() >= REMEMBERED_LIVES_MAX {
            connected.clear();
        }
        connected.insert(node.uid.clone());
        Ok(channel)
    }

    /// Records whether a pod responds, and returns since when it has not.
    pub(crate) fn silence(&self, uid: &str, answers: bool) -> Option<Timestamp> {
        self.record(uid, (!answers).then(Timestamp::now))
    }

    /// As [`Self::silence`], with the time at which the pod was asked in vain.
    fn record(&self, uid: &str, missed_at: Option<Timestamp>) -> Option<Timestamp> {
        let mut silent = self.silent_since.lock();
        let Some(missed_at) = missed_at else {
            silent.remove(uid);
            return None;
        };
        if silent.len() >= REMEMBERED_LIVES_MAX {
            silent.clear();
        }
        Some(*silent.entry(uid.to_owned()).or_insert(missed_at))
    }

    /// Drops the channel to an unresponsive or deleted pod.
    pub(crate) fn forget(&self, uid: &str) {
        self.channels.lock().remove(uid);
        self.connected.lock().remove(uid);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_trust::links::CONNECT_TIMEOUT;

    /// Polls a node that is frozen for this long, or else refuses connections. Returns whether the poll has
    /// its status, and the seconds that it took.
    async fn poll(links: &NodeLinks, is_ready: bool, frozen_seconds: Option<u64>) -> (bool, u64) {
        let node = NodeAddress {
            name: "chat-0".into(),
            uid: "u0".into(),
            address: SocketAddr::from(([127, 0, 0, 1], 0)),
            is_ready,
            is_terminating: false,
        };
        let start = Instant::now();
        let ask = move |_: NodeAddress| async move {
            let thaw = tokio::time::sleep_until(start + Duration::from_secs(frozen_seconds?));
            tokio::time::timeout(CONNECT_TIMEOUT, thaw).await.ok()?;
            Some(StatusReply::default())
        };
        let replies = links.poll(&[node], ask).await;
        (replies.contains_key("u0"), start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn slow_node_is_awaited_and_a_stopped_one_is_reported_in_time() {
        let links = NodeLinks::default();
        for seconds in 0..10 {
            assert_eq!(poll(&links, true, Some(seconds)).await, (true, seconds));
        }
        assert_eq!(poll(&links, true, Some(60)).await, (false, 10));
        assert_eq!(
            poll(&links, true, Some(60)).await,
            (false, 2),
            "known to be silent"
        );
        assert_eq!(poll(&links, true, Some(0)).await, (true, 0));
        assert_eq!(poll(&links, true, Some(4)).await, (true, 4), "expected again");
        assert_eq!(poll(&links, true, None).await, (false, 0), "its port is closed");
        let starting = poll(&NodeLinks::default(), false, Some(60)).await;
        assert_eq!(starting, (false, 2));
    }
}
