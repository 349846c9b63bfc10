//! Follows the [journal](tim_core::journal) of every open database: once a second, and when a request needs
//! it. In a cluster with many databases, the quiet ones are read less often.
//!
//! Each database has its own task, so one that fails or hangs delays no other.

mod demand;

use crate::clock;
use crate::databases::Databases;
use crate::metrics::Metrics;
use demand::Demand;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_core::journal::{Reader, Update};
use tim_core::map::PartitionMap;
use tim_core::time::Moment;
use tim_store::{StoreError, journal};
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// The longest time between two reads of a journal that is not quiet.
const POLL_MS: u64 = 1_000;
/// A journal is quiet once it has not changed for this long.
const QUIET_AFTER_MS: u64 = 10_000;
/// The quiet journals share this many reads per [`POLL_MS`].
const QUIET_POLLS: u64 = 16;
/// It limits how much later a lost push is repaired.
const QUIET_POLL_MAX_MS: u64 = 4_000;
/// After a read has taken this long, requests stop waiting for that journal until one is faster.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// The outcome of a read that has found nothing for the listeners.
const UNCHANGED: &str = "unchanged";

type Listener = Box<dyn Fn(&DatabaseName, &Update) + Send + Sync>;
type Followers = BTreeMap<DatabaseName, (Arc<Follower>, AbortHandle)>;

struct Follower {
    demand: Demand,
    /// The [`Moment`] of the last successful read, or at which the database was opened.
    read_at: AtomicU64,
}

/// This node's readers of the journals.
pub struct Journal {
    databases: Arc<Databases>,
    metrics: Arc<Metrics>,
    listeners: RwLock<Vec<Listener>>,
    followers: watch::Sender<Followers>,
    is_urgent: AtomicBool,
}

impl Journal {
    pub fn new(databases: &Arc<Databases>, metrics: &Arc<Metrics>) -> Arc<Self> {
        Arc::new(Self {
            databases: Arc::clone(databases),
            metrics: Arc::clone(metrics),
            listeners: RwLock::default(),
            followers: watch::Sender::default(),
            is_urgent: AtomicBool::new(false),
        })
    }

    /// Passes each database's later updates to `listener`, in order. It must not block. A database that gains
    /// slots also reports [`Update::Reset`].
    pub fn listen(&self, listener: impl Fn(&DatabaseName, &Update) + Send + Sync + 'static) {
        self.listeners.write().push(Box::new(listener));
    }

    /// Returns for how many seconds the journal of each open database in the map has not been read.
    pub fn lag_seconds(&self) -> Vec<(DatabaseName, u64)> {
        let map = self.databases.map();
        let followers = self.followers.borrow();
        let lag = |name: &DatabaseName| {
            let read_at = Moment(followers.get(name)?.0.read_at.load(Ordering::Relaxed));
            Some((name.clone(), clock::now().since_ms(read_at) / 1_000))
        };
        map.databases().into_iter().filter_map(lag).collect()
    }

    /// Reads the journals of the open databases. A starting node does so before its first login, when a reset
    /// costs nothing.
    #[crate::boxed]
    pub async fn catch_up(&self) {
        let names = self.databases.migrated();
        let mut followers = self.followers.subscribe();
        let are_followed = |followers: &Followers| names.iter().all(|name| followers.contains_key(name));
        drop(timeout(STALLED_AFTER, followers.wait_for(are_followed)).await);
        self.read_at(&names, clock::now()).await;
    }

    /// Keeps quiet journals at the usual interval, for a listener that learns of new messages only from them.
    pub fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Ordering::Relaxed);
    }

    /// Returns the time until the next read of a journal that has not changed for `unchanged_ms`.
    fn poll_interval_ms(&self, unchanged_ms: u64) -> u64 {
        if unchanged_ms < QUIET_AFTER_MS || self.is_urgent.load(Ordering::Relaxed) {
            return POLL_MS;
        }
        let n_journals = self.followers.borrow().len() as u64;
        (POLL_MS * n_journals / QUIET_POLLS).clamp(POLL_MS, QUIET_POLL_MAX_MS)
    }

    /// Starts a read of every journal, without waiting for it.
    pub fn read_all_now(&self) {
        let waiter = Arc::new(oneshot::channel().0);
        for (follower, _) in self.followers.borrow().values() {
            follower.demand.add(clock::now(), &waiter);
        }
    }

    /// Waits until a read of each journal that begins at `due` or later has ended or stalled.
    pub(crate) async fn read_at(&self, names: &[DatabaseName], due: Moment) {
        self.read_each_at(names, |_| due).await;
    }

    /// [`Self::read_at`], with a time for each database.
    pub(crate) async fn read_each_at(&self, names: &[DatabaseName], due: impl Fn(&DatabaseName) -> Moment) {
        let (waiter, released) = oneshot::channel();
        let waiter = Arc::new(waiter);
        for name in names {
            if let Some((follower, _)) = self.followers.borrow().get(name) {
                follower.demand.add(due(name), &waiter);
            }
        }
        drop(waiter);
        let _ = released.await;
    }

    /// Keeps one task per open database. The source of a repartition is thus read to its end. Returns only if
    /// a task panics.
    #[crate::boxed]
    pub async fn run(self: Arc<Self>) {
        let mut opened = self.databases.opened();
        let mut tasks = JoinSet::new();
        loop {
            let names = opened.borrow_and_update().clone();
            self.followers.send_modify(|followers| {
                followers.retain(|name, (_, task)| {
                    if !names.contains(name) {
                        task.abort();
                    }
                    names.contains(name)
                });
                for name in names {
                    followers.entry(name.clone()).or_insert_with(|| {
                        let follower = Arc::new(Follower {
                            demand: Demand::default(),
                            read_at: AtomicU64::new(clock::now().0),
                        });
                        let task = tasks.spawn(Arc::clone(&self).follow(name, Arc::clone(&follower)));
                        (follower, task)
                    });
                }
            });
            tokio::select! {
                _ = opened.changed() => {}
                Some(Err(error)) = tasks.join_next() => if error.is_panic() {
                    return;
                },
            }
        }
    }

    async fn follow(self: Arc<Self>, name: DatabaseName, follower: Arc<Follower>) {
        let mut reader = Reader::default();
        let mut map = self.databases.map();
        let mut poll_at = clock::now();
        let mut changed_at = clock::now();
        loop {
            let waiters = follower.demand.next(poll_at).await;
            let began = clock::now();
            let mut read = pin!(self.read(&name, &mut reader, &mut map));
            let in_time = timeout(STALLED_AFTER, read.as_mut()).await;
            follower.demand.set_stalled(in_time.is_err());
            drop(waiters);
            let result = match in_time {
                Ok(result) => result,
                Err(_) => read.await,
            };
            match &result {
                Ok(_) => follower.read_at.store(clock::now().0, Ordering::Relaxed),
                // The probe reports an outage.
                Err(error) => tracing::debug!(database = %name, %error, "its journal could not be read"),
            }
            if !matches!(result, Ok(UNCHANGED)) {
                changed_at = began;
            }
            poll_at = began.plus_ms(self.poll_interval_ms(began.since_ms(changed_at)));
            self.metrics.journal_read(result.unwrap_or("failed"));
        }
    }

    /// Reads a journal to its end, and returns the outcome. `map` is that of the previous read.
    async fn read(
        &self,
        name: &DatabaseName,
        reader: &mut Reader,
        map: &mut Arc<PartitionMap>,
    ) -> Result<&'static str, StoreError> {
        let database = self.databases.store().database(name)?;
        let began = self.databases.index.write().begin_read();
        let update = Box::pin(journal::read(&database, reader)).await?;
        self.databases.index.write().apply(name, began, &update);
        let notify = |update: &Update| {
            self.listeners
                .read()
                .iter()
                .for_each(|listener| listener(name, update))
        };
        notify(&update);
        let previous = std::mem::replace(map, self.databases.map());
        let Update::Changed(record) = &update else {
            // A cutover may be the cause.
            self.databases.need_map.notify_one();
            return Ok("reset");
        };
        // This node may never see the end of their former database's journal.
        if !Arc::ptr_eq(map, &previous) && map.has_new_slots(name, &previous) {
            notify(&Update::Reset);
        }
        Ok(
            if record.invalidations.is_empty() && record.deliveries.is_empty() {
                UNCHANGED
            } else {
                "changed"
            },
        )
    }
}
