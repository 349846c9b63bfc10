//! Measures separately how long a request waits for a connection and how long it holds it.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use tim_core::id::DatabaseName;
use tokio::time::Instant;

/// The times of one request for a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConnectionUse {
    pub is_write: bool,
    pub waited: Duration,
    /// `None` if it got no connection.
    pub held: Option<Duration>,
}

/// Is notified when a request ends, however it ends.
pub trait ConnectionObserver: Debug + Send + Sync {
    fn observe(&self, database: &DatabaseName, used: ConnectionUse);
}

/// The connections of one node to one database.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PoolSize {
    pub used: u64,
    pub idle: u64,
    pub limit: u64,
}

/// Reports a request when it is dropped.
#[derive(Debug)]
pub(crate) struct Stopwatch {
    pub(super) observer: Arc<dyn ConnectionObserver>,
    pub(super) database: DatabaseName,
    pub(super) is_write: bool,
    pub(super) requested: Instant,
    pub(super) acquired: Option<Instant>,
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        let now = Instant::now();
        let used = ConnectionUse {
            is_write: self.is_write,
            waited: self.acquired.unwrap_or(now) - self.requested,
            held: self.acquired.map(|acquired| now - acquired),
        };
        self.observer.observe(&self.database, used);
    }
}
