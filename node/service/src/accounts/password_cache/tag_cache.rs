//! A cache of tags, bounded by count and age. A node holds three per online account, so the size of an entry
//! matters.

use super::tag::Tag;
use lru::LruCache;
use parking_lot::Mutex;
use std::hash::Hash;
use std::time::Duration;
use tim_core::time::Moment;

#[derive(Debug)]
pub(super) struct TagCache<K: Hash + Eq> {
    /// In insertion order, because reads do not promote: reconnects need the newest entries.
    tags: Mutex<LruCache<K, (Tag, Moment)>>,
    count_max: usize,
    lifetime_ms: u64,
}

impl<K: Hash + Eq> TagCache<K> {
    pub(super) fn new(count_max: usize, lifetime: Duration) -> Self {
        Self {
            // A bounded cache would allocate its capacity at once.
            tags: Mutex::new(LruCache::unbounded()),
            count_max,
            lifetime_ms: u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// Inserts or replaces a tag, and evicts the oldest ones that exceed the count or age limit.
    pub(super) fn insert(&self, key: K, tag: Tag, now: Moment) {
        let mut tags = self.tags.lock();
        tags.put(key, (tag, now));
        self.evict(&mut tags, now);
    }

    pub(super) fn get(&self, key: &K, now: Moment) -> Option<Tag> {
        let tags = self.tags.lock();
        let (tag, since) = tags.peek(key)?;
        self.is_kept(*since, now).then_some(*tag)
    }

    pub(super) fn count(&self, now: Moment) -> usize {
        let mut tags = self.tags.lock();
        self.evict(&mut tags, now);
        tags.len()
    }

    fn evict(&self, tags: &mut LruCache<K, (Tag, Moment)>, now: Moment) {
        let is_over = |tags: &LruCache<K, (Tag, Moment)>| {
            let oldest = tags.peek_lru();
            tags.len() > self.count_max || oldest.is_some_and(|(_, (_, since))| !self.is_kept(*since, now))
        };
        while is_over(tags) {
            tags.pop_lru();
        }
    }

    fn is_kept(&self, since: Moment, now: Moment) -> bool {
        now.since_ms(since) < self.lifetime_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tag(number: u8) -> Tag {
        Tag::from_bytes([number; 32])
    }

    #[test]
    fn oldest_tags_are_evicted_by_count_and_age() {
        let kept = TagCache::new(2, Duration::from_secs(10));
        let at = |seconds: u64| Moment(seconds * 1_000);
        for number in 1..=3 {
            kept.insert(number, tag(number), at(number.into()));
        }
        let kept = &kept;
        let numbers = |now| (1..=3).filter(move |number| kept.get(number, now).is_some());
        assert!(numbers(at(3)).eq([2, 3]));
        kept.insert(2, tag(2), at(4));
        assert!(numbers(at(13)).eq([2]), "its lifetime restarts");
        assert_eq!(kept.count(at(13)), 1);
        assert_eq!(kept.count(at(14)), 0);
    }

    #[test]
    fn zero_capacity_caches_nothing() {
        let kept = TagCache::new(0, Duration::from_secs(10));
        kept.insert(1, tag(1), Moment(0));
        assert_eq!(kept.count(Moment(0)), 0);
    }
}
