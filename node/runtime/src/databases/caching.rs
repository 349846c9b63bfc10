//! The cache versions of cached rows, and the timing of a busy node's batches.

use super::Databases;
use crate::change_feed::Changes;
use std::time::Duration;
use tim_core::id::{ConversationId, DatabaseName};
use tim_core::journal::{CacheVersion, Kind};
use tim_core::placement;

/// Expedited requests also wait for a batch to gather.
const GATHER_MAX: Duration = Duration::from_millis(25);

impl Databases {
    /// Returns the cache version for rows that are read from now on.
    pub(crate) fn cache_version(&self) -> CacheVersion {
        // Locked first, so that the index never goes back to an older map.
        let mut index = self.index.write();
        index.cache_version(&self.map(), self.rewind_epoch())
    }

    /// Returns what the journals have shown since a request began.
    pub(crate) fn changes_before(&self, request: CacheVersion) -> Changes<'_> {
        Changes(Some((&self.index, request, self.cache_version())))
    }

    /// Returns the changes for a request that fills caches, but reads no journal to use them.
    pub fn unread_changes(&self) -> Changes<'_> {
        self.changes_before(self.cache_version())
    }

    /// Returns whether a conversation is unchanged since `since`, as far as its journal has been read.
    pub(crate) fn seems_unchanged(&self, conversation: &ConversationId, since: CacheVersion) -> bool {
        let key = placement::hash(&conversation.0);
        self.changes_before(since).has_changed(Kind::Activity, key, since) == Some(false)
    }

    /// Returns the databases that hold any of these IDs.
    pub(crate) fn holding(&self, ids: &mut dyn Iterator<Item = &[u8]>) -> Vec<DatabaseName> {
        let map = self.map.load();
        let mut names = Vec::new();
        for id in ids {
            let name = &map.range_of_id(id).database;
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        names
    }

    pub(crate) fn refuses_reads(&self, name: &DatabaseName) -> bool {
        self.health.refuses_reads(name, crate::clock::now())
    }

    /// Returns the number of databases in the map.
    pub(crate) fn count(&self) -> usize {
        self.map.load().n_databases()
    }

    /// Returns the length of a [cycle](tim_core::pacer), which is zero unless the node is busy.
    pub fn cycle(&self) -> Duration {
        self.pacer.cycle(self.count())
    }

    /// Returns how long the first batch of a cycle waits for the requests that need another journal or a
    /// cache miss.
    pub(super) fn first_gather(&self) -> Duration {
        (self.cycle() / 8).min(GATHER_MAX)
    }

    /// Returns the time for the requests that one statement has answered to reach their next read together.
    pub(super) fn next_gather(&self) -> Duration {
        Duration::from_millis(self.pacer.is_busy().into())
    }
}
