//! What a node keeps between the batches of bulk imports.

use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Batches that a node works on at once.
const BATCHES_MAX: usize = 4;
/// The cache of list entries is emptied at this size, or after this time.
const LISTED_MAX: usize = 100_000;
const LISTED_TTL: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct State {
    pub(super) permits: Arc<Semaphore>,
    listed: Mutex<Listed>,
}

/// Hashes of the entries that recent batches have added to accounts' lists. Only a deletion or a rewind
/// removes such an entry.
#[derive(Debug)]
struct Listed {
    entries: HashSet<u64>,
    since: Instant,
    rewind_epoch: u64,
}

impl Listed {
    fn new(rewind_epoch: u64) -> Self {
        Self {
            entries: HashSet::new(),
            since: Instant::now(),
            rewind_epoch,
        }
    }
}

impl Default for State {
    fn default() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(BATCHES_MAX)),
            listed: Mutex::new(Listed::new(0)),
        }
    }
}

impl State {
    /// Removes the list entries, each with its hash, that are known to be stored.
    pub(super) fn retain_unlisted<T>(&self, rewind_epoch: u64, entries: &mut Vec<(u64, T)>) {
        let mut listed = self.listed.lock();
        let is_old = listed.rewind_epoch != rewind_epoch || listed.since.elapsed() > LISTED_TTL;
        if is_old || listed.entries.len() > LISTED_MAX {
            *listed = Listed::new(rewind_epoch);
        }
        entries.retain(|(hash, _)| !listed.entries.contains(hash));
    }

    /// Records list entries that were written under a rewind epoch.
    pub(super) fn note_listed(&self, rewind_epoch: u64, hashes: Vec<u64>) {
        let mut listed = self.listed.lock();
        if listed.rewind_epoch == rewind_epoch {
            listed.entries.extend(hashes);
        }
    }
}
