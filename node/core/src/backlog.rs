//! A bounded first-in, first-out queue whose items can become obsolete while they wait.

use std::collections::VecDeque;

/// At its limit, the queue drops obsolete items first, and then the oldest, until a quarter of it is free.
#[derive(Debug)]
pub struct Backlog<T> {
    items: VecDeque<T>,
    limit: usize,
}

impl<T> Backlog<T> {
    /// An empty queue for at most `limit` items.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self {
            items: VecDeque::new(),
            limit: limit.max(1),
        }
    }

    /// Appends an item and returns how many were dropped to make room.
    pub fn push(&mut self, item: T, is_current: impl FnMut(&T) -> bool) -> usize {
        let before = self.items.len();
        if before >= self.limit {
            self.items.retain(is_current);
            let excess = self
                .items
                .len()
                .saturating_sub(self.limit - self.limit.div_ceil(4));
            self.items.drain(..excess);
        }
        let dropped = before - self.items.len();
        self.items.push_back(item);
        dropped
    }

    /// Removes and returns at most `count` of the oldest items.
    pub fn take(&mut self, count: usize) -> Vec<T> {
        self.items.drain(..count.min(self.items.len())).collect()
    }

    /// Returns the length and the limit.
    #[must_use]
    pub fn usage(&self) -> (usize, usize) {
        (self.items.len(), self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn obsolete_items_are_dropped_before_current_ones() {
        let mut backlog = Backlog::new(8);
        let is_current = |item: &u32| item.is_multiple_of(250);
        let dropped: usize = (0..1_000).map(|item| backlog.push(item, is_current)).sum();
        let kept = backlog.take(usize::MAX);
        assert!(
            kept.len() <= 8 && kept.starts_with(&[0, 250, 500, 750]),
            "{kept:?}"
        );
        assert_eq!(dropped + kept.len(), 1_000);
    }

    #[test]
    fn the_limit_holds_when_all_items_are_current() {
        let mut backlog = Backlog::new(4);
        let dropped: usize = (0..10).map(|item| backlog.push(item, |_| true)).sum();
        assert_eq!(
            (dropped, backlog.take(3), backlog.usage()),
            (6, vec![6, 7, 8], (1, 4))
        );
    }
}
