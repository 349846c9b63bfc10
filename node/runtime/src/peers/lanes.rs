//! The stream that carries lanes to one peer: submissions out, responses back.

use super::batches::Batches;
use super::context::PeerContext;
use super::stream::Stream;
use super::{ToPeer, convert};
use crate::engine::Input;
use futures::StreamExt;
use tim_proto::peer::v1::{AppendReply, AppendRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Requests buffered between the send queue and the connection.
const STREAM_QUEUE: usize = 1_024;

/// Sends submissions until the peer is removed. The stream is opened on demand. If it cannot be opened or
/// breaks, the queued submissions are reported as lost once, and the lanes reopen.
pub(super) async fn carry(way: PeerContext, mut queue: Batches<ToPeer>) {
    let mut stream: Option<Stream<AppendRequest>> = None;
    while let Some(batch) = queue.next().await {
        // Encoded first, so that the connection finds them all at once.
        for request in Vec::from_iter(batch.iter().filter_map(convert::to_request)) {
            if stream.as_ref().is_none_or(Stream::is_over) {
                stream = open(&way).await;
            }
            let sent = match &mut stream {
                Some(stream) => stream.send(request).await,
                None => false,
            };
            if !sent {
                stream = None;
                queue.clear();
                broken(&way);
                break;
            }
        }
    }
}

fn broken(way: &PeerContext) {
    way.engine.post(Input::StreamBroken(way.to.clone()));
}

async fn open(way: &PeerContext) -> Option<Stream<AppendRequest>> {
    let link = way.links.link(&way.to).await.ok()?;
    let (requests, receiver) = mpsc::channel(STREAM_QUEUE);
    let replies = link
        .home()
        .append(ReceiverStream::new(receiver))
        .await
        .ok()?
        .into_inner();
    let answers = tokio::spawn(answers(way.clone(), replies));
    Some(Stream { requests, answers })
}

/// Posts responses to the engine until the stream ends, and then notifies the lanes.
async fn answers(way: PeerContext, mut replies: tonic::Streaming<AppendReply>) {
    while let Some(Ok(reply)) = replies.next().await {
        if let Some(message) = convert::append_reply(reply) {
            way.engine.post(Input::Received(way.to.clone(), message));
        }
    }
    broken(&way);
}
