//! Describes the network and its addresses to clients.

use crate::error::{Error, NetworkError};
use crate::service::Service;
use bytes::Bytes;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_federation::{ClusterId, HostRecord, Signed};
use tim_node_network::{Invitation, Network};
use tim_store::{Host, HostingState};
use tim_wire::extension::{TimHost, TimNetwork, hosting};

/// How long a response waits for another cluster's client URL.
const CLIENT_URL_TIMEOUT: Duration = Duration::from_millis(500);

impl Service {
    /// Returns the network, with the address that the caller is or owns.
    pub(crate) async fn network_status(&self, account: &AccountId) -> Result<TimNetwork, Error> {
        let network = self.require_network()?;
        let Some(host) = self.own_host(account).await? else {
            return Ok(describe(network, None).await);
        };
        let state = host.hosting.as_ref().map(|hosting| match hosting.state {
            HostingState::Copying => hosting::COPYING,
            HostingState::Active => hosting::ACTIVE,
            HostingState::Leaving | HostingState::Erasing => hosting::LEAVING,
        });
        let (conversations, copied) = self.transfer_progress(&host).await?.unzip();
        Ok(TimNetwork {
            invitation: Some(network.invitation(&host.record.address)),
            state: state.map(str::to_owned),
            conversations: conversations.map(u32::cast_signed),
            copied: copied.map(u32::cast_signed),
            ..describe(network, Some(&host.record)).await
        })
    }

    /// Looks up an address or invitation. If the lookup fails, a stored record is returned instead.
    pub(crate) async fn find_address(&self, text: &str) -> Result<TimNetwork, Error> {
        let network = self.require_network()?;
        let Invitation { address, via } = text.parse().map_err(tim_node_network::Error::Invitation)?;
        let record = Box::pin(network.look_up(&address, via.as_ref())).await?;
        let record = record.ok_or(NetworkError::NoSuchAddress)?;
        self.runtime.databases.create_address_accounts(&[address]).await?;
        Ok(describe(network, Some(&record)).await)
    }

    /// Returns the hosted address that an account is or owns.
    async fn own_host(&self, account: &AccountId) -> Result<Option<Host>, Error> {
        let databases = &self.runtime.databases;
        let host = match self.address_of(account) {
            Some(address) => databases.host(&address).await?,
            None => databases.owned_host(account).await?,
        };
        Ok(host.filter(|host| host.hosting.is_some()))
    }
}

async fn describe(network: &Network, record: Option<&Signed<HostRecord>>) -> TimNetwork {
    let hosts = record.iter().flat_map(|record| &record.hosts);
    let hosts: Vec<_> = hosts.map(|id| describe_cluster(network, *id)).collect();
    let hosts = futures::future::join_all(hosts).await;
    TimNetwork {
        name: network.name().to_owned(),
        cluster: describe_cluster(network, network.id()).await,
        address: record.map(|record| record.address.to_string()),
        record: record.map(|record| record.bytes().clone()),
        hosts: record.map(|_| hosts),
        ..TimNetwork::default()
    }
}

async fn describe_cluster(network: &Network, id: ClusterId) -> TimHost {
    let client_url = if id == network.id() {
        network.client_url()
    } else {
        let record = tokio::time::timeout(CLIENT_URL_TIMEOUT, network.cluster(id)).await;
        record
            .ok()
            .and_then(Result::ok)
            .map(|record| record.client_url.clone())
    };
    TimHost {
        id: id.to_string(),
        key: Bytes::copy_from_slice(&id.0),
        client_url: client_url.filter(|url| !url.is_empty()),
    }
}
