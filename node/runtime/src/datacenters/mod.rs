//! This node's view of the data centres: members, its own phase, and the connection to each peer.
//!
//! The border crate keeps it up to date. All other code only reads it and reports backlog and errors.

mod peer;
mod tickets;
mod topology;

pub use peer::{Backlog, Connection, Link, PeerState, PeerStatus, Retirement};
pub use tickets::SharedTickets;
pub use topology::{DeploymentId, Member, Phase, Topology};

use arc_swap::ArcSwap;
use futures::StreamExt;
use futures::future::{AbortHandle, abortable};
use futures::stream::FuturesUnordered;
use peer::Peer;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::border::registration::Quorum;
use tim_core::feature::FeatureLevel;
use tim_core::id::{DataCenterNumber, DatabaseName};
use tokio::sync::watch;
use tonic::transport::Channel;

/// Largest message between data centres, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 32 << 20;

/// The shared handle. It exists on every node that has the section `[data_center]`.
#[derive(Debug)]
pub struct DataCenters {
    topology: watch::Sender<Arc<Topology>>,
    /// Notifies only when a link changes.
    peers: watch::Sender<BTreeMap<DataCenterNumber, Peer>>,
    admits_clients: watch::Sender<bool>,
    /// Follows the link key file.
    pub tickets: ArcSwap<SharedTickets>,
}

impl DataCenters {
    /// Returns `None` unless the section is enabled.
    pub fn new(config: &tim_config::DataCenter) -> Option<Self> {
        let members = config.members.iter().map(Member::from).collect();
        let topology = Topology::new(DataCenterNumber(config.own()?.number), members)?;
        let handle = Self {
            topology: watch::Sender::new(Arc::new(topology.clone())),
            peers: watch::Sender::default(),
            admits_clients: watch::Sender::new(false),
            tickets: ArcSwap::default(),
        };
        handle.set_topology(topology);
        Some(handle)
    }

    pub fn topology(&self) -> Arc<Topology> {
        self.topology.borrow().clone()
    }

    /// Notifies of changes to the phase and the members.
    pub fn watch(&self) -> watch::Receiver<Arc<Topology>> {
        self.topology.subscribe()
    }

    pub fn number(&self) -> DataCenterNumber {
        self.topology.borrow().own.number
    }

    pub fn own(&self) -> Member {
        self.topology.borrow().own.clone()
    }

    /// The other data centres that are not retired, ordered by number.
    pub fn peers(&self) -> Vec<Member> {
        self.topology.borrow().peers.clone()
    }

    /// Returns `None` for this data centre and for retired or unknown ones.
    pub fn peer(&self, number: DataCenterNumber) -> Option<Member> {
        self.topology.borrow().peer(number).cloned()
    }

    /// The name of any member, or the number as text if it is unknown.
    pub fn name_of(&self, number: DataCenterNumber) -> String {
        let topology = self.topology.borrow();
        let member = topology.member(number);
        member.map_or_else(|| number.0.to_string(), |member| member.name.clone())
    }

    /// The data centres that must agree to a new account.
    pub fn quorum(&self) -> Quorum {
        self.topology.borrow().quorum()
    }

    pub fn phase(&self) -> Phase {
        self.topology.borrow().phase
    }

    /// Waits until the phase satisfies `wanted`.
    pub async fn until_phase(&self, wanted: impl Fn(Phase) -> bool) {
        // Cannot fail: `self` holds the sender.
        let _ = self.watch().wait_for(|topology| wanted(topology.phase)).await;
    }

    /// The last known state of the link to a peer.
    pub fn link(&self, peer: DataCenterNumber) -> Link {
        let peers = self.peers.borrow();
        peers.get(&peer).map(|peer| peer.link.clone()).unwrap_or_default()
    }

    /// The highest feature level that a peer agrees to; `None` while it is unreachable.
    pub fn feature_level(&self, peer: DataCenterNumber) -> Option<FeatureLevel> {
        match self.link(peer) {
            Link::Up(connection) => Some(connection.feature_level),
            Link::Connecting | Link::Down(_) => None,
        }
    }

    /// A connection on which the peer accepts calls. It never reconnects, so ask again for each call or
    /// stream.
    pub fn channel(&self, peer: DataCenterNumber) -> Option<Channel> {
        self.peers.borrow().get(&peer)?.channel().cloned()
    }

    /// Waits for [`Self::channel`]. Never returns for a retired peer.
    #[crate::boxed]
    pub async fn connected(&self, peer: DataCenterNumber) -> Channel {
        let mut changes = self.peers.subscribe();
        loop {
            if let Some(channel) = self.channel(peer) {
                return channel;
            }
            let _ = changes.changed().await;
        }
    }

    /// Whether the peer is connected and active, and so takes clients.
    pub fn is_reachable(&self, peer: DataCenterNumber) -> bool {
        matches!(self.link(peer), Link::Up(connection) if connection.phase == Phase::Active)
    }

    /// Runs one future per peer, and never returns. A future is dropped when its peer is retired, and
    /// replaced when the peer's configuration changes.
    pub async fn for_each_peer<F: Future<Output = ()>>(&self, mut start: impl FnMut(Member) -> F) {
        let mut changes = self.watch();
        let mut running: Vec<(Member, AbortHandle)> = Vec::new();
        let mut futures = FuturesUnordered::new();
        loop {
            let peers = changes.borrow_and_update().peers.clone();
            for (_, handle) in running.extract_if(.., |(member, _)| !peers.contains(member)) {
                handle.abort();
            }
            for peer in peers {
                if !running.iter().any(|(member, _)| *member == peer) {
                    let (future, handle) = abortable(start(peer.clone()));
                    futures.push(future);
                    running.push((peer, handle));
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(_) = futures.next() => {}
            }
        }
    }

    /// Records a database's replication backlog for a peer. Pass `None` when this node stops being its
    /// gateway.
    pub fn report_backlog(&self, peer: DataCenterNumber, database: &DatabaseName, backlog: Option<Backlog>) {
        self.update(peer, false, |peer| match backlog {
            Some(backlog) => drop(peer.backlogs.insert(database.clone(), backlog)),
            None => drop(peer.backlogs.remove(database)),
        });
    }

    /// Sets or clears the current error of one task, named by `source`. The peer is `Behind` while any is
    /// set.
    pub fn report_error(&self, peer: DataCenterNumber, source: &'static str, error: Option<Report>) {
        self.update(peer, false, |peer| match error {
            Some(error) => drop(peer.errors.insert(source, error)),
            None => drop(peer.errors.remove(source)),
        });
    }

    /// Records how many of a peer's attachments this data centre lacks, and why. Only one node reports them.
    pub fn report_files(&self, peer: DataCenterNumber, missing: u64, cause: Option<Report>) {
        self.update(peer, false, |peer| {
            peer.files_missing = missing;
            peer.files_cause = cause;
        });
    }

    /// Returns this node's progress in retiring a peer.
    pub fn retirement(&self, peer: DataCenterNumber) -> Retirement {
        let peers = self.peers.borrow();
        peers.get(&peer).map(|peer| peer.retirement).unwrap_or_default()
    }

    /// Changes [`Self::retirement`] if it is one of `from`.
    pub fn change_retirement(&self, peer: DataCenterNumber, from: &[Retirement], to: Retirement) {
        self.update(peer, false, |peer| {
            if from.contains(&peer.retirement) {
                peer.retirement = to;
            }
        });
    }

    /// All other members, including retired ones, ordered by number.
    pub fn status(&self) -> Vec<PeerStatus> {
        self.peers.borrow().values().map(Peer::status).collect()
    }

    /// False while this data centre is joining, catching up or retired.
    pub fn admits_clients(&self) -> bool {
        *self.admits_clients.borrow()
    }

    /// Waits for [`Self::admits_clients`].
    #[crate::boxed]
    pub async fn until_clients_are_admitted(&self) {
        let _ = self.admits_clients.subscribe().wait_for(|admits| *admits).await;
    }

    /// Whether the databases are or may become an incomplete copy, which nothing else may change.
    pub fn is_incomplete(&self) -> bool {
        !self.admits_clients() && self.phase() != Phase::Active
    }

    pub fn set_admits_clients(&self, admits: bool) {
        self.admits_clients.send_replace(admits);
    }

    pub fn set_link(&self, peer: DataCenterNumber, link: Link) {
        self.update(peer, true, |peer| peer.link = link);
    }

    pub fn set_topology(&self, topology: Topology) {
        self.peers.send_modify(|peers| {
            peers.retain(|number, _| topology.member(*number).is_some());
            for member in topology.peers.iter().chain(&topology.retired) {
                let peer = peers.entry(member.number).or_insert_with(|| Peer::new(member));
                peer.reconfigure(member, topology.phase);
            }
        });
        self.topology.send_if_modified(|current| {
            let changed = **current != topology;
            *current = Arc::new(topology);
            changed
        });
    }

    fn update(&self, number: DataCenterNumber, notify: bool, change: impl FnOnce(&mut Peer)) {
        self.peers.send_if_modified(|peers| {
            if let Some(peer) = peers.get_mut(&number).filter(|peer| !peer.is_retired()) {
                change(peer);
                peer.refresh();
            }
            notify
        });
    }
}
