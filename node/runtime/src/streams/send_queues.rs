//! Sends the streams' messages to other nodes. Each node has its own queue, so that a slow one delays no
//! other, and one call at a time, so that messages arrive in order.

use super::Input;
use crate::backlog::Backlog;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::links::Links;
use tim_core::id::NodeName;
use tim_core::stream::{Event, Message};
use tim_peer::streams::item;
use tim_proto::peer::v1 as peer;
use tokio::sync::mpsc;

/// Maximum items per call.
const ITEMS_AT_ONCE: usize = 512;
/// A call takes no further item once it has this many bytes.
const BYTES_AT_ONCE: usize = 2 << 20;
/// Backoff after a failed call. Messages that are queued meanwhile share the next attempt.
const RETRY: Duration = Duration::from_millis(50);

#[derive(Debug, Clone)]
struct SendQueue {
    queue: mpsc::UnboundedSender<Message>,
    waiting: Arc<Backlog>,
}

/// The send queues of all peers.
pub(super) struct SendQueues {
    links: Links,
    inputs: mpsc::UnboundedSender<Input>,
    bytes_max: usize,
    send_queues: Mutex<HashMap<NodeName, SendQueue>>,
}

impl std::fmt::Debug for SendQueues {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("SendQueues").finish_non_exhaustive()
    }
}

impl SendQueues {
    pub(super) fn new(links: Links, inputs: mpsc::UnboundedSender<Input>, bytes_max: usize) -> Self {
        Self {
            links,
            inputs,
            bytes_max,
            send_queues: Mutex::default(),
        }
    }

    /// Queues a message without waiting. Returns whether there was room.
    pub(super) fn send(&self, to: &NodeName, message: Message) -> bool {
        let sender = self.queue_for(to);
        let fits = sender.waiting.take(message.content_bytes());
        if fits {
            // The send task lives as long as its queue.
            let _ = sender.queue.send(message);
        }
        fits
    }

    fn queue_for(&self, to: &NodeName) -> SendQueue {
        let mut send_queues = self.send_queues.lock();
        if let Some(sender) = send_queues.get(to) {
            return sender.clone();
        }
        let (queue, messages) = mpsc::unbounded_channel();
        let sender = SendQueue {
            queue,
            waiting: Arc::new(Backlog::new(self.bytes_max)),
        };
        send_queues.insert(to.clone(), sender.clone());
        let way = PeerContext {
            links: self.links.clone(),
            inputs: self.inputs.clone(),
            waiting: Arc::clone(&sender.waiting),
            to: to.clone(),
        };
        tokio::spawn(carry(way, messages));
        sender
    }

    pub(super) fn keep_only(&self, known: impl Fn(&NodeName) -> bool) {
        self.send_queues.lock().retain(|name, _| known(name));
    }
}

struct PeerContext {
    links: Links,
    inputs: mpsc::UnboundedSender<Input>,
    waiting: Arc<Backlog>,
    to: NodeName,
}

async fn carry(way: PeerContext, mut queue: mpsc::UnboundedReceiver<Message>) {
    while let Some(first) = queue.recv().await {
        let mut bytes = first.content_bytes();
        let mut items = Vec::with_capacity(1);
        items.extend(item(first));
        while items.len() < ITEMS_AT_ONCE
            && bytes < BYTES_AT_ONCE
            && let Ok(message) = queue.try_recv()
        {
            bytes += message.content_bytes();
            items.extend(item(message));
        }
        let arrived = call(&way, items).await;
        way.waiting.give_back(bytes);
        if !arrived {
            let unreached = Input::Event(Event::Unreached(way.to.clone()));
            // The streams end only with the process.
            let _ = way.inputs.send(unreached);
            tokio::time::sleep(RETRY).await;
        }
    }
}

async fn call(way: &PeerContext, items: Vec<peer::StreamItem>) -> bool {
    let Ok(link) = way.links.link(&way.to).await else {
        return false;
    };
    match link.streams().carry(peer::CarryRequest { items }).await {
        Ok(_) => true,
        Err(status) => {
            tracing::debug!(peer = %way.to, %status, "a part of the streams did not arrive");
            false
        }
    }
}
