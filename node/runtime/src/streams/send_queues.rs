//! Sends the streams' messages to other nodes. Each node has its own queue, so that a slow one delays no
//! other, and one call at a time, so that messages arrive in order.

use super::Input;
use crate::backlog::Backlog;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tim_cluster::links::Links;
use tim_core::backoff::Backoff;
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
const BACKOFF: Backoff = Backoff::from_millis(50, 400);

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
            inputs: self.inputs.clone(),
            waiting: Arc::clone(&sender.waiting),
            to: to.clone(),
        };
        let links = self.links.clone();
        let to = to.clone();
        tokio::spawn(carry(way, messages, move |items| {
            call(links.clone(), to.clone(), items)
        }));
        sender
    }

    pub(super) fn keep_only(&self, known: impl Fn(&NodeName) -> bool) {
        self.send_queues.lock().retain(|name, _| known(name));
    }
}

struct PeerContext {
    inputs: mpsc::UnboundedSender<Input>,
    waiting: Arc<Backlog>,
    to: NodeName,
}

#[derive(Debug, Clone, Copy)]
enum Failure {
    /// Nothing was sent.
    NoLink,
    Call,
}

async fn carry<Call: Future<Output = Result<(), Failure>>>(
    way: PeerContext,
    mut queue: mpsc::UnboundedReceiver<Message>,
    mut call: impl FnMut(Vec<peer::StreamItem>) -> Call,
) {
    let mut retries = BACKOFF.retries();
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
        let result = call(items).await;
        way.waiting.give_back(bytes);
        let delay = match result {
            Ok(()) => {
                retries.reset();
                continue;
            }
            // Connection attempts have their own backoff, and a longer wait would delay failovers.
            Err(Failure::NoLink) => BACKOFF.min,
            Err(Failure::Call) => retries.next_delay(),
        };
        let unreached = Input::Event(Event::Unreached(way.to.clone()));
        // The streams end only with the process.
        let _ = way.inputs.send(unreached);
        tokio::time::sleep(delay).await;
    }
}

async fn call(links: Links, to: NodeName, items: Vec<peer::StreamItem>) -> Result<(), Failure> {
    let link = links.link(&to).await.map_err(|_| Failure::NoLink)?;
    match link.streams().carry(peer::CarryRequest { items }).await {
        Ok(_) => Ok(()),
        Err(status) => {
            tracing::debug!(peer = %to, %status, "a part of the streams did not arrive");
            Err(Failure::Call)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Returns the number of calls in two seconds, with a queue that is never empty.
    async fn count_calls(failure: Failure) -> u32 {
        let way = PeerContext {
            inputs: mpsc::unbounded_channel().0,
            waiting: Arc::new(Backlog::new(1)),
            to: NodeName::new("n1").unwrap(),
        };
        let (queue, messages) = mpsc::unbounded_channel();
        let refill = || queue.send(Message::Gone(Vec::new())).unwrap();
        refill();
        let mut n_calls = 0;
        let carried = carry(way, messages, |_| {
            n_calls += 1;
            refill();
            std::future::ready(Err(failure))
        });
        tokio::time::timeout(Duration::from_secs(2), carried)
            .await
            .unwrap_err();
        n_calls
    }

    #[tokio::test(start_paused = true)]
    async fn failed_calls_back_off_but_a_missing_link_is_reported_promptly() {
        assert_eq!(count_calls(Failure::Call).await, 8);
        assert!(count_calls(Failure::NoLink).await >= 39);
    }
}
