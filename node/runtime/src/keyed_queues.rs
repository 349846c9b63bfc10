//! A queue and a worker per key, so that a slow key delays no other. Both exist only while there is work.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;

const KEYS_MAX: usize = 4_096;
const ITEMS_PER_KEY_MAX: usize = 4_096;

#[derive(Debug)]
pub(crate) struct KeyedQueues<K, T>(Mutex<HashMap<K, Vec<T>>>);

impl<K, T> Default for KeyedQueues<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Eq + Hash + Clone, T> KeyedQueues<K, T> {
    /// Returns whether the caller must start the key's worker, or `None` if the item does not fit.
    pub(crate) fn push(&self, key: &K, item: T) -> Option<bool> {
        let mut queues = self.0.lock();
        let is_new = !queues.contains_key(key);
        if is_new && queues.len() >= KEYS_MAX {
            return None;
        }
        let queue = queues.entry(key.clone()).or_default();
        if queue.len() >= ITEMS_PER_KEY_MAX {
            return None;
        }
        queue.push(item);
        Some(is_new)
    }

    /// Takes the key's items. If there are none, its worker must end.
    pub(crate) fn take(&self, key: &K) -> Option<Vec<T>> {
        let mut queues = self.0.lock();
        let items = std::mem::take(queues.get_mut(key)?);
        if items.is_empty() {
            queues.remove(key);
            return None;
        }
        Some(items)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_has_one_worker_and_its_own_limit() {
        let queues = KeyedQueues::default();
        assert_eq!(queues.push(&0, 0), Some(true));
        assert_eq!(queues.take(&0), Some(vec![0]));
        assert!((0..ITEMS_PER_KEY_MAX).all(|item| queues.push(&0, item) == Some(false)));
        assert!((1..KEYS_MAX).all(|key| queues.push(&key, 0) == Some(true)));
        assert_eq!([queues.push(&0, 0), queues.push(&KEYS_MAX, 0)], [None, None]);
        assert!(queues.take(&0).is_some() && queues.take(&0).is_none());
        assert_eq!(queues.push(&0, 0), Some(true));
    }
}
