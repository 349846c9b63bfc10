//! Joining and leaving a network of clusters, as specified in `docs/protocols/network.md`.
//!
//! A user's *address* is their master key, and an account of its own. Its *hosts* are the one or two clusters
//! that its *host record* names. To join:
//!
//! 1. Call [`join`] in the local account's session.
//! 2. Poll [`status`] until the state is [`Hosting::Active`].
//! 3. Log in with a [`token`], and call [`Device::set_up_address`](crate::Device::set_up_address) in that
//!    session.
//!
//! Use one [`State`] per address, on both of its hosts.

mod documents;
mod hosts;

use serde::{Deserialize, Serialize};

use crate::address::{founder_of, master_of, parse};
use crate::encoding::{Bytes, Key};
use crate::host::{self, Request, Response};
use crate::{Error, Host, RecoveryKey, State};
use documents::HostRecord;

pub use crate::address::{display_address, is_address, parse_address, read_address, to_account};
pub use hosts::{HostChoice, Replace, StandbyChoice};
pub use tim_address::is_meant_as_address;

/// The server's limit of contacts, and of rooms, per request.
const SOURCES_MAX: usize = 256;
/// The versions of provisional records are below this, and all others above: it is a time in 2004.
const PROVISIONAL_VERSIONS: u64 = 1 << 40;

/// A cluster's view of the network, and of one address in it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Network {
    /// The network's name.
    pub name: String,
    /// The cluster that responded.
    pub cluster: Cluster,
    /// The address, unless the account has not joined.
    pub address: Option<String>,
    /// The clusters in its host record, whose signature has been verified.
    #[serde(default, deserialize_with = "or_empty")]
    pub hosts: Vec<Cluster>,
    /// The own address with a route to this cluster.
    pub invitation: Option<String>,
    /// How this cluster hosts the own address.
    pub state: Option<Hosting>,
    /// While copying or leaving, the number of conversations to transfer.
    pub conversations: Option<u32>,
    /// How many of them have been transferred.
    pub copied: Option<u32>,
    /// The number of the address's attachments on this host, if it has another host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files: Option<u32>,
    /// How many of them the other host has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files_copied: Option<u32>,
    /// Why the others cannot be copied: an error code, the cause and the remedy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub files_obstacle: Option<String>,
    /// Up to 256 contacts and rooms whose conversations cannot be used until one of their hosts returns.
    #[serde(default, deserialize_with = "or_empty", skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<String>,
    /// In a local account's session: the partners that can be its address's standby, the default first.
    #[serde(default, deserialize_with = "or_empty", skip_serializing_if = "Vec::is_empty")]
    pub partners: Vec<Cluster>,
    /// The host that has the own address without an account for its user.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<Cluster>,
    /// The state of that host.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby_state: Option<StandbyState>,
    /// After [`find`] in a local account's session: the IDs of the hosts that do not respond, if there are
    /// two.
    #[serde(default, deserialize_with = "or_empty", skip_serializing_if = "Vec::is_empty")]
    pub unreachable: Vec<String>,
    #[serde(skip_serializing)]
    record: Option<Bytes>,
}

/// A cluster in the network.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cluster {
    /// Its ID.
    pub id: String,
    /// The WebSocket URL that it advertises. Untrusted: never send a password to it without asking the user.
    pub client_url: Option<String>,
    #[serde(skip_serializing)]
    key: Key,
}

/// How a cluster hosts an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum Hosting {
    /// It is copying the keys and conversations.
    Copying,
    /// It acts for the address, except in the conversations that are [waiting](Network::waiting).
    Active,
    /// It waits for the remaining host to catch up.
    Leaving,
}

/// Whether devices can fail over to a [standby](Network::standby).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub enum StandbyState {
    /// It does not have all conversations yet.
    Copying,
    /// They can.
    Active,
    /// Its quota is used up, so it lacks the address or its newest messages.
    Full,
    /// The partnership has ended. It deletes its copy after 30 days.
    Ending,
    /// A state of a later version.
    #[serde(other)]
    Unknown,
}

/// How one device logs in at its address's standby. The [`State`] holds it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StandbyLogin {
    /// The standby's WebSocket URL.
    pub url: String,
    /// The value of `tim.credential`. No other cluster accepts it.
    pub credential: String,
}

impl StandbyLogin {
    /// Returns the login with these fields.
    #[must_use]
    pub const fn new(url: String, credential: String) -> Self {
        Self { url, credential }
    }
}

/// Omits the credential.
impl std::fmt::Debug for StandbyLogin {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "StandbyLogin({})", self.url)
    }
}

/// What happens to an address's other hosts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum JoinMode {
    /// The recovery key was just generated, so there are none. Needs no lookup.
    New,
    /// They stay. Fails if the lookup fails. If it finds none, this cluster hosts the address only until an
    /// earlier host, which may be down, publishes its record.
    #[default]
    Add,
    /// They are dropped without being asked.
    Only,
}

/// The options of [`join`].
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Join<'a> {
    /// What happens to other hosts.
    pub mode: JoinMode,
    /// The address or its invitation, if it is known to have a host. [`JoinMode::Add`] then fails unless it
    /// finds one.
    pub known: Option<&'a str>,
    /// The state of one of the address's devices. If no other host remains, the hosts of its contacts restore
    /// the conversations, and the device restores the profile and the preferences.
    pub source: Option<&'a State>,
}

impl Network {
    /// Returns the verified host record.
    fn host_record(&self) -> Result<Option<HostRecord>, Error> {
        let (Some(address), Some(signed)) = (&self.address, &self.record) else {
            return Ok(None);
        };
        let record = master_of(address).and_then(|master| HostRecord::open(&self.name, master, &signed.0));
        record
            .map(Some)
            .ok_or_else(|| Error::InvalidHostRecord(address.clone()))
    }

    fn verified(response: Response) -> Result<Self, Error> {
        let mut network = response.network.ok_or(Error::InvalidResponse)?;
        let named = network.host_record()?.map(|record| record.hosts);
        if network.address.is_some() && named.is_none() && network.state.is_some() {
            return Err(Error::InvalidResponse);
        }
        let named = named.unwrap_or_default();
        network.hosts.retain(|host| named.contains(&host.key));
        network.standby.take_if(|standby| !named.contains(&standby.key));
        Ok(network)
    }

    fn require_owner(&self, key: &RecoveryKey) -> Result<(), Error> {
        match &self.address {
            Some(address) if *address != key.address() => Err(Error::OtherAddress(address.clone())),
            _ => Ok(()),
        }
    }
}

fn or_empty<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Returns the network, with the caller's address if it has one. Works in both sessions.
pub async fn status<H: Host>(host: &H) -> Result<Network, Error> {
    Network::verified(host::call(host, &Request::Network).await?)
}

/// Returns the hosts of an address or invitation, or `None` if the network has no such address. Works in both
/// sessions.
pub async fn find<H: Host>(host: &H, text: &str) -> Result<Option<Network>, Error> {
    // Servers before 0.3.0 do not read the checksummed form.
    let address = read_address(text)?;
    let peer = parse(text)?.with_id();
    let network = match host::call(host, &Request::FindAddress { peer: &peer }).await {
        Err(error) if error.is_unknown_address() => return Ok(None),
        response => Network::verified(response?)?,
    };
    if network.record.is_none() {
        Ok(None)
    } else if network.address.as_ref() == Some(&address) {
        Ok(Some(network))
    } else {
        Err(Error::InvalidHostRecord(address))
    }
}

/// Returns a single-use login token for the caller's address.
pub async fn token<H: Host>(host: &H) -> Result<String, Error> {
    let response = host::call(host, &Request::AddressToken).await?;
    response.token.ok_or(Error::InvalidResponse)
}

/// Makes the cluster a host of the address of `key`, owned by the local `account` that is logged in. If the
/// address would have no other host, the cluster's first partner becomes its standby. Repeating it is safe.
pub async fn join<H: Host>(
    host: &H,
    account: &str,
    key: &RecoveryKey,
    options: Join<'_>,
) -> Result<Network, Error> {
    join_with(host, account, key, options, HostChoice::default()).await
}

/// Like [`join`], with a choice of the other host.
pub async fn join_with<H: Host>(
    host: &H,
    account: &str,
    key: &RecoveryKey,
    options: Join<'_>,
    choice: HostChoice<'_>,
) -> Result<Network, Error> {
    let here = status(host).await?;
    here.require_owner(key)?;
    let is_hosted = matches!(here.state, Some(Hosting::Copying | Hosting::Active));
    let found = match here.record {
        Some(_) if choice.replace == Replace::None => None,
        _ => look_up(host, key, options).await?,
    };
    let known = found.as_ref().unwrap_or(&here);
    let current = known.host_record()?;
    let former = current
        .as_ref()
        .map(|current| current.hosts.clone())
        .unwrap_or_default();
    let chosen = hosts::choose(&here, known, &former, options.mode, choice)?;
    let hosts = chosen.hosts;
    let source = options.source.filter(|_| hosts.len() == 1 || chosen.with_standby);
    let (accounts, rooms) = source.map(|state| sources(state, key)).unwrap_or_default();
    let is_final = options.mode == JoinMode::Only;
    let is_unchanged = is_hosted
        && current
            .as_ref()
            .is_some_and(|current| current.hosts == hosts && !(is_final && is_provisional(current)));
    let record = match &known.record {
        Some(record) if is_unchanged => Bytes(record.0.clone()),
        _ if current.is_none() && options.mode == JoinMode::Add => {
            Bytes(provisional_record(host, hosts).sign(&here.name, key))
        }
        _ => Bytes(next_record(host, current.as_ref(), hosts, is_final).sign(&here.name, key)),
    };
    let proof = Bytes(documents::join_proof(&here.name, here.cluster.key, account, key));
    let mut accounts = accounts.chunks(SOURCES_MAX);
    let mut rooms = rooms.chunks(SOURCES_MAX);
    loop {
        let request = Request::JoinNetwork {
            record: &record,
            proof: &proof,
            accounts: accounts.next().unwrap_or_default(),
            rooms: rooms.next().unwrap_or_default(),
            with_standby: chosen.with_standby.then_some(true),
            settings: source.and_then(|state| state.settings.as_deref()),
        };
        let response = host::call(host, &request).await?;
        if accounts.len() == 0 && rooms.len() == 0 {
            return Network::verified(response);
        }
    }
}

/// Hands the caller's address over to its other host. Poll [`status`] until the state is `None`. Repeating it
/// until then is safe.
pub async fn leave<H: Host>(host: &H, key: &RecoveryKey) -> Result<Network, Error> {
    let here = status(host).await?;
    here.require_owner(key)?;
    let current = here.host_record()?.ok_or(Error::NotJoined)?;
    if here.state == Some(Hosting::Leaving) {
        return Ok(here);
    }
    let mut hosts = current.hosts.clone();
    hosts.retain(|other| *other != here.cluster.key);
    if hosts.is_empty() {
        return Err(Error::LastHost);
    }
    let record = Bytes(next_record(host, Some(&current), hosts, false).sign(&here.name, key));
    Network::verified(host::call(host, &Request::LeaveNetwork { record: &record }).await?)
}

/// Returns the address with the record that a join replaces, if there is one.
async fn look_up<H: Host>(host: &H, key: &RecoveryKey, options: Join<'_>) -> Result<Option<Network>, Error> {
    if options.mode == JoinMode::New {
        return Ok(None);
    }
    let address = key.address();
    let known = options.known.unwrap_or(&address);
    if read_address(known)? != address {
        return Err(Error::WrongRecoveryKey);
    }
    match find(host, known).await {
        Ok(Some(found)) => Ok(Some(found)),
        // The new record's version is the time, which normally exceeds that of a record that cannot be found.
        _ if options.mode == JoinMode::Only => Ok(None),
        Ok(None) if options.known.is_some() => Err(Error::HostsNotFound),
        other => other,
    }
}

const fn is_provisional(record: &HostRecord) -> bool {
    record.version < PROVISIONAL_VERSIONS
}

/// The successor of a provisional record is provisional too, unless the user drops all other hosts.
fn next_record<H: Host>(
    host: &H,
    current: Option<&HostRecord>,
    hosts: Vec<Key>,
    is_final: bool,
) -> HostRecord {
    let lowest = current.map_or(0, |current| current.version.saturating_add(1));
    HostRecord {
        version: if !is_final && current.is_some_and(is_provisional) {
            lowest
        } else {
            lowest.max(host.now_ms())
        },
        hosts,
    }
}

/// Returns a first record that loses to every earlier one, provisional or not. The directory forgets the
/// records of a host that is down, so an empty lookup does not prove that there are none.
fn provisional_record<H: Host>(host: &H, hosts: Vec<Key>) -> HostRecord {
    HostRecord {
        version: PROVISIONAL_VERSIONS.saturating_sub(host.now_ms() / 1000),
        hosts,
    }
}

/// Returns the other addresses and the rooms that a device knows.
fn sources(state: &State, key: &RecoveryKey) -> (Vec<String>, Vec<String>) {
    let vault = &state.vault;
    let own = key.address();
    let rooms = vault.rooms.keys().filter(|room| founder_of(room).is_some());
    let mut accounts: Vec<String> = Vec::new();
    for account in vault.peers.keys().chain(vault.contacts.keys()) {
        if is_address(account) && *account != own && !accounts.contains(account) {
            accounts.push(account.clone());
        }
    }
    (accounts, rooms.cloned().collect())
}
