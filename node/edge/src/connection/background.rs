//! Runs a connection's queries in order, while its messages and confirmations continue to be read.

use super::{Connection, Continuation, Operation, Queued, Wake};
use crate::request_share::RequestShare;
use futures::FutureExt;
use futures::future::join_all;
use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::Semaphore;

/// With this many requests unanswered, reading pauses.
const REQUESTS_MAX: usize = 32;

struct Request {
    work: Operation,
    /// It is polled even if the client is behind, because it may hold a database connection.
    is_running: bool,
    is_write: bool,
    share: RequestShare,
}

/// The unanswered background requests of one connection.
#[derive(Default)]
pub(super) struct Background(VecDeque<Request>);

impl Background {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.len() >= REQUESTS_MAX
    }

    /// Runs the remaining writes of a closed connection, because a client may send `read` just before closing. Those that get
    /// none of the node's `places` are dropped.
    pub(super) fn finish(&mut self, places: &Arc<Semaphore>) {
        let writes = std::mem::take(&mut self.0)
            .into_iter()
            .filter(|request| request.is_write);
        let writes = Vec::from_iter(writes.map_while(|request| {
            let held = (Arc::clone(places).try_acquire_owned().ok()?, request.share);
            Some(request.work.map(move |_| drop(held)))
        }));
        if !writes.is_empty() {
            tokio::spawn(join_all(writes));
        }
    }
}

impl Connection {
    /// Runs `work` after the earlier background requests, and passes its result to `then` once the client can take a response.
    pub(crate) fn in_background<T: Send + 'static>(
        &mut self,
        (frame_bytes, is_write): (usize, bool),
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        let mut share = RequestShare::default();
        share.begin(&self.edge.inbound, frame_bytes);
        let work =
            Box::pin(work.map(|result| -> Continuation { Box::new(|connection| then(connection, result)) }));
        self.background.0.push_back(Request {
            work,
            is_running: false,
            is_write,
            share,
        });
    }

    /// Calls `then` once the background requests have been answered. Later frames wait too.
    pub(crate) fn after_background(&mut self, then: impl FnOnce(&mut Self) + Send + 'static) {
        if self.background.is_empty() {
            return then(self);
        }
        self.operations.push_back(Queued {
            work: Box::pin(ready(Box::new(then) as Continuation)),
            waits_for_reader: false,
            waits_for_background: true,
        });
    }

    /// Calls `respond` in its turn among the responses to background requests, without holding up later frames.
    pub(crate) fn respond_in_order(&mut self, respond: impl FnOnce(&mut Self) + Send + 'static) {
        match self.background.is_empty() {
            true => respond(self),
            false => self.in_background((0, false), ready(()), |connection, ()| respond(connection)),
        }
    }

    pub(super) fn poll_background(&mut self, context: &mut Context<'_>) -> Poll<Wake> {
        let requests = &mut self.background.0;
        if self.out.closing().is_none()
            && requests
                .iter()
                .any(|request| request.share.poll_yields(context).is_ready())
        {
            requests.clear();
            return Poll::Ready(Wake::Yields);
        }
        // Writing has been tried, so its progress wakes this task.
        let is_behind = self.out.is_behind();
        let Some(request) = requests
            .front_mut()
            .filter(|request| request.is_running || !is_behind)
        else {
            return Poll::Pending;
        };
        request.is_running = true;
        let respond = std::task::ready!(request.work.as_mut().poll(context));
        if is_behind {
            (request.work, request.is_running) = (Box::pin(ready(respond)), false);
            return Poll::Pending;
        }
        requests.pop_front();
        if requests.is_empty() {
            // An idle connection keeps no buffer.
            *requests = VecDeque::new();
        }
        Poll::Ready(Wake::Finished(respond))
    }
}
