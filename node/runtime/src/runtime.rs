//! The handles that the layers above use, and this node's sessions as the cluster knows them.

mod changes;
mod fan_out;
mod ids;
mod long_lists;
mod lookups;
mod relay;
mod room_relays;
mod tenants;

pub use ids::ClusterIds;
pub use room_relays::RoomRelays;

use crate::capacity::DescriptorBudget;
use crate::databases::Databases;
use crate::datacenters::{DataCenters, Phase};
use crate::engine::Engine;
use crate::foreign_sessions::ForeignSessions;
use crate::health::HealthRegistry;
use crate::journal::Journal;
use crate::metrics::Metrics;
use crate::peers::{Peers, ToPeer};
use crate::session::{Input, LocalAccounts, SessionTable};
use crate::streams::Streams;
use arc_swap::ArcSwap;
use fan_out::SharedLookups;
use std::borrow::Borrow;

use crate::suspicions::Suspicions;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tim_cluster::membership::{MemberState, Members};
use tim_config::NodeConfig;
use tim_core::border::coordinates::{Change, Session};
use tim_core::cursor_sets::CursorSets;
use tim_core::duty::{Duty, Needs};
use tim_core::engine::PeerMessage;
use tim_core::id::{AccountId, ConversationId, NodeName, SessionId};
use tim_core::placement;
use tim_core::presence::{Registration, SessionEntry};
use tim_core::reachability::{Cutoffs, Report};
use tim_core::view::View;
use tokio::sync::watch;

/// The node's listening addresses, with their actual ports.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    pub client: SocketAddr,
    pub admin: SocketAddr,
    pub peer: SocketAddr,
}

/// A running node's [`Handles`].
///
/// The trait object exists for compile time. Without it, rustc proves `Send` and `Sync` for the whole graph
/// of database and gRPC types again in every future that holds a `&Runtime`.
pub struct Runtime(Box<dyn Borrow<Handles> + Send + Sync>);

impl From<Handles> for Runtime {
    fn from(handles: Handles) -> Self {
        Self(Box::new(handles))
    }
}

impl Deref for Runtime {
    type Target = Handles;

    fn deref(&self) -> &Handles {
        (*self.0).borrow()
    }
}

/// The fields of a [`Runtime`].
pub struct Handles {
    /// With the limits that `descriptors` has lowered.
    pub config: NodeConfig,
    pub descriptors: DescriptorBudget,
    pub name: NodeName,
    pub addresses: Addresses,
    pub ids: ClusterIds,
    /// The device classes that share a cursor.
    pub session_cursors: CursorSets,
    pub health: Arc<HealthRegistry>,
    pub metrics: Arc<Metrics>,
    pub local_accounts: LocalAccounts,
    pub sessions: Arc<SessionTable>,
    pub engine: Engine,
    pub databases: Arc<Databases>,
    pub peers: Arc<Peers>,
    /// Present if the configuration has the section `[data_center]`, even before the cluster replicates.
    pub data_centers: Option<Arc<DataCenters>>,
    pub foreign_sessions: ForeignSessions,
    pub streams: Streams,
    pub journal: Arc<Journal>,
    pub jobs: crate::job_status::Registry,
    pub shared_lookups: SharedLookups,
    pub room_relays: RoomRelays,
    pub members: watch::Receiver<Arc<Members>>,
    pub suspicions: Suspicions,
    /// What this node streams to its peers.
    pub cutoff_reports: watch::Sender<Vec<Report>>,
    /// What the nodes cannot reach. `view` follows it and `members`.
    pub cutoffs: watch::Sender<Cutoffs>,
    pub view: ArcSwap<View>,
    pub takes_logins: AtomicBool,
}

/// Returns the number that identifies a node in responses to clients (field `t`).
pub fn server_number(name: &NodeName) -> i32 {
    let [first, second, third, fourth, ..] = placement::hash(name.as_bytes()).to_be_bytes();
    i32::from_be_bytes([first, second, third, fourth])
}

impl std::fmt::Debug for Runtime {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Runtime")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Runtime {
    /// Returns whether new logins are accepted. They are not while the node starts or leaves, or while its
    /// data centre is catching up.
    pub fn takes_logins(&self) -> bool {
        let data_centers = self.data_centers.as_deref();
        self.takes_logins.load(Ordering::Relaxed)
            && self.ids.is_known()
            && data_centers.is_none_or(DataCenters::admits_clients)
    }

    /// Waits until the data centre, if there is one, takes clients or is in an `allowed` phase.
    #[crate::boxed]
    pub async fn until_serving_or(&self, allowed: fn(Phase) -> bool) {
        if let Some(data_centers) = &self.data_centers {
            tokio::select! {
                () = data_centers.until_clients_are_admitted() => {}
                () = data_centers.until_phase(allowed) => {}
            }
        }
    }

    /// Whether this node is the one that has a duty.
    pub fn owns(&self, duty: Duty<'_>) -> bool {
        duty.owner(&self.view.load()) == Some(&self.name)
    }

    /// Whether other data centres and clusters should send to another node, because this one is cut off from
    /// a database.
    pub fn sheds_replication(&self) -> bool {
        Needs::DATABASES.excludes(&self.name, &self.view.load()) && !self.databases.unusable().is_empty()
    }

    /// Returns the state that this node gossips about itself.
    pub fn state(&self) -> MemberState {
        self.members
            .borrow()
            .get(&self.name)
            .map_or(MemberState::Joining, |member| member.state)
    }

    /// See [`tim_core::dispatch::Dispatcher::sessions_in`].
    pub fn local_sessions_in(&self, room: &ConversationId) -> Vec<(AccountId, SessionId)> {
        self.sessions.dispatcher.lock().sessions_in(*room)
    }

    /// Registers a session of this node with the presence shards and other data centres.
    pub fn session_opened(&self, registration: Registration) {
        if self.data_centers.is_some() {
            self.foreign_sessions.publish(Change::Opened(Session {
                id: registration.entry.session,
                account: registration.account.clone(),
                class: registration.entry.class,
                logged_in_ms: registration.entry.logged_in_ms,
            }));
        }
        self.engine.session_opened(registration);
    }

    /// Reverses [`Self::session_opened`].
    pub fn session_closed(&self, session: SessionId) {
        if self.data_centers.is_some() {
            self.foreign_sessions.publish(Change::Closed(session));
        }
        self.engine.session_closed(session);
    }

    /// Unregisters ended sessions at the account's presence primary, and waits, so that later requests see
    /// the change.
    #[crate::boxed]
    pub async fn forget_sessions(&self, account: &AccountId, registrations: Vec<Registration>) {
        let view = self.view.load_full();
        match placement::shard_owners_of(account, &view).primary {
            None => {}
            Some(primary) if *primary == self.name => {
                let message = PeerMessage::Unregister(registrations);
                self.engine.call(self.name.clone(), message).await;
            }
            Some(primary) => self.peers.forget_sessions(primary, &registrations).await,
        }
    }

    /// Logs out a session of this data centre without waiting. Its client is instructed not to reconnect.
    pub fn log_out_session(&self, entry: &SessionEntry) {
        if entry.node == self.name {
            let _ = self.sessions.post(entry.session, Input::LogOut);
        } else {
            let message = PeerMessage::Evict(vec![entry.session]);
            self.peers.send(&entry.node, ToPeer::Engine(message, Vec::new()));
        }
    }

    /// Like [`Self::log_out_session`], and instructs the client to erase its data.
    pub fn log_out_removed_device(&self, entry: &SessionEntry) {
        if entry.node == self.name {
            let _ = self.sessions.post(entry.session, Input::DeviceRemoved);
        } else {
            self.peers.send(&entry.node, ToPeer::DeviceRemoved(entry.session));
        }
    }
}
