//! Opens one connection to a peer.

use super::LinkError;
use super::handshake::{Handshaker, Refusal, VerifiedPeer};
use super::{CONNECT_TIMEOUT, MESSAGE_BYTES_MAX};
use crate::tls::{PeerIdentity, Trust};
use std::net::SocketAddr;
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::Support;
use tim_core::id::NodeName;
use tim_proto::peer::v1::ceilings_client::CeilingsClient;
use tim_proto::peer::v1::coordinates_client::CoordinatesClient;
use tim_proto::peer::v1::delivery_client::DeliveryClient;
use tim_proto::peer::v1::directory_client::DirectoryClient;
use tim_proto::peer::v1::exchange_client::ExchangeClient;
use tim_proto::peer::v1::home_client::HomeClient;
use tim_proto::peer::v1::link_client::LinkClient;
use tim_proto::peer::v1::mailboxes_client::MailboxesClient;
use tim_proto::peer::v1::overview_client::OverviewClient;
use tim_proto::peer::v1::passwords_client::PasswordsClient;
use tim_proto::peer::v1::presence_client::PresenceClient;
use tim_proto::peer::v1::raft_client::RaftClient;
use tim_proto::peer::v1::streams_client::StreamsClient;
use tim_proto::peer::v1::withdrawals_client::WithdrawalsClient;
use tim_proto::peer::v1::{FeaturesReply, FeaturesRequest};
use tim_trust::links::{channel, dial, explain, unreachable};
use tokio_util::sync::CancellationToken;
use tonic::Code;
use tonic::transport::Channel;

/// A mutually authenticated connection to a peer. Clones share it.
#[derive(Debug, Clone)]
pub struct Link {
    channel: Channel,
    peer: VerifiedPeer,
    address: SocketAddr,
    closed: CancellationToken,
}

impl Link {
    /// Returns the authenticated peer.
    pub fn peer(&self) -> &VerifiedPeer {
        &self.peer
    }

    /// Returns the address at which the peer was reached.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Waits until the connection has ended.
    #[cfg(test)]
    pub(super) async fn closed(&self) {
        self.closed.cancelled().await;
    }

    /// Queries the peer's feature levels and data centre; `None` if the call fails.
    pub async fn features(&self) -> Option<FeaturesReply> {
        let mut client = LinkClient::new(self.channel.clone());
        let reply = client.features(FeaturesRequest {}).await.ok()?;
        Some(reply.into_inner())
    }

    /// Queries which feature levels the peer agrees to; `None` if the call fails.
    pub async fn feature_support(&self) -> Option<Support> {
        let reply = self.features().await?;
        Some(Support::reported(
            FeatureLevel::clamped(reply.supported),
            reply.hold,
        ))
    }

    /// Returns the client for conversation homes.
    pub fn home(&self) -> HomeClient<Channel> {
        HomeClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the client for presence shards.
    pub fn presence(&self) -> PresenceClient<Channel> {
        PresenceClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the client for the cache of verified passwords.
    pub fn passwords(&self) -> PasswordsClient<Channel> {
        PasswordsClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the client for deliveries to sessions.
    pub fn delivery(&self) -> DeliveryClient<Channel> {
        DeliveryClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the client for the stream of deliveries and lookups.
    pub fn exchange(&self) -> ExchangeClient<Channel> {
        ExchangeClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the client for live streams.
    pub fn streams(&self) -> StreamsClient<Channel> {
        StreamsClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns the client for gossiping session lists with the data centre's gateway.
    pub fn coordinates(&self) -> CoordinatesClient<Channel> {
        CoordinatesClient::new(self.channel.clone())
    }

    /// Returns the client for the node that runs the federation's directory.
    pub fn directory(&self) -> DirectoryClient<Channel> {
        DirectoryClient::new(self.channel.clone())
    }

    /// Returns the client for announcing changed mailboxes.
    pub fn mailboxes(&self) -> MailboxesClient<Channel> {
        MailboxesClient::new(self.channel.clone())
    }

    /// Returns the client for the sums of the storage ceilings.
    pub fn ceilings(&self) -> CeilingsClient<Channel> {
        CeilingsClient::new(self.channel.clone())
    }

    /// Returns a client that copies the withdrawal log.
    pub fn withdrawals(&self) -> WithdrawalsClient<Channel> {
        WithdrawalsClient::new(self.channel.clone())
    }

    /// Returns the client for the cluster overview.
    pub fn overview(&self) -> OverviewClient<Channel> {
        OverviewClient::new(self.channel.clone())
    }

    /// Returns the client for the control group.
    pub(crate) fn raft(&self) -> RaftClient<Channel> {
        RaftClient::new(self.channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }
}

/// Connects and completes the TLS and cluster handshakes within [`CONNECT_TIMEOUT`].
pub(super) async fn connect(
    trust: &Trust,
    handshaker: &Handshaker,
    node: &NodeName,
    address: SocketAddr,
) -> Result<Link, LinkError> {
    let attempt = async {
        let identity = PeerIdentity::Node {
            cluster_id: handshaker.cluster_id().to_owned(),
            name: node.clone(),
        };
        let (stream, exporter, closed) = dial(trust, identity, address)
            .await
            .map_err(|error| explain(node, error))?;
        let channel = channel(stream)
            .await
            .map_err(|reason| unreachable(node, reason))?;
        let (request, offer) = handshaker.offer(&exporter);
        let reply = LinkClient::new(channel.clone()).handshake(request).await;
        let reply = reply.map_err(|status| match status.code() {
            Code::PermissionDenied => LinkError::Secret { node: node.clone() },
            Code::FailedPrecondition => LinkError::Version { node: node.clone() },
            // A peer that rejects our certificate only closes the connection, without a reason.
            _ if trust.status().expired => LinkError::Expired { node: node.clone() },
            _ => unreachable(node, status.to_string()),
        })?;
        let peer = handshaker
            .accept_reply(&offer, reply.get_ref(), node, &exporter)
            .map_err(|refusal| match refusal {
                Refusal::Secret => LinkError::Secret { node: node.clone() },
                Refusal::Version => LinkError::Version { node: node.clone() },
            })?;
        Ok(Link {
            channel,
            peer,
            address,
            closed,
        })
    };
    match tokio::time::timeout(CONNECT_TIMEOUT, attempt).await {
        Ok(result) => result,
        Err(_) => Err(unreachable(node, "timed out".to_owned())),
    }
}
