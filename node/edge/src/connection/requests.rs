//! Runs a connection's requests in order, and answers them.

use super::{Connection, Continuation};
use crate::refusal::Refusal;
use crate::session::frames;
use futures::FutureExt;
use std::sync::Arc;
use tim_node_service::{Principal, Service};
use tim_wire::{Encoding, TimAck};

impl Connection {
    /// Runs `work` after earlier operations and before later frames, then passes its result to `then`. If nothing is queued and the
    /// work need not wait, both run at once.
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

    /// Like [`Self::wait`], for a call to the service on behalf of the logged-in user.
    pub(crate) fn call<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &mut self,
        work: impl FnOnce(Arc<Service>, Principal) -> F,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        if let Some(live) = &self.live {
            self.wait(work(Arc::clone(&self.edge.service), live.principal()), then);
        }
    }

    /// Sends an acknowledgement in the session's encoding.
    pub(crate) fn acknowledge(&mut self, ack: &TimAck) {
        let encoding = self.encoding(Encoding::Thrift);
        self.out.push(frames::ack(ack, encoding));
    }
}

impl Refusal {
    /// Answers on a connection.
    pub(crate) fn answer(self, connection: &mut Connection, tim_type: i8) {
        connection.acknowledge(&self.in_frame(connection.frame_number, tim_type).ack(tim_type));
    }
}
