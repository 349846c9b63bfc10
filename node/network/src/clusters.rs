//! Cluster records: this cluster's own, and those of others.

use crate::directory::Key;
use crate::network::cache;
use crate::{Error, Network, PROTOCOL_VERSION};
use bytes::Bytes;
use futures::FutureExt as _;
use lru::LruCache;
use parking_lot::Mutex;
use std::net::SocketAddr;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::FederationAdvertise;
use tim_federation::{ClusterId, ClusterRecord, KeyCertificate, Record as _, Signed, next_version};
use tim_node_runtime::clock;
use tim_node_runtime::periodic::Periodic;
use tim_store::Peer;

const OFFERED_MAX: usize = 4_096;
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_secs(10);

type Record = Signed<ClusterRecord>;

pub(crate) struct State {
    /// Records that peers have presented. Cluster IDs are free to create, so these are stored only once they
    /// are needed.
    offered: Mutex<LruCache<ClusterId, Record>>,
}

impl Default for State {
    fn default() -> Self {
        Self {
            offered: cache(OFFERED_MAX),
        }
    }
}

impl Network {
    /// Returns this cluster's record, once the directory node has signed one.
    pub fn own_record(&self) -> Option<Record> {
        self.identity.record.lock().clone()
    }

    /// Returns the bytes of [`Self::own_record`], or none.
    pub fn own_record_bytes(&self) -> Bytes {
        self.own_record()
            .map(|record| record.bytes().clone())
            .unwrap_or_default()
    }

    /// Returns a cluster's record. The directory is queried only if none is stored or was offered.
    #[crate::boxed]
    pub async fn cluster(&self, cluster: ClusterId) -> Result<Record, Error> {
        let record = match self.stored_cluster(cluster).await? {
            None if cluster != self.id() => self.find_cluster(cluster).boxed().await?,
            stored => stored,
        };
        record.ok_or_else(|| Error::unreachable(cluster, "the directory has no record of it"))
    }

    /// Returns a cluster's record without network access.
    #[crate::boxed]
    pub async fn stored_cluster(&self, cluster: ClusterId) -> Result<Option<Record>, Error> {
        if cluster == self.id() {
            return Ok(self.own_record());
        }
        self.store_offered(cluster).await?;
        Ok(self.runtime.databases.peer(&cluster).boxed().await?.record)
    }

    /// Records the cluster record that a peer presents. Empty bytes are ignored, and so is the record of its
    /// identity key once it has a signing key.
    pub async fn learn_cluster(&self, cluster: ClusterId, bytes: &[u8]) -> Result<(), Error> {
        if bytes.is_empty() || cluster == self.id() {
            return Ok(());
        }
        let record = Record::verify(self.scheme(), bytes)?;
        let row = self.runtime.databases.peer(&cluster).boxed().await?;
        let signer = self.signer(cluster, &row);
        if ![cluster, signer].contains(&record.cluster) {
            return Err(tim_federation::Error::Record("it belongs to another cluster").into());
        }
        if !record.replaces(row.record.as_ref(), signer) {
            return Ok(());
        }
        if row.record.is_some() || row.is_known {
            self.store_peer(cluster, Some(&record)).await?;
        } else {
            self.offer_cluster(cluster, record);
        }
        Ok(())
    }

    fn signer(&self, cluster: ClusterId, row: &Peer) -> ClusterId {
        KeyCertificate::signer(cluster, self.key_for_row(cluster, row).as_ref())
    }

    /// Handles a cluster's `Hello`, which also shows that it is up.
    #[crate::boxed]
    pub async fn greet(&self, caller: ClusterId, record: &[u8]) -> Result<(), Error> {
        self.learn_cluster(caller, record).await?;
        self.links.clear_failure(caller);
        Ok(())
    }

    pub(crate) fn offer_cluster(&self, cluster: ClusterId, record: Record) {
        let signer = self.signer(cluster, &Peer::default());
        let mut offered = self.clusters.offered.lock();
        if cluster != self.id() && record.replaces(offered.peek(&cluster), signer) {
            offered.put(cluster, record);
        }
    }

    /// Moves an offered record to the database, where the other nodes find it.
    pub(crate) async fn store_offered(&self, cluster: ClusterId) -> Result<(), Error> {
        let offered = self.clusters.offered.lock().peek(&cluster).cloned();
        if let Some(record) = offered {
            self.store_peer(cluster, Some(&record)).await?;
            let mut offered = self.clusters.offered.lock();
            if offered.peek(&cluster) == Some(&record) {
                offered.pop(&cluster);
            }
        }
        Ok(())
    }

    /// Queries the directory, and returns the newer of its record and the stored one.
    pub(crate) async fn find_cluster(&self, cluster: ClusterId) -> Result<Option<Record>, Error> {
        let row = self.runtime.databases.peer(&cluster).boxed().await?;
        match self
            .find::<ClusterRecord>(Key::Cluster(self.signer(cluster, &row)))
            .await?
        {
            Some(record) => Ok(self.store_peer(cluster, Some(&record)).await?.record),
            None => Ok(None),
        }
    }

    /// Stores a cluster's newest key certificate, and a record if that key has signed it and no newer one.
    pub(crate) async fn store_peer(
        &self,
        cluster: ClusterId,
        record: Option<&Record>,
    ) -> Result<Peer, Error> {
        let merge = |row: &mut Peer| {
            let key = self.key_for_row(cluster, row);
            let signer = KeyCertificate::signer(cluster, key.as_ref());
            if let Some(record) = record.filter(|record| record.replaces(row.record.as_ref(), signer)) {
                row.record = Some(record.clone());
            }
            row.key = key.or(row.key.take());
        };
        Ok(self.runtime.databases.change_peer(&cluster, &merge).await?)
    }

    /// Signs and stores a new version of this cluster's record. Only the directory node calls this.
    pub(crate) async fn sign_own_record(&self, directory: SocketAddr) -> Result<Record, Report> {
        let advertise = self.advertise();
        let cluster = self.id();
        let border = self.advertised("border", &advertise.border, self.listening.border)?;
        let directory = self.advertised("directory", &advertise.directory, directory)?;
        let databases = &self.runtime.databases;
        let previous = databases.peer(&cluster).boxed().await?.record;
        let now_ms = clock::wall_ms().unsigned_abs();
        let record = ClusterRecord {
            cluster,
            version: next_version(previous.map_or(0, |previous| previous.version), now_ms),
            border,
            directory,
            client_url: advertise.client_url,
            protocols: vec![PROTOCOL_VERSION],
        };
        let bytes = record.sign(self.scheme(), self.key().as_ref());
        let record = Record::verify(self.scheme(), &bytes)
            .map_err(|error| Report::new(&causes::CLUSTER_NOT_ADVERTISED, error.to_string()))?;
        databases.put_cluster_record(&record).boxed().await?;
        *self.identity.record.lock() = Some(record.clone());
        Ok(record)
    }

    /// Returns the addresses for this cluster's record. Behind a relay, the directory accepts no connections,
    /// and its address only fills the field.
    pub(crate) fn advertise(&self) -> FederationAdvertise {
        let settings = self.settings();
        let mut advertise = settings.advertise.clone();
        if let Some(relay) = self.relay.address().filter(|_| settings.uses_relay()) {
            advertise.border.clone_from(&relay);
            advertise.directory = relay;
        }
        advertise
    }

    /// Returns the configured `HOST:PORT`, or else this node's own.
    pub(crate) fn advertised(
        &self,
        key: &str,
        configured: &str,
        bound: SocketAddr,
    ) -> Result<String, Report> {
        if !configured.is_empty() {
            return Ok(configured.to_owned());
        }
        if !bound.ip().is_unspecified() {
            return Ok(bound.to_string());
        }
        match self.runtime.config.listeners.advertise_host.as_str() {
            "" => {
                let observed =
                    format!("federation.advertise.{key} is not set, and listeners.{key} is {bound}");
                Err(Report::new(&causes::CLUSTER_NOT_ADVERTISED, observed))
            }
            ipv6 if ipv6.contains(':') => Ok(format!("[{ipv6}]:{}", bound.port())),
            host => Ok(format!("{host}:{}", bound.port())),
        }
    }

    /// Reads the record that the directory node has stored. Never returns.
    pub(crate) async fn follow_own_record(&self) {
        Periodic::new(&self.runtime.health, "federation record", FIRST_POLL_INTERVAL)
            .run_with((), |(), task| self.read_own_record(task))
            .await;
    }

    #[crate::boxed]
    async fn read_own_record(&self, task: &mut Periodic<'_>) -> Result<(), Report> {
        let row = self.runtime.databases.peer(&self.id()).boxed().await;
        let mut record = self.identity.record.lock();
        let result = row.map(|row| *record = row.record);
        task.set_interval(record.as_ref().map_or(FIRST_POLL_INTERVAL, |_| POLL_INTERVAL));
        result
    }
}
