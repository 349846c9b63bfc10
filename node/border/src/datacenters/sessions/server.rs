//! The gRPC services for sessions: on the border listener for other data centres, and on the peer port for
//! local nodes.

use crate::{Border, MESSAGE_BYTES_MAX};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::sync::Arc;
use tim_core::border::coordinates::Peer;
use tim_core::id::{NodeName, SessionId};
use tim_node_runtime::peers::{self, malformed};
use tim_peer::relays::relayed;
use tim_proto::border::v1::ForwardedFrame;
use tim_proto::border::v1::sessions_server::{Sessions, SessionsServer};
use tim_proto::peer::v1::coordinates_server::{Coordinates, CoordinatesServer};
use tim_proto::peer::v1::{SessionGossip, SessionStreamClosed};
use tonic::{Request, Response, Status, Streaming};

type Closed = BoxStream<'static, Result<SessionStreamClosed, Status>>;

#[derive(Debug)]
pub(crate) struct Server(Border);

pub(crate) fn service(border: &Border) -> SessionsServer<Server> {
    SessionsServer::new(Server(border.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn peer_service(border: &Border) -> CoordinatesServer<Server> {
    CoordinatesServer::new(Server(border.clone()))
}

/// Sends the response headers at once, so that the timeout of calls does not apply, and ends the response
/// with `work`.
fn respond(work: impl Future<Output = Result<(), Status>> + Send + 'static) -> Response<Closed> {
    let failure = futures::stream::once(work).filter_map(|result| std::future::ready(result.err().map(Err)));
    Response::new(failure.boxed())
}

impl Server {
    fn receive_gossip(&self, caller: Peer, mut messages: Streaming<SessionGossip>) -> Response<Closed> {
        let inbox = self.0.session_inbox.sender.clone();
        respond(async move {
            while let Some(gossip) = messages.message().await? {
                // The inbox stays open as long as the process runs.
                drop(inbox.send((caller.clone(), gossip)).await);
            }
            Ok(())
        })
    }
}

/// Delivers to sessions of this data centre only, so a frame cannot loop. One without recipients is for all
/// its nodes.
fn deliver(border: &Border, frame: ForwardedFrame) -> Option<()> {
    let runtime = &border.runtime;
    let content = Arc::new(relayed(frame.content?)?);
    if frame.recipients.is_empty() {
        runtime.broadcast_locally(&content);
    }
    for recipients in frame.recipients {
        let node = NodeName::new(recipients.node).ok()?;
        if runtime.members.borrow().get(&node).is_some() {
            runtime.relay_to_node(&node, recipients.sessions.into_iter().map(SessionId), &content);
        }
    }
    Some(())
}

#[tim_macros::boxed_impl]
impl Sessions for Server {
    type GossipStream = Closed;
    type ForwardStream = Closed;

    async fn gossip(&self, request: Request<Streaming<SessionGossip>>) -> Result<Response<Closed>, Status> {
        let caller = Peer::DataCenter(crate::caller(&request)?);
        Ok(self.receive_gossip(caller, request.into_inner()))
    }

    async fn forward(&self, request: Request<Streaming<ForwardedFrame>>) -> Result<Response<Closed>, Status> {
        let caller = crate::caller(&request)?;
        let border = self.0.clone();
        let mut frames = request.into_inner();
        Ok(respond(async move {
            while let Some(frame) = frames.message().await? {
                // The caller may have been retired since it opened the stream.
                if border.data_centers.topology().peer(caller).is_none() {
                    break;
                }
                deliver(&border, frame).ok_or_else(malformed)?;
            }
            Ok(())
        }))
    }
}

#[tim_macros::boxed_impl]
impl Coordinates for Server {
    type GossipStream = Closed;

    async fn gossip(&self, request: Request<Streaming<SessionGossip>>) -> Result<Response<Closed>, Status> {
        let caller = Peer::Node(peers::caller(&request)?);
        Ok(self.receive_gossip(caller, request.into_inner()))
    }
}
