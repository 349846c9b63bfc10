//! The key records and profiles of addresses: fetching them from their hosts, and serving those of hosted
//! addresses.

use super::Addresses;
use crate::error::Error;
use bytes::Bytes;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_core::account_keys::RECORD_BYTES_MAX;
use tim_core::border::account::profile;
use tim_core::id::AccountId;
use tim_federation::{Address, ClusterId, HostRecord, Payer, Signed};
use tim_node_network::{MESSAGE_BYTES_MAX, Network};
use tim_proto::federation::v1::FetchAccountsRequest;
use tim_proto::federation::v1::accounts_client::AccountsClient;
use tim_store::Account;
use tim_store::remote_usage::RemoteRecord;
use tokio::time::timeout;

/// The most addresses in one call. Their profiles fit one message.
pub const FETCH_ADDRESSES_MAX: usize = 32;
/// How long a client's request waits for the hosts, and before that for lookups.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The most unknown addresses that one request looks up.
const LOOKUPS_MAX: usize = 16;

/// The public data of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    KeyRecord,
    Profile,
}

impl Part {
    fn accepts(self, value: &[u8]) -> bool {
        match self {
            Self::KeyRecord => (1..=RECORD_BYTES_MAX).contains(&value.len()),
            Self::Profile => value.len() <= profile::MAX_BYTES,
        }
    }
}

impl Addresses {
    /// Returns a part of each address for another cluster, or `None` unless this cluster hosts the address
    /// and has that part.
    #[crate::boxed]
    pub async fn hosted_parts(&self, addresses: &[Address], part: Part) -> Result<Vec<Option<Bytes>>, Error> {
        let hosts = self.runtime.databases.hosts(addresses).await?;
        let accounts: Vec<AccountId> = addresses.iter().map(Address::account).collect();
        let values = self.stored_parts(&accounts, part).await?;
        let values = hosts.into_iter().zip(values).map(|(host, value)| {
            let host = host.filter(|host| self.hosting_state(host).is_some());
            host.and(value).map(|value| match part {
                Part::KeyRecord => value,
                Part::Profile => Bytes::from(profile::without_stamps(&value)),
            })
        });
        Ok(values.collect())
    }

    /// Updates the cached part of the foreign addresses among `accounts`. The cache stays as it is where no
    /// host responds in time.
    ///
    /// Returns the addresses for which that was the case.
    #[crate::boxed]
    pub async fn refresh(&self, accounts: &[AccountId], part: Part) -> Result<Vec<AccountId>, Error> {
        let addresses: BTreeSet<Address> = accounts.iter().filter_map(|id| self.address_of(id)).collect();
        if addresses.is_empty() {
            return Ok(Vec::new());
        }
        self.refresh_addresses(&Vec::from_iter(addresses), part).await
    }

    #[crate::boxed]
    async fn refresh_addresses(&self, addresses: &[Address], part: Part) -> Result<Vec<AccountId>, Error> {
        let network = self.require_network()?;
        let databases = &self.runtime.databases;
        let mut failed = Vec::new();
        let records = self.foreign_records(network, addresses, &mut failed).await?;
        let fetched = fetch(network, &records, part, &mut failed).await;
        let addresses: Vec<Address> = fetched.iter().map(|(address, ..)| *address).collect();
        databases.create_address_accounts(&addresses).await?;
        let accounts: Vec<AccountId> = addresses.iter().map(Address::account).collect();
        let cached = self.stored_parts(&accounts, part).await?;
        for ((account, (address, host, value)), cached) in accounts.iter().zip(fetched).zip(cached) {
            if cached.as_ref() == Some(&value) {
                continue;
            }
            // A key record is charged at its maximum size and always replaced, so that a removed device stops
            // reading.
            let (record, bytes) = match part {
                Part::KeyRecord => (RemoteRecord::KeyRecord(address), RECORD_BYTES_MAX),
                Part::Profile => (RemoteRecord::Profile(address), value.len()),
            };
            let records = [record];
            let payer = Payer::account(host, address);
            let charged = databases.charge_remote(&records, payer, bytes as u64).await;
            match part {
                _ if charged.is_err() && (part == Part::Profile || cached.is_none()) => failed.push(address),
                Part::KeyRecord => databases.cache_key_record(account, &value).await?,
                Part::Profile => {
                    let replace = |account: &mut Account| {
                        account.profile = value.to_vec();
                        true
                    };
                    databases.change_account(account, &replace).await?;
                    self.accounts.profiles.profile_changed(account);
                }
            }
        }
        Ok(failed.iter().map(Address::account).collect())
    }

    /// Returns the records of the addresses that are not hosted here, as far as they are stored or can be
    /// found in time.
    async fn foreign_records(
        &self,
        network: &Network,
        addresses: &[Address],
        failed: &mut Vec<Address>,
    ) -> Result<Vec<Signed<HostRecord>>, Error> {
        let mut records = Vec::new();
        let mut lookups = Vec::new();
        for (address, host) in addresses
            .iter()
            .zip(self.runtime.databases.hosts(addresses).await?)
        {
            match host {
                Some(host) if host.hosting.is_none() => records.push(host.record),
                None if lookups.len() < LOOKUPS_MAX => {
                    let lookup = timeout(FETCH_TIMEOUT, network.resolve(address, None));
                    lookups.push(async move { (*address, lookup.await) });
                }
                None => failed.push(*address),
                Some(_) => {}
            }
        }
        for (address, found) in join_all(lookups).await {
            match found {
                Ok(Ok(record)) => records.extend(record),
                _ => failed.push(address),
            }
        }
        Ok(records)
    }

    async fn stored_parts(&self, accounts: &[AccountId], part: Part) -> Result<Vec<Option<Bytes>>, Error> {
        let databases = &self.runtime.databases;
        if part == Part::KeyRecord {
            return Ok(databases.key_records(accounts).await?);
        }
        let rows = databases.find_accounts(accounts).await?;
        let profiles = rows.iter().map(|row| {
            row.account()
                .map(|account| Bytes::copy_from_slice(&account.profile))
        });
        Ok(profiles.collect())
    }
}

/// Requests a part from all hosts at once. Of two responses, that of the record's first host counts. Returns
/// each with its host.
async fn fetch(
    network: &Network,
    records: &[Signed<HostRecord>],
    part: Part,
    failed: &mut Vec<Address>,
) -> Vec<(Address, ClusterId, Bytes)> {
    let mut by_host: BTreeMap<ClusterId, Vec<Address>> = BTreeMap::new();
    for record in records {
        for host in record.hosts.iter().filter(|host| **host != network.id()) {
            by_host.entry(*host).or_default().push(record.address);
        }
    }
    let mut calls = Vec::new();
    for (host, addresses) in &by_host {
        for addresses in addresses.chunks(FETCH_ADDRESSES_MAX) {
            calls.push(fetch_from(network, *host, addresses, part));
        }
    }
    let values: BTreeMap<_, _> = join_all(calls).await.into_iter().flatten().collect();
    let mut fetched = Vec::new();
    for record in records {
        let hosts = record.hosts.iter();
        let responses: Vec<(ClusterId, &Option<Bytes>)> = hosts
            .filter_map(|host| Some((*host, values.get(&(*host, record.address))?)))
            .collect();
        match responses
            .iter()
            .find_map(|(host, value)| Some((*host, value.as_ref()?)))
        {
            Some((host, value)) => fetched.push((record.address, host, value.clone())),
            // The address may have moved.
            None => network.refresh(&record.address),
        }
        if responses.is_empty() {
            failed.push(record.address);
        }
    }
    fetched
}

/// Returns nothing if the host does not respond, and `None` for an address that lacks the part.
async fn fetch_from(
    network: &Network,
    host: ClusterId,
    addresses: &[Address],
    part: Part,
) -> Vec<((ClusterId, Address), Option<Bytes>)> {
    let request = FetchAccountsRequest {
        addresses: addresses
            .iter()
            .map(|address| Bytes::copy_from_slice(&address.0))
            .collect(),
        wants_profiles: part == Part::Profile,
    };
    let call = async {
        let channel = network.channel(host).await?;
        let mut client = AccountsClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        client.fetch_accounts(request).await
    };
    let response = timeout(FETCH_TIMEOUT, call).await;
    let parts = match response.unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("no response"))) {
        Ok(response) => response.into_inner().parts,
        Err(status) => {
            tracing::debug!(%host, %status, ?part, "cannot fetch accounts from their host; using the cache");
            return Vec::new();
        }
    };
    let values = addresses.iter().zip(parts).map(|(address, found)| {
        let value = found.value.filter(|value| part.accepts(value));
        ((host, *address), value)
    });
    values.collect()
}
