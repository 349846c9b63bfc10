//! A large request that is being answered. Until its client has read the answer it counts among the frames on their way, of which it
//! was one before; where those are too much, whoever takes of them for longest yields.

use crate::pool::{Loss, Pool, Share};
use std::sync::Arc;
use std::task::{Context, Poll};

/// Requests up to this size cost no more than the connection that sends them.
const UNCOUNTED_BYTES: usize = 4 << 10;
/// A list of short ids takes so much more in memory than in its frame.
const MEMORY_OF_LISTS: usize = 4;

/// What one connection takes; nothing for nearly all.
#[derive(Debug, Default)]
pub(super) struct Asking(Option<Box<Share>>);

impl Asking {
    /// A request of that size is being answered.
    pub(super) fn begin(&mut self, pool: &Arc<Pool>, frame_bytes: usize) {
        if frame_bytes > UNCOUNTED_BYTES && self.0.is_none() {
            let mut share = Box::new(pool.begin(Loss::Connection));
            // One of any size is let through.
            share.set((frame_bytes * MEMORY_OF_LISTS).min(pool.most_bytes()));
            self.0 = Some(share);
        }
    }

    /// Nothing is asked any more.
    pub(super) fn end(&mut self) {
        self.0 = None;
    }

    /// Ready when others need the memory.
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
    fn whoever_asks_for_longest_yields_and_small_requests_never() {
        let pool = Pool::new(100 << 10);
        let context = Context::from_waker(Waker::noop());
        let [mut small, mut first, mut second] = [(); 3].map(|()| Asking::default());
        small.begin(&pool, UNCOUNTED_BYTES);
        first.begin(&pool, 15 << 10);
        second.begin(&pool, 15 << 10);
        assert!(first.poll_yields(&context).is_ready());
        assert!(second.poll_yields(&context).is_pending() && small.poll_yields(&context).is_pending());
        second.end();
        assert!(second.poll_yields(&context).is_pending());
    }
}
