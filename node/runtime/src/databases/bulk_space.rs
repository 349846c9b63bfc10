//! Keeps the jobs that write in bulk from taking the last space of a disk that serves chat.
//!
//! A node's jobs share one [`Reserve`] per database. When any statement finds that disk full, the node
//! releases the reserve for chat, and the jobs wait until a new one fits.

use super::Databases;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::SPACE_LEFT_TO_CHAT;
use tim_core::backoff::Backoff;
use tim_core::id::DatabaseName;
use tim_store::repartition::Reserve;
use tim_store::{Database, Engine, StoreError};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// A job may write this much without a reserve, whose creation would write far more.
const UNRESERVED_BYTES: u64 = 256 << 10;
/// Without a batch for this long, the bulk work has ended. A waiting job asks more often.
const IDLE: Duration = Duration::from_secs(30);
/// How soon the reserve is released once the disk is full.
const WATCH_INTERVAL: Duration = Duration::from_millis(20);
/// On a server, an attempt that fails fills the disk for a moment.
const RETRY: Backoff = Backoff {
    min: Duration::from_secs(30),
    max: Duration::from_mins(9),
};

#[derive(Default)]
pub(super) struct BulkSpace(parking_lot::Mutex<BTreeMap<DatabaseName, Arc<Mutex<Space>>>>);

impl std::fmt::Debug for BulkSpace {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("BulkSpace").finish_non_exhaustive()
    }
}

/// The bulk work in one database.
#[derive(Default)]
struct Space {
    reserve: Reserve,
    /// While there is a reserve, the databases on its disk, with their counts of full disks at its creation.
    watched: Vec<(Database, u64)>,
    has_watcher: bool,
    bytes: u64,
    last_batch: Option<Instant>,
    refusals: u32,
    retry_at: Option<Instant>,
}

impl Space {
    /// Releases the reserve if the disk has filled, or the work has ended.
    fn settle(&mut self) {
        if self
            .watched
            .iter()
            .any(|(database, count)| database.full_disks() != *count)
        {
            self.back_off();
        }
        if self.last_batch.is_some_and(|time| time.elapsed() >= IDLE) {
            self.release();
            self.bytes = 0;
            self.refusals = 0;
        }
    }

    fn back_off(&mut self) {
        self.release();
        self.retry_at = Some(Instant::now() + RETRY.delay(self.refusals));
        self.refusals = self.refusals.saturating_add(1);
    }

    fn release(&mut self) {
        self.reserve.release();
        self.watched.clear();
    }
}

/// Ends with the reserve.
async fn watch(space: Arc<Mutex<Space>>) {
    loop {
        sleep(WATCH_INTERVAL).await;
        let mut space = space.lock().await;
        space.settle();
        if space.watched.is_empty() {
            space.has_watcher = false;
            return;
        }
    }
}

impl Databases {
    /// [`Self::admit_bulk`] for a batch that may write to any database of the map.
    ///
    /// # Errors
    /// [`SPACE_LEFT_TO_CHAT`] while the reserve of any disk does not fit.
    #[crate::boxed]
    pub async fn admit_bulk_everywhere(&self, bytes: u64) -> Result<(), Report> {
        let names = Vec::from_iter(self.map().databases().into_iter().cloned());
        let disks = self.group_by_disk(&names).await;
        // One after another, the reserves of many servers would outlast the request.
        let admissions = Vec::from_iter(disks.iter().map(|disk| self.admit_on_disk(disk, bytes)));
        join_all(admissions).await.into_iter().collect()
    }

    /// A reserve serves its whole disk. One for each database would write gigabytes for a small import.
    async fn admit_on_disk(&self, names: &[DatabaseName], bytes: u64) -> Result<(), Report> {
        for name in names {
            match self.admit_bulk(name, bytes).await {
                Ok(()) => break,
                Err(report) if *report.cause() == SPACE_LEFT_TO_CHAT => return Err(report),
                // A database that is down fails only the writes that need it.
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Admits a batch that adds about `bytes` to a database. Every job that writes in bulk calls it before
    /// each batch.
    ///
    /// # Errors
    /// [`SPACE_LEFT_TO_CHAT`] while the reserve does not fit.
    #[crate::boxed]
    pub async fn admit_bulk(&self, name: &DatabaseName, bytes: u64) -> Result<(), Report> {
        let database = self.database(name)?;
        let refusal = || {
            let observed = format!("database {name} is short of disk space, which is left to chat");
            Report::new(&SPACE_LEFT_TO_CHAT, observed)
        };
        let shared = Arc::clone(self.bulk_space.0.lock().entry(name.clone()).or_default());
        let mut space = shared.lock().await;
        space.settle();
        space.last_batch = Some(Instant::now());
        space.bytes = space.bytes.saturating_add(bytes);
        if space.retry_at.is_some_and(|time| Instant::now() < time) {
            return Err(refusal());
        }
        if space.bytes <= UNRESERVED_BYTES {
            return Ok(());
        }
        // SQLite's free space is known, so nothing has to occupy it.
        let is_server = database.engine() != Engine::Sqlite;
        if is_server && space.watched.is_empty() {
            let sharing = self.sharing_disk_with(name);
            let others = sharing.iter().filter_map(|other| self.store.database(other).ok());
            let with_count = |database: Database| {
                let count = database.full_disks();
                (database, count)
            };
            space.watched = others.chain([database.clone()]).map(with_count).collect();
            if !std::mem::replace(&mut space.has_watcher, true) {
                tokio::spawn(watch(Arc::clone(&shared)));
            }
        }
        loop {
            let kept = space.reserve.keep(&database).await;
            space.last_batch = Some(Instant::now());
            match kept {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(StoreError::DiskFull { .. }) => {
                    if is_server {
                        space.back_off();
                    }
                    return Err(refusal());
                }
                Err(error) => return Err(error.report()),
            }
        }
    }
}
