//! A bidirectional gRPC stream to a peer.

use tokio::sync::mpsc;
use tokio::task::JoinHandle;

/// Both directions of a stream. A peer that briefly drops this node from its view may end its responses but
/// keep reading. Requests would then never get a response, so the end of either direction ends both.
pub(super) struct Stream<T> {
    pub(super) requests: mpsc::Sender<T>,
    pub(super) answers: JoinHandle<()>,
}

impl<T> Stream<T> {
    pub(super) fn is_over(&self) -> bool {
        self.answers.is_finished() || self.requests.is_closed()
    }

    /// Returns whether the request was sent.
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
    async fn send_fails_after_responses_end_even_if_the_peer_reads() {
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
    async fn blocked_send_fails_when_responses_end() {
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
