//! The node's [pacer](tim_core::pacer), and the way out of it for a request that others wait for.

use crate::clock;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::pacer::Handle;
use tim_core::placement;
use tim_core::time::Moment;
use tokio::time::Instant;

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

/// The node's [`Pacer`](tim_core::pacer::Pacer), with the clock.
#[derive(Debug, Default)]
pub struct SharedPacer(Handle);

impl SharedPacer {
    pub(crate) fn handle(&self) -> &Handle {
        &self.0
    }

    /// Returns until when hints and their lookups wait after a write to their peer that happens now.
    pub(crate) fn deferred_until(&self) -> Option<Instant> {
        let deferral_ms = self.0.lock().deferral_ms(clock::now())?;
        Some(Instant::now() + Duration::from_millis(deferral_ms))
    }

    pub fn count(&self, account: &AccountId) {
        self.0
            .lock()
            .count(clock::now(), placement::hash(account.as_bytes()));
    }

    pub fn is_busy(&self) -> bool {
        self.0.lock().is_busy(clock::now())
    }

    /// Returns the length of a cycle, which is zero unless the node is busy.
    pub(crate) fn cycle(&self, databases: usize) -> Duration {
        Duration::from_millis(self.0.lock().length_ms(clock::now(), databases))
    }

    /// Returns when a request that arrives now may run.
    pub(crate) fn join(&self, databases: usize) -> Moment {
        self.0.lock().join(clock::now(), databases)
    }

    /// Returns when it may use this database, if databases take turns.
    pub(crate) fn turn(&self, databases: usize, name: &DatabaseName) -> Option<Moment> {
        let hash = placement::hash(name.as_str().as_bytes());
        self.0.lock().turn(clock::now(), databases, hash)
    }
}
