//! A memory limit that the connections of a node share. When it is exceeded, transient frames are dropped
//! first, and then the oldest holder is evicted, so that slow or malicious clients cannot block others.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll};
use tim_node_runtime::listener::EvictionSignal;

/// The cost of evicting a share. Cheaper shares are evicted first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Loss {
    /// Transient frames, which have no delivery guarantee.
    Frames,
    /// The whole connection.
    Connection,
}

#[derive(Debug)]
pub(crate) struct Pool {
    most_bytes: usize,
    line: Mutex<Line>,
}

#[derive(Debug, Default)]
struct Line {
    next: u64,
    bytes: usize,
    /// In eviction order: by cost, then by age.
    shares: BTreeMap<(Loss, u64), (usize, Arc<EvictionSignal>)>,
}

/// One connection's share of a pool.
#[derive(Debug)]
pub(super) struct Share {
    pool: Arc<Pool>,
    place: (Loss, u64),
    call: Arc<EvictionSignal>,
    bytes: usize,
}

impl Pool {
    pub(crate) fn new(most_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            most_bytes,
            line: Mutex::default(),
        })
    }

    pub(super) fn most_bytes(&self) -> usize {
        self.most_bytes
    }

    /// Returns an empty share.
    pub(super) fn begin(self: &Arc<Self>, loss: Loss) -> Share {
        let call = Arc::new(EvictionSignal::default());
        let mut line = self.line.lock();
        let place = (loss, line.next);
        line.next += 1;
        line.shares.insert(place, (0, Arc::clone(&call)));
        drop(line);
        Share {
            pool: Arc::clone(self),
            place,
            call,
            bytes: 0,
        }
    }
}

impl Share {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the share's size, and evicts shares until the pool is within its limit.
    pub(super) fn set(&mut self, bytes: usize) {
        if self.bytes == bytes {
            return;
        }
        self.bytes = bytes;
        let mut line = self.pool.line.lock();
        let Some((held, _)) = line.shares.get_mut(&self.place) else {
            return;
        };
        let before = std::mem::replace(held, bytes);
        line.bytes = line.bytes - before + bytes;
        while line.bytes > self.pool.most_bytes {
            let Some((_, (bytes, call))) = line.shares.pop_first() else {
                break;
            };
            line.bytes -= bytes;
            call.to_go();
        }
    }

    /// Ready once the share is evicted.
    pub(super) fn poll_yields(&self, context: &Context<'_>) -> Poll<()> {
        self.call.poll(context)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let mut line = self.pool.line.lock();
        if let Some((bytes, _)) = line.shares.remove(&self.place) {
            line.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    fn has_to_go(share: &Share) -> bool {
        share.poll_yields(&Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn oldest_share_is_evicted() {
        let pool = Pool::new(100);
        let [mut one, mut two, mut three] = [(); 3].map(|()| pool.begin(Loss::Connection));
        one.set(20);
        two.set(60);
        three.set(20);
        assert!(!has_to_go(&one) && !has_to_go(&two) && !has_to_go(&three));
        three.set(30);
        assert!(has_to_go(&one) && !has_to_go(&two) && !has_to_go(&three));
        // An evicted share is not counted.
        one.set(1_000);
        drop((one, two));
        three.set(100);
        assert!(!has_to_go(&three));
        drop(three);
        let line = pool.line.lock();
        assert_eq!((line.bytes, line.shares.len()), (0, 0));
    }

    #[test]
    fn transient_frames_are_evicted_before_connections() {
        let pool = Pool::new(100);
        let mut connection = pool.begin(Loss::Connection);
        let mut frames = [(); 2].map(|()| pool.begin(Loss::Frames));
        connection.set(60);
        frames[0].set(20);
        frames[1].set(30);
        assert!(has_to_go(&frames[0]) && !has_to_go(&frames[1]) && !has_to_go(&connection));
        connection.set(110);
        assert!(has_to_go(&frames[1]) && has_to_go(&connection));
    }
}
