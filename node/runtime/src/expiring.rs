//! A bounded cache whose entries expire by the node's clock. Moka's own clock cannot be replaced in tests.

use moka::sync::Cache;
use std::any::Any;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A concurrent cache with a capacity and a time to live.
pub struct ExpiringCache<K, V>(Untyped, PhantomData<fn(K) -> V>);

impl<K: Hash + Eq + Send + Sync + 'static, V: Clone + Send + Sync + 'static> ExpiringCache<K, V> {
    /// Creates a cache for up to `capacity` entries.
    pub fn new(capacity: u64, time_to_live: Duration) -> Self {
        Self(Untyped::new(capacity, time_to_live, None), PhantomData)
    }

    /// Creates a cache for values whose weights add up to `capacity`.
    pub fn weighted(capacity: u64, time_to_live: Duration, weight: fn(&V) -> u32) -> Self {
        let weigher = Box::new(move |value: &Value| value.downcast_ref().map_or(1, weight));
        Self(Untyped::new(capacity, time_to_live, Some(weigher)), PhantomData)
    }

    /// Creates a cache for up to `capacity` entries that expire only when unused. The timeout follows real
    /// time.
    pub fn until_idle(capacity: u64, idle_timeout: Duration) -> Self {
        Self(Untyped::until_idle(capacity, idle_timeout), PhantomData)
    }

    /// Returns the key's value unless it has expired.
    pub fn get(&self, key: &K) -> Option<V> {
        self.0.get(key)?.downcast_ref().cloned()
    }

    /// Returns the key's value, after creating it if it is missing or has expired. Concurrent callers get the
    /// same value.
    #[expect(clippy::expect_used, reason = "only values of type V are inserted")]
    pub fn get_with(&self, key: K, create: impl FnOnce() -> V) -> V {
        self.get(&key).unwrap_or_else(|| {
            let value = self.0.get_with(Box::new(key), Box::new(|| Arc::new(create())));
            value.downcast_ref().cloned().expect("the value has type V")
        })
    }

    /// Whether the key has a value that has not expired.
    pub fn contains_key(&self, key: &K) -> bool {
        self.0.get(key).is_some()
    }

    /// Sets the key's value, and restarts its time to live.
    pub fn insert(&self, key: K, value: V) {
        self.0.insert(Box::new(key), Arc::new(value));
    }

    /// Removes all values.
    pub fn clear(&self) {
        self.0.entries.invalidate_all();
    }

    /// Removes the key's value.
    pub fn invalidate(&self, key: &K) {
        self.0.invalidate(key);
    }
}

type Value = Arc<dyn Any + Send + Sync>;
type Weigher = Box<dyn Fn(&Value) -> u32 + Send + Sync>;

/// The cache without type parameters, so that Moka is compiled once and not for each pair of key and value
/// types.
struct Untyped {
    /// Each value with its time of expiry.
    entries: Cache<Box<dyn Key>, (Value, Instant)>,
    time_to_live: Duration,
}

impl Untyped {
    fn new(capacity: u64, time_to_live: Duration, weigher: Option<Weigher>) -> Self {
        let mut builder = Cache::builder().max_capacity(capacity);
        if let Some(weigher) = weigher {
            builder = builder.weigher(move |_, (value, _): &(Value, Instant)| weigher(value));
        }
        // This frees the memory of expired entries. A replaced clock may run slower than Moka's.
        if tim_environment::clock::is_system() {
            builder = builder.time_to_live(time_to_live);
        }
        Self {
            entries: builder.build(),
            time_to_live,
        }
    }

    fn until_idle(capacity: u64, idle_timeout: Duration) -> Self {
        /// `Duration::MAX` would overflow an `Instant`.
        const FOREVER: Duration = Duration::from_hours(30 * 365 * 24);
        let builder = Cache::builder().max_capacity(capacity);
        Self {
            entries: builder.time_to_idle(idle_timeout).build(),
            time_to_live: FOREVER,
        }
    }

    fn get(&self, key: &dyn Key) -> Option<Value> {
        let (value, expires) = self.entries.get(key)?;
        (Instant::now() < expires).then_some(value)
    }

    fn get_with(&self, key: Box<dyn Key>, create: Box<dyn FnOnce() -> Value + '_>) -> Value {
        let now = Instant::now();
        let create = || (create(), now + self.time_to_live);
        let entry = self.entries.entry(key);
        entry
            .or_insert_with_if(create, |(_, expires)| *expires <= now)
            .into_value()
            .0
    }

    fn insert(&self, key: Box<dyn Key>, value: Value) {
        self.entries
            .insert(key, (value, Instant::now() + self.time_to_live));
    }

    fn invalidate(&self, key: &dyn Key) {
        self.entries.invalidate(key);
    }
}

/// `Hash` and `Eq` for a trait object.
trait Key: Any + Send + Sync {
    fn hash_into(&self, hasher: &mut dyn Hasher);
    fn equals(&self, other: &dyn Any) -> bool;
}

impl<K: Hash + Eq + Send + Sync + 'static> Key for K {
    fn hash_into(&self, mut hasher: &mut dyn Hasher) {
        self.hash(&mut hasher);
    }

    fn equals(&self, other: &dyn Any) -> bool {
        other.downcast_ref() == Some(self)
    }
}

impl Hash for dyn Key {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.hash_into(hasher);
    }
}

impl PartialEq for dyn Key {
    fn eq(&self, other: &Self) -> bool {
        self.equals(other)
    }
}

impl Eq for dyn Key {}

impl<K, V> fmt::Debug for ExpiringCache<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ExpiringCache({:?})", self.0.time_to_live)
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

    #[test]
    fn keys_are_compared_by_value() {
        let cache = ExpiringCache::new(10, Duration::from_hours(1));
        let [first, second] = ["first", "second"].map(String::from);
        cache.insert(first.clone(), 1);
        cache.insert(second.clone(), 2);
        cache.insert(second.clone(), 3);
        cache.invalidate(&first);
        assert_eq!((cache.get(&first), cache.get(&second)), (None, Some(3)));
    }
}
