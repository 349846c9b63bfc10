//! Addresses in a network of clusters. An address is a second account, with a messenger and a store of its
//! own.

use tim_client::network::{self, Join};

use super::Messenger;
use crate::Result;

/// The effect of `join_network` on an address's other hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum JoinMode {
    /// The recovery key was just generated, so there are none.
    New,
    /// They stay.
    Add,
    /// They are dropped.
    Only,
}

/// How a cluster hosts an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum Hosting {
    /// It is copying the keys and conversations.
    Copying,
    /// It acts for the address.
    Active,
    /// It waits for the remaining host to catch up.
    Leaving,
}

/// A cluster's view of the network, and of one address in it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Network {
    /// The network's name.
    pub name: String,
    /// The account ID of the address.
    pub address: Option<String>,
    /// The address with a checksum, to show to users.
    pub display_address: Option<String>,
    /// The own address with a route to this cluster.
    pub invitation: Option<String>,
    /// The IDs of the clusters that host it.
    pub hosts: Vec<String>,
    /// How this cluster hosts the own address.
    pub state: Option<Hosting>,
    /// While copying or leaving, the number of conversations to transfer.
    pub conversations: Option<u32>,
    /// How many of them have been transferred.
    pub copied: Option<u32>,
    /// Why files cannot be copied to the other host.
    pub files_obstacle: Option<String>,
}

fn convert(found: network::Network) -> Network {
    Network {
        name: found.name,
        display_address: found
            .address
            .as_deref()
            .map(|address| network::display_address(address).to_string()),
        address: found.address,
        invitation: found.invitation,
        hosts: found.hosts.into_iter().map(|host| host.id).collect(),
        state: found.state.map(|state| match state {
            network::Hosting::Copying => Hosting::Copying,
            network::Hosting::Active => Hosting::Active,
            network::Hosting::Leaving => Hosting::Leaving,
        }),
        conversations: found.conversations,
        copied: found.copied,
        files_obstacle: found.files_obstacle,
    }
}

/// These calls need a connection.
#[cfg_attr(feature = "uniffi", cfg_eval::cfg_eval)]
#[cfg_attr(feature = "uniffi", uniffi::export(async_runtime = "tokio"))]
impl Messenger {
    /// Returns the network, with this account's address if it has one.
    pub async fn network(&self) -> Result<Network> {
        Ok(convert(self.core.link()?.client().network().await?))
    }

    /// Looks up an address or invitation. Call it before `add_friend`.
    pub async fn find_address(&self, text: String) -> Result<Option<Network>> {
        Ok(self.core.link()?.client().find_address(&text).await?.map(convert))
    }

    /// Makes this account the owner of a recovery key's address on this cluster. `known` is its invitation,
    /// if it has another host.
    ///
    /// Once `network` reports it as active, open a messenger with the option `address`.
    #[cfg_attr(feature = "uniffi", uniffi::method(default(known = None)))]
    pub async fn join_network(
        &self,
        recovery_key: String,
        mode: JoinMode,
        known: Option<String>,
    ) -> Result<Network> {
        let link = self.core.link()?;
        let key = recovery_key.parse()?;
        let mode = match mode {
            JoinMode::New => network::JoinMode::New,
            JoinMode::Add => network::JoinMode::Add,
            JoinMode::Only => network::JoinMode::Only,
        };
        let join = Join {
            mode,
            known: known.as_deref(),
            source: None,
        };
        Ok(convert(link.client().join_network(&key, join).await?))
    }

    /// Starts to hand this account's address over to its other host. It is done when `network` has no state.
    pub async fn leave_network(&self, recovery_key: String) -> Result<Network> {
        let link = self.core.link()?;
        let key = recovery_key.parse()?;
        Ok(convert(link.client().leave_network(&key).await?))
    }
}
