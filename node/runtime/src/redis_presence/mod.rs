//! Redis or Valkey as the presence store; see [`tim_core::presence::StoreEvent`] for the interface.
//!
//! One task applies the node's registry requests in order and passes the results to engine shard 0. While
//! Redis is unusable, it passes the requests on unchanged, so that the embedded store serves them.

mod keys;
mod registries;
mod registry;
mod resets;
mod server;
mod task;
mod url;

pub use keys::Keys;
pub use task::{Parts, run};

use crate::engine::Reply;
use registry::Operation;
use tim_core::engine::PeerMessage;
use tim_core::id::NodeName;
use tim_core::presence::StoreRequest;
use tokio::sync::mpsc;

/// Most queued requests. Further ones are dropped: timeouts, heartbeats and expiry repair that.
const QUEUE_MAX: usize = 32_768;

#[derive(Debug)]
enum Request {
    Operation(Operation, Reply),
    Scan(NodeName),
}

/// Queues requests for the task without waiting.
#[derive(Debug, Clone)]
pub struct RedisPresence(mpsc::Sender<Request>);

/// The receiving end, until the task is started.
#[derive(Debug)]
pub struct Inputs(mpsc::Receiver<Request>);

/// Creates both ends of the queue.
pub fn channel() -> (RedisPresence, Inputs) {
    let (sender, receiver) = mpsc::channel(QUEUE_MAX);
    (RedisPresence(sender), Inputs(receiver))
}

impl RedisPresence {
    /// Queues a [registry request](PeerMessage::is_registry_request). Returns whether there was room.
    pub(crate) fn send(&self, from: NodeName, message: PeerMessage, reply: Reply) -> bool {
        let request = Request::Operation(Operation::Message(from, message), reply);
        self.0.try_send(request).is_ok()
    }

    /// Queues a request of the presence owner on node `own`.
    pub(crate) fn request(&self, own: &NodeName, request: StoreRequest) {
        let operation = |operation| Request::Operation(operation, None);
        drop(self.0.try_send(match request {
            StoreRequest::Accounts(accounts) => operation(Operation::Check(accounts)),
            StoreRequest::Node(node) => Request::Scan(node),
            StoreRequest::Remove(sessions) => {
                operation(Operation::Message(own.clone(), PeerMessage::Unregister(sessions)))
            }
        }));
    }
}
