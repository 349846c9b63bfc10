//! A bounded queue that keeps one item per key, for work that needs only the latest state.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use tokio::sync::Notify;

/// Maximum number of queued keys.
const KEYS_MAX: usize = 10_000;

/// Any number of producers, and one consumer.
#[derive(Debug)]
pub struct CoalescingQueue<K, V> {
    items: Mutex<HashMap<K, V>>,
    filled: Notify,
}

impl<K, V> Default for CoalescingQueue<K, V> {
    fn default() -> Self {
        Self {
            items: Mutex::default(),
            filled: Notify::new(),
        }
    }
}

impl<K: Eq + Hash, V: Default> CoalescingQueue<K, V> {
    /// Updates the key's item, which starts as the default. Returns `None` if the key is new and the queue is
    /// full.
    pub fn push<R>(&self, key: K, update: impl FnOnce(&mut V) -> R) -> Option<R> {
        let mut items = self.items.lock();
        if items.len() >= KEYS_MAX && !items.contains_key(&key) {
            return None;
        }
        let result = update(items.entry(key).or_default());
        self.filled.notify_one();
        Some(result)
    }

    /// Waits until there are items, and takes all of them. It is cancel-safe.
    pub async fn take(&self) -> HashMap<K, V> {
        loop {
            let items = std::mem::take(&mut *self.items.lock());
            if !items.is_empty() {
                return items;
            }
            self.filled.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[test]
    fn queue_at_its_limit_rejects_new_keys_and_still_merges_known_ones() {
        let queue = CoalescingQueue::<usize, u32>::default();
        let add = |key| queue.push(key, |count| *count += 1).is_some();
        assert!((0..KEYS_MAX).all(add));
        assert!(!add(KEYS_MAX) && add(0));
        let items = queue.take().now_or_never().unwrap();
        assert_eq!((items.len(), items[&0], items[&1]), (KEYS_MAX, 2, 1));
        assert!(queue.take().now_or_never().is_none());
    }
}
