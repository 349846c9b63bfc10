//! The caches that the nodes' [change logs](tim_core::change_log) keep current.

use crate::expiring::ExpiringCache;
use parking_lot::RwLock;
use std::hash::Hash;
use std::time::Duration;
use tim_core::change_log::{ChangeIndex, Mark, Stamp};

/// No row is cached for longer, so that a change from outside the cluster shows eventually.
pub const CACHED_FOR: Duration = Duration::from_mins(20);

/// What one request knows about the changes that were committed before it began. The default knows nothing, and bypasses all caches.
#[derive(Debug, Clone, Copy, Default)]
pub struct Changes<'a>(pub(crate) Option<(&'a RwLock<ChangeIndex>, Stamp)>);

impl Changes<'_> {
    /// Returns the stamp for the rows that the request reads from now on, if they may be cached.
    pub fn stamp(&self) -> Option<Stamp> {
        self.0.map(|(_, stamp)| stamp)
    }

    /// Returns whether the rows of all these marks are as they were at `since`.
    pub fn are_unchanged(&self, marks: &[Mark], since: Stamp) -> bool {
        self.0.is_some_and(|(index, _)| {
            let index = index.read();
            marks.iter().all(|mark| index.is_unchanged(*mark, since))
        })
    }
}

/// A bounded cache of rows, each of which one mark invalidates.
#[derive(Debug)]
pub(crate) struct RowCache<K, V>(ExpiringCache<K, (Stamp, u32, V)>);

impl<K: Hash + Eq + Send + Sync + 'static, V: Clone + Send + Sync + 'static> RowCache<K, V> {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self(ExpiringCache::weighted(bytes_max, CACHED_FOR, |(_, bytes, _)| {
            *bytes
        }))
    }

    pub(crate) fn get(&self, changes: Changes<'_>, key: &K, mark: Mark) -> Option<V> {
        changes.stamp()?;
        let (stamp, _, value) = self.0.get(key)?;
        changes.are_unchanged(&[mark], stamp).then_some(value)
    }

    /// Caches a value that was read after `changes` were, and that holds `bytes` besides its own size.
    pub(crate) fn insert(&self, changes: Changes<'_>, key: K, value: &V, bytes: usize) {
        /// The cache's own memory per entry.
        const ENTRY_BYTES: usize = 256;
        if let Some(stamp) = changes.stamp() {
            let bytes = u32::try_from(ENTRY_BYTES + size_of::<V>() + bytes).unwrap_or(u32::MAX);
            self.0.insert(key, (stamp, bytes, value.clone()));
        }
    }
}
