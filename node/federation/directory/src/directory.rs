//! The public handle.

use crate::config::{Access, Config};
use crate::driver::Driver;
use crate::error::{Error, StartError};
use crate::operations::Handle;
use crate::record::Record;
use crate::transport::{self, Authenticated};
use libp2p_core::Multiaddr;
use tokio::sync::{oneshot, watch};

/// The directory's state, for status output and metrics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// The addresses at which other peers can bootstrap, with the peer ID. Empty for a client.
    pub addresses: Vec<Multiaddr>,
    /// Whether a server's listener has failed. It is not reopened.
    pub is_listener_closed: bool,
    /// Peers in the routing table.
    pub peers: usize,
    /// Records held for other peers.
    pub held: usize,
    /// The local peer's own records.
    pub published: usize,
    /// Own records whose first publication is pending or whose last one failed.
    pub unconfirmed: usize,
    /// Finished refreshes of the routing table. The first completes the join.
    pub refreshes: u64,
    /// Inbound puts that were invalid, outdated or over a quota.
    pub refused_puts: u64,
    /// Invalid records that peers returned.
    pub invalid_responses: u64,
}

/// A running directory. Clones share it, and it stops when the last clone and status receiver are dropped.
#[derive(Clone)]
pub struct Directory {
    handle: Handle,
    status: watch::Receiver<Status>,
}

impl Directory {
    /// Binds a server's port and joins the network in the background. Needs a Tokio runtime.
    ///
    /// # Errors
    /// The configuration is invalid, or the port cannot be bound.
    pub fn start(config: Config) -> Result<Self, StartError> {
        let transport = transport::tcp(&config.keypair)?;
        Self::start_on(config, transport)
    }

    pub(crate) fn start_on(config: Config, transport: Authenticated) -> Result<Self, StartError> {
        let (handle, status) = Driver::spawn(config, transport)?;
        Ok(Self { handle, status })
    }

    /// Publishes a record ahead of queued republications and returns the number of peers that confirmed it.
    ///
    /// The record is republished until it is unpublished or superseded, even if this future is dropped.
    ///
    /// # Errors
    /// After [`Error::NoPeers`] and [`Error::Unconfirmed`] the record is retried in the background.
    pub async fn publish(&self, key: &[u8], value: Vec<u8>) -> Result<usize, Error> {
        let key = key.to_vec();
        let (reply, copies) = oneshot::channel();
        self.handle
            .call(|driver| driver.publish(key, value, Some(reply)))
            .await??;
        copies.await.map_err(|_| Error::Stopped)?
    }

    /// Queues an unchanged record for republication, as after a restart. It does not delay
    /// [`publish`](Self::publish).
    ///
    /// # Errors
    /// The record is invalid, older than the one being published, or over the limit.
    pub async fn republish(&self, key: &[u8], value: Vec<u8>) -> Result<(), Error> {
        let key = key.to_vec();
        self.handle
            .call(|driver| driver.publish(key, value, None))
            .await?
    }

    /// Stops republishing a record. Other peers hold it until it expires.
    ///
    /// # Errors
    /// The directory has stopped.
    pub async fn unpublish(&self, key: &[u8]) -> Result<(), Error> {
        let key = key.to_vec();
        self.handle.call(move |driver| driver.unpublish(&key)).await
    }

    /// Returns the highest valid version from all paths and the local store, within the query timeout.
    ///
    /// The result can be older than an earlier one, so compare it with any stored version.
    ///
    /// # Errors
    /// The key has the wrong size, too many lookups are running, or the lookup was incomplete and found
    /// nothing.
    pub async fn find(&self, key: &[u8]) -> Result<Option<Record>, Error> {
        self.handle.find(key).await
    }

    /// Returns up to 200 peers to store for [`Config::known_peers`].
    ///
    /// # Errors
    /// The directory has stopped.
    pub async fn known_peers(&self) -> Result<Vec<Multiaddr>, Error> {
        self.handle.call(|driver| driver.table.known_peers()).await
    }

    /// Replaces the allow and deny lists. Refused peers are disconnected and evicted; their records expire as
    /// usual.
    ///
    /// # Errors
    /// The directory has stopped.
    pub async fn set_access(&self, access: Access) -> Result<(), Error> {
        self.handle.call(|driver| driver.set_access(access)).await
    }

    /// Replaces [`Config::bootstrap`], and dials the peers that are not in the routing table. Unusable
    /// entries are skipped.
    ///
    /// # Errors
    /// The directory has stopped.
    pub async fn set_bootstrap(&self, peers: Vec<Multiaddr>) -> Result<(), Error> {
        self.handle.call(|driver| driver.set_bootstrap(peers)).await
    }

    /// Returns a receiver of the current state and its changes.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Stops the directory for all clones and waits until its port is closed.
    pub async fn stop(&self) {
        // The only error is that it has already stopped.
        let _ = self.handle.call(|driver| driver.is_stopping = true).await;
        self.handle.closed().await;
    }
}
