//! Runs a connection's queries and answers them in order, while its messages and confirmations continue to be
//! read.

use super::{Connection, Continuation, Operation, Queued, Wake};
use crate::request_share::RequestShare;
use futures::FutureExt;
use futures::future::join_all;
use std::collections::VecDeque;
use std::future::ready;
use std::sync::Arc;
use std::task::{Context, Poll};
use tim_node_runtime::pacer::expedited;
use tokio::sync::Semaphore;

/// With this many requests that run one at a time, reading pauses.
const SERIAL_MAX: usize = 32;
/// The same for all unanswered requests.
const REQUESTS_MAX: usize = 128;
/// With this many requests that run one at a time, none waits for the node's cycle.
const SERIAL_URGENT: usize = 3;

/// Decides when a request starts, and whether it can wait for the cycle of a busy node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It starts after the earlier requests, which therefore stop waiting for the cycle.
    Interactive,
    /// It starts after the earlier requests, and may wait for the cycle.
    Sync,
    /// It starts at once on a busy node, so that many share a cycle. It outlives its connection.
    Read,
    /// It starts at once.
    Immediate,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Queued,
    /// It is polled even if the client is behind, because it may hold a database connection.
    Running,
    /// Its `work` is ready.
    Finished,
}

struct Request {
    work: Operation,
    kind: Kind,
    is_serial: bool,
    stage: Stage,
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
        self.0.len() >= REQUESTS_MAX || self.serial() >= SERIAL_MAX
    }

    fn serial(&self) -> usize {
        self.0.iter().filter(|request| request.is_serial).count()
    }

    fn push(&mut self, kind: Kind, is_busy: bool, work: Operation, share: RequestShare) {
        let is_serial = !(kind == Kind::Immediate || (kind == Kind::Read && is_busy));
        let stage = if is_serial { Stage::Queued } else { Stage::Running };
        self.0.push_back(Request {
            work,
            kind,
            is_serial,
            stage,
            share,
        });
    }

    fn is_urgent(&self) -> bool {
        self.is_full()
            || self.serial() >= SERIAL_URGENT
            || self.0.iter().any(|request| request.kind == Kind::Interactive)
    }

    /// Drives the requests, and returns the first one's response unless the client `is_behind`.
    fn poll(&mut self, context: &mut Context<'_>, is_behind: bool) -> Poll<Continuation> {
        for (index, request) in self.0.iter_mut().enumerate() {
            if index == 0 && !is_behind && request.stage == Stage::Queued {
                request.stage = Stage::Running;
            }
            if request.stage == Stage::Running
                && let Poll::Ready(respond) = request.work.as_mut().poll(context)
            {
                request.work = Box::pin(ready(respond));
                request.stage = Stage::Finished;
            }
        }
        let is_due = !is_behind && self.0.front().is_some_and(|first| first.stage == Stage::Finished);
        let Some(mut first) = is_due.then(|| self.0.pop_front()).flatten() else {
            return Poll::Pending;
        };
        if self.0.is_empty() {
            // An idle connection keeps no buffer.
            self.0 = VecDeque::new();
        }
        first.work.as_mut().poll(context)
    }

    /// Runs the remaining writes of a closed connection, because a client may send `read` just before
    /// closing. Those that get none of the node's `places` are dropped.
    pub(super) fn finish(&mut self, places: &Arc<Semaphore>) {
        let writes = std::mem::take(&mut self.0)
            .into_iter()
            .filter(|request| request.kind == Kind::Read);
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
    /// Runs `work`, and passes its result to `then` after those of the earlier requests, once the client can
    /// take a response.
    pub(super) fn in_background<T: Send + 'static>(
        &mut self,
        (frame_bytes, kind): (usize, Kind),
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        let mut share = RequestShare::default();
        share.begin(&self.edge.inbound, frame_bytes);
        let work =
            Box::pin(work.map(|result| -> Continuation { Box::new(|connection| then(connection, result)) }));
        let is_busy = self.edge.runtime.databases.pacer.is_busy();
        self.background.push(kind, is_busy, work, share);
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

    /// Calls `respond` in its turn among the responses to background requests, without holding up later
    /// frames.
    pub(crate) fn respond_in_order(&mut self, respond: impl FnOnce(&mut Self) + Send + 'static) {
        if self.background.is_empty() {
            respond(self);
        } else {
            self.in_background((0, Kind::Immediate), ready(()), |connection, ()| {
                respond(connection)
            });
        }
    }

    pub(super) fn poll_background(&mut self, context: &mut Context<'_>) -> Poll<Wake> {
        let requests = &mut self.background.0;
        if requests.is_empty() {
            return Poll::Pending;
        }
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
        let blocks_frames = self
            .operations
            .iter()
            .any(|operation| operation.waits_for_background);
        let is_urgent = blocks_frames || self.background.is_urgent();
        expedited(is_urgent, || self.background.poll(context, is_behind)).map(Wake::Finished)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    /// Returns requests that never finish, after one poll.
    fn waiting(kinds: &[Kind], is_busy: bool) -> Background {
        let mut background = Background::default();
        for kind in kinds {
            background.push(
                *kind,
                is_busy,
                Box::pin(std::future::pending()),
                RequestShare::default(),
            );
        }
        assert!(
            background
                .poll(&mut Context::from_waker(Waker::noop()), false)
                .is_pending()
        );
        background
    }

    #[test]
    fn reads_overlap_on_a_busy_node_and_a_sync_follows_them() {
        for is_busy in [false, true] {
            let background = waiting(&[Kind::Read, Kind::Sync, Kind::Read, Kind::Immediate], is_busy);
            let running = background.0.iter().map(|request| request.stage == Stage::Running);
            assert_eq!(Vec::from_iter(running), [true, false, is_busy, true]);
            assert_eq!(waiting(&[Kind::Read; SERIAL_MAX], is_busy).is_full(), !is_busy);
        }
    }

    #[test]
    fn requests_skip_the_cycle_only_if_they_hold_others_up() {
        assert!(!waiting(&[Kind::Read, Kind::Read, Kind::Read, Kind::Sync], true).is_urgent());
        assert!(waiting(&[Kind::Read, Kind::Interactive], true).is_urgent());
        assert!(waiting(&[Kind::Sync; SERIAL_URGENT], true).is_urgent());
        assert!(waiting(&[Kind::Read; REQUESTS_MAX], true).is_urgent());
    }

    #[tokio::test]
    async fn reads_of_closed_connections_are_limited_per_node() {
        let places = Arc::new(Semaphore::new(3));
        for free in [1, 0, 0] {
            waiting(&[Kind::Read, Kind::Sync, Kind::Read], true).finish(&places);
            assert_eq!(places.available_permits(), free);
        }
        assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 2);
    }
}
