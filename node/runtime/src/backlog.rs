//! A byte limit for queued content.

use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of queued bytes, and its limit.
#[derive(Debug)]
pub struct Backlog {
    bytes: AtomicUsize,
    bytes_max: usize,
}

impl Backlog {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes: AtomicUsize::new(0),
            bytes_max,
        }
    }

    /// Reserves room for `bytes`, and returns whether they fit. Zero bytes always fit.
    pub fn take(&self, bytes: usize) -> bool {
        if bytes == 0 {
            return true;
        }
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let fits = self.fits(before, bytes);
        if !fits {
            self.give_back(bytes);
        }
        fits
    }

    /// Returns whether `bytes` would fit, without reserving them.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.fits(self.bytes.load(Ordering::Relaxed), bytes)
    }

    /// Counts bytes that are already queued, regardless of the limit.
    pub fn note(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// An empty backlog accepts one item of any size.
    fn fits(&self, before: usize, bytes: usize) -> bool {
        before == 0 || before.saturating_add(bytes) <= self.bytes_max
    }

    /// Releases bytes that have left the queue.
    pub fn give_back(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_is_bounded_and_empty_items_always_fit() {
        let backlog = Backlog::new(10);
        assert!(backlog.take(100), "one piece may be of any size");
        assert!(!backlog.take(1));
        assert!(backlog.take(0));
        backlog.give_back(100);
        assert!(backlog.has_room(100));
        backlog.note(10);
        assert!(!backlog.has_room(1));
        backlog.give_back(10);
        assert!(backlog.take(5) && backlog.take(5) && !backlog.take(1));
    }
}
