//! Typing and presence between clusters. They are best effort: a signal that cannot be sent is dropped.

use crate::chat::Chat;
use crate::error::Error;
use crate::service::Service;
use parking_lot::Mutex;
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_federation::{Address, ClusterId, Conversation, RoomName, Scope};
use tim_node_network::Network;
use tim_peer::shipments::{Presence, SIGNALS_MAX, Signal};
use tim_proto::federation::v1::SendSignalsRequest;
use tim_proto::federation::v1::signals_client::SignalsClient;
use tim_wire::{Tid, TimPresence};

/// In a room that spans more other clusters, typing stays local, because signals are not relayed.
const ROOM_CLUSTERS_MAX: usize = 6;
/// The clusters that signals wait for.
const QUEUES_MAX: usize = 1_024;
/// The signals that wait for one cluster. The oldest is dropped first.
const QUEUED_MAX: usize = 1_024;
const TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 1 << 10;

/// One queue per cluster, so that a user's presences arrive in order. A queue exists while a task is sending it.
#[derive(Debug, Default, Clone)]
pub(crate) struct Signals(Arc<Mutex<HashMap<ClusterId, VecDeque<Signal>>>>);

impl Signals {
    fn push(&self, network: &Arc<Network>, to: ClusterId, signal: Signal) {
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
                tokio::spawn(Box::pin(self.clone().drain(Arc::clone(network), to)));
            }
            Entry::Vacant(_) => {
                tracing::debug!(cluster = %to, "a signal is dropped; too many clusters are waited for")
            }
        }
    }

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

impl Service {
    /// Tells the other hosts of a conversation that an address is typing. It does nothing for a local account.
    pub(crate) async fn signal_typing(&self, typist: &AccountId, chat: &Chat) -> Result<(), Error> {
        let (Some(network), Some(sender)) = (&self.network, Address::of(typist)) else {
            return Ok(());
        };
        let scope = match chat {
            Chat::Peer(peer) => Address::of(peer).map(Scope::Direct),
            Chat::Room(room) => RoomName::of(room).map(Scope::Room),
        };
        let Some(scope) = scope else {
            return Ok(());
        };
        let databases = &self.runtime.databases;
        let mut clusters: Vec<ClusterId> = match scope {
            Scope::Direct(peer) => {
                let host = databases.host(&peer).await?;
                host.map(|host| host.record.hosts.clone()).unwrap_or_default()
            }
            Scope::Room(name) => {
                let holders = Box::pin(databases.holders(&[Conversation::Room(name)])).await?;
                holders
                    .iter()
                    .flat_map(tim_federation::Holders::clusters)
                    .collect()
            }
        };
        clusters.retain(|cluster| *cluster != network.id());
        if clusters.len() <= ROOM_CLUSTERS_MAX {
            let signal = Signal {
                sender,
                scope,
                presence: None,
            };
            for cluster in clusters {
                self.signals.push(network, cluster, signal);
            }
        }
        Ok(())
    }

    /// Sends an address's presence to the hosts of the given friends. It does nothing for a local account.
    pub(crate) async fn signal_presence(
        &self,
        account: &AccountId,
        friends: &[AccountId],
        presence: &TimPresence,
    ) -> Result<(), Error> {
        let (Some(network), Some(sender)) = (&self.network, Address::of(account)) else {
            return Ok(());
        };
        let presence = Some(Presence {
            offline: presence.offline == Some(true),
            sub_status: presence.sub_status,
            show: presence.show,
        });
        let friends: Vec<Address> = friends.iter().filter_map(Address::of).collect();
        for host in self
            .runtime
            .databases
            .hosts(&friends)
            .await?
            .into_iter()
            .flatten()
        {
            let signal = Signal {
                sender,
                scope: Scope::Direct(host.record.address),
                presence,
            };
            for cluster in &host.record.hosts {
                self.signals.push(network, *cluster, signal);
            }
        }
        Ok(())
    }

    /// Passes a signal to this cluster's sessions, if its sender may write to the conversation. The caller has checked that it
    /// comes from a host of the sender.
    pub async fn receive_signal(&self, signal: Signal) -> Result<(), Error> {
        let sender = signal.sender.account();
        let recipient = match signal.scope {
            Scope::Room(name) => return Box::pin(self.show_typing(&sender, &Chat::Room(name.id()))).await,
            Scope::Direct(recipient) => recipient.account(),
        };
        self.check_relations(&sender, &recipient, false).await?;
        let Some(presence) = signal.presence else {
            return Box::pin(self.show_typing(&sender, &Chat::Peer(recipient))).await;
        };
        let presence = TimPresence {
            offline: presence.offline.then_some(true),
            sub_status: presence.sub_status,
            show: presence.show,
            from_tid: Some(Tid::of(sender.as_str())),
            ..TimPresence::default()
        };
        Box::pin(self.broadcast_presence(vec![recipient], &presence)).await
    }
}
