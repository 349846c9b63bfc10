//! The status of a cluster. It holds only slowly changing state; counters belong in metrics.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    BackupSummary, BalanceStatus, DataCenterStatus, FederationStatus, ManagedDatabaseStatus, RolloutStatus,
    StorageKeyStatus, WaitStatus,
};
use crate::{Condition, Time};

/// Observed state of the cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct TimClusterStatus {
    /// Spec generation that this status reflects; -1 until the operator has seen the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Human-readable summary of the cluster state. Use conditions for automation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<ClusterPhase>,
    /// Reason for the current phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub phase_reason: Option<String>,
    /// Current number of nodes.
    #[serde(default)]
    pub replicas: i32,
    /// Number of ready nodes.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Number of nodes at the desired revision.
    #[serde(default)]
    pub updated_replicas: i32,
    /// Number of ready nodes that are not draining.
    #[serde(default)]
    pub available_replicas: i32,
    /// Pod label selector for the scale subresource.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub selector: Option<String>,
    /// Version running on all nodes. Changes after the last node is updated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    pub version: Option<String>,
    /// Desired node image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub target_image: Option<String>,
    /// Image used while `spec.image` is unset: the operator's default when the cluster was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub default_image: Option<String>,
    /// Size of the smallest volume, or 0 if none is provisioned. `spec.storage.size` can be lowered to this
    /// value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub storage_size: Option<String>,
    /// Last revision that was rolled out to all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub current_revision: Option<String>,
    /// Desired revision (image and configuration).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub update_revision: Option<String>,
    /// Progress of a rolling update that `spec.rollout` paces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,
    /// What the operator is waiting for, with deadlines.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub waits: Vec<WaitStatus>,
    /// Standard Kubernetes status conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Status of each node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub nodes: Vec<NodeStatus>,
    /// The managed databases, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<ManagedDatabaseStatus>,
    /// The partition map, as the nodes report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<Partitions>,
    /// Remaining steps towards the layout. Unset in Manual mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub layout_plan: Option<LayoutPlan>,
    /// The databases' shares, and the plan that corrects them. Set only in Balanced mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<BalanceStatus>,
    /// Expiry and renewal of node certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<Certificates>,
    /// Generations of the storage key, and the progress of a rotation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_key: Option<StorageKeyStatus>,
    /// The latest completed backup, and the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSummary>,
    /// Name of the backup that the cluster started from. Set once `spec.restore` is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub restored_from: Option<String>,
    /// The address that `spec.host` gives clients. The condition `HostReady` reports what it lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The ID in the cluster's prefixes in `spec.objectStorage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object_storage_id: Option<String>,
    /// The fields of the spec that its short forms change, as JSON. `kubectl tim expand` shows the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expansion: Option<String>,
    /// Replication to each other data centre, as the nodes last reported it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub data_centers: Vec<DataCenterStatus>,
    /// The cluster's identity in its network. Set only with `spec.federation`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub federation: Option<FederationStatus>,
}

/// Summary of the cluster state.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ClusterPhase {
    /// No node is ready yet.
    #[default]
    Pending,
    /// Nodes are being added.
    ScalingOut,
    /// Nodes are being drained and removed.
    ScalingIn,
    /// A rolling update is in progress.
    Updating,
    /// The cluster matches its spec.
    Running,
    /// Some nodes are not ready.
    Degraded,
    /// No node is ready, or no database serves clients.
    Unavailable,
    /// `replicas` is 0.
    Stopped,
    /// Reconciliation is paused by the timcluster.io/pause annotation.
    Paused,
    /// Reconciliation cannot continue until the spec or a referenced object changes.
    Blocked,
    /// The cluster is being deleted.
    Deleting,
}

impl ClusterPhase {
    /// Returns the name shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::ScalingOut => "ScalingOut",
            Self::ScalingIn => "ScalingIn",
            Self::Updating => "Updating",
            Self::Running => "Running",
            Self::Degraded => "Degraded",
            Self::Unavailable => "Unavailable",
            Self::Stopped => "Stopped",
            Self::Paused => "Paused",
            Self::Blocked => "Blocked",
            Self::Deleting => "Deleting",
        }
    }
}

/// Status of one node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// Name of the node and its pod.
    #[schemars(length(max = 63))]
    pub name: String,
    /// Unique ID of this pod or process instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub uid: Option<String>,
    /// Revision that the node runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub revision: Option<String>,
    /// Lifecycle state of the node.
    #[serde(default)]
    pub state: NodeState,
    /// Whether the node accepts clients.
    #[serde(default)]
    pub serving: bool,
    /// Progress of the current drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain: Option<DrainStatus>,
}

/// Lifecycle state of the node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum NodeState {
    /// Not started or not yet responding.
    #[default]
    Pending,
    /// Joining the cluster.
    Joining,
    /// Accepting clients.
    Serving,
    /// Closing client connections.
    Draining,
    /// Fully drained.
    Left,
    /// Not responding.
    Unreachable,
    /// Unable to start.
    Failed,
}

impl NodeState {
    /// Returns the name shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Joining => "Joining",
            Self::Serving => "Serving",
            Self::Draining => "Draining",
            Self::Left => "Left",
            Self::Unreachable => "Unreachable",
            Self::Failed => "Failed",
        }
    }
}

/// Progress of the current drain.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DrainStatus {
    /// Start time of the drain.
    pub started_at: Time,
    /// Time by which the node is stopped if `onTimeout` is Force.
    pub deadline: Time,
    /// Connections open when the drain started.
    #[serde(default)]
    pub initial_connections: i64,
    /// Connections still open.
    #[serde(default)]
    pub remaining_connections: i64,
}

/// The partition map, as the nodes report it.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Partitions {
    /// Highest epoch of any range in the map.
    #[serde(default)]
    pub epoch: i64,
    /// Number of ranges.
    #[serde(default)]
    pub ranges: i32,
    /// Ranges in the map. Omitted if there are more than 256.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = super::LAYOUT_RANGES_MAX))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["from".into()]))]
    pub map: Vec<PartitionRange>,
    /// Name of the oldest running TimRepartition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub active_repartition: Option<String>,
    /// Names of the TimRepartitions that run beside it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(max = 63)))]
    pub concurrent_repartitions: Vec<String>,
    /// Names of the queued TimRepartitions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100), inner(length(max = 63)))]
    pub queued_repartitions: Vec<String>,
}

/// Remaining steps towards the layout.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct LayoutPlan {
    /// Hash of the layout that this plan is for.
    #[schemars(length(max = 64))]
    pub layout_hash: String,
    /// Number of the first TimRepartition (CLUSTER-layout-NUMBER) that belongs to this plan.
    #[serde(default)]
    pub first_step: i64,
    /// Numbers of earlier TimRepartitions that belong to it too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_steps: Vec<i64>,
    /// Number of operations that have not changed the partition map yet.
    #[serde(default)]
    pub remaining: i32,
    /// The next 16 of those operations, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 200)))]
    pub steps: Vec<String>,
    /// After a switch to Declarative mode, the ID that `balance.approvedPlan` must name before a step runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaits_approval: Option<String>,
}

/// A range of the map.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct PartitionRange {
    /// First slot.
    pub from: u32,
    /// Database that stores the range.
    #[schemars(length(max = 40))]
    pub database: String,
    /// Epoch (version number) of the range's last change.
    #[serde(default)]
    pub epoch: i64,
}

/// Expiry and renewal of node certificates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Certificates {
    /// Earliest expiry time of any node certificate.
    pub not_after: Time,
    /// Time of the next renewal.
    pub renew_at: Time,
}
