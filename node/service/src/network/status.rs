//! Describes the network and its addresses to clients.

use super::Addresses;
use super::hosting::is_reachable;
use crate::error::{Error, NetworkError};
use bytes::Bytes;
use futures::future::{join, join_all};
use std::time::Duration;
use tim_catalogue::protocol::ADDRESS_FILES_STALLED;
use tim_core::id::{AccountId, Mid};
use tim_federation::{ClusterId, HostRecord, Scope, Signed};
use tim_node_network::{Invitation, Network};
use tim_store::attachment::Obstacle;
use tim_store::hosting_task::{FileTally, FilesPass};
use tim_store::{Host, HostingState};
use tim_wire::extension::{TimHost, TimNetwork, hosting};

/// How long a response waits for another cluster's client URL.
const CLIENT_URL_TIMEOUT: Duration = Duration::from_millis(500);
/// The most waiting conversations that a response names.
const WAITING_MAX: usize = 256;

impl Addresses {
    /// Returns the network, with the address that the caller is or owns.
    pub(crate) async fn network_status(&self, account: &AccountId) -> Result<TimNetwork, Error> {
        let network = self.require_network()?;
        let mut partners = network.offered_partners();
        partners.retain(|_| self.address_of(account).is_none());
        let partners = join_all(partners.into_iter().map(|id| describe_cluster(network, id))).await;
        let partners = Some(partners).filter(|partners| !partners.is_empty());
        let Some(host) = self.own_host(account).await? else {
            return Ok(TimNetwork {
                partners,
                ..describe(network, None).await
            });
        };
        let (progress, pass) = join(self.progress(host.record.address), self.pass_of(&host)).await;
        let progress = progress?;
        let pass = pass?;
        let standby = self.standby_of(&host, pass.as_ref()).await?;
        let state = host.hosting.as_ref().map(|hosting| match hosting.state {
            HostingState::Copying if !progress.is_only_waiting() => hosting::COPYING,
            HostingState::Copying | HostingState::Active => hosting::ACTIVE,
            HostingState::Leaving | HostingState::Erasing => hosting::LEAVING,
        });
        let waiting: Vec<String> = progress.waiting.iter().take(WAITING_MAX).map(chat_id).collect();
        let (files, files_obstacle) = self.files_of(&host, pass).await?.unzip();
        let described = describe(network, Some(&host.record)).await;
        let is_standby = |one: &&TimHost| standby.is_some_and(|standby| one.key == standby.cluster.0[..]);
        let unreachable = standby.and_then(|standby| standby.unreachable);
        Ok(TimNetwork {
            partners,
            standby: described.hosts.iter().flatten().find(is_standby).cloned(),
            standby_state: standby.map(|standby| standby.state.to_owned()),
            unreachable: unreachable.map(|id| vec![id.to_string()]),
            files: files.map(|tally| tally.files.cast_signed()),
            files_copied: files.map(|tally| tally.copied.cast_signed()),
            files_obstacle: files_obstacle.flatten(),
            invitation: Some(network.invitation(&host.record.address)),
            state: state.map(str::to_owned),
            conversations: Some(progress.conversations.cast_signed()),
            copied: Some(progress.transferred.cast_signed()),
            waiting: Some(waiting).filter(|waiting| !waiting.is_empty()),
            ..described
        })
    }

    /// For the address that an account is or owns, returns how many of its files the other host has, and why
    /// it lacks some.
    #[crate::boxed]
    pub async fn file_progress(
        &self,
        account: &AccountId,
    ) -> Result<Option<(FileTally, Option<String>)>, Error> {
        if self.network.is_none() {
            return Ok(None);
        }
        match self.own_host(account).await? {
            Some(host) => self.files_of(&host, self.pass_of(&host).await?).await,
            None => Ok(None),
        }
    }

    /// Returns the task that offers an address's files to its present other host.
    async fn pass_of(&self, host: &Host) -> Result<Option<FilesPass>, Error> {
        let Some(other) = self.other_host(host) else {
            return Ok(None);
        };
        let pass = self.files_pass(host.record.address).await?;
        Ok(pass.filter(|pass| pass.other == other))
    }

    #[crate::boxed]
    async fn files_of(
        &self,
        host: &Host,
        pass: Option<FilesPass>,
    ) -> Result<Option<(FileTally, Option<String>)>, Error> {
        let Some(tally) = pass.and_then(|pass| pass.last) else {
            return Ok(None);
        };
        let Some((obstacle, conversation, mid)) = tally.stalled else {
            return Ok(Some((tally, None)));
        };
        let log = self.runtime.databases.signed_logs(&[conversation]).await?.pop();
        let scope = log.flatten().map(|log| log.name.scope(host.record.address));
        let effect = if host.standby().is_some() {
            "Until then, a failover would lose these files"
        } else {
            "To move without these files, make the other host your only one (tim network join --only)"
        };
        Ok(Some((
            tally,
            Some(format!("{}. {effect}", explain(obstacle, scope, mid))),
        )))
    }

    /// Looks up an address or invitation. If the lookup fails, a stored record is returned instead.
    pub(crate) async fn find_address(&self, caller: &AccountId, text: &str) -> Result<TimNetwork, Error> {
        let network = self.require_network()?;
        let Invitation { address, via } = text.parse().map_err(tim_node_network::Error::Invitation)?;
        let record = network.look_up(&address, via.as_ref()).await?;
        let record = record.ok_or(NetworkError::NoSuchAddress)?;
        self.runtime.databases.create_address_accounts(&[address]).await?;
        // The user may be about to replace one of them.
        let is_full = record.hosts.len() > 1 && self.address_of(caller).is_none();
        let probed = record.hosts.iter().filter(|id| is_full && **id != network.id());
        let probes = Vec::from_iter(probed.map(|id| unless_reachable(network, *id)));
        let unreachable = Vec::from_iter(join_all(probes).await.into_iter().flatten());
        Ok(TimNetwork {
            unreachable: Some(unreachable).filter(|ids| !ids.is_empty()),
            ..describe(network, Some(&record)).await
        })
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

/// Returns the ID of the contact or the room.
fn chat_id(scope: &Scope) -> String {
    match scope {
        Scope::Direct(peer) => peer.to_string(),
        Scope::Room(room) => room.id().as_str().to_owned(),
    }
}

/// Returns the code, the cause and the remedy.
fn explain(obstacle: Obstacle, scope: Option<Scope>, Mid(mid): Mid) -> String {
    let message = match scope {
        Some(Scope::Direct(peer)) => format!("message {mid} to {peer}"),
        Some(Scope::Room(room)) => format!("message {mid} in room {}", room.id().as_str()),
        None => format!("message {mid}"),
    };
    let advice = match obstacle {
        Obstacle::NoStore => {
            "the other host has no attachment store: ask its administrator to configure one".to_owned()
        }
        Obstacle::OverQuota => format!(
            "the file of {message} exceeds the other host's size limit or your quota there: revoke messages with \
             attachments, or ask its administrator to raise attachments.file_bytes_max or attachments.quota_bytes"
        ),
        Obstacle::StoreFailed => {
            "the other host cannot write files: ask its administrator to check its storage".to_owned()
        }
        Obstacle::Unreadable | Obstacle::Corrupt => format!(
            "the other host cannot get an intact file of {message} from this host: ask this host's administrator to \
             check the file and the connection, or revoke the message"
        ),
        Obstacle::Unsupported => {
            "the other host is too old to copy files: ask its administrator to upgrade it".to_owned()
        }
        Obstacle::Unreachable => "the other host does not respond: wait until it returns".to_owned(),
    };
    format!("{} {advice}", ADDRESS_FILES_STALLED.code)
}

/// Returns a cluster's ID unless it has a link or accepts one.
#[crate::boxed]
async fn unless_reachable(network: &Network, id: ClusterId) -> Option<String> {
    (!is_reachable(network, id).await).then(|| id.to_string())
}

async fn describe(network: &Network, record: Option<&Signed<HostRecord>>) -> TimNetwork {
    let hosts = record.iter().flat_map(|record| &record.hosts);
    let hosts: Vec<_> = hosts.map(|id| describe_cluster(network, *id)).collect();
    let hosts = join_all(hosts).await;
    TimNetwork {
        name: network.name().to_owned(),
        cluster: describe_cluster(network, network.id()).await,
        address: record.map(|record| record.address.to_string()),
        record: record.map(|record| record.bytes().clone()),
        hosts: record.map(|_| hosts),
        ..TimNetwork::default()
    }
}

pub(super) async fn describe_cluster(network: &Network, id: ClusterId) -> TimHost {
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
