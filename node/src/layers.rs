//! The running node: the layers, and the parts that start, watch and stop them.

use crate::drain::DrainControl;
use parking_lot::Mutex;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use tim_cluster::control::ControlGroup;
use tim_cluster::membership::Membership;
use tim_cluster::tls::Trust;
use tim_node_border::federation::Federation;
use tim_node_border::link::BorderLink;
use tim_node_edge::Edge;
use tim_node_runtime::Runtime;
use tim_node_runtime::listener::ListenersTls;
use tim_node_service::Service;
use tim_node_service::packing::Tallies;
use tim_node_service::presence_notifier::PresenceNotifier;
use tim_node_service::retention::ScanStats;
use tim_node_service::webhooks::Webhooks;
use tim_status::snapshot::Snapshot;
use tokio::time::Instant;

/// Dereferences to its [`Runtime`]. No other crate sees it.
pub(crate) struct Layers {
    pub(crate) runtime: Arc<Runtime>,
    pub(crate) service: Arc<Service>,
    pub(crate) edge: Arc<Edge>,
    pub(crate) presence_notifier: Arc<PresenceNotifier>,
    pub(crate) webhooks: Arc<Webhooks>,
    pub(crate) retention_scans: Arc<ScanStats>,
    pub(crate) packing: Arc<Tallies>,
    pub(crate) withdrawals: crate::withdrawal_log::Log,
    pub(crate) config_hash: String,
    /// Whether all nodes have been seen to run with this one's protecting settings.
    pub(crate) settings_agreed: Arc<AtomicBool>,
    pub(crate) started: Instant,
    pub(crate) membership: Membership,
    pub(crate) trust: Trust,
    pub(crate) tls: ListenersTls,
    pub(crate) control: ControlGroup,
    /// Present with the section `[data_center]`.
    pub(crate) border: Option<Arc<BorderLink>>,
    /// Present with the section `[federation]`.
    pub(crate) federation: Option<Federation>,
    pub(crate) drain: DrainControl,
    pub(crate) balancing: Arc<crate::balance::Balancing>,
    /// The last snapshot from the operator or supervisor, and when it arrived.
    pub(crate) snapshot: Mutex<Option<(Snapshot, Instant)>>,
    pub(crate) rebalancing: Arc<crate::rebalance::Rebalancing>,
    pub(crate) repartitions: crate::repartition::Recorders,
    pub(crate) backups: tim_backup::Jobs,
    pub(crate) rotation: Arc<crate::storage_key::Rotation>,
    /// When gossip encrypted with an unknown key last arrived; 0 if never.
    pub(crate) foreign_key_at_ms: AtomicU64,
}

impl Deref for Layers {
    type Target = Runtime;

    fn deref(&self) -> &Runtime {
        &self.runtime
    }
}
