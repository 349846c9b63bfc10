//! Supervises the process's tasks: detects a task that ends early, and stops all of them in bounded time.

use crate::task::{Declaration, Task};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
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

#[derive(Debug)]
pub struct Supervisor {
    declared: BTreeSet<&'static str>,
    stop: CancellationToken,
    /// Each returns the description of its fault.
    tasks: JoinSet<String>,
}

impl Supervisor {
    /// Creates a supervisor of the `declared` tasks. An attempt to start any other is a fault.
    pub fn new(declared: impl IntoIterator<Item = Declaration>) -> Self {
        Self {
            declared: declared.into_iter().map(|task| task.name).collect(),
            stop: CancellationToken::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Starts the tasks of a list that need nothing but its `handle`.
    pub fn start<C: Send + Sync + 'static>(&mut self, list: Vec<Task<C>>, handle: &Arc<C>) {
        for task in list {
            let name = task.declaration.name;
            if let Some(future) = task.start(Arc::clone(handle)) {
                self.run(name, future);
            }
        }
    }

    /// Returns a handle that notifies a task of shutdown.
    pub fn stop(&self) -> Stop {
        Stop(self.stop.clone())
    }

    /// Spawns a task that is cancelled at shutdown. If it ends earlier, that is a fault and stops the
    /// process.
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
        let is_declared = self.declared.contains(name);
        self.tasks.spawn(async move {
            if !is_declared {
                return format!("task {name} is not declared; add it to its crate's tasks.rs");
            }
            task.await;
            format!("task {name} exited")
        });
    }

    /// Waits until a task ends, which none should, and describes which one.
    #[crate::boxed]
    pub async fn watch(&mut self) -> String {
        match self.tasks.join_next().await {
            Some(Ok(fault)) => fault,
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

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    type Log = Mutex<Vec<&'static str>>;

    #[crate::boxed]
    async fn note(log: &Log, event: &'static str) {
        log.lock().push(event);
    }

    #[tokio::test]
    async fn only_declared_and_enabled_tasks_start() {
        let driver = |name| Task::<Log>::driver(name, "");
        let mut supervisor = Supervisor::new(["off", "on"].map(|name| driver(name).declaration));
        let log = Arc::default();
        supervisor.start(vec![driver("other").runs(|log| note(log, "other"))], &log);
        assert!(supervisor.watch().await.contains("other is not declared"));

        let list = vec![
            driver("off").only_if(|_| false).runs(|log| note(log, "off")),
            driver("on")
                .after(|log| note(log, "waited"))
                .runs(|log| note(log, "on")),
        ];
        supervisor.start(list, &log);
        assert_eq!(supervisor.watch().await, "task on exited");
        assert_eq!(*log.lock(), ["waited", "on"]);
    }
}
