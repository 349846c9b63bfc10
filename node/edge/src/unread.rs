//! Counts a client's unread output against the node's pool. When the pool is full, the transient frames of
//! all clients are dropped first. A connection is closed only if that is not enough.

use crate::outbox::Outbox;
use crate::pool::{Loss, Pool, Share};
use std::sync::Arc;
use std::task::{Context, Poll};

/// Output up to this size is not counted, because it costs no more than the connection.
const UNCOUNTED_BYTES: usize = 4 << 10;

/// A client's shares of the pool. It has none once it has read everything.
#[derive(Debug, Default)]
pub(super) struct Unread {
    /// Queued live streams and other transient frames.
    unstored: Option<Box<Share>>,
    /// All other output, including any frame that is being written, because half a frame cannot be dropped.
    rest: Option<Box<Share>>,
    /// Stored messages that the session keeps until the client confirms earlier ones, beyond the connection's
    /// own limit.
    pub(super) retained_bytes: usize,
}

/// Updates one share, or releases it if `bytes` is too small to count.
fn count(share: &mut Option<Box<Share>>, bytes: usize, pool: &Arc<Pool>, loss: Loss) {
    if bytes <= UNCOUNTED_BYTES {
        *share = None;
        return;
    }
    let share = share.get_or_insert_with(|| Box::new(pool.begin(loss)));
    share.set(bytes);
}

impl Unread {
    /// Counts an outbox's contents. Ready once a share is evicted, with what must be given up.
    pub(super) fn poll_count(&mut self, out: &Outbox, pool: &Arc<Pool>, context: &Context<'_>) -> Poll<Loss> {
        count(&mut self.unstored, out.unstored_bytes(), pool, Loss::Frames);
        // A message that is still being written is among both.
        let rest = out.held_bytes().max(self.retained_bytes);
        count(&mut self.rest, rest, pool, Loss::Connection);
        for (share, loss) in [(&self.unstored, Loss::Frames), (&self.rest, Loss::Connection)] {
            if let Some(share) = share
                && share.poll_yields(context).is_ready()
            {
                return Poll::Ready(loss);
            }
        }
        Poll::Pending
    }

    /// Ready once either share is evicted.
    pub(super) fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        let mut shares = [&self.unstored, &self.rest].into_iter().flatten();
        if shares.any(|share| share.poll_yields(context).is_ready()) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use std::task::Waker;

    const KIB: usize = 1 << 10;

    /// Returns an outbox with queued stream frames of these sizes.
    fn streamed(sizes: &[usize]) -> Outbox {
        let mut out = Outbox::new(100 * KIB, 100 * KIB);
        for size in sizes {
            out.push_stream(Bytes::from(vec![0; *size]));
        }
        out
    }

    #[test]
    fn queued_streams_are_dropped_before_connections_close() {
        let pool = Pool::new(100 * KIB);
        let context = Context::from_waker(Waker::noop());
        let mut old = Unread::default();
        let mut new = Unread::default();
        let mut lagging = Outbox::new(100 * KIB, 100 * KIB);
        lagging.push(Bytes::from(vec![0; 40 * KIB]));
        assert!(old.poll_count(&lagging, &pool, &context).is_pending());

        // One frame is being written, and one is queued.
        let mut viewer = streamed(&[50 * KIB, 30 * KIB]);
        assert_eq!(viewer.pop().map(|frame| frame.len()), Some(50 * KIB));
        assert_eq!(
            new.poll_count(&viewer, &pool, &context),
            Poll::Ready(Loss::Frames)
        );
        assert_eq!(viewer.drop_unstored(), 1);
        assert!(new.poll_count(&viewer, &pool, &context).is_pending());
        assert!(old.poll_count(&lagging, &pool, &context).is_pending());

        // Nothing is left to drop, so the client that has been behind longest is evicted.
        lagging.push(Bytes::from(vec![0; 20 * KIB]));
        assert_eq!(
            old.poll_count(&lagging, &pool, &context),
            Poll::Ready(Loss::Connection)
        );
        assert!(new.poll_yields(&context).is_pending() && old.poll_yields(&context).is_ready());
    }

    #[test]
    fn client_that_reads_without_confirming_is_evicted() {
        let pool = Pool::new(100 * KIB);
        let context = Context::from_waker(Waker::noop());
        let mut unread = Unread {
            retained_bytes: 101 * KIB,
            ..Unread::default()
        };
        let polled = unread.poll_count(&streamed(&[]), &pool, &context);
        assert_eq!(polled, Poll::Ready(Loss::Connection));
    }

    #[test]
    fn client_that_reads_holds_no_share() {
        let pool = Pool::new(100 * KIB);
        let context = Context::from_waker(Waker::noop());
        let mut unread = Unread::default();
        let mut out = streamed(&[20 * KIB]);
        assert!(unread.poll_count(&out, &pool, &context).is_pending());
        assert!(unread.unstored.is_some() && unread.rest.is_none());
        assert_eq!(out.pop().map(|frame| frame.len()), Some(20 * KIB));
        assert!(unread.poll_count(&out, &pool, &context).is_pending());
        assert!(
            unread.unstored.is_none() && unread.rest.is_some(),
            "it is on its way"
        );
        out.flushed();
        assert!(unread.poll_count(&out, &pool, &context).is_pending());
        assert!(unread.unstored.is_none() && unread.rest.is_none());
    }
}
