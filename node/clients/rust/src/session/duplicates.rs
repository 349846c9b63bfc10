//! Filters out duplicate deliveries. The server may redeliver a message, with the same ID, until its
//! confirmation is durable.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

use tim_wire::TimMessage;

/// The most recent messages, as keyed hashes, which are small and resist deliberate collisions.
#[derive(Debug)]
pub(crate) struct Duplicates {
    capacity: usize,
    hasher: RandomState,
    seen: HashSet<u64>,
    order: VecDeque<u64>,
}

impl Duplicates {
    /// Tracks up to `capacity` messages. 0 disables the filter.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            hasher: RandomState::new(),
            seen: HashSet::new(),
            order: VecDeque::new(),
        }
    }

    /// Records a message, and returns whether it is new. A message without an ID is always new.
    pub(crate) fn is_news(&mut self, message: &TimMessage, own_node: &str) -> bool {
        let Some(id) = message.id.filter(|_| self.capacity > 0) else {
            return true;
        };
        let from = message.from_node().unwrap_or_default();
        // The other side of the conversation: the room, or the account that is not this one.
        let peer = match (&message.room_tid, from == own_node) {
            (Some(room), _) => room.node.as_str(),
            (None, false) => from,
            (None, true) => message.to_node().unwrap_or_default(),
        };
        let key = self.hasher.hash_one((peer, from, id));
        if !self.seen.insert(key) {
            return false;
        }
        self.order.push_back(key);
        if self.order.len() > self.capacity
            && let Some(oldest) = self.order.pop_front()
        {
            self.seen.remove(&oldest);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use tim_wire::Tid;

    use super::*;

    fn message(from: &str, id: i64) -> TimMessage {
        TimMessage {
            from_tid: Some(Tid::of(from)),
            id: Some(id),
            ..TimMessage::direct("me", 1)
        }
    }

    #[test]
    fn duplicates_are_detected_per_peer() {
        let mut duplicates = Duplicates::new(10);
        assert!(duplicates.is_news(&message("bob", 1), "me"));
        assert!(!duplicates.is_news(&message("bob", 1), "me"));
        assert!(duplicates.is_news(&message("carol", 1), "me"));
        assert!(duplicates.is_news(&message("bob", 2), "me"));
    }

    #[test]
    fn oldest_message_is_evicted_at_capacity() {
        let mut duplicates = Duplicates::new(3);
        for id in 0..100 {
            assert!(duplicates.is_news(&message("bob", id), "me"));
        }
        assert_eq!((duplicates.seen.len(), duplicates.order.len()), (3, 3));
        assert!(!duplicates.is_news(&message("bob", 97), "me"));
        assert!(duplicates.is_news(&message("bob", 96), "me"));
    }

    #[test]
    fn zero_capacity_disables_the_filter() {
        let mut duplicates = Duplicates::new(0);
        assert!(duplicates.is_news(&message("bob", 1), "me"));
        assert!(duplicates.is_news(&message("bob", 1), "me"));
        assert!(duplicates.seen.is_empty());
    }
}
