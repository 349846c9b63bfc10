//! The node's [`Pacer`], and the way out of it for a request that others wait for.

use crate::clock;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::pacer::Pacer;
use tim_core::placement;
use tim_core::time::Moment;

tokio::task_local! {
    static IS_URGENT: bool;
}

/// Polls a request. If it `is_urgent`, it stops waiting for the cycle.
pub fn expedited<T>(is_urgent: bool, poll: impl FnOnce() -> T) -> T {
    IS_URGENT.sync_scope(is_urgent, poll)
}

/// Awaits `wait`, or returns `None` once the request is polled as [`expedited`].
pub(crate) async fn unless_expedited<F: Future>(wait: F) -> Option<F::Output> {
    let mut wait = pin!(wait);
    poll_fn(|context| match wait.as_mut().poll(context) {
        Poll::Pending if IS_URGENT.try_with(|is_urgent| *is_urgent) == Ok(true) => Poll::Ready(None),
        polled => polled.map(Some),
    })
    .await
}

/// The recent `typing`, `read` and sync requests of this node's clients.
#[derive(Debug, Default)]
pub struct SharedPacer(Mutex<Pacer>);

impl SharedPacer {
    pub fn count(&self, account: &AccountId) {
        self.0
            .lock()
            .count(clock::now(), placement::hash(account.as_bytes()));
    }

    pub fn is_busy(&self) -> bool {
        self.0.lock().is_busy(clock::now())
    }

    /// See [`Pacer::length_ms`].
    pub(crate) fn cycle(&self, databases: usize) -> Duration {
        Duration::from_millis(self.0.lock().length_ms(clock::now(), databases))
    }

    /// See [`Pacer::join`].
    pub(crate) fn join(&self, databases: usize) -> Moment {
        self.0.lock().join(clock::now(), databases)
    }

    /// See [`Pacer::turn`].
    pub(crate) fn turn(&self, databases: usize, name: &DatabaseName) -> Option<Moment> {
        let hash = placement::hash(name.as_str().as_bytes());
        self.0.lock().turn(clock::now(), databases, hash)
    }
}
