//! Addresses in a network of clusters. An address is a second account, with a messenger and a store of its
//! own.

use tim_client::network::{self, HostChoice, Join, Replace, StandbyChoice};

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

/// Whether this device can fail over to an address's standby.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Enum))]
pub enum StandbyState {
    /// It does not have all conversations yet.
    Copying,
    /// It can.
    Active,
    /// Its quota is used up.
    Full,
    /// The partnership has ended. It deletes its copy after 30 days.
    Ending,
}

/// The choice of an address's other host in `join_network_with`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Hosts {
    /// The ID of the partner that becomes the standby, in place of the first one.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub standby: Option<String>,
    /// Declines a standby, or drops the present one.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub no_standby: bool,
    /// The ID of a lost host. The address's other host stays.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub replace: Option<String>,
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
    /// The IDs of the partners that can be the standby. It sees whom the user talks to.
    #[cfg_attr(feature = "uniffi", uniffi(default = []))]
    pub partners: Vec<String>,
    /// The ID of the own address's standby.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub standby: Option<String>,
    /// Its state.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub standby_state: Option<StandbyState>,
    /// After `find_address` for a local account: the IDs of the hosts that do not respond.
    #[cfg_attr(feature = "uniffi", uniffi(default = []))]
    pub unreachable: Vec<String>,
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
        partners: found.partners.into_iter().map(|partner| partner.id).collect(),
        standby: found.standby.map(|standby| standby.id),
        standby_state: found.standby_state.map(|state| match state {
            network::StandbyState::Active => StandbyState::Active,
            network::StandbyState::Full => StandbyState::Full,
            network::StandbyState::Ending => StandbyState::Ending,
            _ => StandbyState::Copying,
        }),
        unreachable: found.unreachable,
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
        self.join_network_with(recovery_key, mode, known, Hosts::default())
            .await
    }

    /// Like `join_network`, with a choice of the standby, or of a lost host to replace.
    pub async fn join_network_with(
        &self,
        recovery_key: String,
        mode: JoinMode,
        known: Option<String>,
        hosts: Hosts,
    ) -> Result<Network> {
        let standby = match (hosts.standby.as_deref(), hosts.no_standby) {
            (Some(_), true) => return Err(crate::Error::invalid("set either standby or no_standby")),
            (Some(id), false) => StandbyChoice::Partner(id),
            (None, true) => StandbyChoice::None,
            (None, false) => StandbyChoice::Default,
        };
        let replace = hosts.replace.as_deref().map_or(Replace::None, Replace::Host);
        let choice = HostChoice::default().standby(standby).replace(replace);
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
        Ok(convert(
            link.client().join_network_with(&key, join, choice).await?,
        ))
    }

    /// Starts to hand this account's address over to its other host. It is done when `network` has no state.
    pub async fn leave_network(&self, recovery_key: String) -> Result<Network> {
        let link = self.core.link()?;
        let key = recovery_key.parse()?;
        Ok(convert(link.client().leave_network(&key).await?))
    }
}
