//! A database server: its disk, which its databases share, and the commits that it has not flushed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tim_core::id::ConversationId;
use tim_core::repartition::LogFlush;

use crate::database::Database;
use crate::database::fence::Key;
use crate::event::DatabaseIndex;

pub(super) const FLUSH_INTERVAL_MS: u64 = 1_000;
/// The size of a reserve. It exceeds what the chat writes during a fault. All sizes are in rows.
const RESERVE: usize = 100;
const CAPACITY: usize = 100_000;

/// A client's acknowledged write.
pub(super) enum Commit {
    Message(Key, ConversationId),
    Deletion(Key),
}

#[derive(Default)]
pub(super) struct Server {
    /// The size of each database's files. Only that database can use the space of its deleted rows.
    files: BTreeMap<DatabaseIndex, usize>,
    /// The databases that have a reserve. It outlasts a restart, as on MariaDB.
    pub(super) reserves: BTreeSet<DatabaseIndex>,
    /// The space that another program takes.
    filler: usize,
    /// The position of the last flush. Positions count the simulation's events.
    flushed: u64,
    /// The databases at that position, on a server that is going to crash.
    snapshots: Vec<(DatabaseIndex, Database)>,
    pub(super) unflushed: Vec<Commit>,
    pub(super) is_flush_awaited: bool,
    pub(super) started_ms: u64,
    /// Since when it has refused every message for lack of space.
    pub(super) refusing_since: Option<u64>,
    /// A copy has taken some of the little space that the fault left for chat.
    pub(super) is_taken_by_copy: bool,
}

impl Server {
    pub(super) fn add(&mut self, index: DatabaseIndex, database: &Database) {
        self.files.insert(index, database.size());
    }

    pub(super) fn databases(&self) -> Vec<DatabaseIndex> {
        self.files.keys().copied().collect()
    }

    pub(super) fn free(&self) -> usize {
        CAPACITY - self.files.values().sum::<usize>() - RESERVE * self.reserves.len() - self.filler
    }

    /// Lets another program take all but this much space.
    pub(super) fn fill(&mut self, left: usize) {
        self.filler = self.free() - left;
    }

    pub(super) fn remove_filler(&mut self) {
        self.filler = 0;
    }

    /// Enlarges a database's files to hold `size`. Returns whether they do. If not, they have still taken the
    /// rest of the disk.
    pub(super) fn grow(&mut self, database: DatabaseIndex, size: usize) -> bool {
        let free = self.free();
        let file = self.files.entry(database).or_default();
        *file += size.saturating_sub(*file).min(free);
        *file >= size
    }

    pub(super) fn shrink(&mut self, database: DatabaseIndex, size: usize) {
        self.files.insert(database, size);
    }

    /// Creates a database's reserve unless it has one. Returns whether it fits.
    pub(super) fn keep_reserve(&mut self, database: DatabaseIndex) -> bool {
        if self.free() >= RESERVE {
            self.reserves.insert(database);
        }
        self.reserves.contains(&database)
    }

    pub(super) fn flush(&mut self, position: u64) {
        self.flushed = position;
        self.is_flush_awaited = false;
        self.unflushed.clear();
    }

    /// Remembers the flushed state for [`Self::lose_unflushed`].
    pub(super) fn take_snapshots(&mut self, databases: &[Database]) {
        let snapshot = |index: &DatabaseIndex| (*index, databases[*index].snapshot());
        self.snapshots = self.files.keys().map(snapshot).collect();
    }

    /// Takes its databases back to the last flush, and returns the clients' writes that this loses.
    pub(super) fn lose_unflushed(&mut self, databases: &mut [Database]) -> Vec<Commit> {
        for (index, snapshot) in self.snapshots.drain(..) {
            databases[index] = snapshot;
        }
        std::mem::take(&mut self.unflushed)
    }

    pub(super) fn log(&self, position: u64, now_ms: u64) -> LogFlush {
        LogFlush {
            positions: Some((position, self.flushed)),
            interval: Duration::from_millis(FLUSH_INTERVAL_MS),
            uptime: Duration::from_millis(now_ms - self.started_ms),
        }
    }
}
