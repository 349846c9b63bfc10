//! Host records: resolving an address, and learning and announcing changes.

use crate::directory::Key;
use crate::links::records;
use crate::refresh::Job;
use crate::{Error, Network, Via};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::time::Duration;
use tim_federation::{Address, ClusterId, ClusterRecord, HostRecord, Signed};
use tim_proto::federation::v1::{AnnounceRequest, LookupRequest};
use tokio::sync::broadcast;
use tokio::time::timeout;

/// The most records in one `Announce`.
pub const ANNOUNCED_MAX: usize = 256;
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a user waits for the other sources once one has returned a record.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(1);
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(10);

/// A verified host record.
pub type Hosts = Signed<HostRecord>;

type Found = Result<Option<Hosts>, Error>;

/// The notification that a first or newer host record was stored.
#[derive(Debug, Clone)]
pub struct HostChange {
    pub previous: Option<Hosts>,
    pub record: Hosts,
}

impl Network {
    pub fn verify(&self, bytes: &[u8]) -> Result<Hosts, tim_federation::Error> {
        Signed::verify(self.scheme(), bytes)
    }

    /// Returns the stored record without network access, and keeps it fresh in the background.
    pub async fn stored(&self, address: &Address) -> Found {
        let record = self.read(address).await?;
        if record.is_some() {
            self.keep_fresh(address);
        }
        Ok(record)
    }

    /// Returns the record from the first source that has one: the database, `via`, the directory.
    ///
    /// `None` means that the address does not exist. After an error it may.
    #[crate::boxed]
    pub async fn resolve(&self, address: &Address, via: Option<&Via>) -> Found {
        if let Some(record) = self.stored(address).await? {
            return Ok(Some(record));
        }
        let mut results = Vec::new();
        if let Some(via) = via {
            results.push(self.query(via.cluster, Some(&via.border), *address).await);
        }
        if matches!(results.last(), Some(Ok(Some(_)))) {
            // A former host may have returned an old record.
            self.refreshes.queue(Job::FindAddress(*address));
        } else {
            results.push(self.find_address(*address).await);
        }
        self.conclude(address, results).await
    }

    /// Queries `via`, the known hosts and the directory at once, and returns the newest record.
    ///
    /// It fails only if no record is found or stored, and a source has failed. Slow sources are queried again
    /// in the background.
    #[crate::boxed]
    pub async fn look_up(&self, address: &Address, via: Option<&Via>) -> Found {
        let mut queries = self.queries(*address, self.read(address).await?.as_ref());
        queries.extend(via.map(|via| self.query(via.cluster, Some(&via.border), *address)));
        let mut queries = FuturesUnordered::from_iter(queries);
        let mut results = Vec::new();
        while !matches!(results.last(), Some(Ok(Some(_))))
            && let Some(result) = queries.next().await
        {
            results.push(result);
        }
        let others = async {
            while let Some(result) = queries.next().await {
                results.push(result);
            }
        };
        if timeout(STRAGGLER_TIMEOUT, others).await.is_err() {
            self.refresh(address);
        }
        self.conclude(address, results).await
    }

    /// Returns the lookups in the directory (first) and at the other hosts in `known`.
    pub(crate) fn queries(&self, address: Address, known: Option<&Hosts>) -> Vec<BoxFuture<'_, Found>> {
        let mut queries = vec![self.find_address(address)];
        for host in known.iter().flat_map(|record| &record.hosts) {
            queries.push(self.query(*host, None, address));
        }
        queries
    }

    /// Stores the records that the sources have returned, and returns the newest.
    pub(crate) async fn conclude(&self, address: &Address, results: Vec<Found>) -> Found {
        let mut failure = None;
        for result in results {
            match result {
                Ok(Some(record)) => {
                    self.learn(&record).await?;
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(%error, "a source of host records has failed");
                    failure.get_or_insert(error);
                }
            }
        }
        match (self.read(address).await?, failure) {
            (None, Some(error)) => Err(error),
            (record, _) => Ok(record),
        }
    }

    /// Stores a record unless a newer one is stored. Returns whether it was stored, which [`Self::changes`]
    /// also reports.
    #[crate::boxed]
    pub async fn learn(&self, record: &Hosts) -> Result<bool, Error> {
        for host in &record.hosts {
            self.store_offered(*host).await?;
        }
        if !record.supersedes(self.read(&record.address).await?.as_ref()) {
            return Ok(false);
        }
        let change = self.runtime.databases.put_host_record(record).boxed().await?;
        let is_new = change.has_new_record();
        if is_new {
            self.notify(HostChange {
                previous: change.before.map(|host| host.record),
                record: record.clone(),
            });
        }
        Ok(is_new)
    }

    /// Subscribes to the host record changes that this node learns.
    pub fn changes(&self) -> broadcast::Receiver<HostChange> {
        self.changes.subscribe()
    }

    /// Reports a record that was stored without [`Self::learn`].
    pub fn notify(&self, change: HostChange) {
        self.refreshes.reset(Job::LookUp(change.record.address));
        // Having no receiver is not an error.
        let _ = self.changes.send(change);
    }

    /// Sends records to a cluster, once. It stores only those of addresses that it knows.
    #[crate::boxed]
    pub async fn announce(&self, to: ClusterId, hosts: &[Hosts]) -> Result<(), Error> {
        for chunk in hosts.chunks(ANNOUNCED_MAX) {
            let request = AnnounceRequest {
                host_records: chunk.iter().map(|record| record.bytes().clone()).collect(),
            };
            let mut client = records(self.channel(to).await?);
            let reply = timeout(ANNOUNCE_TIMEOUT, client.announce(request).boxed()).await;
            let reply = reply.map_err(|_| Error::unreachable(to, "the call timed out"))?;
            reply.map_err(|status| Error::of_call(to, &status))?;
        }
        Ok(())
    }

    async fn read(&self, address: &Address) -> Found {
        let host = self.runtime.databases.host(address).boxed().await?;
        Ok(host.map(|host| host.record))
    }

    pub(crate) fn find_address(&self, address: Address) -> BoxFuture<'_, Found> {
        self.find::<HostRecord>(Key::Address(address)).boxed()
    }

    /// Calls `Lookup` at a cluster. `border` comes from an invitation.
    fn query<'a>(
        &'a self,
        cluster: ClusterId,
        border: Option<&'a String>,
        address: Address,
    ) -> BoxFuture<'a, Found> {
        async move {
            if cluster == self.id() {
                return Ok(None);
            }
            match timeout(QUERY_TIMEOUT, self.call_lookup(cluster, border, address)).await {
                Ok(Err(Error::Unreachable { .. })) | Err(_) if border.is_some() => {
                    // The exact reason would let users scan ports through the node.
                    Err(Error::unreachable(
                        cluster,
                        "it does not respond at the invitation's address",
                    ))
                }
                Ok(found) => found,
                Err(_) => Err(Error::unreachable(cluster, "the call timed out")),
            }
        }
        .boxed()
    }

    async fn call_lookup(&self, cluster: ClusterId, border: Option<&String>, address: Address) -> Found {
        let channel = match (border, self.links.open(cluster)) {
            (_, Some(channel)) => channel,
            // Outside the pool, so that a false invitation cannot mark the cluster as unreachable.
            (Some(border), None) => self.dial(cluster, border).await?.channel,
            (None, None) => self.channel(cluster).await?,
        };
        let request = LookupRequest {
            address: address.0.to_vec().into(),
        };
        let reply = records(channel).lookup(request).await;
        let reply = reply
            .map_err(|status| Error::of_call(cluster, &status))?
            .into_inner();
        if reply.host_record.is_empty() {
            return Ok(None);
        }
        let record = self
            .verify(&reply.host_record)
            .ok()
            .filter(|record| record.address == address);
        let record =
            record.ok_or_else(|| Error::Lookup(format!("cluster {cluster} returned an invalid record")))?;
        for bytes in reply.cluster_records.iter().take(record.hosts.len()) {
            if let Ok(host) = Signed::<ClusterRecord>::verify(self.scheme(), bytes)
                && record.hosts.contains(&host.cluster)
            {
                self.offer_cluster(host.cluster, host);
            }
        }
        Ok(Some(record))
    }
}
