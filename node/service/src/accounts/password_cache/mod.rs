//! A cluster-wide cache of recently verified passwords, so that a reconnect to any node needs no new hash.
//!
//! A node caches its own verifications, and holds other nodes' tags for the accounts whose presence shards it
//! owns. Both caches are in memory only, and bounded by count and age.

mod attempts;
mod owners;
mod tag;
mod tag_cache;

pub(crate) use owners::run;
pub(super) use owners::{look_up, publish};

use attempts::Attempts;
use aws_lc_rs::hmac;
use owners::Waiting;
use std::time::Duration;
use tag::{Tag, TagName};
use tag_cache::TagCache;
use tim_config::Passwords;
use tim_core::id::AccountId;
use tim_core::placement::SHARD_REPLICAS;
use tim_node_runtime::clock;
use tim_peer::passwords::TagBytes;
use tokio::sync::Semaphore;

/// Maximum concurrent lookups at other nodes. Further logins are hashed without one.
const LOOKUPS_MAX: usize = 1_024;

/// This node's part of the password cache.
#[derive(Debug)]
pub struct PasswordCache {
    key: hmac::Key,
    lifetime: Duration,
    /// Tags that this node has verified, or that a shard owner has confirmed.
    own: TagCache<AccountId>,
    /// Tags that other nodes have verified.
    others: TagCache<TagName>,
    attempts: Attempts,
    is_off: bool,
    waiting: Waiting,
    lookups: Semaphore,
}

impl PasswordCache {
    pub fn new(config: &Passwords, key: hmac::Key) -> Self {
        let count_max = u64::from(config.remembered_max);
        let lifetime = Duration::from_secs(config.cache_ttl_seconds);
        Self {
            key,
            lifetime,
            own: TagCache::new(config.remembered_max as usize, lifetime),
            // Each tag goes to `SHARD_REPLICAS` owners, so a node receives that many times its own number.
            others: TagCache::new(config.remembered_max as usize * SHARD_REPLICAS, lifetime),
            attempts: Attempts::new(count_max),
            is_off: count_max == 0,
            waiting: Waiting::default(),
            lookups: Semaphore::new(LOOKUPS_MAX),
        }
    }

    pub(super) fn tag(&self, account: &AccountId, stored: &str, password: &str) -> Tag {
        Tag::new(&self.key, account, stored, password)
    }

    /// Returns whether this node has recently verified the tag's password.
    pub(super) fn contains(&self, account: &AccountId, tag: &Tag) -> bool {
        let known = self.own.get(account, clock::now());
        known.is_some_and(|known| known.is(tag))
    }

    /// Counts an attempt from a rate-limited address against the account's own limit. Returns whether the
    /// cache may be checked.
    pub(super) fn take_attempt(&self, account: &AccountId) -> bool {
        self.attempts.take(account, clock::now())
    }

    fn insert(&self, account: &AccountId, tag: Tag) {
        self.own.insert(account.clone(), tag, clock::now());
    }

    /// Restarts the lifetime of an account's tag and returns it, unless it has been evicted.
    fn renew(&self, account: &AccountId) -> Option<Tag> {
        let tag = self.own.get(account, clock::now())?;
        self.insert(account, tag);
        Some(tag)
    }

    /// Stores tags from other nodes.
    pub fn store_for_peers(&self, tags: impl IntoIterator<Item = TagBytes>) {
        let now = clock::now();
        for tag in tags.into_iter().map(Tag::from_bytes) {
            self.others.insert(tag.name(), tag, now);
        }
    }

    /// Returns the number of this node's own tags, and of those held for other nodes.
    pub fn counts(&self) -> (u64, u64) {
        let now = clock::now();
        (self.own.count(now) as u64, self.others.count(now) as u64)
    }

    /// Returns whether a tag is held for other nodes.
    pub fn holds_for_peers(&self, tag: &TagBytes) -> bool {
        let tag = Tag::from_bytes(*tag);
        let kept = self.others.get(&tag.name(), clock::now());
        kept.is_some_and(|kept| kept.is(&tag))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(config: &Passwords) -> PasswordCache {
        PasswordCache::new(config, hmac::Key::new(hmac::HMAC_SHA256, &[7; 32]))
    }

    #[test]
    fn only_the_verified_password_is_cached() {
        let cache = cache(&Passwords::default());
        let alice = AccountId::new("alice").unwrap();
        let bob = AccountId::new("bob").unwrap();
        let tag = cache.tag(&alice, "$stored$1", "secret");
        cache.insert(&alice, tag);
        assert!(cache.contains(&alice, &tag));
        let knows =
            |account, stored, password| cache.contains(account, &cache.tag(account, stored, password));
        assert!(!knows(&alice, "$stored$1", "other"));
        assert!(!knows(&alice, "$stored$2", "secret"), "the password was changed");
        assert!(!knows(&bob, "$stored$1", "secret"));
        assert!(!cache.holds_for_peers(&tag.bytes()), "no peer has sent it");
    }

    #[test]
    fn peer_tags_are_compared_in_full() {
        let cache = cache(&Passwords::default());
        let mut tag: TagBytes = [3; 32];
        cache.store_for_peers([tag]);
        assert!(cache.holds_for_peers(&tag));
        tag[31] ^= 1;
        assert!(!cache.holds_for_peers(&tag));
    }

    #[test]
    fn cache_is_bounded_and_can_be_disabled() {
        let bounded = cache(&Passwords {
            remembered_max: 10,
            ..Passwords::default()
        });
        let tag = |number: u8| [number; 32];
        bounded.store_for_peers((0..100).map(tag));
        assert_eq!(bounded.counts().1, 20);
        assert!(bounded.holds_for_peers(&tag(99)), "the last ones stay");
        let off = cache(&Passwords {
            remembered_max: 0,
            ..Passwords::default()
        });
        off.store_for_peers([tag(1)]);
        assert!(!off.holds_for_peers(&tag(1)));
    }
}
