//! The [`Network`] handle, with its startup and reload.

use crate::hosts::HostChange;
use crate::links::Links;
use crate::quota::Usage;
use crate::refresh::Refreshes;
use crate::settings::Settings;
use crate::status::Stats;
use crate::{Identity, Invitation, Via, clusters, directory, keys, partners, relay};
use lru::LruCache;
use parking_lot::Mutex;
use std::hash::Hash;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::{Arc, Weak};
use tim_catalogue::Report;
use tim_federation::{Address, ClusterId, Ed25519Key};
use tim_node_runtime::Runtime;
use tokio::sync::{broadcast, watch};

const CHANGES_MAX: usize = 4_096;

/// The node's listeners for other clusters, with their ports filled in.
#[derive(Debug, Clone, Copy)]
pub struct Listening {
    pub border: SocketAddr,
    /// Present on the node that is the first choice for the directory.
    pub directory: Option<SocketAddr>,
}

/// This cluster's membership in a network.
pub struct Network {
    pub(crate) this: Weak<Self>,
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) identity: Identity,
    pub(crate) listening: Listening,
    pub(crate) settings: watch::Sender<Arc<Settings>>,
    pub(crate) links: Links,
    pub(crate) usage: Usage,
    pub(crate) clusters: clusters::State,
    pub(crate) keys: keys::State,
    pub(crate) directory: directory::State,
    pub(crate) partners: partners::State,
    pub(crate) relay: relay::State,
    pub(crate) refreshes: Refreshes,
    pub(crate) changes: broadcast::Sender<HostChange>,
    pub(crate) figures: Mutex<Stats>,
    pub(crate) clock_check: tokio::sync::OnceCell<()>,
    has_databases: watch::Sender<bool>,
}

impl std::fmt::Debug for Network {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Network").finish_non_exhaustive()
    }
}

pub(crate) fn cache<K: Hash + Eq, V>(capacity: usize) -> Mutex<LruCache<K, V>> {
    // `LruCache::new` would allocate the whole capacity at once.
    let mut cache = LruCache::unbounded();
    cache.resize(NonZeroUsize::new(capacity).unwrap_or(NonZeroUsize::MIN));
    Mutex::new(cache)
}

impl Network {
    /// Creates the handle. It dials nothing until [`Self::activate`] is called.
    pub fn new(runtime: Arc<Runtime>, identity: Identity, listening: Listening) -> Result<Arc<Self>, Report> {
        let settings = Settings::parse(&runtime.config.federation, identity.id)?;
        let network = Arc::new_cyclic(|this| Self {
            this: this.clone(),
            settings: watch::Sender::new(Arc::new(settings)),
            links: Links::new(runtime.descriptors.border.outbound as usize),
            usage: Usage::new(runtime.config.federation.limits),
            clusters: clusters::State::default(),
            keys: keys::State::default(),
            directory: directory::State::default(),
            partners: partners::State::default(),
            relay: relay::State::default(),
            refreshes: Refreshes::default(),
            changes: broadcast::Sender::new(CHANGES_MAX),
            figures: Mutex::default(),
            clock_check: tokio::sync::OnceCell::new(),
            has_databases: watch::Sender::new(false),
            runtime,
            identity,
            listening,
        });
        network.register_metrics();
        Ok(network)
    }

    pub fn id(&self) -> ClusterId {
        self.identity.id
    }

    /// The network's name.
    pub fn name(&self) -> &str {
        &self.identity.network
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The network for signing and verifying.
    pub fn scheme(&self) -> tim_federation::Network<'_> {
        self.identity.scheme()
    }

    pub fn key(&self) -> &Arc<Ed25519Key> {
        &self.identity.key
    }

    /// Applies `allow` and `deny`.
    pub fn permits(&self, cluster: ClusterId) -> bool {
        self.settings.borrow().permits(cluster)
    }

    pub fn client_url(&self) -> Option<String> {
        Some(self.settings.borrow().advertise.client_url.clone()).filter(|url| !url.is_empty())
    }

    /// Returns the invitation of a hosted address. It has no route until the cluster has a record.
    pub fn invitation(&self, address: &Address) -> String {
        let via = self.own_record().map(|record| Via {
            cluster: record.cluster,
            border: record.border.clone(),
        });
        let address = *address;
        Invitation { address, via }.to_string()
    }

    /// Applies a reloaded section and the key file. A section for another network, or none, takes effect only
    /// at the next start.
    pub fn configure(&self, config: &tim_config::Federation) -> Result<(), Report> {
        if config.network == self.name() {
            let settings = Settings::parse(config, self.id())?;
            if *self.settings() != settings {
                self.settings.send_replace(Arc::new(settings));
                self.partners.wake.notify_one();
            }
            self.reload_key()?;
        }
        Ok(())
    }

    pub(crate) fn settings(&self) -> Arc<Settings> {
        Arc::clone(&self.settings.borrow())
    }

    /// Allows dialling. Call it once the node has its partition map.
    pub fn activate(&self) {
        self.has_databases.send_replace(true);
    }

    /// Whether [`Self::activate`] has been called.
    pub fn is_active(&self) -> bool {
        *self.has_databases.borrow()
    }

    #[crate::boxed]
    pub async fn until_active(&self) {
        // The sender lives as long as `self`.
        let _ = self.has_databases.subscribe().wait_for(|has| *has).await;
    }
}
