//! The declaration of a background task. Each crate lists its own in `tasks.rs`; see `docs/design/tasks.md`.

use crate::job_status;
use futures::future::BoxFuture;
use std::sync::Arc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Work that grows with the data, which the [job runner](crate::jobs) does in batches.
    Job,
    /// One bounded step, which [`Periodic`](crate::periodic::Periodic) repeats.
    Periodic,
    /// A state machine, listener or queue with a loop of its own.
    Driver,
}

/// A row of `docs/reference/tasks.md`.
#[derive(Debug, Clone, Copy)]
pub struct Declaration {
    pub kind: Kind,
    pub name: &'static str,
    pub purpose: &'static str,
}

type Start<C> = fn(&Arc<C>) -> BoxFuture<'_, ()>;

/// An entry in the list of a crate whose handle is `C`.
#[must_use]
pub struct Task<C> {
    pub declaration: Declaration,
    start: Option<Start<C>>,
    is_enabled: fn(&C) -> bool,
    wait: Option<Start<C>>,
}

impl<C: Send + Sync + 'static> Task<C> {
    pub fn job(kind: job_status::Kind, purpose: &'static str) -> Self {
        Self::new(Kind::Job, kind.name(), purpose)
    }

    pub fn periodic(name: &'static str, purpose: &'static str) -> Self {
        Self::new(Kind::Periodic, name, purpose)
    }

    pub fn driver(name: &'static str, purpose: &'static str) -> Self {
        Self::new(Kind::Driver, name, purpose)
    }

    fn new(kind: Kind, name: &'static str, purpose: &'static str) -> Self {
        Self {
            declaration: Declaration { kind, name, purpose },
            start: None,
            is_enabled: |_| true,
            wait: None,
        }
    }

    /// Starts the task with its list. Without this, the owner of its socket, queue or state starts it.
    pub fn runs(mut self, start: Start<C>) -> Self {
        self.start = Some(start);
        self
    }

    /// Starts the task only on a node whose configuration needs it.
    pub fn only_if(mut self, is_enabled: fn(&C) -> bool) -> Self {
        self.is_enabled = is_enabled;
        self
    }

    /// Delays the start until `wait` returns.
    pub fn after(mut self, wait: Start<C>) -> Self {
        self.wait = Some(wait);
        self
    }

    /// Returns the task's future, if its list starts it on this node.
    pub(crate) fn start(self, handle: Arc<C>) -> Option<BoxFuture<'static, ()>> {
        let start = self.start.filter(|_| (self.is_enabled)(&handle))?;
        Some(Box::pin(async move {
            if let Some(wait) = self.wait {
                wait(&handle).await;
            }
            start(&handle).await;
        }))
    }
}
