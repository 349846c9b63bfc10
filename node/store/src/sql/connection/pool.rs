//! The connection pool for one PostgreSQL or MySQL database.
//!
//! It opens one connection at a time, in a task of its own: a slow server sees no burst of handshakes, and a
//! request that is cancelled never aborts one. MySQL blocks a host after 100 aborted handshakes in a row.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tim_core::backoff::Backoff;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::abandoned::{self, Abandoned};
use super::activity::Activity;
use super::handshake::{Connection, Connector};
use super::lease::Remains;
use super::outage::Outages;
use super::{CommitCheck, Isolation, LIFETIME_MAX, Lease, Limits, Lineage, Purpose, within};
use crate::sql::dsn::Server;
use crate::sql::error::{DriverError, Fault};
use crate::sql::usage::PoolSize;

/// An idle connection is closed after this long, before a firewall or NAT gateway drops it silently.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// A connection that has responded this recently is used without the liveness check of `BEGIN`.
const RECENT: Duration = Duration::from_secs(3);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// How long a request waits for the connection of a [quiet](super::activity) pool, before another is opened.
const QUIET_WAIT: Duration = Duration::from_millis(200);

/// Backoff after a failed connection attempt. It doubles up to the maximum.
const BACKOFF: Backoff = Backoff::from_millis(50, 500);

/// Maximum backoff after a TLS failure on MySQL, which counts it as an aborted handshake.
const MYSQL_TLS_BACKOFF_MAX: Duration = Duration::from_secs(30);

/// How long a pool stays smaller after the server has run out of connections.
const SHRUNK_TIME: Duration = Duration::from_secs(60);

/// Interval between checks of whether abandoned sessions have ended.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Longest wait for another commit to finish. The server ends a transaction that is idle for 3 s.
const ADMISSION_LIMIT: Duration = Duration::from_secs(2);

/// A pool. Cloning is cheap.
#[derive(Debug, Clone)]
pub(crate) struct Pool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    commit_check: CommitCheck,
    connector: Connector,
    /// Requests queue here in order; only the first one waits for `changed`.
    queue: tokio::sync::Mutex<()>,
    changed: Notify,
    commit_ended: Notify,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// With the time of their release. The newest is used first, so that surplus connections expire.
    idle: Vec<(Connection, Instant)>,
    leased: u32,
    /// Leases whose `COMMIT` has been admitted.
    committing: u32,
    abandoned: Abandoned,
    activity: Activity,
    checker: Checker,
    /// The current maximum size.
    limit: u32,
    /// When the limit was last lowered in favour of the server's other clients.
    shrunk: Option<Instant>,
    connecting: bool,
    /// The latest connection attempt, if it failed.
    failure: Option<Failure>,
    outages: Outages,
    /// Connections opened before this are not reused.
    retired: Option<Instant>,
    /// When a working connection was last released, and when that one had been opened.
    last_release: Option<(Instant, Instant)>,
    sweeping: bool,
    closed: bool,
}

/// The task that checks the abandoned sessions.
#[derive(Debug, Default, PartialEq, Eq)]
enum Checker {
    #[default]
    Stopped,
    Running,
    /// It gets the next connection, so that a busy pool regains its places.
    Acquiring,
}

/// The reason for acquiring a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Use {
    Request,
    Check,
}

impl State {
    /// How many more connections may be leased. If all places are abandoned, the check gets one connection
    /// beyond the limit.
    fn room(&self, purpose: Use) -> u32 {
        let abandoned = match purpose {
            Use::Request => self.abandoned.count(),
            Use::Check => self.abandoned.count().min(self.limit.saturating_sub(1)),
        };
        self.limit.saturating_sub(self.leased + abandoned)
    }

    /// Gives up a quarter of the open connections, but keeps `least`.
    fn shrink(&mut self, least: u32) {
        let open = self.leased + self.idle.len() as u32;
        if open > 0 {
            self.limit = self.limit.min((open * 3 / 4).max(least));
            self.shrunk = Some(Instant::now());
            self.close_surplus();
        }
    }

    fn close_surplus(&mut self) {
        let kept = self.room(Use::Check) as usize;
        for (connection, _) in self.idle.drain(..self.idle.len().saturating_sub(kept)) {
            close_later(connection);
        }
    }
}

#[derive(Debug)]
struct Failure {
    error: DriverError,
    at: Instant,
    backoff: Duration,
}

impl Pool {
    /// Creates a pool without connecting.
    pub(crate) fn new(server: &Server, limits: Limits, purpose: Purpose, lineage: Option<Lineage>) -> Self {
        Self(Arc::new(Shared {
            commit_check: lineage.as_ref().map(CommitCheck::new).unwrap_or_default(),
            connector: Connector::new(server, limits, purpose, lineage),
            queue: tokio::sync::Mutex::default(),
            changed: Notify::new(),
            commit_ended: Notify::new(),
            state: Mutex::new(State {
                limit: limits.connections,
                ..State::default()
            }),
        }))
    }

    /// Returns the host of the newest connection.
    pub(crate) fn host(&self) -> &str {
        self.connector().host()
    }

    pub(super) fn connector(&self) -> &Connector {
        &self.0.connector
    }

    pub(super) fn commit_check(&self) -> &CommitCheck {
        &self.0.commit_check
    }

    /// Changes the maximum size, up to the configured one. Surplus connections are closed once they are idle.
    pub(crate) fn limit(&self, most: u32) {
        let mut state = self.state();
        let ceiling = match state.shrunk {
            Some(at) if at.elapsed() < SHRUNK_TIME => state.limit,
            _ => self.connector().limits.connections,
        };
        state.limit = most.min(ceiling).max(1);
        state.close_surplus();
    }

    /// Frees connections for a client that has none. A later [`Self::limit`] restores the size.
    pub(crate) fn shrink(&self) {
        self.state().shrink(1);
    }

    pub(super) fn size_max(&self) -> u32 {
        self.state().limit
    }

    pub(crate) fn size(&self) -> PoolSize {
        let state = self.state();
        PoolSize {
            used: (state.leased + state.abandoned.count()).into(),
            idle: state.idle.len() as u64,
            limit: state.limit.into(),
        }
    }

    pub(crate) fn outages(&self) -> Vec<Range<Instant>> {
        self.state().outages.latest(Instant::now())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a transaction. `BEGIN` doubles as the liveness check of an idle connection, and is retried
    /// once.
    pub(crate) async fn begin(&self, isolation: Isolation) -> Result<Lease, DriverError> {
        let mut lease = self.acquire().await?;
        if lease.begin(isolation).await.is_err() {
            drop(lease);
            lease = self.acquire().await?;
            lease.begin(isolation).await?;
        }
        Ok(lease)
    }

    /// Takes a recently used connection for statements outside a transaction, if one is idle and no request
    /// is waiting. Through a pooler, such statements would lack the session's settings.
    pub(crate) fn begin_unlocked(&self) -> Option<Lease> {
        let _first = self.0.queue.try_lock().ok()?;
        let mut state = self.state();
        let has_room = state.room(Use::Request) > 0 && state.checker != Checker::Acquiring;
        let (connection, _) = state.idle.pop_if(|(connection, released)| {
            has_room && !connection.stateless && released.elapsed() < RECENT
        })?;
        state.leased += 1;
        Some(Lease::unlocked(self.clone(), connection))
    }

    async fn acquire(&self) -> Result<Lease, DriverError> {
        let requested = Instant::now();
        let wait = async {
            let _first = self.0.queue.lock().await;
            loop {
                if let Some(lease) = self.try_acquire(requested, Use::Request)? {
                    return Ok(lease);
                }
                // Also wakes up when a backoff has passed.
                let _ = tokio::time::timeout(BACKOFF.min, self.0.changed.notified()).await;
            }
        };
        let limit = self.connector().duration_max() + BACKOFF.max;
        within(limit, wait).await.unwrap_or_else(|| Err(self.exhausted()))
    }

    /// Takes an idle connection, or starts to open one.
    fn try_acquire(&self, requested: Instant, purpose: Use) -> Result<Option<Lease>, DriverError> {
        let mut state = self.state();
        if state.closed {
            return Err(DriverError::new(Fault::Closed, "the connection pool is closed"));
        }
        let has_room =
            state.room(purpose) > 0 && (purpose == Use::Check || state.checker != Checker::Acquiring);
        if has_room && let Some((connection, _)) = state.idle.pop() {
            state.leased += 1;
            return Ok(Some(Lease::new(self.clone(), connection)));
        }
        if let Some(failure) = &state.failure {
            let remaining = failure.backoff.saturating_sub(failure.at.elapsed());
            // While others are in use, as at the server's connection limit, waiting for one of them is
            // enough.
            if state.leased == 0 && (failure.at >= requested || remaining > BACKOFF.max) {
                return Err(failure.error.clone());
            }
            if !remaining.is_zero() {
                return Ok(None);
            }
        }
        let waits = self.is_quiet(&state) && state.leased > 0 && requested.elapsed() < QUIET_WAIT;
        if has_room && !state.connecting && !waits {
            state.connecting = true;
            state.outages.connecting(Instant::now());
            if !std::mem::replace(&mut state.sweeping, true) {
                tokio::spawn(sweep(Arc::downgrade(&self.0)));
            }
            tokio::spawn(self.clone().connect().instrument(tracing::debug_span!("connect")));
        }
        Ok(None)
    }

    /// An external database gets no background reads, and its logins are never commits.
    fn is_quiet(&self, state: &State) -> bool {
        self.connector().purpose == Purpose::Partition && state.activity.is_quiet()
    }

    /// Closes the idle connections that have expired, or that a quiet pool can do without.
    fn sweep_once(&self) {
        if let Some(since) = Instant::now().checked_sub(IDLE_MAX) {
            self.evict_idle(since);
        }
        let mut state = self.state();
        state.activity.end_period();
        if self.is_quiet(&state) {
            let surplus = state.idle.len().saturating_sub(1);
            for (connection, _) in state.idle.drain(..surplus) {
                close_later(connection);
            }
        }
    }

    /// Why no connection became available in time.
    fn exhausted(&self) -> DriverError {
        let state = self.state();
        match &state.failure {
            Some(failure) if state.leased == 0 || failure.error.is_connect_timeout() => failure.error.clone(),
            Some(failure) if failure.error.fault == Fault::Crowded => {
                let reason = format!(
                    "all pooled connections are in use, and the server allows no more: {}",
                    failure.error
                );
                DriverError::new(Fault::Timeout, reason)
            }
            Some(failure) => DriverError::new(Fault::Connection, failure.error.to_string()),
            None if state.connecting && state.leased == 0 => self.connector().timed_out(),
            None => {
                let stalled = state.abandoned.stalled_commit(self.connector().limits.statement);
                let reason = match state.abandoned.wait() {
                    Some(wait) => format!(
                        "all pooled connections are in use; abandoned statements still run on the server ({wait})"
                    ),
                    None => "all pooled connections are in use".to_owned(),
                };
                stalled.unwrap_or_else(|| DriverError::new(Fault::Timeout, reason))
            }
        }
    }

    /// Returns an error if the server is still working on a commit that has timed out.
    pub(super) fn stalled_commit(&self) -> Option<DriverError> {
        self.state()
            .abandoned
            .stalled_commit(self.connector().limits.statement)
    }

    /// Returns whether a connection that was open at `sent` has worked in the second half of the time since.
    pub(super) fn has_responded(&self, sent: Instant) -> bool {
        let last = self.state().last_release;
        last.is_some_and(|(released, opened)| opened <= sent && released.elapsed() < sent.elapsed() / 2)
    }

    /// Admits a `COMMIT` that follows writes, if a place stays free for a plain one. The writes may wait for
    /// that one's locks.
    pub(super) fn admit_writing_commit(&self) -> bool {
        let mut state = self.state();
        let has_room = state.committing + state.abandoned.commits() + 2 < state.limit;
        state.committing += u32::from(has_room);
        has_room
    }

    /// Waits until a `COMMIT` may be sent. Commits can hang, so they never take the last place, which then
    /// serves reads.
    pub(super) async fn admit_commit(&self) -> Result<(), DriverError> {
        let wait = async {
            loop {
                let ended = self.0.commit_ended.notified();
                {
                    let mut state = self.state();
                    if state.committing + state.abandoned.commits() < state.limit.saturating_sub(1).max(1) {
                        state.committing += 1;
                        return true;
                    }
                    if state.committing == 0 {
                        return false;
                    }
                }
                ended.await;
            }
        };
        if within(ADMISSION_LIMIT, wait).await == Some(true) {
            return Ok(());
        }
        let busy = || DriverError::new(Fault::Contention, "earlier commits have not finished");
        Err(self.stalled_commit().unwrap_or_else(busy))
    }

    /// Queries which abandoned sessions are still busy, and frees the places of the others.
    async fn check_abandoned(&self) {
        let requested = Instant::now();
        self.state().checker = Checker::Acquiring;
        let acquired = loop {
            match self.try_acquire(requested, Use::Check).transpose() {
                Some(acquired) => break acquired,
                None => tokio::time::sleep(BACKOFF.min / 10).await,
            }
        };
        let ids = {
            let mut state = self.state();
            state.checker = Checker::Running;
            state.abandoned.ids()
        };
        self.0.changed.notify_one();
        let response = match acquired {
            Ok(mut lease) => {
                lease
                    .query(abandoned::query(self.connector().is_mysql(), &ids))
                    .await
            }
            Err(_) => return self.state().abandoned.forget_waits(),
        };
        let mut state = self.state();
        match response {
            Ok(response) => state.abandoned.update(ids.len(), &abandoned::busy(&response)),
            // Otherwise the places would be lost for good.
            Err(error) if matches!(error.fault, Fault::Denied | Fault::Other) => {
                tracing::warn!(%error, "cannot list the server's sessions; abandoned ones are not counted");
                state.abandoned.update(ids.len(), &[]);
            }
            Err(_) => state.abandoned.forget_waits(),
        }
        self.0.changed.notify_one();
    }

    async fn connect(self) {
        let connected = self.commit_check().connect(self.connector()).await;
        let mut state = self.state();
        state.connecting = false;
        // A server that is out of connections has responded too.
        let fault = connected.as_ref().err().map(|error| &error.fault);
        if fault.is_none_or(|fault| *fault == Fault::Crowded) {
            state.outages.reached(Instant::now());
        }
        let previous = state.failure.take();
        match connected {
            Ok(connection) if state.closed => close_later(connection),
            Ok(connection) => state.idle.push((connection, Instant::now())),
            Err(error) => {
                tracing::debug!(%error, "failed to connect to a database");
                if error.fault == Fault::Crowded && self.connector().purpose == Purpose::Partition {
                    // Leaves room for new nodes and backups.
                    state.shrink(2);
                }
                let is_counted = error.fault == Fault::Tls && self.connector().is_mysql();
                // It grows from its last value, because the maximum depends on the error.
                let max = if is_counted {
                    MYSQL_TLS_BACKOFF_MAX
                } else {
                    BACKOFF.max
                };
                let doubled = |min| Backoff { min, max }.delay(1);
                state.failure = Some(Failure {
                    error,
                    at: Instant::now(),
                    backoff: previous.map_or(BACKOFF.min, |previous| doubled(previous.backoff)),
                });
            }
        }
        self.0.changed.notify_one();
    }

    /// Ends a lease. `connection` is absent if it was discarded.
    pub(super) fn release(&self, connection: Option<Connection>, remains: &Remains) {
        let mut state = self.state();
        state.leased -= 1;
        state.activity.count_lease(remains.commit_sent.is_some());
        if remains.commit_sent.is_some() {
            state.committing -= 1;
            self.0.commit_ended.notify_waiters();
        }
        let mut starts_checker = false;
        if let (None, Some(session)) = (&connection, remains.session) {
            state.abandoned.add(session, remains.commit_sent);
            starts_checker = state.checker == Checker::Stopped;
            if starts_checker {
                state.checker = Checker::Running;
            }
        }
        if let Some(connection) = connection {
            let now = Instant::now();
            state.last_release = Some((now, connection.opened));
            state.outages.reached(now);
            let is_retired = state.retired.is_some_and(|retired| connection.opened <= retired);
            if state.closed || is_retired || connection.opened.elapsed() > LIFETIME_MAX {
                close_later(connection);
            } else {
                state.idle.push((connection, Instant::now()));
                state.close_surplus();
            }
        }
        drop(state);
        if starts_checker && let Ok(runtime) = Handle::try_current() {
            runtime.spawn(check(Arc::downgrade(&self.0)));
        }
        self.0.changed.notify_one();
    }

    /// Closes the connections that have been idle since before `since`.
    ///
    /// Called when a request sent at `since` got no response: these probably lead to the same dead server,
    /// and trying them would cost one timeout each. Connections that have responded since then stay.
    pub(super) fn evict_idle(&self, since: Instant) {
        let mut state = self.state();
        let stale = state.idle.partition_point(|(_, released)| *released <= since);
        for (connection, _) in state.idle.drain(..stale) {
            close_later(connection);
        }
    }

    /// Uses only new connections from now on. Running transactions finish first.
    pub(super) fn retire(&self) {
        self.state().retired = Some(Instant::now());
        self.evict_idle(Instant::now());
    }

    /// Closes the idle connections now, and the others when they are released.
    pub(crate) async fn close(&self) {
        let idle = {
            let mut state = self.state();
            state.closed = true;
            std::mem::take(&mut state.idle)
        };
        self.0.changed.notify_one();
        for (connection, _) in idle {
            connection.driver.close().await;
        }
    }
}

pub(super) fn close_later(connection: Connection) {
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(connection.driver.close());
    }
}

/// Checks the abandoned sessions until none is left or the pool is closed.
#[tim_macros::boxed]
async fn check(shared: Weak<Shared>) {
    while let Some(pool) = shared.upgrade().map(Pool) {
        pool.check_abandoned().await;
        {
            let mut state = pool.state();
            if state.closed || state.abandoned.count() == 0 {
                state.checker = Checker::Stopped;
                return;
            }
        }
        drop(pool);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Sweeps for as long as the pool exists.
async fn sweep(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        Pool(shared).sweep_once();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::dsn::{Dsn, Target};

    #[tokio::test(start_paused = true)]
    async fn commits_that_may_wait_for_locks_leave_room_for_the_locks_holder() {
        let Target::Server(server) = "postgres://tim@db/tim".parse::<Dsn>().unwrap().target else {
            panic!("no server");
        };
        for limit in 1..=16 {
            let pool = Pool::new(&server, Limits::default(), Purpose::Partition, None);
            pool.limit(limit);
            while pool.admit_writing_commit() {}
            pool.admit_commit().await.unwrap();
        }
    }

    #[tokio::test]
    #[ignore = "needs a database server"]
    async fn quiet_pool_keeps_one_connection_unless_that_is_blocked_on_postgresql() {
        use tim_test_support::database::{self, Kind};
        let running = database::Server::start(Kind::Postgres).unwrap();
        let dsn: Dsn = running.dsn(&running.create_database().unwrap()).parse().unwrap();
        let Target::Server(server) = dsn.target else {
            panic!("no server");
        };
        let pool = Pool::new(&server, Limits::default(), Purpose::Partition, None);
        let acquire = async || pool.begin(Isolation::Session).await.unwrap();
        for lease in [acquire().await, acquire().await, acquire().await] {
            lease.commit().await.unwrap();
        }
        assert_eq!(pool.size().idle, 3);
        (0..super::super::activity::QUIET_PERIODS).for_each(|_| pool.sweep_once());
        assert_eq!(pool.size().idle, 1);

        let _blocked = acquire().await;
        // A request in the future has not waited yet, however slow the machine is.
        let requested = Instant::now() + IDLE_MAX;
        assert!(pool.try_acquire(requested, Use::Request).unwrap().is_none());
        assert!(!pool.state().connecting);
        let _second = acquire().await;
        assert_eq!(pool.size().used, 2);
    }

    #[tokio::test]
    async fn pool_gives_up_connections_for_a_limited_time() {
        let Target::Server(server) = "postgres://tim@db/tim".parse::<Dsn>().unwrap().target else {
            panic!("no server");
        };
        let pool = Pool::new(&server, Limits::default(), Purpose::Partition, None);
        for (open, limit) in [(0, 16), (8, 6), (2, 1), (1, 1)] {
            pool.state().leased = open;
            pool.shrink();
            pool.limit(16);
            assert_eq!(pool.size_max(), limit);
        }
        pool.state().shrunk = Instant::now().checked_sub(SHRUNK_TIME);
        pool.limit(16);
        assert_eq!(pool.size_max(), 16);
    }
}
