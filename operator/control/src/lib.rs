//! The requests that the operator, `tim up` and the CLI send to a node's control API, and their responses.
//!
//! Each driver supplies its own connections and timeouts, and polls the nodes' status itself. Every request
//! is idempotent, so it may be retried if its response was lost.

#![allow(missing_docs, reason = "internal crate")]

use jiff::Timestamp;
use tim_plan::control_api;
use tim_plan::repartition::{Action, OperationLookup, Start};
use tim_proto::control::v1::node_control_client::NodeControlClient;
use tim_proto::control::v1::{self as control, Cause, Repartition, RepartitionReply};
use tonic::Status;
use tonic::transport::Channel;

/// A request to one node.
#[derive(Debug, Clone)]
pub enum Call {
    /// Starts or continues a drain. Its ID is the UID of the node's pod or process.
    Drain {
        uid: String,
        deadline: Option<Timestamp>,
        leave_control_group: bool,
    },
    /// Cancels any drain, so that the node serves again.
    Undrain,
    /// Removes a permanently lost voter from the control group.
    RemoveVoter {
        voter: String,
    },
    /// Recovers the control group. `force` treats unreachable voters as lost.
    Recover {
        force: bool,
    },
    /// Confirms the rewinds up to the latest one, which has this epoch.
    AcknowledgeRewind {
        epoch: u64,
    },
    /// Starts one run of session rebalancing.
    Rebalance,
    AnnounceSwitchover {
        database: String,
        seconds: u32,
    },
    /// Transfers the attachment store to the cluster, and turns its outbound delivery on.
    TakeOver,
    /// Starts a repartition, or returns its status if it has already started.
    StartRepartition(Start),
    /// Validates a repartition and estimates its size, without changing anything.
    EstimateRepartition(Start),
    /// Replaces the settings of a running repartition.
    UpdateRepartition(control::UpdateRepartitionRequest),
    CancelRepartition {
        operation_id: String,
    },
    RepartitionStatus {
        operation_id: String,
    },
}

/// A node's response to a [`Call`].
#[derive(Debug, Clone, Default)]
pub struct Response {
    /// Why the node refused the request.
    pub refusal: Option<Cause>,
    /// The repartition that the request concerns, if the node knows it.
    pub repartition: Option<Repartition>,
}

impl Call {
    /// Returns the request for an action, or `None` if the action changes only the TimRepartition.
    pub fn of_repartition(action: &Action) -> Option<Self> {
        match action {
            Action::AddFinalizer | Action::RemoveFinalizer => None,
            Action::Start(start) => Some(Self::StartRepartition(start.clone())),
            Action::Update {
                operation_id,
                settings,
            } => Some(Self::UpdateRepartition(control_api::update_request(
                operation_id,
                settings,
            ))),
            Action::Cancel { operation_id } => Some(Self::CancelRepartition {
                operation_id: operation_id.clone(),
            }),
        }
    }

    /// Returns the words that stand between "cannot" and the node's name in an error.
    pub fn operation(&self) -> &'static str {
        match self {
            Self::Drain { .. } => "drain",
            Self::Undrain => "undrain",
            Self::RemoveVoter { .. } => "remove a voter through",
            Self::Recover { .. } => "recover the control group at",
            Self::AcknowledgeRewind { .. } => "acknowledge a rewind through",
            Self::Rebalance => "start rebalancing at",
            Self::AnnounceSwitchover { .. } => "announce a switchover at",
            Self::TakeOver => "take over through",
            Self::StartRepartition(_) => "start a repartition at",
            Self::EstimateRepartition(_) => "estimate a repartition at",
            Self::UpdateRepartition(_) => "update a repartition at",
            Self::CancelRepartition { .. } => "cancel a repartition at",
            Self::RepartitionStatus { .. } => "query a repartition at",
        }
    }

    /// Sends the request.
    ///
    /// # Errors
    /// The connection failed, or the node is too old for the request. Whether it took effect is unknown.
    #[tim_macros::boxed]
    pub async fn send(
        self,
        mut node: NodeControlClient<Channel>,
    ) -> Result<tonic::Response<Response>, Status> {
        Ok(match self {
            Self::Drain {
                uid,
                deadline,
                leave_control_group,
            } => {
                let request = control::DrainRequest {
                    drain_id: uid,
                    deadline_ms: deadline.map_or(0, Timestamp::as_millisecond),
                    leave_control_group,
                };
                node.drain(request).await?.map(|_| Response::default())
            }
            Self::Undrain => {
                let request = control::UndrainRequest::default();
                node.undrain(request).await?.map(|_| Response::default())
            }
            Self::RemoveVoter { voter } => {
                let reply = node
                    .remove_voter(control::RemoveVoterRequest { node: voter })
                    .await?;
                reply.map(|reply| Response::with_refusal(reply.cause.filter(|_| !reply.removed)))
            }
            Self::Recover { force } => {
                let reply = node
                    .recover_control_group(control::RecoverControlGroupRequest { force })
                    .await?;
                reply.map(|reply| Response::with_refusal(reply.cause))
            }
            Self::AcknowledgeRewind { epoch } => {
                let reply = node
                    .acknowledge_rewind(control::AcknowledgeRewindRequest { epoch })
                    .await?;
                reply.map(|reply| Response::with_refusal(reply.cause))
            }
            Self::Rebalance => {
                let reply = node.rebalance(control::RebalanceRequest { start: true }).await?;
                reply.map(|reply| Response::with_refusal(reply.cause))
            }
            Self::AnnounceSwitchover { database, seconds } => {
                let request = control::AnnounceSwitchoverRequest { database, seconds };
                let reply = node.announce_switchover(request).await?;
                reply.map(|reply| Response::with_refusal(reply.cause))
            }
            Self::TakeOver => {
                let reply = node.take_over(control::TakeOverRequest {}).await?;
                reply.map(|reply| Response::with_refusal(reply.cause))
            }
            Self::StartRepartition(start) => {
                let request = control_api::start_request(&start);
                node.start_repartition(request).await?.map(Response::from)
            }
            Self::EstimateRepartition(start) => {
                let request = control_api::start_request(&start);
                node.estimate_repartition(request).await?.map(Response::from)
            }
            Self::UpdateRepartition(request) => node.update_repartition(request).await?.map(Response::from),
            Self::CancelRepartition { operation_id } => {
                let request = control::CancelRepartitionRequest { operation_id };
                node.cancel_repartition(request).await?.map(Response::from)
            }
            Self::RepartitionStatus { operation_id } => {
                let request = control::RepartitionStatusRequest { operation_id };
                node.repartition_status(request).await?.map(Response::from)
            }
        })
    }
}

impl Response {
    fn with_refusal(refusal: Option<Cause>) -> Self {
        Self {
            refusal,
            repartition: None,
        }
    }

    /// Returns the refusal as one line that starts with its error code.
    pub fn refusal_text(&self) -> Option<String> {
        let cause = self.refusal.as_ref()?;
        Some(format!("{} {}", cause.code, cause.detail))
    }

    /// Interprets the response to [`Call::RepartitionStatus`].
    pub fn lookup(self) -> OperationLookup {
        match self.repartition {
            Some(operation) => OperationLookup::Report(Box::new(control_api::operation_report(operation))),
            None => OperationLookup::Nothing,
        }
    }
}

impl From<RepartitionReply> for Response {
    fn from(reply: RepartitionReply) -> Self {
        Self {
            refusal: reply.cause,
            repartition: reply.repartition,
        }
    }
}

/// Returns why a request got no response. The status of a transport error hides its cause in its source.
pub fn failure_reason(status: &Status) -> String {
    match std::error::Error::source(status) {
        Some(source) => tim_catalogue::chain(source),
        None => status.message().to_owned(),
    }
}
