//! Work that continues in the background when the device stops waiting for it.

use std::time::Duration;

use tim_e2ee::Error;
use tokio::sync::watch;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::timeout;

/// A connection attempt or a request. Dropping it cancels it.
#[derive(Debug)]
pub(super) struct Background<T> {
    task: JoinHandle<T>,
    /// Closes when the task ends.
    ended: watch::Receiver<()>,
    is_reported: bool,
}

/// The work has not ended yet. Repeating the operation takes its result.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the cluster has not responded yet")]
pub(crate) struct Late(watch::Receiver<()>);

impl<T: Send + 'static> Background<T> {
    pub(super) fn spawn(work: impl Future<Output = T> + Send + 'static) -> Self {
        let (running, ended) = watch::channel(());
        let task = tokio::spawn(async move {
            let result = work.await;
            drop(running);
            result
        });
        Self {
            task,
            ended,
            is_reported: false,
        }
    }

    /// Do not call it again after it has returned a result.
    pub(super) async fn wait(&mut self, limit: Duration) -> Result<Result<T, JoinError>, Late> {
        let result = timeout(limit, &mut self.task).await;
        result.map_err(|_| Late(self.ended.clone()))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    /// Returns true once, after the work has ended.
    pub(super) fn has_just_finished(&mut self) -> bool {
        self.is_finished() && !std::mem::replace(&mut self.is_reported, true)
    }
}

impl<T> Drop for Background<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Late {
    pub(super) fn of(error: &Error) -> Option<Self> {
        match error {
            Error::Host(cause) => cause.downcast_ref().cloned(),
            _ => None,
        }
    }

    /// Waits until the work has ended, which its own timeout bounds.
    pub(super) async fn ended(mut self) {
        // Nothing is sent on the channel.
        let _ = self.0.changed().await;
    }
}
