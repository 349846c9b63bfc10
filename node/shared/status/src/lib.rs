//! A node's status: the body of `/status`, and its conversion to the control API's [`api::StatusReply`].
//!
//! The node fills these types for both interfaces. The CLI parses them on Kubernetes, where it reads
//! `/status` through the API server. Nodes of other versions have more or fewer fields, so unknown fields are
//! ignored, missing ones have a default, and states are strings.
//!
//! [`verdict::judge`] derives the cluster's health from a [`snapshot::Snapshot`] of all nodes.

#![allow(
    missing_docs,
    reason = "a field has a comment only where its name is not enough"
)]

mod cluster;
mod data_center;
mod federation;
mod problems;
mod process;
mod slow_requests;
pub mod snapshot;
mod storage;
#[cfg(test)]
mod tests;
pub mod verdict;

pub use cluster::{Control, FeatureLevels, Member, Rebalance, View};
pub use data_center::{DataCenter, DataCenterPeer};
pub use federation::{Federation, Partner};
pub use problems::{Advice, Cause, Input, Reason, Security};
pub use process::{Addresses, Certificate, Drain, FailingTask, Job};
pub use slow_requests::{SlowRequest, SlowWait};
pub use storage::{
    Database, PackedHistory, Partitions, Range, Repartition, Rewind, RewoundDatabase, StorageKey,
    copying_percent,
};

use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

/// Raised when a field is removed or changes its meaning, but not when one is added.
pub const SCHEMA_VERSION: u32 = 1;

/// The body of `/status`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    /// See [`SCHEMA_VERSION`].
    pub schema_version: u32,
    pub node: String,
    pub cluster_id: String,
    pub version: String,
    /// `joining`, `serving`, `draining`, `left`.
    pub state: String,
    /// Whether the node accepts clients.
    pub ready: bool,
    /// Current health problems.
    pub causes: Vec<Cause>,
    /// Those that concern a setting.
    pub inputs: Vec<Input>,
    /// Distinguishes this run of the node from earlier ones.
    pub boot_generation: u64,
    /// Failure zone.
    pub zone: String,
    pub uptime_seconds: u64,
    /// Resident memory; 0 if the system does not report it.
    pub resident_bytes: u64,
    /// SHA-256 of the effective configuration, hexadecimal.
    pub config_hash: String,
    /// Logged-in sessions.
    pub sessions: u64,
    /// Connections, logged in or not.
    pub connections: u64,
    /// The limits that have refused clients, or are lower than configured. They do not affect health.
    pub capacity: Vec<Advice>,
    /// Acknowledged messages per second, over the last ten seconds.
    pub messages_per_second: f64,
    /// Their p99 acknowledgement latency; null if there were none.
    pub ack_p99_milliseconds: Option<f64>,
    /// Messages stored since the start.
    pub messages_stored: u64,
    /// Messages that failed with a server error since the start.
    pub messages_failed: u64,
    /// Logins since the start.
    pub logins: u64,
    /// Those that failed with a server error.
    pub logins_failed: u64,
    /// Other requests of clients and administrators since the start.
    pub requests: u64,
    /// Those that failed with a server error.
    pub requests_failed: u64,
    /// Loaded conversations whose home is this node.
    pub homes: u64,
    /// The formats that the cluster and this node use.
    pub feature_level: FeatureLevels,
    /// The generations of the storage key. Absent on nodes that cannot rotate it.
    pub storage_key: Option<StorageKey>,
    pub addresses: Addresses,
    /// The other nodes as this one sees them.
    pub view: View,
    /// Which database holds which slots.
    pub partitions: Partitions,
    /// The control group, which agrees on the partition map.
    pub control: Control,
    pub databases: Vec<Database>,
    /// The latest restore, or failover that may have lost commits; null if there has been none.
    pub rewind: Option<Rewind>,
    pub certificates: Vec<Certificate>,
    /// The security advice. `/status` omits it, because that page needs no token.
    pub security: Option<Security>,
    /// The background jobs that have a problem, or have run for ten seconds.
    pub jobs: Vec<Job>,
    /// The periodic tasks that have failed for at least a minute.
    pub failing_tasks: Vec<FailingTask>,
    /// The latest slow and failed requests, newest first. They do not affect health.
    pub slow_requests: Vec<SlowRequest>,
    /// The drain in progress, if any.
    pub drain: Option<Drain>,
    /// Null unless this node coordinates session rebalancing.
    pub rebalance: Option<Rebalance>,
    /// The oldest running repartition, if there is one.
    pub repartition: Option<Repartition>,
    /// Those that run beside it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub concurrent_repartitions: Vec<Repartition>,
    /// Null unless the cluster is one of several data centres.
    pub data_center: Option<DataCenter>,
    /// Null unless the cluster is part of a network.
    pub federation: Option<Federation>,
}

/// Omits the repartitions, because the control API reports more about them than `/status` has.
impl From<Status> for api::StatusReply {
    fn from(status: Status) -> Self {
        Self {
            node: status.node,
            cluster_id: status.cluster_id,
            version: status.version,
            state: node_state(&status.state).into(),
            causes: convert_all(status.causes),
            inputs: convert_all(status.inputs),
            boot_generation: status.boot_generation,
            zone: status.zone,
            uptime_seconds: status.uptime_seconds,
            resident_bytes: status.resident_bytes,
            config_hash: status.config_hash,
            n_sessions: status.sessions,
            capacity: convert_all(status.capacity),
            messages_per_second: status.messages_per_second,
            ack_p99_milliseconds: status.ack_p99_milliseconds,
            n_messages_stored: status.messages_stored,
            n_messages_failed: status.messages_failed,
            n_logins: status.logins,
            n_logins_failed: status.logins_failed,
            n_requests: status.requests,
            n_requests_failed: status.requests_failed,
            protocol_version_min: status.feature_level.active,
            protocol_version_max: status.feature_level.supported,
            feature_level_hold: status.feature_level.hold.unwrap_or(0),
            storage_key: status.storage_key.map(Into::into),
            view: Some(status.view.into()),
            map: Some(api::PartitionMap {
                version: status.partitions.version,
                ranges: convert_all(status.partitions.ranges),
            }),
            missing_ranges_from: status.partitions.missing_from,
            control_group: Some(status.control.into()),
            databases: convert_all(status.databases),
            rewind: status.rewind.map(Into::into),
            certificates: convert_all(status.certificates),
            security: status.security.map(Into::into),
            jobs: convert_all(status.jobs),
            failing_tasks: convert_all(status.failing_tasks),
            slow_requests: convert_all(status.slow_requests),
            drain: status.drain.map(Into::into),
            rebalance: status.rebalance.map(Into::into),
            repartition: None,
            concurrent_repartitions: Vec::new(),
            data_center: status.data_center.map(Into::into),
            federation: status.federation.map(Into::into),
        }
    }
}

/// Returns the control API's value for the `state` of a [`Status`] or a [`Member`].
pub fn node_state(state: &str) -> api::NodeState {
    match state {
        "serving" => api::NodeState::Serving,
        "draining" => api::NodeState::Draining,
        "left" => api::NodeState::Left,
        _ => api::NodeState::Joining,
    }
}

fn convert_all<T, Message: From<T>>(items: Vec<T>) -> Vec<Message> {
    items.into_iter().map(Message::from).collect()
}
