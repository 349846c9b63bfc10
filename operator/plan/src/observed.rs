//! What a substrate sees, in words that fit pods and processes alike.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
};

use jiff::Timestamp;
use tim_catalogue::Report;
use tim_crds::{
    TimBackup, TimCluster, TimRepartition,
    cluster::{DataCenterState, ListenerName},
    repartition::RepartitionPhase,
};

use crate::action::{Action, ObjectId, SecretKind};

/// Appended to the revision of a node for which `kubectl rollout restart` was run.
pub const RESTART_SUFFIX: &str = "-restart";

/// Everything a plan is made from.
#[derive(Debug, Clone)]
pub struct Observed {
    /// The time.
    pub now: Timestamp,
    /// The object, with metadata and the status as it was written last.
    pub cluster: TimCluster,
    /// Image for clusters that name none; on a laptop something that changes when the program does.
    pub default_image: String,
    /// Whether all nodes can open the same SQLite file, as on a laptop.
    pub shared_disk: bool,
    /// Why node.toml cannot be made of the spec ([`crate::node_config::render`]); then it is not among `desired`.
    pub config_problem: Option<Report>,
    /// Secrets that the operator makes.
    pub secrets: Secrets,
    /// The DSN of each database that the spec lists or that is [retained](crate::databases), by name.
    pub databases: BTreeMap<String, Dsn>,
    /// What the `certificateSecretRef` of each listener leads to.
    pub listener_certificates: BTreeMap<ListenerName, ListenerCertificate>,
    /// What each of `config.secretRefs` leads to: a hash of the content, or nothing. By `NAME/KEY`.
    pub config_secrets: BTreeMap<String, Option<String>>,
    /// The objects that shall exist besides workload and Secrets, with a hash of each.
    pub desired: BTreeMap<ObjectId, String>,
    /// A hash of the workload as it shall be, without its number of replicas.
    pub desired_workload: String,
    /// The objects that are there, of kinds the operator makes: those it owns, and others that have a name it needs.
    pub present: BTreeMap<ObjectId, Present>,
    /// The StatefulSet, or the supervisor's list of processes.
    pub workload: Option<Workload>,
    /// Volumes by the node's name; nodes on a laptop have none.
    pub volumes: BTreeMap<String, Volume>,
    /// The pods or processes.
    pub nodes: Vec<Node>,
    /// The TimRepartitions of this cluster that have not ended.
    pub repartitions: Vec<RepartitionSummary>,
    /// The TimRepartitions of this cluster that have a [`crate::layout::step_number`], including finished ones.
    pub layout_steps: Vec<TimRepartition>,
    /// `spec.federation` with its defaults; empty without that field.
    pub federation: crate::federation::Resolved,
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
    /// Secrets and ConfigMaps that a pod or the live pod template mounts.
    pub mounted: BTreeSet<ObjectId>,
    /// Names of the cluster's Secrets that have lost their owner reference.
    pub orphaned_secrets: BTreeSet<String>,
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
    /// The action.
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
    /// Its message.
    pub message: String,
}

/// Secrets that the operator makes.
#[derive(Debug, Clone, Default)]
pub struct Secrets {
    /// Those that are there.
    pub present: BTreeSet<SecretKind>,
    /// Those that are there, but of somebody else: not controlled by this cluster.
    pub foreign: BTreeSet<SecretKind>,
    /// When the authority ends.
    pub authority_not_after: Option<Timestamp>,
    /// Certificates by the node's name: those that fit the authority and the name.
    pub certificates: BTreeMap<String, Certificate>,
    /// The operator's own.
    pub operator_certificate: Option<Certificate>,
    /// Why the Secret of `spec.dataCenter` cannot be used; see [`crate::data_centers::check_secret`].
    pub data_center_problem: Option<Report>,
    /// Why the Secret of `spec.storageKeySecretRef` cannot be used; see [`crate::provided_key`].
    pub provided_key_problem: Option<Report>,
    /// The storage key ring, if it exists and is well-formed.
    pub storage_keys: Option<KeyRing>,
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

/// A certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Certificate {
    /// When it began.
    pub not_before: Timestamp,
    /// When it ends.
    pub not_after: Timestamp,
}

/// What a reference to a DSN leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Dsn {
    /// There is no such Secret.
    SecretMissing,
    /// The Secret has no such key, or it is empty.
    KeyMissing,
    /// A DSN. The scheme is what stands before the first colon; the rest is nobody's business here.
    Found {
        /// `sqlite`, `postgres`, `postgresql`, `mysql`, `mariadb`, or something unknown.
        scheme: String,
    },
}

/// What a reference to a certificate leads to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListenerCertificate {
    /// There is no such Secret.
    SecretMissing,
    /// The Secret holds nothing that nodes could show; why, in words that name the part.
    Unusable(String),
    /// A certificate with its key.
    Found(Certificate),
}

impl ListenerCertificate {
    /// What there is of a Secret: when the certificate in it begins and ends, in seconds since 1970, or what is wrong.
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

/// An object that is there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Present {
    /// The hash in its annotation: what was applied last. None: it was not made by an operator.
    pub hash: Option<String>,
    /// Whether this cluster controls it or may adopt it.
    pub owned: bool,
    /// Whether its fields still are what was applied (somebody may have edited it).
    pub drifted: bool,
}

/// The StatefulSet, or the supervisor's list of processes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Workload {
    /// Identity.
    pub uid: String,
    /// Version, for writes that must meet this very state.
    pub resource_version: String,
    /// Number of ordinals it keeps.
    pub replicas: u32,
    /// Hash of what was applied last.
    pub hash: Option<String>,
    /// Whether this cluster controls it or may adopt it.
    pub owned: bool,
    /// Whether its fields still are what was applied.
    pub drifted: bool,
    /// The default image noted when the cluster was made.
    pub default_image: Option<String>,
    /// Size of the volumes it makes.
    pub volume_size: Option<String>,
    /// Whether the class or metadata of the volumes it makes differ from the spec.
    pub claim_template_differs: bool,
    /// Whether it is being deleted.
    pub deleting: bool,
}

/// The volume of a node. Whether it is deleted is decided by `storage.retain`, which the workload carries out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Volume {
    /// Identity of its claim.
    pub uid: String,
    /// Whether its claim is being deleted.
    pub deleting: bool,
    /// The size asked for.
    pub requested_size: String,
    /// The provisioned size, or `None` while the claim is unbound.
    pub capacity: Option<String>,
    /// The storage provider's error, if the last expansion failed.
    pub expansion_error: Option<String>,
}

/// A pod or process.
#[derive(Debug, Clone, PartialEq)]
pub struct Node {
    /// Its name: cluster's name, dash, ordinal.
    pub name: String,
    /// Its ordinal.
    pub ordinal: u32,
    /// Identity of this life.
    pub uid: String,
    /// The revision it was made for.
    pub revision: String,
    /// Where it is in its life, as the substrate says.
    pub phase: NodePhase,
    /// Whether the substrate counts it ready.
    pub ready: bool,
    /// Since when it exists.
    pub created: Timestamp,
    /// Why it does not start, if the substrate knows.
    pub trouble: Option<Trouble>,
    /// What it says of itself; none: it does not answer.
    pub report: Option<NodeReport>,
    /// Since when it has not answered; the substrate remembers this between two observations.
    pub silent_since: Option<Timestamp>,
}

/// Where a pod or process is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodePhase {
    /// Not running yet.
    Pending,
    /// Running.
    Running,
    /// Told to stop.
    Terminating,
    /// Ended, or ending again and again.
    Failed,
}

/// Why a node does not start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trouble {
    /// The cause; its code stands in the condition.
    pub cause: &'static tim_catalogue::Cause,
    /// What was observed, without times and counters.
    pub observed: String,
}

/// What a node says of itself (control API).
#[derive(Debug, Clone, PartialEq, Default)]
pub struct NodeReport {
    /// Its state.
    pub state: ReportedState,
    /// Version of the program.
    pub version: String,
    /// Highest feature level that it supports.
    pub feature_level_max: u32,
    /// The active feature level.
    pub feature_level: u32,
    /// Its storage key generations; `None` if its version cannot rotate the key.
    pub storage_key: Option<tim_proto::control::v1::StorageKeyStatus>,
    /// Changes when its process restarts.
    pub boot_generation: u64,
    /// Messages of its clients that were stored since it started.
    pub messages_stored: u64,
    /// Messages of its clients that failed with a server error since it started.
    pub messages_failed: u64,
    /// Sessions it has.
    pub sessions: u64,
    /// Its drain, while there is one.
    pub drain: Option<ReportedDrain>,
    /// Catalogue code and details of what keeps it from serving.
    pub causes: Vec<(String, String)>,
    /// The partition map it knows.
    pub ranges: Vec<ReportedRange>,
    /// Version of that map: the higher is the newer.
    pub map_version: u64,
    /// Whether it leads the control group.
    pub leader: bool,
    /// Whether it knows a leader of the control group.
    pub knows_leader: bool,
    /// Names of the voters it knows; empty where it knows no group.
    pub voters: Vec<String>,
    /// How far its log of the control group is applied: the higher knows the voters better.
    pub applied_index: u64,
    /// Of each database that does not answer it the code, and the details, which name the database.
    pub database_causes: Vec<(String, String)>,
    /// The databases that it has opened and can reach.
    pub open_databases: Vec<String>,
    /// The source and target of the unfinished repartition that it knows of.
    pub repartition_databases: Vec<String>,
    /// The state of each other data centre, by name.
    pub data_centers: Vec<(String, DataCenterState)>,
    /// The number of peers in its routing table, if it serves the federation directory.
    pub directory_peers: Option<u64>,
}

/// The state a node reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReportedState {
    /// Not in the view yet.
    #[default]
    Joining,
    /// Taking clients.
    Serving,
    /// Being emptied.
    Draining,
    /// Emptied.
    Left,
}

/// The drain a node reports.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReportedDrain {
    /// Who asked: the uid of that life, if it was the operator.
    pub id: String,
    /// Sessions left.
    pub sessions_remaining: u64,
    /// Whether nothing is left to do.
    pub done: bool,
}

/// A range of the map a node knows.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReportedRange {
    /// First slot.
    pub from: u32,
    /// Database that holds it.
    pub database: String,
    /// Number of its last change.
    pub epoch: u64,
}

/// A TimRepartition that has not ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RepartitionSummary {
    /// Its name.
    pub name: String,
    /// When it was made; the oldest is first.
    pub created: Timestamp,
    /// Whether the nodes have taken it on.
    pub started: bool,
    /// Whether it cannot start for a reason of its own, and so does not hold the queue.
    pub blocked: bool,
    /// Whether a rolling update must wait for it.
    pub defers_rollout: bool,
    /// Databases that it uses: the target and, once it runs, the source. They cannot leave the spec meanwhile.
    pub targets: Vec<String>,
    /// What it is waiting for, if an administrator can end the wait.
    pub awaits: Option<Awaits>,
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
    /// The summary of an object; none once it has ended.
    pub fn of(repartition: &TimRepartition) -> Option<Self> {
        let status = repartition.status.as_ref();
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
            created: repartition
                .metadata
                .creation_timestamp
                .as_ref()
                .map_or(Timestamp::UNIX_EPOCH, |time| time.0),
            started: status.is_some_and(|status| status.operation_id.is_some()),
            blocked: status.is_some_and(crate::repartition::is_blocked),
            defers_rollout: crate::repartition::defers_rollout(repartition),
            targets,
            awaits: status.and_then(|status| match status.phase {
                RepartitionPhase::Paused => Some(Awaits::Resume),
                RepartitionPhase::ReadyToCutOver => Some(Awaits::Approval),
                RepartitionPhase::Switched => Some(Awaits::WindowEnd),
                _ => None,
            }),
        })
    }
}
