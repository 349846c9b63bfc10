//! Client of the nodes' control API: one mutual TLS connection per node, reopened after a failure.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tim_control::Call;
use tim_core::id::NodeName;
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tim_proto::control::v1::{self as control, StatusReply};
use tim_trust::links::operator_channel;
use tim_trust::tls::{Material, MaterialError, PeerIdentity, Trust};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// Timeout of every call except status requests.
const CALL_MAX: Duration = Duration::from_secs(5);

/// A call to a node failed. Whether it took effect is unknown. Retrying is safe, because every call is
/// idempotent.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{node}: {reason}")]
pub struct ControlError {
    pub node: String,
    pub reason: String,
}

/// Connections to the nodes of one cluster.
pub struct Controls {
    trust: Trust,
    cluster_id: String,
    channels: Mutex<HashMap<SocketAddr, Channel>>,
}

impl std::fmt::Debug for Controls {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Controls")
            .field("cluster_id", &self.cluster_id)
            .finish_non_exhaustive()
    }
}

impl Controls {
    /// Loads the operator's certificate from `tls_directory`.
    ///
    /// # Errors
    /// The files are missing or unusable.
    pub fn load(tls_directory: &Path, cluster_id: &str) -> Result<Self, MaterialError> {
        let identity = PeerIdentity::Operator {
            cluster_id: cluster_id.to_owned(),
        };
        let trust = Trust::new(Material::load(tls_directory, "operator", &identity)?)?;
        Ok(Self {
            trust,
            cluster_id: cluster_id.to_owned(),
            channels: Mutex::default(),
        })
    }

    /// Queries the node's status.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn status(
        &self,
        node: &str,
        address: SocketAddr,
        request: control::StatusRequest,
        limit: Duration,
    ) -> Result<StatusReply, ControlError> {
        self.call(node, address, limit, |mut client| async move {
            client.status(request).await
        })
        .await
    }

    /// Exchanges the state of a balanced layout for the node's measurements.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn balance(
        &self,
        node: &str,
        address: SocketAddr,
        request: control::BalanceRequest,
    ) -> Result<control::BalanceReply, ControlError> {
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.balance(request).await
        })
        .await
    }

    /// Sends a request with the default timeout.
    ///
    /// # Errors
    /// The node did not respond in time, or is too old for the request.
    pub async fn send(
        &self,
        node: &str,
        address: SocketAddr,
        call: Call,
    ) -> Result<tim_control::Response, ControlError> {
        self.send_within(CALL_MAX, node, address, call).await
    }

    /// As [`Self::send`], with another timeout.
    ///
    /// # Errors
    /// The node did not respond in time, or is too old for the request.
    pub async fn send_within(
        &self,
        limit: Duration,
        node: &str,
        address: SocketAddr,
        call: Call,
    ) -> Result<tim_control::Response, ControlError> {
        self.call(node, address, limit, |client| call.send(client)).await
    }

    async fn call<T, F>(
        &self,
        node: &str,
        address: SocketAddr,
        limit: Duration,
        ask: impl FnOnce(NodeControlClient<Channel>) -> F,
    ) -> Result<T, ControlError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let failed = |reason: String| ControlError {
            node: node.to_owned(),
            reason,
        };
        let attempt = async {
            let channel = self.channel(node, address).await.map_err(failed)?;
            let answer = ask(NodeControlClient::new(channel)).await;
            answer.map(Response::into_inner).map_err(|status| {
                if status.code() != Code::FailedPrecondition && status.code() != Code::InvalidArgument {
                    self.forget(address);
                }
                failed(tim_control::failure_reason(&status))
            })
        };
        match tokio::time::timeout(limit, attempt).await {
            Ok(answer) => answer,
            Err(_) => {
                self.forget(address);
                Err(failed(format!("no response in {} s", limit.as_secs())))
            }
        }
    }

    async fn channel(&self, node: &str, address: SocketAddr) -> Result<Channel, String> {
        if let Some(channel) = self.channels.lock().get(&address) {
            return Ok(channel.clone());
        }
        let name = NodeName::new(node).map_err(|error| error.to_string())?;
        let channel = operator_channel(&self.trust, &self.cluster_id, &name, address)
            .await
            .map_err(|error| error.to_string())?;
        self.channels.lock().insert(address, channel.clone());
        Ok(channel)
    }

    /// Drops the connection, so that the next call reconnects.
    pub fn forget(&self, address: SocketAddr) {
        self.channels.lock().remove(&address);
    }
}
