//! What a plan asks a substrate to do. Each action is safe to repeat, and carries what makes it safe: a uid or a
//! resource version, so that it does nothing to an object that is no longer the one that was observed.

use jiff::Timestamp;
use tim_crds::TimRepartition;

/// One thing to do. Actions of a plan are carried out in order; [`crate::steps`] says which may follow a failure.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Put the finalizer on the TimCluster.
    AddFinalizer,
    /// Make a Secret that does not exist. Create only: if it is there after all, nothing happens.
    CreateSecret(SecretKind),
    /// Append new keys to the storage key ring until it has this many. Existing keys are never changed.
    AppendStorageKeys {
        /// The number of keys afterwards.
        generation: u32,
    },
    /// Make a new authority, keep the old certificate in the bundle until its last leaf is gone.
    RenewAuthority,
    /// Make or renew certificates; existing ones of other holders stay as they are.
    IssueCertificates {
        /// Names of nodes, existing or about to be.
        nodes: Vec<String>,
        /// Whether the operator's own is among them.
        operator: bool,
    },
    /// Write one of the desired objects.
    ApplyObject(ObjectId),
    /// Delete an owned object that is not desired any more.
    RemoveObject(ObjectId),
    /// Make the cluster the controller of one of its Secrets that has none.
    AdoptSecret(String),
    /// Annotate a retained key or a volume claim so that GitOps tools do not prune it.
    ProtectFromPruning(ObjectId),
    /// Bring `spec.commonMetadata` up to date on a pod, a volume claim or a generated key.
    SetCommonMetadata(ObjectId),
    /// Tell a scheduled pod the zone of its Kubernetes node.
    SetZone {
        /// Name of the node.
        node: String,
    },
    /// Write the workload (StatefulSet, or the supervisor's list of processes) with that many ordinals.
    ApplyWorkload {
        /// Ordinals `0 .. replicas` exist.
        replicas: u32,
        /// Of the observed workload; none: it must not exist yet.
        resource_version: Option<String>,
    },
    /// Delete the workload but leave its nodes running; it is made anew by a later plan. For fields that cannot change.
    OrphanWorkload {
        /// Of the observed workload.
        uid: String,
    },
    /// Let the volume of a node grow.
    GrowVolume {
        /// Name of the node.
        node: String,
        /// Wanted size, as in `spec.storage.size`.
        size: String,
    },
    /// Delete the volume of a node. It goes once the node's pod has, and the workload creates a new one.
    DeleteVolume {
        /// Name of the node.
        node: String,
        /// Of the observed claim.
        uid: String,
    },
    /// Ask a node to drain, or to go on draining: it ends when nobody asks any more.
    Drain {
        /// Name of the node.
        node: String,
        /// Its life; also the id of the drain.
        uid: String,
        /// When it has to be over; none: no limit.
        deadline: Option<Timestamp>,
        /// It will not come back: leave the control group too.
        leave_control_group: bool,
    },
    /// Ask a draining node to serve again.
    Undrain {
        /// Name of the node.
        node: String,
        /// Its life.
        uid: String,
    },
    /// Delete a node (pod or process); the workload makes it again while its ordinal is wanted.
    DeleteNode {
        /// Name of the node.
        node: String,
        /// Its life.
        uid: String,
        /// Why, for the Event.
        reason: DeleteReason,
    },
    /// Ask a serving node to take one that will not come back out of the control group.
    RemoveVoter {
        /// Name of the voter that is gone.
        voter: String,
        /// A node that answers.
        via: String,
    },
    /// Create the next step towards the layout. Fails if an object of that name exists.
    CreateRepartition(Box<TimRepartition>),
    /// Set `spec.cancel` on a step that the layout no longer needs.
    CancelRepartition {
        /// Name of the TimRepartition.
        name: String,
    },
    /// Delete a finished step to limit the history.
    DeleteRepartition {
        /// Name of the TimRepartition.
        name: String,
    },
    /// Create or expire a scheduled TimBackup.
    Backup(crate::backup::schedule::Action),
    /// Delete the workload and with it all nodes.
    DeleteWorkload {
        /// Of the observed workload.
        uid: String,
    },
    /// Delete a Secret of the cluster.
    DeleteSecret(SecretKind),
    /// Take the finalizer off: nothing is left but what the spec retains.
    RemoveFinalizer,
}

/// Why a node is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeleteReason {
    /// It is drained and will be made anew with the wanted image and configuration.
    Replaced,
    /// It does not work, and not with the wanted revision either: nothing is lost by making it anew at once.
    Broken,
    /// Its drain took longer than it may, and `drain.onTimeout` is Force.
    DrainTimeout,
    /// Its volume is being replaced.
    NewVolume,
    /// An administrator has declared its machine lost, so the deletion does not wait for the kubelet.
    Lost,
}

/// The Secrets that the operator makes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SecretKind {
    /// Key ring: gossip and handshake.
    Cluster,
    /// The keys that encrypt stored data. Created once, and only appended to.
    Storage,
    /// The cluster's authority, and the operator's own certificate.
    Authority,
    /// Certificates and keys of all nodes.
    NodeTls,
    /// The first administrator's token. Whoever brings one of their own, or changes it, is not overruled.
    Administrator,
    /// The key from which the cluster's ID in its network derives. Created once, and only with `spec.federation`.
    Federation,
}

impl SecretKind {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Cluster,
        Self::Storage,
        Self::Authority,
        Self::NodeTls,
        Self::Administrator,
        Self::Federation,
    ];
    /// The keys that cannot be regenerated. They have no owner, so that they outlive the TimCluster like its data.
    pub const RETAINED: [Self; 2] = [Self::Storage, Self::Federation];

    /// Returns whether the operator does not need to write it, so that a user or a secret manager may provide it.
    pub fn is_read_only(self) -> bool {
        !matches!(self, Self::Authority | Self::NodeTls)
    }
}

/// Names an object of the substrate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// Its kind, such as `Service`.
    pub kind: String,
    /// Its name; the namespace is the cluster's.
    pub name: String,
}

impl ObjectId {
    /// An object.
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
