//! Drives [`tim_core::schedule`]: every transaction waits here for its connection, with the priority of its
//! task.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tim_core::id::AccountId;
use tim_core::schedule::{self, Counts, Scheduler, Ticket};
use tokio::sync::oneshot;
use tokio::task::futures::TaskLocalFuture;
use tokio::time::Instant;

use crate::sql::connection::{Connections, within};
use crate::sql::error::{DriverError, Fault, StoreError};
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::usage::Stopwatch;

/// Longest wait for a connection, unless the timeout for connecting is longer.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// Logins may have half of these rows in flight, and repairs a quarter.
const ROWS: usize = 32_768;
/// Longest wait for rows. It is long, because a search that fails starts over.
const ROWS_WAIT_MAX: Duration = Duration::from_secs(60);

tokio::task_local! {
    /// The priority, and the hash of the account.
    static SCOPE: (Priority, Option<u64>);
}

/// A future whose transactions have a priority.
pub type Scoped<F> = TaskLocalFuture<(Priority, Option<u64>), F>;

/// The [priority](schedule::Priority) of a task's transactions. It is `Commit` outside a scope, also in a
/// newly spawned task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Priority {
    Commit,
    Cursor,
    Interactive,
    Login,
    Repair,
}

fn current() -> (Priority, Option<u64>) {
    SCOPE.try_with(|scope| *scope).unwrap_or((Priority::Commit, None))
}

impl Priority {
    /// Runs `future` with this priority, for the account of the caller's scope.
    pub fn scope<F: Future>(self, future: F) -> Scoped<F> {
        SCOPE.scope((self, current().1), future)
    }

    /// Runs `future` with this priority, within the share of `account`.
    pub fn scope_for<F: Future>(self, account: &AccountId, future: F) -> Scoped<F> {
        SCOPE.scope(
            (self, Some(tim_core::placement::hash(account.as_bytes()))),
            future,
        )
    }

    /// Like [`Self::scope`], but keeps the caller's priority if that is lower.
    pub fn at_most<F: Future>(self, future: F) -> Scoped<F> {
        std::cmp::max_by_key(self, current().0, |priority| priority.class()).scope(future)
    }

    fn class(self) -> schedule::Priority {
        schedule::Priority::ALL[self as usize]
    }
}

/// It is `None` once the request has been failed.
type Waiter = Option<oneshot::Sender<Result<(), StoreError>>>;

#[derive(Debug, Clone)]
struct Queue(Arc<Mutex<Scheduler<Waiter>>>);

/// A share of a database. Dropping it starts the next request.
#[derive(Debug)]
pub struct Permit {
    queue: Queue,
    ticket: Ticket,
    stopwatch: Option<Box<Stopwatch>>,
}

impl Permit {
    /// Notes when the request got its first connection.
    pub(crate) fn acquired(&mut self, at: Instant) {
        if let Some(stopwatch) = &mut self.stopwatch {
            stopwatch.acquired.get_or_insert(at);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.queue.change(|scheduler| scheduler.finish(self.ticket));
    }
}

impl Queue {
    fn new(capacity: usize) -> Self {
        Self(Arc::new(Mutex::new(Scheduler::new(capacity))))
    }

    fn lock(&self) -> MutexGuard<'_, Scheduler<Waiter>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, change: impl FnOnce(&mut Scheduler<Waiter>) -> T) -> T {
        let mut scheduler = self.lock();
        let result = change(&mut scheduler);
        for waiter in std::iter::from_fn(|| scheduler.start_next()).flatten() {
            // A request that has left drops its permit too.
            let _ = waiter.send(Ok(()));
        }
        result
    }

    /// Returns `None` after `limit`.
    async fn wait(
        &self,
        priority: Priority,
        units: usize,
        limit: Duration,
        stopwatch: Option<Box<Stopwatch>>,
    ) -> Option<Result<Permit, StoreError>> {
        let (start, mut started) = oneshot::channel();
        let permit = Permit {
            ticket: self
                .change(|scheduler| scheduler.request(priority.class(), current().1, units, Some(start))),
            queue: self.clone(),
            stopwatch,
        };
        let result = match started.try_recv().ok() {
            Some(result) => result,
            None => within(limit, started).await?.ok()?,
        };
        Some(result.map(|()| permit))
    }
}

/// The queues of one database.
pub(crate) struct Queues {
    connections: Queue,
    /// A SQLite file's only writer is not among `connections`.
    writer: Option<Queue>,
    rows: Queue,
}

impl Queues {
    pub(crate) fn new(connections: &Connections) -> Self {
        Self {
            connections: Queue::new(connections.readers_max() as usize),
            writer: matches!(connections, Connections::Sqlite(_)).then(|| Queue::new(1)),
            rows: Queue::new(ROWS),
        }
    }

    pub(crate) fn resize(&self, connections: u32) {
        self.connections
            .change(|scheduler| scheduler.resize(connections as usize));
    }

    /// Fails all that wait for a connection, after the pool could not provide one. They would otherwise time
    /// out one by one.
    pub(crate) fn fail_waiting(&self, error: &StoreError) {
        for waiter in self.connections.lock().waiters().filter_map(Option::take) {
            let _ = waiter.send(Err(error.clone()));
        }
    }
}

impl Database {
    /// Waits until this task may take a connection.
    #[tim_macros::boxed]
    pub(crate) async fn connection_permit(&self, access: Access) -> Result<Permit, StoreError> {
        let queues = &self.inner.queues;
        let writes = access == Access::Write;
        let queue = queues
            .writer
            .as_ref()
            .filter(|_| writes)
            .unwrap_or(&queues.connections);
        let priority = match current().0 {
            // Commits can hang, and must then leave the share of queries free.
            Priority::Interactive if writes => Priority::Cursor,
            priority => priority,
        };
        let stopwatch = self.inner.shared.observer.get().map(|observer| {
            Box::new(Stopwatch {
                observer: Arc::clone(observer),
                database: self.name().clone(),
                is_write: writes,
                requested: Instant::now(),
                acquired: None,
            })
        });
        let permit = queue
            .wait(priority, 1, WAIT_MAX.max(self.inner.limits.connect), stopwatch)
            .await;
        permit.unwrap_or_else(|| match priority {
            // Only this counts against the database's health.
            Priority::Commit => Err(self.driver_error(DriverError::new(
                Fault::Timeout,
                "all pooled connections are in use",
            ))),
            _ => Err(self.overloaded()),
        })
    }

    /// Waits until a login or a repair may read `rows`. A task must not wait while it holds another such
    /// permit.
    ///
    /// # Errors
    /// [`StoreError::Overloaded`] after 60 s.
    #[tim_macros::boxed]
    pub async fn rows_permit(&self, priority: Priority, rows: usize) -> Result<Permit, StoreError> {
        let permit = self
            .inner
            .queues
            .rows
            .wait(priority, rows, ROWS_WAIT_MAX, None)
            .await;
        permit.unwrap_or_else(|| Err(self.overloaded()))
    }

    /// Returns how many requests of a priority wait for a connection or for rows, and how many have got a
    /// connection.
    #[must_use]
    pub fn queue_counts(&self, priority: schedule::Priority) -> Counts {
        let queues = &self.inner.queues;
        let mut counts = queues.connections.lock().counts(priority);
        counts.waiting += queues.rows.lock().counts(priority).waiting;
        if let Some(writer) = &queues.writer {
            let writes = writer.lock().counts(priority);
            counts.waiting += writes.waiting;
            counts.started += writes.started;
        }
        counts
    }

    fn overloaded(&self) -> StoreError {
        StoreError::Overloaded {
            database: self.name().clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::connection::Limits;
    use crate::sql::keys::StorageKeys;
    use crate::sql::store::{Store, StoreConfig};
    use crate::sql::usage::{ConnectionObserver, ConnectionUse};
    use tim_core::id::DatabaseName;

    impl ConnectionObserver for Mutex<Vec<(u64, Option<u64>)>> {
        fn observe(&self, _: &DatabaseName, used: ConnectionUse) {
            let held = used.held.map(|held| held.as_secs());
            self.lock().unwrap().push((used.waited.as_secs(), held));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn wait_for_a_connection_is_measured_apart_from_its_use() {
        let store = Store::new(StoreConfig {
            cluster: "chat".to_owned(),
            keys: StorageKeys::single([7; 32].into()).unwrap(),
        });
        let seen = Arc::new(Mutex::new(Vec::<(u64, Option<u64>)>::new()));
        store.observe_connections(seen.clone());
        let name = DatabaseName::new("d0").unwrap();
        let database = &store
            .add(name, "postgres://tim@unused.invalid/tim", Limits::default())
            .unwrap();
        database.limit_connections(1);
        let hold = |seconds: u64| async move {
            if let Ok(mut permit) = database.connection_permit(Access::Write).await {
                permit.acquired(Instant::now());
                tokio::time::sleep(Duration::from_secs(seconds)).await;
            }
        };
        futures::future::join3(hold(3), hold(20), hold(1)).await;
        assert_eq!(*seen.lock().unwrap(), [(0, Some(3)), (10, None), (3, Some(20))]);
    }

    /// A permit opens no connection, so the server need not respond.
    #[tokio::test(start_paused = true)]
    async fn queries_get_half_of_the_connections_and_wait_ten_seconds_for_one() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let dsn = format!("postgres://tim@{}/tim", listener.local_addr().unwrap());
        let store = Store::new(StoreConfig {
            cluster: "chat".to_owned(),
            keys: StorageKeys::single([7; 32].into()).unwrap(),
        });
        let database = store
            .add(DatabaseName::new("d0").unwrap(), &dsn, Limits::default())
            .unwrap();
        let query = || Priority::Interactive.scope(database.connection_permit(Access::Read));
        for (limit, share) in [(16, 8), (5, 2), (1, 1), (100, 8)] {
            database.limit_connections(limit);
            let mut permits = Vec::new();
            for _ in 0..share {
                permits.push(query().await.unwrap());
            }
            let started = Instant::now();
            assert!(matches!(query().await, Err(StoreError::Overloaded { .. })));
            assert_eq!(started.elapsed().as_secs(), 10);
            assert_eq!(database.connection_permit(Access::Write).await.is_ok(), limit > 1);
            let fail = async { database.inner.queues.fail_waiting(&StoreError::RepairPending) };
            let (failed, ()) = futures::future::join(query(), fail).await;
            assert!(matches!(failed, Err(StoreError::RepairPending)));
            let (permit, ()) = futures::future::join(query(), async { drop(permits.pop()) }).await;
            drop(permit.unwrap());
        }
    }
}
