//! A bounded cache whose entries expire by the node's clock. Moka's own clock cannot be replaced in tests.

use moka::sync::{Cache, CacheBuilder};
use std::fmt;
use std::hash::Hash;
use std::time::Duration;
use tokio::time::Instant;

/// A cached value and its expiry time.
type Entry<V> = (V, Instant);

/// A concurrent cache with a capacity and a time to live.
pub struct ExpiringCache<K, V> {
    entries: Cache<K, Entry<V>>,
    time_to_live: Duration,
}

impl<K: Hash + Eq + Send + Sync + 'static, V: Clone + Send + Sync + 'static> ExpiringCache<K, V> {
    /// Creates a cache for up to `capacity` entries.
    pub fn new(capacity: u64, time_to_live: Duration) -> Self {
        Self::build(Cache::builder().max_capacity(capacity), time_to_live)
    }

    /// Creates a cache for values whose weights add up to `capacity`.
    pub fn weighted(capacity: u64, time_to_live: Duration, weight: fn(&V) -> u32) -> Self {
        let builder = Cache::builder().weigher(move |_, (value, _): &Entry<V>| weight(value));
        Self::build(builder.max_capacity(capacity), time_to_live)
    }

    fn build(mut builder: CacheBuilder<K, Entry<V>, Cache<K, Entry<V>>>, time_to_live: Duration) -> Self {
        // This frees the memory of expired entries. A replaced clock may run slower than Moka's.
        if tim_environment::clock::is_system() {
            builder = builder.time_to_live(time_to_live);
        }
        Self {
            entries: builder.build(),
            time_to_live,
        }
    }

    /// Returns the key's value unless it has expired.
    pub fn get(&self, key: &K) -> Option<V> {
        let (value, expires) = self.entries.get(key)?;
        (Instant::now() < expires).then_some(value)
    }

    /// Returns the key's value, after creating it if it is missing or has expired. Concurrent callers get the same value.
    pub fn get_with(&self, key: K, create: impl FnOnce() -> V) -> V {
        let now = Instant::now();
        let create = || (create(), now + self.time_to_live);
        let entry = self.entries.entry(key);
        entry
            .or_insert_with_if(create, |(_, expires)| *expires <= now)
            .into_value()
            .0
    }

    /// Whether the key has a value that has not expired.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Sets the key's value, and restarts its time to live.
    pub fn insert(&self, key: K, value: V) {
        self.entries
            .insert(key, (value, Instant::now() + self.time_to_live));
    }

    /// Removes all values.
    pub fn clear(&self) {
        self.entries.invalidate_all();
    }

    /// Removes the key's value.
    pub fn invalidate(&self, key: &K) {
        self.entries.invalidate(key);
    }
}

impl<K, V> fmt::Debug for ExpiringCache<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ExpiringCache({:?})", self.time_to_live)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entries_expire_by_the_node_clock() {
        let minute = Duration::from_mins(1);
        let cache = ExpiringCache::new(10, 2 * minute);
        cache.insert("key", 1);
        tokio::time::advance(minute).await;
        assert_eq!((cache.get(&"key"), cache.get_with("key", || 2)), (Some(1), 1));
        tokio::time::advance(minute).await;
        assert_eq!((cache.get(&"key"), cache.get_with("key", || 2)), (None, 2));
    }
}
