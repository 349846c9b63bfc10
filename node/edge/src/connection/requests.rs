//! Runs a connection's requests in order, and answers them.

use super::{Connection, Continuation, Operation, Queued};
use crate::refusal::Refusal;
use crate::session::frames;
use futures::FutureExt;
use std::sync::Arc;
use tim_node_service::{Error, Principal, Service};
use tim_store::Priority;
use tim_wire::{Encoding, TimAck};

impl Connection {
    /// Runs `work` after earlier operations and before later frames, then passes its result to `then`. If
    /// nothing is queued and the work need not wait, both run at once.
    pub(crate) fn wait<T: Send + 'static>(
        &mut self,
        work: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        let mut work = Box::pin(work);
        if self.operations.is_empty()
            && let Some(result) = work.as_mut().now_or_never()
        {
            return then(self, result);
        }
        self.begin(Box::pin(work.map(|result| -> Continuation {
            Box::new(|connection| then(connection, result))
        })));
    }

    /// Like [`Self::wait`], for a call to the service on behalf of the logged-in user. `kind` names it in the
    /// status.
    pub(crate) fn call<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &mut self,
        kind: &'static str,
        work: impl FnOnce(Arc<Service>, Principal) -> F,
        then: impl FnOnce(&mut Self, Result<T, Error>) + Send + 'static,
    ) {
        if let Some(live) = &self.live {
            let work = work(Arc::clone(&self.edge.service), live.principal());
            let work = Priority::Interactive.scope_for(&live.account, self.edge.watch(kind, work));
            self.wait(work, then);
        }
    }

    /// Queues an operation that later frames wait for. An unauthenticated connection is not evicted
    /// meanwhile.
    fn begin(&mut self, operation: Operation) {
        self.queue(operation, false);
    }

    /// Like [`Self::begin`], for an operation with a large response. It starts once the client has read most
    /// of its pending output.
    pub(crate) fn begin_when_read(&mut self, operation: Operation) {
        self.queue(operation, true);
    }

    fn queue(&mut self, work: Operation, waits_for_reader: bool) {
        self.operations.push_back(Queued {
            work,
            waits_for_reader,
            waits_for_background: false,
        });
        self.note_busy();
    }

    fn note_busy(&mut self) {
        if let Some(place) = &mut self.unauthenticated {
            place.set_busy(!self.operations.is_empty());
        }
    }

    /// Completes the current operation.
    pub(super) fn done(&mut self, continuation: Continuation) {
        // The frame is counted again if the continuation queues another operation.
        let frame_bytes = self.live.as_mut().map_or(0, |live| live.pending.end_asking());
        let others = self.operations.len();
        continuation(self);
        if self.operations.len() > others {
            self.note_waiting(frame_bytes, false);
        }
        if self.operations.is_empty() {
            self.asking.end();
        }
        self.note_busy();
    }

    /// Accounts for the memory of a frame that waits for an operation. A message counts as uncommitted bytes,
    /// and a query counts against the inbound pool.
    pub(crate) fn note_waiting(&mut self, frame_bytes: usize, is_question: bool) {
        let Some(live) = self.live.as_mut().filter(|_| !self.operations.is_empty()) else {
            return;
        };
        if is_question {
            self.asking.begin(&self.edge.inbound, frame_bytes);
        } else {
            live.pending.begin_asking(frame_bytes);
        }
    }

    /// Sends an acknowledgement in the session's encoding.
    pub(crate) fn acknowledge(&mut self, ack: &TimAck) {
        let encoding = self.encoding(Encoding::Thrift);
        self.out.push(frames::ack(ack, encoding));
    }
}

impl Refusal {
    /// Sends this error on a connection.
    pub(crate) fn answer(mut self, connection: &mut Connection, tim_type: i8) {
        if self.take_server_error() {
            connection.edge.runtime.metrics.requests.count_failure();
        }
        let advised = self.advised(&connection.edge.runtime.config);
        connection.acknowledge(&advised.in_frame(connection.frame_number, tim_type).ack(tim_type));
    }
}
