//! The typing and presence signals that wait to be sent to other clusters.

use parking_lot::Mutex;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tim_federation::ClusterId;
use tim_node_network::Network;
use tim_peer::shipments::{SIGNALS_MAX, Signal};
use tim_proto::federation::v1::SendSignalsRequest;
use tim_proto::federation::v1::signals_client::SignalsClient;

/// The clusters that signals wait for.
const QUEUES_MAX: usize = 1_024;
/// The signals that wait for one cluster. The oldest is dropped first.
const QUEUED_MAX: usize = 1_024;
const TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 10;

/// One queue per cluster, so that a user's presences arrive in order. A queue exists while a task is sending
/// it.
#[derive(Debug, Default, Clone)]
pub(super) struct Signals(Arc<Mutex<HashMap<ClusterId, VecDeque<Signal>>>>);

impl Signals {
    pub(super) fn push(&self, network: &Arc<Network>, to: ClusterId, signal: Signal) {
        if to == network.id() {
            return;
        }
        let mut queues = self.0.lock();
        let has_room = queues.len() < QUEUES_MAX;
        match queues.entry(to) {
            Entry::Occupied(mut queue) => {
                if queue.get().len() >= QUEUED_MAX {
                    queue.get_mut().pop_front();
                }
                queue.get_mut().push_back(signal);
            }
            Entry::Vacant(queue) if has_room => {
                queue.insert(VecDeque::from([signal]));
                tokio::spawn(self.clone().drain(Arc::clone(network), to));
            }
            Entry::Vacant(_) => {
                tracing::debug!(cluster = %to, "a signal is dropped; too many clusters are waited for")
            }
        }
    }

    #[crate::boxed]
    async fn drain(self, network: Arc<Network>, to: ClusterId) {
        while let Some(request) = self.take(to) {
            let send = async {
                let client = SignalsClient::new(network.channel(to).await?);
                client
                    .max_decoding_message_size(RESPONSE_BYTES_MAX)
                    .send_signals(request)
                    .await
            };
            if !matches!(tokio::time::timeout(TIMEOUT, Box::pin(send)).await, Ok(Ok(_))) {
                tracing::debug!(cluster = %to, "signals are dropped; the cluster did not accept them");
            }
        }
    }

    /// Takes the next batch, or removes the empty queue.
    fn take(&self, to: ClusterId) -> Option<SendSignalsRequest> {
        let mut queues = self.0.lock();
        let queue = queues.get_mut(&to)?;
        if queue.is_empty() {
            queues.remove(&to);
            return None;
        }
        let batch = queue.drain(..queue.len().min(SIGNALS_MAX));
        let signals = batch.map(|signal| signal.encode()).collect();
        Some(SendSignalsRequest { signals })
    }
}
