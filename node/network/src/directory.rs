//! Access to the Kademlia directory. One elected node runs it, and the others forward their calls to that
//! node.

mod election;
mod publishing;
mod server;
mod service;

use crate::{Error, Hosts, Network};
use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tim_directory::Directory;
use tim_federation::{Address, ClusterId, ClusterRecord, HostRecord, Record, Signed};
use tim_node_runtime::log_limit::LogLimit;
use tim_proto::peer::v1::DirectoryKey;
use tim_proto::peer::v1::directory_client::DirectoryClient;
use tim_telemetry::{Kind, Span, names};
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use tonic::transport::Channel;

/// How long a call waits for the directory to start, and then for its first peer.
const START_TIMEOUT: Duration = Duration::from_secs(1);
/// Covers both waits and the directory's own 5 s.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(8);

/// A key in the directory: a type byte and a public key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Key {
    Address(Address),
    Cluster(ClusterId),
}

impl Key {
    fn encode(self) -> Vec<u8> {
        match self {
            Self::Address(address) => [&b"h"[..], &address.0].concat(),
            Self::Cluster(cluster) => [&b"c"[..], &cluster.0].concat(),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        match bytes.split_first()? {
            (b'h', key) => Some(Self::Address(Address(key.try_into().ok()?))),
            (b'c', key) => Some(Self::Cluster(ClusterId(key.try_into().ok()?))),
            _ => None,
        }
    }

    /// Returns the record in `value` if it is authentic and belongs to this key.
    fn verify<R: Record>(self, network: tim_federation::Network<'_>, value: &[u8]) -> Option<Signed<R>> {
        let (Self::Address(Address(key)) | Self::Cluster(ClusterId(key))) = self;
        Signed::<R>::verify(network, value)
            .ok()
            .filter(|record| *record.key() == key)
    }
}

/// The directory's validator.
fn version_of(network: tim_federation::Network<'_>, key: &[u8], value: &[u8]) -> Option<u64> {
    match Key::decode(key)? {
        key @ Key::Address(_) => Some(key.verify::<HostRecord>(network, value)?.version),
        key @ Key::Cluster(_) => Some(key.verify::<ClusterRecord>(network, value)?.version),
    }
}

#[derive(Default)]
pub(crate) struct State {
    is_serving: AtomicBool,
    /// Present on the directory node while the directory runs.
    running: watch::Sender<Option<Directory>>,
    /// Changes that the directory has not received yet. `None` ends an address's publication.
    pending: Mutex<BTreeMap<Address, Option<Hosts>>>,
    has_pending: Notify,
    hosted_changed: Notify,
    warnings: LogLimit,
}

impl State {
    pub(crate) fn status(&self) -> Option<tim_directory::Status> {
        let status = self.running.borrow().as_ref()?.status();
        let current = status.borrow().clone();
        Some(current)
    }

    /// Whether this node is the directory node, even if the directory is restarting.
    pub(crate) fn is_serving(&self) -> bool {
        self.is_serving.load(Ordering::Relaxed)
    }

    pub(crate) fn count_pending(&self) -> usize {
        self.pending.lock().len()
    }
}

impl Network {
    /// Returns the directory's newest record for a key. It may be older than the stored one.
    pub(crate) async fn find<R: Record>(&self, key: Key) -> Result<Option<Signed<R>>, Error> {
        if !self.is_active() {
            return Err(Error::Inactive);
        }
        let mut span = Span::root(&names::DIRECTORY_FIND, Kind::Client);
        let value = if self.is_elected() {
            self.find_here(key).boxed().await
        } else {
            self.find_at_directory_node(key).boxed().await
        };
        if value.is_err() {
            span.fail("lookup_failed");
        }
        span.end();
        Ok(value
            .map_err(Error::Lookup)?
            .and_then(|value| key.verify(self.scheme(), &value)))
    }

    async fn find_here(&self, key: Key) -> Result<Option<Bytes>, String> {
        let directory = self.running_directory().await?;
        let mut status = directory.status();
        let has_bootstrap = !self.settings().bootstrap.is_empty();
        if has_bootstrap {
            let joined = async { status.wait_for(|status| status.peers > 0).await.is_ok() };
            let _ = timeout(START_TIMEOUT, joined).await;
        }
        let found = directory.find(&key.encode()).await;
        self.figures.lock().count_lookup(found.is_ok());
        match found {
            Ok(record) => Ok(record.map(|record| record.value.into())),
            // The first cluster of a network has every record that exists.
            Err(tim_directory::Error::NoPeers) if !has_bootstrap && status.borrow().peers == 0 => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    async fn find_at_directory_node(&self, key: Key) -> Result<Option<Bytes>, String> {
        let call = async {
            let request = DirectoryKey {
                key: key.encode().into(),
            };
            let reply = self.directory_node().await?.find(request).await;
            reply.map_err(|status| status.message().to_owned())
        };
        let reply = timeout(FORWARD_TIMEOUT, call).await;
        let reply = reply.map_err(|_| "the directory node does not respond; retry later".to_owned())??;
        Ok(Some(reply.into_inner().value).filter(|value| !value.is_empty()))
    }

    async fn running_directory(&self) -> Result<Directory, String> {
        let mut running = self.directory.running.subscribe();
        let started =
            async { Option::clone(&*running.wait_for(|directory| directory.is_some()).await.ok()?) };
        let directory = timeout(START_TIMEOUT, started).await.ok().flatten();
        directory.ok_or_else(|| "the directory is not running; retry later".to_owned())
    }

    async fn directory_node(&self) -> Result<DirectoryClient<Channel>, String> {
        let down = || "the directory node is down; retry later".to_owned();
        let link = self
            .runtime
            .peers
            .links()
            .link(&self.elected().ok_or_else(down)?)
            .await;
        link.map(|link| link.directory()).map_err(|_| down())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_federation::{Ed25519, Ed25519Key, Signer as _};

    #[test]
    fn validator_binds_a_record_to_its_key_type_and_network() {
        let network = |name| tim_federation::Network {
            name,
            verifier: &Ed25519,
        };
        let master = Ed25519Key::from_seed(&[1; 32]);
        let address = Address(master.public_key());
        let record = HostRecord {
            address,
            version: 7,
            hosts: vec![ClusterId([2; 32])],
        };
        let value = record.sign(network("one"), &master);
        let version = |name, key: Key| version_of(network(name), &key.encode(), &value);
        assert_eq!(version("one", Key::Address(address)), Some(7));
        assert_eq!(version("two", Key::Address(address)), None);
        assert_eq!(version("one", Key::Address(Address([3; 32]))), None);
        assert_eq!(version("one", Key::Cluster(ClusterId(address.0))), None);
        assert_eq!(version_of(network("one"), b"h", &value), None);
    }
}
