//! Sends a queue over a gRPC stream: in order, without waiting for responses, and at most once.

use futures::{FutureExt as _, Stream, StreamExt as _};
use std::time::Duration;
use tim_proto::peer::v1::SessionStreamClosed;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Streaming};

/// How long queued items wait for a connection.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The wait after a stream has failed.
const BACKOFF: Duration = Duration::from_millis(100);

/// Sends until the queue closes. `call` opens a stream whenever there is an item and no stream. When a stream
/// fails, the queued items are stale: they are discarded, and their number is passed to `dropped`.
pub(super) async fn send<T, F>(
    mut queue: impl Stream<Item = T> + Unpin,
    call: impl Fn(ReceiverStream<T>) -> F,
    dropped: impl Fn(u64),
) where
    F: Future<Output = Option<Response<Streaming<SessionStreamClosed>>>>,
{
    while let Some(first) = queue.next().await {
        let (sender, items) = mpsc::channel(1);
        let mut was_opened = false;
        let feed = async {
            let mut next = Some(first);
            while let Some(item) = next
                && sender.send(item).await.is_ok()
            {
                next = queue.next().await;
            }
        };
        let ended = async {
            let mut closed = call(ReceiverStream::new(items)).await?.into_inner();
            was_opened = true;
            closed.message().await.ok()
        };
        tokio::select! {
            () = feed => {}
            _ = ended => {}
        }
        drop(sender);
        let mut count = u64::from(!was_opened);
        while let Some(Some(_)) = tokio::task::unconstrained(queue.next()).now_or_never() {
            count += 1;
        }
        dropped(count);
        tokio::time::sleep(BACKOFF).await;
    }
}
