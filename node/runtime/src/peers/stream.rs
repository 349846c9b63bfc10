//! A bidirectional gRPC stream to a peer.

use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Both directions of a stream. The peer may end its answers and go on reading, which it does when this node was out of its
/// view for a moment; what is sent then would never be answered, so either end is the end of both.
pub(super) struct Stream<T> {
    pub(super) requests: mpsc::Sender<T>,
    pub(super) answers: JoinHandle<()>,
}

impl<T> Stream<T> {
    pub(super) fn is_over(&self) -> bool {
        self.answers.is_finished() || self.requests.is_closed()
    }

    /// Whether it went out.
    pub(super) async fn send(&mut self, request: T) -> bool {
        if self.is_over() {
            return false;
        }
        tokio::select! {
            biased;
            _ = &mut self.answers => false,
            sent = self.requests.send(request) => sent.is_ok(),
        }
    }
}

impl<T> Drop for Stream<T> {
    fn drop(&mut self) {
        self.answers.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_stream_whose_answers_have_ended_takes_nothing_though_the_peer_still_reads() {
        let (requests, _reading) = mpsc::channel(8);
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        let mut stream = Stream {
            requests,
            answers: tokio::spawn(async move { drop(ended.await) }),
        };
        assert!(stream.send(()).await);
        drop(end);
        while !stream.is_over() {
            tokio::task::yield_now().await;
        }
        assert!(!stream.send(()).await);
    }

    #[tokio::test]
    async fn a_full_stream_ends_with_its_answers() {
        let (requests, _stuck) = mpsc::channel(1);
        let mut stream = Stream {
            requests,
            answers: tokio::spawn(tokio::task::yield_now()),
        };
        let mut sent = 0;
        while stream.send(()).await {
            sent += 1;
        }
        assert!(sent <= 1, "the queue holds one");
    }
}
