//! Supervises the process's tasks: detects a task that ends early, and stops all of them in bounded time.

use futures::future::BoxFuture;
use std::future::Future;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// Notifies a task of shutdown.
#[derive(Debug, Clone)]
pub struct Stop(CancellationToken);

impl Stop {
    /// Waits for shutdown.
    pub async fn stopped(&mut self) {
        self.0.cancelled().await;
    }

    /// Returns the underlying token, for libraries that take one.
    pub fn token(&self) -> CancellationToken {
        self.0.clone()
    }
}

#[derive(Debug, Default)]
pub struct Supervisor {
    stop: CancellationToken,
    tasks: JoinSet<&'static str>,
}

impl Supervisor {
    /// Returns a handle that notifies a task of shutdown.
    pub fn stop(&self) -> Stop {
        Stop(self.stop.clone())
    }

    /// Spawns a task that is cancelled at shutdown. If it ends earlier, that is a fault and stops the process.
    pub fn run(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.stop.clone();
        let task: BoxFuture<'static, ()> = Box::pin(task);
        self.run_to_its_end(name, async move {
            stop.run_until_cancelled(task).await;
        });
    }

    /// As [`Supervisor::run`], for a task that watches for shutdown itself and ends gracefully.
    pub fn run_to_its_end(&mut self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn(name, Box::pin(task));
    }

    /// Not generic, so that Tokio's task code is compiled once.
    fn spawn(&mut self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.tasks.spawn(async move {
            task.await;
            name
        });
    }

    /// Waits until a task ends, which none should, and describes which one.
    #[crate::boxed]
    pub async fn watch(&mut self) -> String {
        match self.tasks.join_next().await {
            Some(Ok(name)) => format!("task {name} exited"),
            Some(Err(error)) => format!("a task has failed: {error}"),
            None => std::future::pending().await,
        }
    }

    /// Stops all tasks, and aborts those that do not end within `limit`.
    #[crate::boxed]
    pub async fn end(mut self, limit: Duration) {
        self.stop.cancel();
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(limit, ended).await.is_err() {
            tracing::debug!("some tasks did not end in time");
        }
        self.tasks.abort_all();
    }
}
