//! Memory accounting for a large request. It keeps counting against the pool of incomplete frames until its
//! client has read the response. When the pool is full, the oldest holder is evicted.

use crate::pool::{Loss, Pool, Share};
use std::sync::Arc;
use std::task::{Context, Poll};

/// Requests up to this size are not counted, because they cost no more than their connection.
const UNCOUNTED_BYTES: usize = 4 << 10;
/// A decoded list of short IDs takes this many times its size in the frame.
const MEMORY_OF_LISTS: usize = 4;

/// A connection's share of the pool. Nearly always `None`.
#[derive(Debug, Default)]
pub(super) struct RequestShare(Option<Box<Share>>);

impl RequestShare {
    /// Starts counting a request of `frame_bytes`.
    pub(super) fn begin(&mut self, pool: &Arc<Pool>, frame_bytes: usize) {
        if frame_bytes > UNCOUNTED_BYTES && self.0.is_none() {
            let mut share = Box::new(pool.begin(Loss::Connection));
            // Capped, so that a single request of any size fits.
            share.set((frame_bytes * MEMORY_OF_LISTS).min(pool.most_bytes()));
            self.0 = Some(share);
        }
    }

    /// Releases the share.
    pub(super) fn end(&mut self) {
        self.0 = None;
    }

    /// Ready once the connection is evicted to free memory.
    pub(super) fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        self.0
            .as_ref()
            .map_or(Poll::Pending, |share| share.poll_yields(context))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    #[test]
    fn only_the_oldest_large_request_is_evicted() {
        let pool = Pool::new(100 << 10);
        let context = Context::from_waker(Waker::noop());
        let [mut small, mut first, mut second] = [(); 3].map(|()| RequestShare::default());
        small.begin(&pool, UNCOUNTED_BYTES);
        first.begin(&pool, 15 << 10);
        second.begin(&pool, 15 << 10);
        assert!(first.poll_yields(&context).is_ready());
        assert!(second.poll_yields(&context).is_pending() && small.poll_yields(&context).is_pending());
        second.end();
        assert!(second.poll_yields(&context).is_pending());
    }
}
