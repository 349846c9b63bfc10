//! Sessions in other data centres.
//!
//! [`gossip`] runs [`tim_core::border::coordinates`] and, on the gateway, registers foreign sessions in the
//! presence shards. Their entries name the session's own node, so a sending node forwards transient frames
//! straight to that data centre, and the gateway is not on their path.

mod gossip;
mod server;
mod stream;

use crate::{Border, MESSAGE_BYTES_MAX};
use tim_core::id::DataCenterNumber;
use tim_proto::border::v1::sessions_client::SessionsClient;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

pub(crate) use server::{peer_service, service};

/// Runs from the start of the node, because sessions may open before the data centre replicates.
#[crate::boxed]
pub(crate) async fn run(border: Border) {
    let forward = border
        .data_centers
        .for_each_peer(|peer| forward(&border, peer.number));
    tokio::join!(gossip::run(&border), forward);
}

async fn forward(border: &Border, peer: DataCenterNumber) {
    let bytes_max = border.runtime.config.limits.stream_bytes_per_node_max as usize;
    let frames = border.runtime.foreign_sessions.frames_for(peer, bytes_max);
    let call =
        |frames: ReceiverStream<_>| async move { client(border, peer).await?.forward(frames).await.ok() };
    let dropped = |count| border.runtime.metrics.frames_dropped.add(count, &[]);
    stream::send(frames, call, dropped).await;
}

/// Returns `None` if the peer does not become connected soon.
async fn client(border: &Border, peer: DataCenterNumber) -> Option<SessionsClient<Channel>> {
    let channel = tokio::time::timeout(stream::CONNECT_TIMEOUT, border.data_centers.connected(peer));
    Some(SessionsClient::new(channel.await.ok()?).max_encoding_message_size(MESSAGE_BYTES_MAX))
}
