//! The stream of lanes to one peer: submissions there, answers back.

use super::stream::Stream;
use super::way::Way;
use super::{ToPeer, convert};
use crate::engine::Input;
use futures::StreamExt;
use tim_peer::lanes;
use tim_proto::peer::v1::{AppendReply, AppendRequest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Requests between the courier and the connection.
const STREAM_QUEUE: usize = 1_024;

/// Carries until the peer is forgotten. A stream is opened when there is something to send; what is sent while there is
/// none is reported as lost, once, and the lanes open anew.
pub(super) async fn carry(way: Way, mut queue: mpsc::Receiver<ToPeer>) {
    let mut stream: Option<Stream<AppendRequest>> = None;
    while let Some(message) = queue.recv().await {
        let Some(request) = convert::to_request(&message) else {
            continue;
        };
        if stream.as_ref().is_none_or(Stream::is_over) {
            stream = open(&way).await;
        }
        let sent = match &mut stream {
            Some(stream) => stream.send(request).await,
            None => false,
        };
        if !sent {
            stream = None;
            drain(&mut queue);
            broken(&way);
        }
    }
}

fn broken(way: &Way) {
    way.engine.post(Input::StreamBroken(way.to.clone()));
}

/// What waits was meant for the stream that broke.
fn drain(queue: &mut mpsc::Receiver<ToPeer>) {
    while queue.try_recv().is_ok() {}
}

async fn open(way: &Way) -> Option<Stream<AppendRequest>> {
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

/// Posts answers until the stream ends, which the lanes are told.
async fn answers(way: Way, mut replies: tonic::Streaming<AppendReply>) {
    while let Some(Ok(reply)) = replies.next().await {
        if let Some(message) = lanes::append_reply(reply) {
            way.engine.post(Input::Received(way.to.clone(), message));
        }
    }
    broken(&way);
}
