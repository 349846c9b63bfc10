//! The connection pool for one PostgreSQL or MySQL database.
//!
//! It opens one connection at a time, in a task of its own: a slow server sees no burst of handshakes, and a request that
//! is cancelled never aborts one. MySQL blocks a host after 100 aborted handshakes in a row.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::Instrument as _;

use super::handshake::{Connection, Connector};
use super::{Isolation, LIFETIME_MAX, Lease, Limits, Purpose, within};
use crate::dsn::Server;
use crate::error::{DriverError, Fault};

/// An idle connection is closed after this long, before a firewall or NAT gateway drops it silently.
const IDLE_MAX: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Backoff after a failed connection attempt. It doubles up to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// Maximum backoff after a TLS failure on MySQL, which counts it as an aborted handshake.
const MYSQL_TLS_BACKOFF_MAX: Duration = Duration::from_secs(30);

/// A pool. Cloning is cheap.
#[derive(Debug, Clone)]
pub(crate) struct Pool(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    connector: Connector,
    /// Requests queue here in order; only the first one waits for `changed`.
    queue: tokio::sync::Mutex<()>,
    changed: Notify,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// With the time of their release. The newest is used first, so that surplus connections expire.
    idle: Vec<(Connection, Instant)>,
    leased: u32,
    /// The current maximum size.
    limit: u32,
    connecting: bool,
    /// The latest connection attempt, if it failed.
    failure: Option<Failure>,
    /// Connections opened before this are not reused.
    retired: Option<Instant>,
    sweeping: bool,
    closed: bool,
}

impl State {
    fn close_surplus(&mut self) {
        let kept = self.limit.saturating_sub(self.leased) as usize;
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
    pub(crate) fn new(server: &Server, limits: Limits, purpose: Purpose) -> Self {
        Self(Arc::new(Shared {
            connector: Connector::new(server, limits, purpose),
            queue: tokio::sync::Mutex::default(),
            changed: Notify::new(),
            state: Mutex::new(State {
                limit: limits.connections,
                ..State::default()
            }),
        }))
    }

    pub(super) fn connector(&self) -> &Connector {
        &self.0.connector
    }

    /// Changes the maximum size, up to the configured one. Surplus connections are closed once they are idle.
    pub(crate) fn limit(&self, most: u32) {
        let mut state = self.state();
        state.limit = most.min(self.connector().limits.connections).max(1);
        state.close_surplus();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins a transaction. `BEGIN` doubles as the liveness check of an idle connection, and is retried once.
    pub(crate) async fn begin(&self, isolation: Isolation) -> Result<Lease, DriverError> {
        let mut lease = self.acquire().await?;
        if lease.begin(isolation).await.is_err() {
            drop(lease);
            lease = self.acquire().await?;
            lease.begin(isolation).await?;
        }
        Ok(lease)
    }

    async fn acquire(&self) -> Result<Lease, DriverError> {
        let requested = Instant::now();
        let wait = async {
            let _first = self.0.queue.lock().await;
            loop {
                if let Some(lease) = self.try_acquire(requested)? {
                    return Ok(lease);
                }
                // Also wakes up when a backoff has passed.
                let _ = tokio::time::timeout(BACKOFF_MIN, self.0.changed.notified()).await;
            }
        };
        let limit = self.connector().duration_max() + BACKOFF_MAX;
        within(limit, wait).await.unwrap_or_else(|| Err(self.exhausted()))
    }

    /// Takes an idle connection, or starts to open one.
    fn try_acquire(&self, requested: Instant) -> Result<Option<Lease>, DriverError> {
        let mut state = self.state();
        if state.closed {
            return Err(DriverError::new(
                Fault::Connection,
                "the connection pool is closed",
            ));
        }
        if let Some((connection, _)) = state.idle.pop() {
            state.leased += 1;
            return Ok(Some(Lease::new(self.clone(), connection)));
        }
        if let Some(failure) = &state.failure {
            let remaining = failure.backoff.saturating_sub(failure.at.elapsed());
            // While others are in use, as at the server's connection limit, waiting for one of them is enough.
            if state.leased == 0 && (failure.at >= requested || remaining > BACKOFF_MAX) {
                return Err(failure.error.clone());
            }
            if !remaining.is_zero() {
                return Ok(None);
            }
        }
        if !state.connecting && state.leased < state.limit {
            state.connecting = true;
            if !std::mem::replace(&mut state.sweeping, true) {
                tokio::spawn(sweep(Arc::downgrade(&self.0)));
            }
            tokio::spawn(self.clone().connect().instrument(tracing::debug_span!("connect")));
        }
        Ok(None)
    }

    /// Why no connection became available in time.
    fn exhausted(&self) -> DriverError {
        let state = self.state();
        match &state.failure {
            Some(failure) if state.leased == 0 || failure.error.is_connect_timeout() => failure.error.clone(),
            Some(failure) => DriverError::new(Fault::Connection, failure.error.to_string()),
            None if state.connecting && state.leased == 0 => self.connector().timed_out(),
            None => DriverError::new(Fault::Timeout, "all pooled connections are in use"),
        }
    }

    async fn connect(self) {
        let connected = self.connector().connect().await;
        let mut state = self.state();
        state.connecting = false;
        let previous = state.failure.take();
        match connected {
            Ok(connection) if state.closed => close_later(connection),
            Ok(connection) => state.idle.push((connection, Instant::now())),
            Err(error) => {
                tracing::debug!(%error, "failed to connect to a database");
                let is_counted = error.fault == Fault::Tls && self.connector().is_mysql();
                let most = if is_counted {
                    MYSQL_TLS_BACKOFF_MAX
                } else {
                    BACKOFF_MAX
                };
                state.failure = Some(Failure {
                    error,
                    at: Instant::now(),
                    backoff: previous.map_or(BACKOFF_MIN, |previous| (previous.backoff * 2).min(most)),
                });
            }
        }
        self.0.changed.notify_one();
    }

    /// Ends a lease. `connection` is absent if it was discarded.
    pub(super) fn release(&self, connection: Option<Connection>) {
        let mut state = self.state();
        state.leased -= 1;
        if let Some(connection) = connection {
            let is_retired = state.retired.is_some_and(|retired| connection.opened <= retired);
            if state.closed || is_retired || connection.opened.elapsed() > LIFETIME_MAX {
                close_later(connection);
            } else {
                state.idle.push((connection, Instant::now()));
                state.close_surplus();
            }
        }
        self.0.changed.notify_one();
    }

    /// Closes the connections that have been idle since before `since`.
    ///
    /// Called when a request sent at `since` got no response: these probably lead to the same dead server, and trying them
    /// would cost one timeout each. Connections that have responded since then stay.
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

/// Closes expired idle connections for as long as the pool exists.
async fn sweep(shared: Weak<Shared>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let Some(shared) = shared.upgrade() else { return };
        if let Some(since) = Instant::now().checked_sub(IDLE_MAX) {
            Pool(shared).evict_idle(since);
        }
    }
}
