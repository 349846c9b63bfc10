//! Raft RPCs between members, over the node's links.

use super::codec::{VERSION, decode, encode};
use super::contact::Contact;
use super::in_flight::InFlight;
use super::types::{GroupNode, Snapshot, TypeConfig, Vote};
use crate::links::{CALL_TIMEOUT, Links};
use futures::future::BoxFuture;
use openraft::OptionalSend;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::NodeName;
use tim_proto::peer::v1::RaftMessage;
use tim_proto::peer::v1::raft_client::RaftClient;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

/// A snapshot in transit. It is small, so it is sent in one piece.
#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotMessage {
    pub(super) vote: Vote,
    pub(super) meta: super::types::SnapshotMeta,
    pub(super) data: String,
}

/// Creates the clients through which this member calls the others.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) links: Links,
    pub(super) contact: Arc<Contact>,
    /// How long a follower refuses to vote after it has heard its leader.
    pub(super) lease: Duration,
}

/// The client for one other member.
pub(super) struct Member {
    links: Links,
    contact: Arc<Contact>,
    target: u64,
    node: String,
    appends: InFlight<RaftMessage, Result<RaftMessage, Failure>>,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Member;

    async fn new_client(&mut self, target: u64, node: &GroupNode) -> Member {
        Member {
            links: self.links.clone(),
            contact: self.contact.clone(),
            target,
            node: node.name.clone(),
            // openraft dates an acknowledgement by its latest attempt. That must be within the lease which
            // the first attempt has renewed, so that the follower cannot have elected another leader by then.
            appends: InFlight::new(self.lease * 3 / 4),
        }
    }
}

/// A Raft RPC.
#[derive(Clone, Copy)]
enum Procedure {
    AppendEntries,
    Vote,
    PreVote,
    InstallSnapshot,
    TransferLeader,
}

impl Procedure {
    async fn send(
        self,
        mut raft: RaftClient<Channel>,
        message: RaftMessage,
    ) -> Result<Response<RaftMessage>, Status> {
        match self {
            Self::AppendEntries => raft.append_entries(message).await,
            Self::Vote => raft.vote(message).await,
            Self::PreVote => raft.pre_vote(message).await,
            Self::InstallSnapshot => raft.install_snapshot(message).await,
            Self::TransferLeader => raft.transfer_leader(message).await,
        }
    }
}

/// Why an RPC failed.
enum Failure {
    /// There is no link; nothing was sent.
    NoLink(String),
    /// The request was sent, but no usable response came.
    Call(String),
}

impl From<Failure> for RPCError<TypeConfig> {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::NoLink(reason) => Self::Unreachable(Unreachable::from_string(reason)),
            Failure::Call(reason) => Self::Network(NetworkError::from_string(reason)),
        }
    }
}

impl Member {
    fn message(&self, request: &impl Serialize) -> Result<RaftMessage, Failure> {
        let body = encode(request).map_err(|error| Failure::Call(error.to_string()))?;
        Ok(RaftMessage {
            version: VERSION,
            body: body.into(),
            target: self.target,
            without_quorum: self.contact.is_without_quorum(),
        })
    }

    /// Returns a future that sends the message when it is polled.
    fn send(
        &self,
        procedure: Procedure,
        message: RaftMessage,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<RaftMessage, Failure>> {
        let links = self.links.clone();
        let node = self.node.clone();
        let exchange = async move {
            let node = NodeName::new(node).map_err(|error| Failure::NoLink(error.to_string()))?;
            let link = links
                .link(&node)
                .await
                .map_err(|error| Failure::NoLink(error.to_string()))?;
            procedure
                .send(link.raft(), message)
                .await
                .map_err(|status| match status.code() {
                    // The node is reachable but has another Raft ID, so an immediate retry would not help.
                    Code::NotFound => Failure::NoLink(status.message().to_owned()),
                    _ => Failure::Call(status.to_string()),
                })
        };
        Box::pin(async move {
            match tokio::time::timeout(timeout, exchange).await {
                Ok(reply) => reply.map(Response::into_inner),
                Err(_) => Err(Failure::Call("timed out".to_owned())),
            }
        })
    }

    async fn call<A: DeserializeOwned>(
        &self,
        procedure: Procedure,
        request: &impl Serialize,
        option: &RPCOption,
    ) -> Result<A, Failure> {
        let message = self.message(request)?;
        response(&self.send(procedure, message, option.hard_ttl()).await?)
    }
}

fn response<A: DeserializeOwned>(reply: &RaftMessage) -> Result<A, Failure> {
    decode(&reply.body).map_err(|error| Failure::Call(error.to_string()))
}

impl RaftNetworkV2<TypeConfig> for Member {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let message = self.message(&request)?;
        // openraft's own timeout is one heartbeat interval, after which it would resend the entries at once.
        let send = self.send(Procedure::AppendEntries, message.clone(), CALL_TIMEOUT);
        let joined = self.appends.call(message, send).await;
        let reply = joined.unwrap_or_else(|error| Err(Failure::Call(error.to_string())))?;
        Ok(response(&reply)?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.call(Procedure::Vote, &request, &option).await?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.call(Procedure::PreVote, &request, &option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let data = String::from_utf8(snapshot.snapshot).map_err(io::Error::other);
        let data = data.map_err(|error| StreamingError::Network(NetworkError::from_string(error)))?;
        let message = SnapshotMessage {
            vote,
            meta: snapshot.meta,
            data,
        };
        let call = self.call(Procedure::InstallSnapshot, &message, &option);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            reply = call => reply.map_err(|failure| match failure {
                Failure::NoLink(reason) => StreamingError::Unreachable(Unreachable::from_string(reason)),
                Failure::Call(reason) => StreamingError::Network(NetworkError::from_string(reason)),
            }),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.call(Procedure::TransferLeader, &request, &option).await?)
    }
}
