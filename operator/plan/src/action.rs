//! The actions that a plan asks a driver (Kubernetes or local) to execute.
//!
//! Every action is idempotent. It carries a UID or resource version where needed, so that it has no effect on
//! an object that has been replaced since it was observed.

use jiff::Timestamp;
use tim_crds::TimRepartition;

/// One step of a plan. Actions run in order; [`crate::steps`] defines which may run after a failure.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Add the finalizer to the TimCluster.
    AddFinalizer,
    /// Create a Secret. Has no effect if it already exists.
    CreateSecret(SecretKind),
    /// Append new keys to the storage key ring until it has this many. Existing keys are never changed.
    AppendStorageKeys {
        /// The number of keys afterwards.
        generation: u32,
    },
    /// Record that the cluster has held data; see [`crate::held_data`].
    RecordHeldData,
    /// Create a new CA. The old certificate stays in the bundle for the leaf certificates that it signed.
    RenewAuthority,
    /// Issue or renew certificates. Those of other holders are unchanged.
    IssueCertificates {
        /// Names of existing or planned nodes.
        nodes: Vec<String>,
        /// Whether to issue the operator's certificate too.
        operator: bool,
    },
    /// Apply one of the desired objects.
    ApplyObject(ObjectId),
    /// Delete an owned object that is not desired.
    RemoveObject(ObjectId),
    /// Make the cluster the controller of one of its Secrets that has none.
    AdoptSecret(String),
    /// Annotate a retained key or a volume claim so that GitOps tools do not prune it.
    ProtectFromPruning(ObjectId),
    /// Bring `spec.commonMetadata` up to date on a pod, a volume claim or a generated key.
    SetCommonMetadata(ObjectId),
    /// Annotate a scheduled pod with the zone of its Kubernetes node.
    SetZone { node: String },
    /// Apply the workload (the StatefulSet, or the supervisor's list of processes).
    ApplyWorkload {
        /// Ordinals `0 .. replicas` exist.
        replicas: u32,
        /// Version of the observed workload; `None` if it must not exist yet.
        resource_version: Option<String>,
    },
    /// Delete the workload but keep its nodes running, so that a later plan can recreate it with changed
    /// immutable fields.
    OrphanWorkload {
        /// UID of the observed workload.
        uid: String,
    },
    /// Expand a node's volume.
    GrowVolume {
        node: String,
        /// Wanted size, as in `spec.storage.size`.
        size: String,
    },
    /// Delete a node's volume claim. It disappears once the pod has, and the workload creates a new one.
    DeleteVolume {
        node: String,
        /// UID of the observed claim.
        uid: String,
    },
    /// Start or continue a drain. The node stops draining unless the request is repeated.
    Drain {
        node: String,
        /// UID of the node instance; also the drain's ID.
        uid: String,
        /// `None` for no limit.
        deadline: Option<Timestamp>,
        /// Whether the node is being removed permanently, and so must leave the control group.
        leave_control_group: bool,
    },
    /// Cancel a drain, so that the node serves again.
    Undrain {
        node: String,
        /// UID of the node instance.
        uid: String,
    },
    /// Delete a node's pod or process. The workload recreates it if its ordinal is still wanted.
    DeleteNode {
        node: String,
        /// UID of the node instance.
        uid: String,
        /// Reported in the Event.
        reason: DeleteReason,
    },
    /// Remove a permanently lost voter from the control group.
    RemoveVoter {
        /// Name of the lost voter.
        voter: String,
        /// Name of the serving node that receives the request.
        via: String,
    },
    /// Confirm the rewinds up to an epoch.
    AcknowledgeRewind {
        /// The value of `spec.acknowledgedRewind`.
        epoch: u64,
        /// Name of the node that receives the request.
        via: String,
    },
    /// Create the next step towards the layout. Fails if an object of that name exists.
    CreateRepartition(Box<TimRepartition>),
    /// Set `spec.cancel` on a step that the layout no longer needs.
    CancelRepartition { name: String },
    /// Close the rollback window of a step that holds up a balanced layout.
    FinishRepartition { name: String },
    /// Delete a finished step to limit the history.
    DeleteRepartition { name: String },
    /// Create or expire a scheduled TimBackup.
    Backup(crate::backup::schedule::Action),
    /// Change a managed database, or their ledger.
    Database(crate::managed::Action),
    /// Delete the workload and with it all nodes.
    DeleteWorkload {
        /// UID of the observed workload.
        uid: String,
    },
    /// Delete a Secret of the cluster.
    DeleteSecret(SecretKind),
    /// Remove the finalizer, once it has no keys to delete.
    RemoveFinalizer,
}

/// Why a node is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeleteReason {
    /// It is drained and will be recreated with the desired image and configuration.
    Replaced,
    /// It is broken and has an outdated revision, so it is recreated without a drain.
    Broken,
    /// Its drain timed out, and `drain.onTimeout` is Force.
    DrainTimeout,
    /// Its volume is being replaced.
    NewVolume,
    /// An administrator has declared its machine lost, so the deletion does not wait for the kubelet.
    Lost,
}

/// The Secrets that the operator generates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SecretKind {
    /// The key ring for gossip and handshakes.
    Cluster,
    /// The keys that encrypt stored data. Created once, and only appended to.
    Storage,
    /// The cluster's CA, and the operator's client certificate.
    Authority,
    /// Certificates and keys of all nodes.
    NodeTls,
    /// The first administrator's token. A token that a user provides or edits is never overwritten.
    Administrator,
    /// The key from which the cluster's ID in its network derives. Created once, and only with
    /// `spec.federation`.
    Federation,
}

impl SecretKind {
    pub const ALL: [Self; 6] = [
        Self::Cluster,
        Self::Storage,
        Self::Authority,
        Self::NodeTls,
        Self::Administrator,
        Self::Federation,
    ];
    /// The Secrets that stored data, clients or backends rely on. They have no owner, so that they outlive
    /// the TimCluster like its data.
    pub const RETAINED: [Self; 4] = [
        Self::Storage,
        Self::Federation,
        Self::Authority,
        Self::Administrator,
    ];

    /// Returns whether the operator does not need to write it, so that a user or a secret manager may provide
    /// it.
    pub fn is_read_only(self) -> bool {
        !matches!(self, Self::Authority | Self::NodeTls)
    }
}

/// Identifies an object in the cluster's namespace.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// Such as `Service`.
    pub kind: String,
    pub name: String,
}

impl ObjectId {
    pub fn new(kind: &str, name: impl Into<String>) -> Self {
        Self {
            kind: kind.to_owned(),
            name: name.into(),
        }
    }
}

impl std::fmt::Display for ObjectId {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}/{}", self.kind, self.name)
    }
}
