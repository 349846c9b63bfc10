//! The caches that the databases' [journals](tim_core::journal) keep current.

use crate::capacity::cache_bytes;
use crate::expiring::ExpiringCache;
use parking_lot::RwLock;
use std::hash::Hash;
use std::time::Duration;
use tim_core::id::{AccountId, ConversationId};
use tim_core::journal::{CacheVersion, Index, Kind, member_key};
use tim_core::placement;

/// A cached value is evicted this long after it was stored.
pub const CACHED_FOR: Duration = Duration::from_mins(20);

/// What one request knows about the changes that were committed before it began. The default knows nothing,
/// and bypasses all caches.
#[derive(Debug, Clone, Copy, Default)]
pub struct Changes<'a>(
    /// With the cache versions of the request's start, and of the end of its journal reads.
    pub(crate) Option<(&'a RwLock<Index>, CacheVersion, CacheVersion)>,
);

impl Changes<'_> {
    /// Returns the cache version for the rows that the request reads from now on, if they may be cached.
    pub fn cache_version(&self) -> Option<CacheVersion> {
        self.0.map(|(_, _, cache_version)| cache_version)
    }

    /// See [`Index::has_changed`].
    pub fn has_changed(&self, kind: Kind, key: u64, since: CacheVersion) -> Option<bool> {
        let (index, request, _) = self.0?;
        index.read().has_changed(kind, key, since, request)
    }

    /// Returns whether the [`Kind::Membership`] rows of a conversation or an account are as they were at
    /// `since`.
    pub fn has_same_membership(&self, id: &[u8], since: CacheVersion) -> bool {
        self.has_changed(Kind::Membership, placement::hash(id), since) == Some(false)
    }

    /// Returns whether the [`Kind::Activity`] rows of a conversation, as one account sees them, are as they
    /// were at `since`.
    pub fn has_same_activity(&self, id: &ConversationId, account: &AccountId, since: CacheVersion) -> bool {
        let conversation = placement::hash(&id.0);
        let is_unchanged = |key| self.has_changed(Kind::Activity, key, since) == Some(false);
        is_unchanged(conversation)
            && is_unchanged(member_key(conversation, placement::hash(account.as_bytes())))
    }
}

/// A bounded cache of rows, each of which a change to the membership of one ID invalidates.
#[derive(Debug)]
pub(crate) struct RowCache<K, V>(ExpiringCache<K, (CacheVersion, u32, V)>);

impl<K: Hash + Eq + Send + Sync + 'static, V: Clone + Send + Sync + 'static> RowCache<K, V> {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self(ExpiringCache::weighted(
            cache_bytes(bytes_max),
            CACHED_FOR,
            |(_, bytes, _)| *bytes,
        ))
    }

    pub(crate) fn get(&self, changes: Changes<'_>, key: &K, id: &[u8]) -> Option<V> {
        changes.cache_version()?;
        let (cache_version, _, value) = self.0.get(key)?;
        changes.has_same_membership(id, cache_version).then_some(value)
    }

    /// Caches a value that was read after `changes` were, and that holds `bytes` besides its own size.
    pub(crate) fn insert(&self, changes: Changes<'_>, key: K, value: &V, bytes: usize) {
        /// The cache's own memory per entry.
        const ENTRY_BYTES: usize = 256;
        if let Some(cache_version) = changes.cache_version() {
            let bytes = u32::try_from(ENTRY_BYTES + size_of::<V>() + bytes).unwrap_or(u32::MAX);
            self.0.insert(key, (cache_version, bytes, value.clone()));
        }
    }
}
