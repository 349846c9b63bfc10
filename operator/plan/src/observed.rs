//! The observed state of a cluster, in types that describe both pods and local processes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::Report;
use tim_crds::{
    TimBackup, TimCluster, TimRepartition,
    cluster::{DataCenterState, ListenerName},
    repartition::{Operation, RepartitionPhase},
};

use crate::action::{Action, ObjectId, SecretKind};

/// Appended to the revision of a node that must be replaced although the spec is unchanged, as after
/// `kubectl rollout restart`.
pub const RESTART_SUFFIX: &str = "-restart";

/// A running node that has not responded for this long counts as broken. Drivers do not report a node that is
/// only slow as unresponsive any earlier.
pub const SILENCE: SignedDuration = SignedDuration::from_secs(10);

/// The input of the cluster planner.
#[derive(Debug, Clone)]
pub struct Observed {
    pub now: Timestamp,
    /// The object, with its last written status.
    pub cluster: TimCluster,
    /// Image for clusters that set none. In a local cluster, a fingerprint of the node binary.
    pub default_image: String,
    /// Whether all nodes can open the same SQLite file, as in a local cluster.
    pub shared_disk: bool,
    /// Why [`crate::node_config::render`] failed. If set, `desired` lacks the configuration.
    pub config_problem: Option<Report>,
    pub secrets: Secrets,
    /// The DSN of each database that the spec lists or that is [retained](crate::databases), by name.
    pub databases: BTreeMap<String, Dsn>,
    /// The managed databases. `cluster` has the effective spec, which includes them.
    pub managed: crate::managed::Inventory,
    /// The state of each listener's `certificateSecretRef`.
    pub listener_certificates: BTreeMap<ListenerName, ListenerCertificate>,
    /// The content hash of each of `config.secretRefs` by `NAME/KEY`, or `None` if it is missing.
    pub config_secrets: BTreeMap<String, Option<String>>,
    /// The hash of each desired object, except the workload and the generated Secrets.
    pub desired: BTreeMap<ObjectId, String>,
    /// The hash of the desired workload, excluding its replica count.
    pub desired_workload: String,
    /// Live objects that the cluster owns or whose names it needs.
    pub present: BTreeMap<ObjectId, Present>,
    /// The StatefulSet, or the supervisor's list of processes.
    pub workload: Option<Workload>,
    /// Volumes by node name. Empty in a local cluster.
    pub volumes: BTreeMap<String, Volume>,
    /// The pods or processes.
    pub nodes: Vec<Node>,
    /// This cluster's unfinished TimRepartitions.
    pub repartitions: Vec<RepartitionSummary>,
    /// The TimRepartitions of this cluster that have a [`crate::layout::step_number`], including finished
    /// ones.
    pub layout_steps: Vec<TimRepartition>,
    /// `spec.federation` with its defaults; empty without that field.
    pub federation: crate::federation::Resolved,
    /// The state of the revocations for outdated nodes.
    pub access: crate::access::Delivery,
    /// Observations that have no counterpart in a local cluster.
    pub kubernetes: Kubernetes,
}

/// Observations that exist only on Kubernetes.
#[derive(Debug, Clone, Default)]
pub struct Kubernetes {
    /// Actions whose last attempt failed.
    pub failed: Vec<FailedAction>,
    /// The TimBackups of this cluster, if it has `spec.backup`.
    pub backups: Vec<TimBackup>,
    /// The termination message of a successful restore, which has one only if it has skipped damage.
    pub restore_report: Option<String>,
    /// Secrets that a pod or the live pod template mounts.
    pub mounted: BTreeSet<ObjectId>,
    /// Names of the cluster's Secrets that have lost their owner reference.
    pub orphaned_secrets: BTreeSet<String>,
    pub adoption: crate::adoption::Adoption,
    /// The retained keys and volume claims that lack protection from pruning.
    pub unprotected: BTreeSet<ObjectId>,
    /// The pods, volume claims and generated keys whose `spec.commonMetadata` is out of date.
    pub outdated_metadata: BTreeSet<ObjectId>,
    /// Names of the scheduled pods that wait for their zone.
    pub without_zone: BTreeSet<String>,
    /// The latest Event in which the StatefulSet reports that it cannot create a pod or claim.
    pub refusal: Option<Warning>,
    /// Why each pending pod has not started, by name.
    pub pending: BTreeMap<String, String>,
    /// The pods that are Terminating, by name.
    pub terminating: BTreeMap<String, Termination>,
    /// The revision in the StatefulSet's pod template.
    pub template_revision: Option<String>,
    /// Set by [`crate::last_working::apply`] once nodes have served.
    pub fallback: Option<Fallback>,
    /// See [`crate::short_forms::changes`].
    pub expansion: Option<String>,
    pub host: Host,
}

/// What other controllers report about the objects of `spec.host`.
#[derive(Debug, Clone, Default)]
pub struct Host {
    /// Why the Certificate is not ready, as its conditions say.
    pub certificate_message: Option<String>,
    /// The IP address or host name of the clients' load balancer.
    pub address: Option<String>,
    /// The latest warning about its Service.
    pub address_warning: Option<String>,
}

/// The pod template and the Secrets that last worked.
#[derive(Debug, Clone, Default)]
pub struct Fallback {
    /// The template's revision; `None` if the cluster has been stopped and changed since, so that nothing
    /// runs that could be kept.
    pub revision: Option<String>,
    /// The revision of pods that are created from it. It has a suffix if they start without a mandatory
    /// Secret.
    pub pod_revision: String,
    /// The fields of the spec that have changed since.
    pub changed: Vec<String>,
    /// The Secrets that the spec needs and that cannot be used.
    pub faults: Vec<SecretFault>,
    pub has_storage_key: bool,
    /// Whether a database is on a node's volume, so that no second node may start.
    pub has_sqlite: bool,
    /// Whether the desired workload has this template instead of the spec's.
    pub active: bool,
    /// Whether the reason for that is a fault, rather than a planned wait.
    pub is_for_fault: bool,
    /// How often each outdated pod has returned unchanged.
    pub returns: crate::cluster::Returns,
}

/// A mounted Secret that is missing, malformed or refused.
#[derive(Debug, Clone)]
pub struct SecretFault {
    pub report: Report,
    /// Whether it holds a key that must not change.
    pub is_storage_key: bool,
}

/// A setting whose value does not work on a node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReportedInput {
    /// A key or section of node.toml.
    pub setting: String,
    /// The error code and details.
    pub cause: (String, String),
    /// Whether the node has refused the value, and uses the previous one.
    pub previous_in_use: bool,
}

/// A pod that is being deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Termination {
    /// The end of its grace period.
    pub deadline: Timestamp,
    /// Name of its Kubernetes node.
    pub machine: String,
}

/// An action whose last attempt failed.
#[derive(Debug, Clone, PartialEq)]
pub struct FailedAction {
    pub action: Action,
    /// The cause, or `None` for a write conflict, which is not worth reporting.
    pub report: Option<Report>,
    /// Consecutive failed attempts.
    pub attempts: u32,
}

/// A Kubernetes Event of type Warning.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Warning {
    /// Time of its latest occurrence.
    pub at: Timestamp,
    pub message: String,
}

/// The state of the Secrets that the operator generates.
#[derive(Debug, Clone, Default)]
pub struct Secrets {
    /// The Secrets that exist.
    pub present: BTreeSet<SecretKind>,
    /// The Secrets that exist but belong to another owner.
    pub foreign: BTreeSet<SecretKind>,
    /// Expiry time of the CA.
    pub authority_not_after: Option<Timestamp>,
    /// Certificates by node name. Includes only those that the CA issued for that node.
    pub certificates: BTreeMap<String, Certificate>,
    /// The operator's client certificate.
    pub operator_certificate: Option<Certificate>,
    /// Why the Secret of `spec.dataCenter` cannot be used; see [`crate::data_centers::check_secret`].
    pub data_center_problem: Option<Report>,
    /// Why the Secret of `spec.storageKeySecretRef` cannot be used; see [`crate::provided_key`].
    pub provided_key_problem: Option<Report>,
    /// The storage key ring, if it exists and is well-formed.
    pub storage_keys: Option<KeyRing>,
    /// Whether the [record](crate::held_data) exists. `None` without its Secret, as in a local cluster.
    pub has_held_data: Option<bool>,
    /// The ID that the federation key yields, if that exists and is well-formed.
    pub federation_id: Option<String>,
}

/// The storage key ring.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyRing {
    /// Number of keys.
    pub keys: u32,
    /// Whether the operator may append to it.
    pub managed: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Certificate {
    pub not_before: Timestamp,
    pub not_after: Timestamp,
}

/// The result of resolving a `dsnSecretRef`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dsn {
    /// There is no such Secret.
    SecretMissing,
    /// The Secret has no such key, or it is empty.
    KeyMissing,
    /// The DSN exists. Only its scheme is kept, because the rest may contain a password.
    Found {
        /// `sqlite`, `postgres`, `postgresql`, `mysql`, `mariadb`, or something unknown.
        scheme: String,
    },
}

impl Dsn {
    /// Returns whether it exists and has a scheme that nodes support.
    pub fn is_supported(&self) -> bool {
        const SCHEMES: [&str; 5] = ["sqlite", "postgres", "postgresql", "mysql", "mariadb"];
        matches!(self, Self::Found { scheme } if SCHEMES.contains(&scheme.as_str()))
    }
}

/// The result of resolving a `certificateSecretRef`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListenerCertificate {
    /// There is no such Secret.
    SecretMissing,
    /// The Secret has no usable certificate and key. The text names the faulty part.
    Unusable(String),
    /// A certificate with its key.
    Found(Certificate),
}

impl ListenerCertificate {
    /// Converts a validation result: the certificate's validity period in Unix seconds, or the error.
    pub fn judged(judged: Result<(i64, i64), impl Display>) -> Self {
        let time = |seconds| Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX);
        match judged {
            Ok((not_before, not_after)) => Self::Found(Certificate {
                not_before: time(not_before),
                not_after: time(not_after),
            }),
            Err(reason) => Self::Unusable(reason.to_string()),
        }
    }
}

/// A live object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Present {
    /// The last applied hash, from its annotation. `None` if the operator did not create it.
    pub hash: Option<String>,
    /// Whether this cluster controls it or may adopt it.
    pub owned: bool,
    /// Whether its fields differ from those last applied.
    pub drifted: bool,
}

/// The StatefulSet, or the supervisor's list of processes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Workload {
    pub uid: String,
    /// Used as a precondition for writes.
    pub resource_version: String,
    pub replicas: u32,
    /// The last applied hash.
    pub hash: Option<String>,
    /// Whether this cluster controls it or may adopt it.
    pub owned: bool,
    /// Whether its fields differ from those last applied.
    pub drifted: bool,
    /// The default image recorded at cluster creation.
    pub default_image: Option<String>,
    /// The size in its claim template.
    pub volume_size: Option<String>,
    /// Whether the class or metadata in its claim template differ from the spec.
    pub claim_template_differs: bool,
    /// Whether it is being deleted.
    pub deleting: bool,
}

/// A node's volume. The workload deletes or keeps it according to `storage.retain`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Volume {
    /// UID of the claim.
    pub uid: String,
    /// Whether its claim is being deleted.
    pub deleting: bool,
    /// Whether its claim has no owner, and so outlives the workload.
    pub retained: bool,
    pub requested_size: String,
    /// The provisioned size, or `None` while the claim is unbound.
    pub capacity: Option<String>,
    /// The storage provider's error, if the last expansion failed.
    pub expansion_error: Option<String>,
    /// Set if the claim has never had a volume, and names no volume or source of data.
    pub unbound: Option<UnboundClaim>,
}

/// A volume claim that cannot hold any data.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct UnboundClaim {
    pub class: Option<String>,
    /// Whether it may come from an earlier claim template.
    pub predates_workload: bool,
    /// Its latest warning.
    pub warning: Option<String>,
}

/// What keeps the pod of a node or of an evaluation database from running.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PodStart {
    pub created: Timestamp,
    pub failure: Option<StartFailure>,
    /// Why it has not started, while it is pending.
    pub pending: Option<String>,
}

/// A pod or process.
#[derive(Debug, Clone, PartialEq)]
pub struct Node {
    /// `CLUSTER-ORDINAL`.
    pub name: String,
    pub ordinal: u32,
    /// Identifies this instance of the pod or process.
    pub uid: String,
    /// The revision that it was created with.
    pub revision: String,
    pub phase: NodePhase,
    /// Whether the driver considers it ready.
    pub ready: bool,
    pub created: Timestamp,
    /// Why it fails to start, if known.
    pub start_failure: Option<StartFailure>,
    /// Its status from the control API, or `None` if it does not respond.
    pub report: Option<NodeReport>,
    /// Since when it has not responded. The driver tracks this across observations.
    pub silent_since: Option<Timestamp>,
}

/// The lifecycle phase of a pod or process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodePhase {
    /// Not running yet.
    Pending,
    Running,
    /// Being stopped.
    Terminating,
    /// Exited, or in a crash loop.
    Failed,
}

/// Why a node fails to start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartFailure {
    /// Its code appears in the condition.
    pub cause: &'static tim_catalogue::Cause,
    /// Details, without times or counters.
    pub observed: String,
}

/// A node's status, from its control API.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct NodeReport {
    pub state: ReportedState,
    /// Version of the node binary.
    pub version: String,
    /// Its storage key generations; `None` if it has not reported them.
    pub storage_key: Option<tim_proto::control::v1::StorageKeyStatus>,
    /// Changes when its process restarts.
    pub boot_generation: u64,
    /// Messages of its clients that were stored since it started.
    pub messages_stored: u64,
    /// Messages of its clients that failed with a server error since it started.
    pub messages_failed: u64,
    /// Logins since it started.
    pub logins: u64,
    /// Those that failed with a server error.
    pub logins_failed: u64,
    /// Other requests of clients and administrators since it started.
    pub requests: u64,
    /// Those that failed with a server error.
    pub requests_failed: u64,
    /// Number of client sessions.
    pub sessions: u64,
    /// The drain in progress.
    pub drain: Option<ReportedDrain>,
    /// Error code and details of each problem that keeps it from serving.
    pub causes: Vec<(String, String)>,
    /// The settings that do not work. Their causes are in `causes` too.
    pub inputs: Vec<ReportedInput>,
    /// Its copy of the partition map.
    pub ranges: Vec<ReportedRange>,
    /// Version of that map; higher is newer.
    pub map_version: u64,
    /// Whether it leads the control group.
    pub leader: bool,
    /// Whether it knows a leader of the control group.
    pub knows_leader: bool,
    /// Names of the nodes that it knows to be alive.
    pub members: Vec<String>,
    /// Names of the control group's voters. Empty if it has no control group state.
    pub voters: Vec<String>,
    /// Last applied index of the control group's log. The node with the highest has the most recent voters.
    pub applied_index: u64,
    /// Why each unreachable database cannot be used.
    pub database_causes: Vec<crate::databases::DatabaseCause>,
    /// The kinds of request that keep failing. It is not among the causes, because it must delay nothing that
    /// may be its remedy.
    pub failing_requests: Option<String>,
    /// The databases that it has opened and can reach.
    pub open_databases: Vec<String>,
    /// The pairs of databases on one server or file system, in both orders.
    pub shared_disks: Vec<(String, String)>,
    /// The source and target of the unfinished repartition that it knows of.
    pub repartition_databases: Vec<String>,
    /// The sources of those that have only their cleanup left.
    pub cleaned_sources: Vec<String>,
    /// The state of each other data centre, by name.
    pub data_centers: Vec<(String, DataCenterState)>,
    /// The number of peers in its routing table, if it serves the federation directory.
    pub directory_peers: Option<u64>,
    /// The partners that can be the standby of its users, if it is federated.
    pub active_partners: Option<u64>,
    /// The cluster's latest rewind.
    pub rewind: Option<tim_proto::control::v1::RewindStatus>,
    /// Its measurements, which drivers request only in Balanced mode. `None` if the call has failed.
    pub balance: Option<tim_proto::control::v1::BalanceReply>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReportedState {
    /// Not in the membership view yet.
    #[default]
    Joining,
    /// Accepting clients.
    Serving,
    /// Closing client connections.
    Draining,
    /// Fully drained.
    Left,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReportedDrain {
    /// ID of the drain. The operator uses the node's UID.
    pub id: String,
    pub sessions_remaining: u64,
    pub done: bool,
}

/// A range in a node's partition map.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReportedRange {
    /// First slot.
    pub from: u32,
    /// Database that holds it.
    pub database: String,
    /// Epoch of its last change.
    pub epoch: u64,
}

impl NodeReport {
    /// See [`tim_status::snapshot::map_recency`].
    pub fn map_recency(&self) -> (u128, u64) {
        tim_status::snapshot::map_recency(
            self.ranges.iter().map(|range| (range.from, range.epoch)),
            self.map_version,
        )
    }
}

/// An unfinished TimRepartition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepartitionSummary {
    pub name: String,
    /// Creation time. The oldest runs first.
    pub created: Timestamp,
    /// Whether the nodes have accepted it.
    pub started: bool,
    /// Whether the operator has created it for a layout.
    pub is_step: bool,
    /// Whether it cannot start for a reason of its own, and so does not hold the queue.
    pub blocked: bool,
    /// Whether a rolling update must wait for it.
    pub defers_rollout: bool,
    /// Databases that it uses: the target and, once it runs, the source. They cannot leave the spec
    /// meanwhile.
    pub targets: Vec<String>,
    /// The requested operation, until the nodes report its source and target.
    pub pending: Option<Operation>,
    /// What it is waiting for, if an administrator can end the wait.
    pub awaits: Option<Awaits>,
    /// Another cause for which it moves no rows.
    pub delay: Option<String>,
}

/// A wait of a repartition that an administrator can end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Awaits {
    /// It is paused.
    Resume,
    /// Its cutover needs approval.
    Approval,
    /// Its rollback window is open.
    WindowEnd,
}

impl Awaits {
    /// Returns a clause with the remedy, to follow the repartition's name.
    pub fn explanation(self) -> &'static str {
        match self {
            Self::Resume => ", which is paused; set its spec.paused to false",
            Self::Approval => ", which needs approval; set its spec.cutover.approved to true, or cancel it",
            Self::WindowEnd => {
                ", whose rollback window is open; to close it, set its spec.rollback.windowSeconds to 0"
            }
        }
    }
}

impl RepartitionSummary {
    /// Returns `None` if the repartition has finished.
    pub fn of(repartition: &TimRepartition) -> Option<Self> {
        let status = crate::repartition::last_status(repartition);
        let status = status.as_ref();
        if status.is_some_and(|status| status.phase.is_final()) {
            return None;
        }
        let request = crate::repartition::Request::of(&repartition.spec.operation);
        let ranges = status.iter().flat_map(|status| &status.ranges);
        let mut targets: Vec<String> = ranges
            .flat_map(|range| [range.source.clone(), range.target.clone()])
            .chain(request.and_then(|request| request.target))
            .filter(|database| !database.is_empty())
            .collect();
        targets.dedup();
        Some(Self {
            name: repartition.metadata.name.clone().unwrap_or_default(),
            created: crate::repartition::first_created(repartition).unwrap_or(Timestamp::UNIX_EPOCH),
            started: status.is_some_and(|status| status.operation_id.is_some()),
            is_step: crate::layout::step_number(repartition).is_some(),
            blocked: status.is_some_and(crate::repartition::is_blocked),
            defers_rollout: crate::repartition::defers_rollout(repartition),
            targets,
            pending: status
                .is_none_or(|status| status.ranges.is_empty())
                .then(|| repartition.spec.operation.clone()),
            awaits: status.and_then(|status| match status.phase {
                _ if crate::repartition::is_held(status) => None,
                RepartitionPhase::Paused => Some(Awaits::Resume),
                RepartitionPhase::ReadyToCutOver => Some(Awaits::Approval),
                RepartitionPhase::Switched => Some(Awaits::WindowEnd),
                _ => None,
            }),
            delay: status.and_then(crate::repartition::delay).map(str::to_owned),
        })
    }

    /// Returns what it waits for, or `None` if it is working or about to.
    pub fn describe_delay(&self) -> Option<String> {
        let name = &self.name;
        match (self.awaits, &self.delay) {
            (_, Some(cause)) => Some(format!("waiting for {name}: {cause}")),
            (Some(awaits), None) => Some(format!("waiting for {name}{}", awaits.explanation())),
            (None, None) => None,
        }
    }
}
