//! `TimCluster`: the spec and status of one cluster.

mod attachments;
mod backup;
mod balance;
mod calls;
mod data_center;
mod databases;
mod federation;
mod managed;
mod metadata;
mod network;
mod pod;
mod presence;
mod rollout;
mod route;
mod status;
mod storage;
mod storage_key;

pub use attachments::{Attachments, CredentialSource, S3, S3Checksum, S3Credentials};
pub use backup::{Backup, BackupSummary, Restore, Retention, SkipDamaged};
pub use balance::{
    Balance, BalancePlan, BalanceState, BalanceStatus, DatabaseShare, PlanApproval, PlannedMove,
};
pub use calls::{Calls, Turn, TurnSecret};
pub use data_center::{DataCenter, DataCenterMember, DataCenterSecret, DataCenterState, DataCenterStatus};
pub use databases::{
    Config, ConfigSecret, Database, Partitioning, PartitioningMode, Range, RepartitionDefaults, SecretKey,
};
pub use federation::{Advertise, BootstrapPeer, Federation, FederationStatus, Partner};
pub use managed::{
    CaSecret, DatabaseState, DatabaseTemplate, DsnSecret, ManagedDatabaseStatus, ManagedDatabases, ObjectKind,
};
pub use metadata::{CommonMetadata, PullSecret, StorageKeySecret};
pub use network::{
    ADMIN_PORT, BORDER_PORT, CLIENT_PORT, CertificateSecret, DIRECTORY_PORT, IpBlock, IpFamilyPolicy,
    LabelMatch, Listener, ListenerName, NetworkPeer, NetworkPolicy, PEER_PORT, Service, ServiceType, Tls,
    TlsMode, TrafficPolicy,
};
pub use pod::{Disruption, Drain, DrainTimeout, Pod, Rebalance, Resources, Telemetry};
pub use presence::{Presence, Redis, UrlSecret};
pub use rollout::{
    Canary, CanaryStatus, MaintenanceWindow, MessageTotals, Rollout, RolloutStatus, WaitStatus, Weekday,
};
pub use route::{GatewayReference, HttpRoute, Ingress, RouteTimeouts};
pub use status::{
    Certificates, ClusterPhase, DrainStatus, LayoutPlan, NodeState, NodeStatus, PartitionRange, Partitions,
    TimClusterStatus,
};
pub use storage::{Retain, RetainPolicy, Storage};
pub use storage_key::{StorageKeyPhase, StorageKeyStatus};

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

/// Maximum number of databases in a cluster.
pub const DATABASES_MAX: usize = 64;
/// Maximum number of ranges in `partitioning.layout`. A database that has grown by moves holds several.
pub const LAYOUT_RANGES_MAX: usize = 4 * DATABASES_MAX;
/// Maximum number of nodes in a cluster.
pub const REPLICAS_MAX: i32 = 1000;

// Rule messages insert numbers with `format`. The API server treats the length of `string(number)` as
// unbounded, and would reject the CRD for the estimated cost of concatenating it.
/// A cluster of chat nodes, defined by its replica count, image and databases.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[kube(
    group = "timcluster.io",
    version = "v1alpha1",
    kind = "TimCluster",
    namespaced,
    status = "TimClusterStatus",
    derive = "PartialEq",
    derive = "Default",
    shortname = "timc",
    category = "tim",
    doc = "A cluster of chat nodes, defined by its replica count, image and databases.",
    scale(
        spec_replicas_path = ".spec.replicas",
        status_replicas_path = ".status.replicas",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Desired", type_ = "integer", json_path = ".spec.replicas", description = "Desired number of nodes."),
    printcolumn(name = "Ready", type_ = "integer", json_path = ".status.readyReplicas", description = "Number of ready nodes."),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Summary of the cluster state."),
    printcolumn(name = "Partitions", type_ = "integer", json_path = ".status.partitions.ranges", description = "Number of ranges in the partition map."),
    printcolumn(name = "Version", type_ = "string", json_path = ".status.version", description = "Version that all nodes run."),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.phaseReason", description = "Reason for the current phase.", priority = 1),
    printcolumn(name = "Balance", type_ = "string", json_path = ".status.balance.state", description = "What the balancer is doing.", priority = 1),
    printcolumn(name = "Percent", type_ = "integer", json_path = ".status.balance.plan.percent", description = "Progress of the balancer's plan.", priority = 1),
    validation = Rule::new("size(self.metadata.name) <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message(
        "TIM-C106 metadata.name must start with a letter and have at most 40 lower-case letters, digits or '-', because pod and Service names derive from it"
    ),
    validation = Rule::new("quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || has(oldSelf.status) && has(oldSelf.status.storageSize) && quantity(self.spec.storage.size).compareTo(quantity(oldSelf.status.storageSize)) >= 0").message(Message::Expression(
        "'TIM-C104 storage.size cannot shrink (from ' + oldSelf.spec.storage.size + ' to ' + self.spec.storage.size + '): volumes only grow. try: size: ' + (has(oldSelf.status) && has(oldSelf.status.storageSize) ? oldSelf.status.storageSize : oldSelf.spec.storage.size)".into()
    )).field_path(".spec.storage.size"),
    validation = Rule::new("has(self.spec.managedDatabases) || has(self.spec.databases) && size(self.spec.databases) > 0 || !has(self.spec.storage.storageClassName) || has(oldSelf.spec.storage.storageClassName) && self.spec.storage.storageClassName == oldSelf.spec.storage.storageClassName || has(oldSelf.status) && has(oldSelf.status.storageSize) && oldSelf.status.storageSize == '0'").message(
        "TIM-C104 storage.storageClassName cannot be changed without databases: the volume holds the SQLite database and is never replaced"
    ).field_path(".spec.storage.storageClassName"),
    validation = Rule::new("!has(self.spec.restore) || has(oldSelf.spec.restore) && ((has(self.spec.restore.backupName) ? has(oldSelf.spec.restore.backupName) && self.spec.restore.backupName == oldSelf.spec.restore.backupName : !has(oldSelf.spec.restore.backupName)) && (has(self.spec.restore.from) ? has(oldSelf.spec.restore.from) && self.spec.restore.from == oldSelf.spec.restore.from : !has(oldSelf.spec.restore.from)) || !has(oldSelf.status) || !has(oldSelf.status.restoredFrom))").message(
        "TIM-C104 restore applies only to a new cluster. try: a new TimCluster with empty databases"
    ).field_path(".spec.restore"),
    validation = Rule::new("has(self.spec.restore) || !has(oldSelf.spec.restore) || has(oldSelf.status) && has(oldSelf.status.restoredFrom)").message(
        "TIM-C104 restore cannot be removed before it is complete, or the cluster would start empty. try: correct it, or delete the TimCluster"
    ).field_path(".spec.restore"),
    validation = Rule::new("has(self.spec.dataCenter) || !has(oldSelf.spec.dataCenter) || !has(oldSelf.status) || !has(oldSelf.status.dataCenters)").message(
        "TIM-C104 dataCenter cannot be removed once nodes have run with it. try: retire the other members"
    ).field_path(".spec.dataCenter")
)]
#[x_kube(
    validation = Rule::new("self.replicas >= 0").message(Message::Expression("'TIM-C102 replicas must be 0 or more (is %d)'.format([self.replicas])".into())),
    validation = Rule::new("has(self.managedDatabases) || has(self.databases) && size(self.databases) > 0 || self.replicas <= 1").message(Message::Expression(
        "\"TIM-C107 databases: SQLite is local to one node, so replicas must be 1 (is %d). try: managedDatabases: {count: 1}, or give databases a PostgreSQL or MySQL DSN\".format([self.replicas])".into()
    )),
    validation = Rule::new("has(self.clusterId) == has(oldSelf.clusterId) && (!has(self.clusterId) || self.clusterId == oldSelf.clusterId)").message(
        "TIM-C104 clusterId cannot be changed, added or removed: databases and certificates are bound to it. try: a new TimCluster"
    ).field_path(".clusterId"),
    validation = Rule::new("!has(self.partitioning) || !has(self.partitioning.layout) || self.partitioning.layout.all(r, has(self.databases) && self.databases.exists(d, d.name == r.database))").message(
        "TIM-C108 partitioning.layout: every range must name one of spec.databases"
    ),
    validation = Rule::new("has(self.managedDatabases) || !has(self.databases) || self.databases.all(d, !has(d.weight) && !has(d.capacity) && !(has(d.spare) && d.spare)) || has(self.partitioning) && has(self.partitioning.mode) && self.partitioning.mode == 'Balanced'").message(
        "TIM-C102 databases: weight, capacity and spare have no effect without partitioning.mode: Balanced"
    ),
    validation = Rule::new("(has(self.managedDatabases) ? self.managedDatabases.count > 0 : !(has(self.partitioning) && has(self.partitioning.mode) && self.partitioning.mode == 'Balanced')) || has(self.databases) && self.databases.exists(d, (!has(d.weight) || d.weight != 0) && !(has(d.spare) && d.spare))").message(
        "TIM-C108 databases: Balanced mode needs a database that has a weight above 0 and is not a spare"
    ),
    validation = Rule::new("has(self.managedDatabases) && (has(self.managedDatabases.capacity) || has(self.managedDatabases.size)) || !has(self.databases) || !self.databases.exists(d, has(d.spare) && d.spare) || self.databases.exists(d, has(d.capacity) && !(has(d.spare) && d.spare))").message(
        "TIM-C102 databases: a spare never comes into use unless another database has a capacity"
    ),
    validation = Rule::new("!has(self.managedDatabases) || !has(self.partitioning) || (!has(self.partitioning.mode) || self.partitioning.mode == 'Balanced') && (!has(self.partitioning.layout) || size(self.partitioning.layout) == 0)").message(
        "TIM-C102 managedDatabases implies Balanced mode. try: remove partitioning.mode and partitioning.layout"
    ),
    validation = Rule::new(format!("!has(self.managedDatabases) || (has(self.managedDatabases.maxCount) ? self.managedDatabases.maxCount : self.managedDatabases.count) + (has(self.databases) ? size(self.databases) : 0) <= {DATABASES_MAX}")).message(
        format!("TIM-C102 managedDatabases: a cluster has at most {DATABASES_MAX} databases, including those in databases").as_str()
    ),
    validation = Rule::new("!has(self.partitioning) || !has(self.partitioning.defaults) || has(self.managedDatabases) || has(self.partitioning.mode) && self.partitioning.mode != 'Manual'").message(
        "TIM-C102 partitioning.defaults has no effect without mode: Declarative or Balanced"
    ),
    validation = Rule::new("!has(self.partitioning) || !has(self.partitioning.balance) || has(self.managedDatabases) || has(self.partitioning.mode) && (self.partitioning.mode == 'Balanced' || self.partitioning.mode == 'Declarative' && has(self.partitioning.balance.approvedPlan) && self.partitioning.balance.approval != 'Manual' && !has(self.partitioning.balance.maintenanceWindows) && !has(self.partitioning.balance.spareThresholdPercent))").message(
        "TIM-C102 partitioning.balance has no effect without mode: Balanced"
    ),
    validation = Rule::new("has(self.dataCenter) || has(self.federation) || self.listeners.all(l, l.name != 'border')").message(
        "TIM-C102 listeners: border has no effect without dataCenter or federation"
    ),
    validation = Rule::new("has(self.federation) || self.listeners.all(l, l.name != 'directory')").message(
        "TIM-C102 listeners: directory has no effect without federation"
    ),
    validation = Rule::new("self.listeners.exists(l, l.name == 'client') || self.listeners.all(l, l.port != 5080)").message(
        "TIM-C102 listeners: port 5080 is the default of the client listener. try: another port, or list client with a port of its own"
    ),
    validation = Rule::new("self.listeners.exists(l, l.name == 'admin') || self.listeners.all(l, l.port != 5082)").message(
        "TIM-C102 listeners: port 5082 is the default of the admin listener. try: another port, or list admin with a port of its own"
    ),
    validation = Rule::new("!has(self.dataCenter) && !has(self.federation) || self.listeners.exists(l, l.name == 'border') || self.listeners.all(l, l.port != 5084)").message(
        "TIM-C102 listeners: port 5084 is the default of the border listener. try: another port, or list border with a port of its own"
    ),
    validation = Rule::new("!has(self.federation) || self.listeners.exists(l, l.name == 'directory') || self.listeners.all(l, l.port != 5085)").message(
        "TIM-C102 listeners: port 5085 is the default of the directory listener. try: another port, or list directory with a port of its own"
    ),
    validation = Rule::new("!has(self.host) || !has(self.ingress) && !has(self.httpRoute)").message(
        "TIM-C102 host cannot be combined with ingress or httpRoute, which name their own hosts"
    ),
    validation = Rule::new("!has(self.host) || self.listeners.all(l, l.name == 'client' || l.port != 443)").message(
        "TIM-C102 listeners: with host, port 443 is the default of the client listener. try: another port"
    ),
    validation = Rule::new("!has(self.backup) || has(self.backup.s3) || has(self.objectStorage)").message(
        "TIM-C102 backup needs a bucket. try: objectStorage, or backup.s3"
    ),
    validation = Rule::new("!has(self.restore) || has(self.restore.s3) || has(self.restore.from) && has(self.objectStorage)").message(
        "TIM-C102 restore needs a bucket. try: restore.from with objectStorage, or restore.s3"
    ),
    validation = Rule::new("!has(self.federation) || !has(self.dataCenter)").message(
        "TIM-C102 federation cannot be combined with dataCenter. try: separate TimClusters, with a standby host for each user"
    ),
    validation = Rule::new("self.drain.timeoutSeconds + 30 <= self.pod.terminationGracePeriodSeconds").message(Message::Expression(
        "'TIM-C109 drain.timeoutSeconds + 30 must be at most pod.terminationGracePeriodSeconds (%d + 30 > %d), or Kubernetes may kill a draining node'.format([self.drain.timeoutSeconds, self.pod.terminationGracePeriodSeconds])".into()
    ))
)]
#[serde(rename_all = "camelCase")]
pub struct TimClusterSpec {
    /// Node container image. Defaults to the operator's default image at cluster creation; upgrading the
    /// operator does not change it. Ignored by `tim up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Secrets with credentials for the registries of the pods' images. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<PullSecret>,

    /// Labels and annotations for every generated object, including pods and volume claims. A change restarts
    /// no node.
    #[serde(default, skip_serializing_if = "CommonMetadata::is_empty")]
    pub common_metadata: CommonMetadata,

    /// Desired number of nodes. 0 stops all nodes and keeps the data. `kubectl scale` and an HPA write this
    /// field.
    #[serde(default = "one")]
    #[schemars(range(max = 1000))]
    pub replicas: i32,

    /// Identifies the cluster in databases, certificates and handshakes. Immutable. Defaults to
    /// NAMESPACE.NAME.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 105),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub cluster_id: Option<String>,

    /// Node configuration overrides.
    #[serde(default, skip_serializing_if = "Config::is_empty")]
    pub config: Config,

    /// Public DNS name. Short for a client listener on port 443, with a LoadBalancer and a certificate from
    /// the operator's issuer. Skipped by `tim up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 253),
        regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)+$")
    )]
    pub host: Option<String>,

    /// Client, admin, border and directory listeners. One that is left out has its default port, which no
    /// other may use.
    #[serde(default = "network::default_listeners")]
    #[schemars(length(max = 4))]
    #[x_kube(
        merge_strategy = ListMerge::Map(vec!["name".into()]),
        validation = Rule::new("self.all(l, l.port != 5083)").message("TIM-C102 listeners: port 5083 is reserved for peer traffic; choose another port"),
        validation = Rule::new("self.all(l, self.exists_one(other, other.port == l.port))").message("TIM-C102 listeners: two listeners cannot share a port"),
        validation = Rule::new("self.all(l, l.name != 'border' && l.name != 'directory' || !l.tls)").message("TIM-C102 listeners: border and directory always use their own mutual TLS; remove tls and certificateSecretRef"),
        validation = Rule::new("self.all(l, l.name != 'border' && l.name != 'directory' || !has(l.service) || !has(l.service.tlsProxy) || size(l.service.tlsProxy) == 0)").message("TIM-C102 listeners: no proxy can terminate the TLS of border and directory; remove service.tlsProxy"),
        validation = Rule::new("self.all(l, !has(l.certificateSecretRef) || l.tls)").message("TIM-C102 listeners: certificateSecretRef requires tls: true")
    )]
    pub listeners: Vec<Listener>,

    /// Creates an Ingress for the client Service. Ignored by `tim up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ingress: Option<Ingress>,

    /// Creates a Gateway API HTTPRoute for the client Service. Ignored by `tim up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http_route: Option<HttpRoute>,

    /// Secret with the storage key. The operator waits for it and never writes, owns or deletes it. If unset,
    /// the operator generates the Secret NAME-storage. A change triggers a rolling restart and must not
    /// change the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_key_secret_ref: Option<StorageKeySecret>,

    /// Node certificate management.
    #[serde(default)]
    pub tls: Tls,

    /// Per-node volume. Holds the control group (Raft) state and, if no databases are declared, the SQLite
    /// files.
    #[serde(default)]
    pub storage: Storage,

    /// Connection draining before a node stops.
    #[serde(default)]
    pub drain: Drain,

    /// Spreads sessions over the nodes after scaling or a restart. On by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<Rebalance>,

    /// The epoch of the latest rewind, from the condition `DataIntact`. Setting it accepts the loss: the
    /// nodes delete the lost accounts for good, and the condition and the alert end. Any other value has no
    /// effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub acknowledged_rewind: Option<i64>,

    /// The pace of rolling updates. By default, each node follows as soon as the previous one is ready.
    #[serde(default, skip_serializing_if = "Rollout::is_empty")]
    pub rollout: Rollout,

    /// PodDisruptionBudget settings.
    #[serde(default)]
    pub disruption: Disruption,

    /// Pod settings.
    #[serde(default)]
    pub pod: Pod,

    /// Databases that store the partitions. Without these or `managedDatabases`, the cluster is limited to
    /// one node, with a SQLite file on its volume.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = DATABASES_MAX))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub databases: Vec<Database>,

    /// Databases that the operator creates and retires, in addition to `databases`. Implies Balanced mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub managed_databases: Option<Box<ManagedDatabases>>,

    /// Assignment of slots to databases.
    #[serde(default, skip_serializing_if = "Partitioning::is_empty")]
    pub partitioning: Partitioning,

    /// The store for online sessions. By default, the nodes keep them in memory. A change triggers a rolling
    /// restart.
    #[serde(default, skip_serializing_if = "Presence::is_empty")]
    pub presence: Presence,

    /// One bucket for attachments and for nightly incremental backups, which are kept for 7 days. Short for
    /// `attachments` and `backup`, whose fields override it. Skipped by `tim up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub object_storage: Option<Box<S3>>,

    /// The storage for attachments. By default, `tim up` uses a local directory, and on Kubernetes uploads
    /// are disabled. A change triggers a rolling restart and does not move existing files.
    #[serde(default, skip_serializing_if = "Attachments::is_empty")]
    pub attachments: Attachments,

    /// The TURN server for voice and video calls. Without one, calls need a direct path between the devices.
    /// A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Calls::is_empty")]
    pub calls: Calls,

    /// Destination, schedule and retention of backups. Skipped by `tim up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Box<Backup>>,

    /// Restores a backup before any node starts, into new managed databases or empty `databases`. The storage
    /// key must exist. Its completion triggers one rolling restart. Refused by `tim up`; use `tim restore`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<Box<Restore>>,

    /// Replication with the clusters of other data centres.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_center: Option<DataCenter>,

    /// Membership in a network of independent clusters. Cannot be combined with `dataCenter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub federation: Option<Federation>,

    /// A NetworkPolicy for the nodes.
    #[serde(default)]
    pub network_policy: NetworkPolicy,

    /// Export of traces, metrics and logs.
    #[serde(default, skip_serializing_if = "Telemetry::is_empty")]
    pub telemetry: Telemetry,
}

fn one() -> i32 {
    1
}

impl TimCluster {
    /// Returns `spec.clusterId`, or else `NAMESPACE.NAME`.
    pub fn cluster_id(&self) -> String {
        let namespace = self.metadata.namespace.as_deref().unwrap_or("default");
        let name = self.metadata.name.as_deref().unwrap_or_default();
        self.spec
            .cluster_id
            .clone()
            .unwrap_or_else(|| format!("{namespace}.{name}"))
    }
}

impl TimClusterSpec {
    /// Returns each listener that has a `certificateSecretRef`, with the Secret's name.
    pub fn certificate_secrets(&self) -> impl Iterator<Item = (ListenerName, &str)> {
        self.listeners.iter().filter_map(|listener| {
            let reference = listener.certificate_secret_ref.as_ref()?;
            Some((listener.name, reference.name.as_str()))
        })
    }

    /// Returns whether the nodes open this listener.
    pub fn has_listener(&self, name: ListenerName) -> bool {
        match name {
            ListenerName::Client | ListenerName::Admin => true,
            ListenerName::Border => self.data_center.is_some() || self.federation.is_some(),
            ListenerName::Directory => self.federation.is_some(),
        }
    }

    /// Returns the named listener, or its default if the spec omits it.
    pub fn listener(&self, name: ListenerName) -> Listener {
        self.listeners
            .iter()
            .find(|listener| listener.name == name)
            .cloned()
            .unwrap_or_else(|| Listener::default_of(name))
    }
}
