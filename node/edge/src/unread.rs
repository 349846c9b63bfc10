//! What a client has not read, among what the node holds for all of them. Where that is too much, frames that are
//! stored nowhere are dropped first, whosever they are; a connection ends only where that is not enough.

use crate::outbox::Outbox;
use crate::pool::{Loss, Pool, Share};
use std::sync::Arc;
use std::task::{Context, Poll};

/// What waits up to this size counts for nothing beside the connection itself.
const UNCOUNTED_BYTES: usize = 4 << 10;

/// The shares of one client. Who has read everything has none.
#[derive(Debug, Default)]
pub(super) struct Unread {
    /// Live streams, and what else waits and is stored nowhere.
    unstored: Option<Box<Share>>,
    /// Everything else, and what is being written whatever it is: half a frame cannot be taken back.
    rest: Option<Box<Share>>,
}

/// Counts bytes of one kind, if they are worth it.
fn count(share: &mut Option<Box<Share>>, bytes: usize, pool: &Arc<Pool>, loss: Loss) {
    if bytes <= UNCOUNTED_BYTES {
        *share = None;
        return;
    }
    let share = share.get_or_insert_with(|| Box::new(pool.begin(loss)));
    share.set(bytes);
}

impl Unread {
    /// Counts what an outbox holds; ready when others need the memory, with what has to go.
    pub(super) fn poll_count(&mut self, out: &Outbox, pool: &Arc<Pool>, context: &Context<'_>) -> Poll<Loss> {
        count(&mut self.unstored, out.unstored_bytes(), pool, Loss::Frames);
        count(&mut self.rest, out.held_bytes(), pool, Loss::Connection);
        for (share, loss) in [(&self.unstored, Loss::Frames), (&self.rest, Loss::Connection)] {
            if let Some(share) = share
                && share.poll_yields(context).is_ready()
            {
                return Poll::Ready(loss);
            }
        }
        Poll::Pending
    }

    /// Ready when others need any of what was counted last.
    pub(super) fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        let mut shares = [&self.unstored, &self.rest].into_iter().flatten();
        match shares.any(|share| share.poll_yields(context).is_ready()) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use std::task::Waker;

    const KIB: usize = 1 << 10;

    /// An outbox in which frames of live streams wait.
    fn streamed(sizes: &[usize]) -> Outbox {
        let mut out = Outbox::new(100 * KIB, 100 * KIB);
        for size in sizes {
            out.push_stream(Bytes::from(vec![0; *size]));
        }
        out
    }

    #[test]
    fn streams_that_wait_go_first_and_connections_where_that_is_not_enough() {
        let pool = Pool::new(100 * KIB);
        let context = Context::from_waker(Waker::noop());
        let (mut old, mut new) = (Unread::default(), Unread::default());
        let mut lagging = Outbox::new(100 * KIB, 100 * KIB);
        lagging.push(Bytes::from(vec![0; 40 * KIB]));
        assert!(old.poll_count(&lagging, &pool, &context).is_pending());

        // One is being written, one waits.
        let mut viewer = streamed(&[50 * KIB, 30 * KIB]);
        assert_eq!(viewer.pop().map(|frame| frame.len()), Some(50 * KIB));
        assert_eq!(
            new.poll_count(&viewer, &pool, &context),
            Poll::Ready(Loss::Frames)
        );
        assert_eq!(viewer.drop_unstored(), 1);
        assert!(new.poll_count(&viewer, &pool, &context).is_pending());
        assert!(old.poll_count(&lagging, &pool, &context).is_pending());

        // Nothing is left that could be dropped: who has been behind for longest goes.
        lagging.push(Bytes::from(vec![0; 20 * KIB]));
        assert_eq!(
            old.poll_count(&lagging, &pool, &context),
            Poll::Ready(Loss::Connection)
        );
        assert!(new.poll_yields(&context).is_pending() && old.poll_yields(&context).is_ready());
    }

    #[test]
    fn who_reads_takes_nothing() {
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
