//! Typing and presence between clusters. They are best effort: a signal that cannot be sent is dropped.

use super::Addresses;
use crate::chat::Chat;
use crate::error::Error;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_federation::{Address, ClusterId, Conversation, RoomName, Scope};
use tim_node_network::MESSAGE_BYTES_MAX;
use tim_peer::shipments::{Presence, Signal, encode_address};
use tim_proto::federation::v1::IsOnlineRequest;
use tim_proto::federation::v1::hosting_client::HostingClient;
use tim_wire::TimPresence;

/// In a room that spans more other clusters, typing stays local, because signals are not relayed.
const ROOM_CLUSTERS_MAX: usize = 6;
/// How long an offline notice waits for the address's other host.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

impl Addresses {
    /// Returns whether an address's other host reports a session. That host then sends the offline notice
    /// when its last session ends. A local account costs no query.
    #[crate::boxed]
    pub(crate) async fn is_online_at_other_host(&self, account: &AccountId) -> bool {
        let (Some(network), Some(address)) = (&self.network, Address::of(account)) else {
            return false;
        };
        let query = || async move {
            let other = self.other_host(&self.runtime.databases.host(&address).await.ok()??)?;
            let client = HostingClient::new(network.channel(other).await.ok()?);
            let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
            let address = encode_address(&address);
            let response = client.is_online(IsOnlineRequest { address }).await;
            Some(response.ok()?.into_inner().is_online)
        };
        // A node that has stalled finds its link closed only when it uses it.
        let twice = async {
            match Box::pin(query()).await {
                None => Box::pin(query()).await,
                known => known,
            }
        };
        tokio::time::timeout(QUERY_TIMEOUT, twice).await == Ok(Some(true))
    }

    /// Notifies the other hosts of a conversation that an address is typing. It does nothing for a local
    /// account.
    #[crate::boxed]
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
                let holders = databases.holders(&[Conversation::Room(name)]).await?;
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
    #[crate::boxed]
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
}
