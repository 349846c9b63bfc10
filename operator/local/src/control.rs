//! Client of the nodes' control API: one mutual TLS connection per node, reopened after a failure.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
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
        limit: Duration,
    ) -> Result<StatusReply, ControlError> {
        self.call(node, address, limit, |mut client| async move {
            client.status(control::StatusRequest {}).await
        })
        .await
    }

    /// Exchanges the state of a balanced layout for the node's measurements.
    ///
    /// # Errors
    /// The node did not respond in time, or is older than 0.6.0.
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

    /// Starts or continues a drain.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn drain(
        &self,
        node: &str,
        address: SocketAddr,
        request: control::DrainRequest,
    ) -> Result<(), ControlError> {
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.drain(request).await
        })
        .await
        .map(drop)
    }

    /// Cancels a drain, so that the node serves again.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn undrain(&self, node: &str, address: SocketAddr) -> Result<(), ControlError> {
        let request = control::UndrainRequest::default();
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.undrain(request).await
        })
        .await
        .map(drop)
    }

    /// Asks the node to remove a permanently lost voter from the control group.
    ///
    /// # Errors
    /// The node did not respond in time, or refused.
    pub async fn remove_voter(
        &self,
        node: &str,
        address: SocketAddr,
        voter: &str,
    ) -> Result<(), ControlError> {
        let request = control::RemoveVoterRequest {
            node: voter.to_owned(),
        };
        let reply = self
            .call(node, address, CALL_MAX, |mut client| async move {
                client.remove_voter(request).await
            })
            .await?;
        if reply.removed {
            return Ok(());
        }
        let reason = reply.cause.map_or_else(
            || "not removed yet".to_owned(),
            |cause| format!("{} {}", cause.code, cause.detail),
        );
        Err(ControlError {
            node: node.to_owned(),
            reason,
        })
    }

    /// Asks the node to recover the control group. Returns the cause if it refused or failed.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn recover(
        &self,
        node: &str,
        address: SocketAddr,
        force: bool,
        limit: Duration,
    ) -> Result<Option<control::Cause>, ControlError> {
        let request = control::RecoverControlGroupRequest { force };
        let call = self.call(node, address, limit, |mut client| async move {
            client.recover_control_group(request).await
        });
        Ok(call.await?.cause)
    }

    /// Confirms the rewinds up to the latest one, which has this epoch.
    ///
    /// # Errors
    /// The node did not respond in time, or refused.
    pub async fn acknowledge_rewind(
        &self,
        node: &str,
        address: SocketAddr,
        epoch: u64,
    ) -> Result<(), ControlError> {
        let request = control::AcknowledgeRewindRequest { epoch };
        let call = self.call(node, address, CALL_MAX, |mut client| async move {
            client.acknowledge_rewind(request).await
        });
        call.await?.cause.map_or(Ok(()), |cause| {
            Err(ControlError {
                node: node.to_owned(),
                reason: format!("{} {}", cause.code, cause.detail),
            })
        })
    }

    /// Requests one run of session rebalancing. Returns the cause if it did not start.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn rebalance(
        &self,
        node: &str,
        address: SocketAddr,
        limit: Duration,
    ) -> Result<Option<control::Cause>, ControlError> {
        let call = self.call(node, address, limit, |mut client| async move {
            client.rebalance(control::RebalanceRequest { start: true }).await
        });
        Ok(call.await?.cause)
    }

    /// Announces a switchover. Returns the cause if the node refused.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn announce_switchover(
        &self,
        node: &str,
        address: SocketAddr,
        request: control::AnnounceSwitchoverRequest,
        limit: Duration,
    ) -> Result<Option<control::Cause>, ControlError> {
        let call = self.call(node, address, limit, |mut client| async move {
            client.announce_switchover(request).await
        });
        Ok(call.await?.cause)
    }

    /// Starts a repartition, or returns its status if it has already started.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn start_repartition(
        &self,
        node: &str,
        address: SocketAddr,
        request: control::StartRepartitionRequest,
    ) -> Result<control::RepartitionReply, ControlError> {
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.start_repartition(request).await
        })
        .await
    }

    /// Validates a repartition and estimates its size, without changing anything.
    ///
    /// # Errors
    /// The node did not respond in time, or is too old for this call.
    pub async fn estimate_repartition(
        &self,
        node: &str,
        address: SocketAddr,
        request: control::StartRepartitionRequest,
    ) -> Result<control::RepartitionReply, ControlError> {
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.estimate_repartition(request).await
        })
        .await
    }

    /// Replaces the settings of a running repartition.
    ///
    /// # Errors
    /// The node did not respond in time, or is too old for this call.
    pub async fn update_repartition(
        &self,
        node: &str,
        address: SocketAddr,
        request: control::UpdateRepartitionRequest,
    ) -> Result<control::RepartitionReply, ControlError> {
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.update_repartition(request).await
        })
        .await
    }

    /// Queries the status of a repartition.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn repartition_status(
        &self,
        node: &str,
        address: SocketAddr,
        operation_id: &str,
    ) -> Result<control::RepartitionReply, ControlError> {
        let request = control::RepartitionStatusRequest {
            operation_id: operation_id.to_owned(),
        };
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.repartition_status(request).await
        })
        .await
    }

    /// Cancels a repartition.
    ///
    /// # Errors
    /// The node did not respond in time.
    pub async fn cancel_repartition(
        &self,
        node: &str,
        address: SocketAddr,
        operation_id: &str,
    ) -> Result<control::RepartitionReply, ControlError> {
        let request = control::CancelRepartitionRequest {
            operation_id: operation_id.to_owned(),
        };
        self.call(node, address, CALL_MAX, |mut client| async move {
            client.cancel_repartition(request).await
        })
        .await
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
                let reason = std::error::Error::source(&status)
                    .map_or_else(|| status.message().to_owned(), tim_catalogue::chain);
                failed(reason)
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
