//! Pending requests of one kind. Their responses carry no ID and arrive in order.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::{Rejection, RequestError};

/// Receives a request's result.
pub(crate) type Waiting<T> = oneshot::Sender<Result<T, RequestError>>;

#[derive(Debug)]
pub(crate) struct Questions<T> {
    timeout: Duration,
    /// A timed-out request keeps its slot, without its receiver, so that a late response is not matched with
    /// the next request.
    waiting: VecDeque<(Instant, Option<Waiting<T>>)>,
}

impl<T> Questions<T> {
    pub(crate) const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            waiting: VecDeque::new(),
        }
    }

    pub(crate) fn push(&mut self, waiting: Waiting<T>, now: Instant) {
        self.waiting.push_back((now + self.timeout, Some(waiting)));
    }

    /// Completes the oldest request. Returns whether there was one.
    pub(crate) fn answered(&mut self, answer: Result<T, Rejection>) -> bool {
        let Some((_, waiting)) = self.waiting.pop_front() else {
            return false;
        };
        tell(waiting, answer.map_err(RequestError::Rejected));
        true
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.waiting
            .iter()
            .find(|(_, waiting)| waiting.is_some())
            .map(|(deadline, _)| *deadline)
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        let overdue = self
            .waiting
            .iter_mut()
            .take_while(|(deadline, _)| *deadline <= now);
        for (_, waiting) in overdue {
            tell(waiting.take(), Err(RequestError::Timeout));
        }
    }

    pub(crate) fn disconnected(&mut self) {
        for (_, waiting) in self.waiting.drain(..) {
            tell(waiting, Err(RequestError::Disconnected));
        }
    }
}

fn tell<T>(waiting: Option<Waiting<T>>, answer: Result<T, RequestError>) {
    if let Some(waiting) = waiting {
        // The caller may have stopped waiting.
        let _ = waiting.send(answer);
    }
}
