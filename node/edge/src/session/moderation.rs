//! A session's submissions that wait for the send hook. Their calls overlap, and they leave in the order of
//! their frames.

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesOrdered;
use std::task::{Context, Poll, ready};
use tim_core::id::MessageKey;
use tim_node_service::{Draft, Error};
use tim_telemetry::TraceContext;

/// The result of moderation.
pub(crate) struct Moderated {
    pub(crate) key: MessageKey,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) draft: Result<Draft, Error>,
}

/// Each element is also in the session's pending queue, which bounds them. An empty queue holds no memory.
#[derive(Default)]
pub(crate) struct ModerationQueue(Option<Box<FuturesOrdered<BoxFuture<'static, Moderated>>>>);

impl std::fmt::Debug for ModerationQueue {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ModerationQueue").finish_non_exhaustive()
    }
}

impl ModerationQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn length(&self) -> usize {
        self.0.as_ref().map_or(0, |queue| queue.len())
    }

    pub(crate) fn push(&mut self, work: BoxFuture<'static, Moderated>) {
        self.0.get_or_insert_default().push_back(work);
    }

    /// Drives all calls, and returns the oldest result, or `None` if the queue is empty.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Moderated>> {
        let Some(queue) = &mut self.0 else {
            return Poll::Ready(None);
        };
        let next = ready!(queue.poll_next_unpin(context));
        self.0.take_if(|queue| queue.is_empty());
        Poll::Ready(next)
    }
}
