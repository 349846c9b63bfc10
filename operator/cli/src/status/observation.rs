//! A snapshot of a cluster, independent of the target.

use std::time::Duration;
use tim_plan::observed::RepartitionSummary;
use tim_proto::control::v1::StatusReply;

/// Timeout of a node's status request.
pub const NODE_ANSWER_MAX: Duration = Duration::from_secs(2);
/// Timeout of the second request to a node that may only be slow.
pub const SECOND_ANSWER_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Default)]
pub struct Observation {
    pub cluster: String,
    pub cluster_id: String,
    /// Human-readable description of the target.
    pub target: String,
    pub replicas: u32,
    /// Whether the annotation `timcluster.io/pause` stops changes.
    pub paused: bool,
    /// Whether `partitioning.mode` is Declarative or Balanced.
    pub declarative: bool,
    /// The spec's `partitioning.concurrentMoves`.
    pub concurrent_moves: Option<u32>,
    /// The databases in the spec.
    pub databases: Vec<DeclaredDatabase>,
    /// The value of `status.databases`.
    pub managed_databases: Vec<super::managed::ManagedDatabaseRow>,
    /// The wanted nodes and any others that still exist, by ordinal.
    pub nodes: Vec<NodeObservation>,
    /// Unfinished repartitions, the active one first.
    pub repartitions: Vec<RepartitionObservation>,
    /// Conditions of the object.
    pub conditions: Vec<ConditionObservation>,
    /// The current step, while the phase is Updating.
    pub update: Option<String>,
    /// The state of the operator or supervisor.
    pub controller: Controller,
    /// `None` for a local cluster.
    pub image: Option<String>,
}

impl Observation {
    pub fn database_names(&self) -> Vec<&str> {
        self.databases
            .iter()
            .map(|database| database.name.as_str())
            .collect()
    }
}

/// The state of the operator or supervisor that reconciles the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Controller {
    /// It has observed the current generation.
    #[default]
    Current,
    /// It has not observed the latest change yet.
    Behind,
    /// No supervisor is running.
    Absent,
    /// No operator has written a status, although the object is no longer new.
    Missing,
}

/// A database of the spec.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeclaredDatabase {
    pub name: String,
    /// `SQLite`, `PostgreSQL`, `MySQL`, as far as known.
    pub kind: String,
    /// Whether `tim split` or `tim move` added it, rather than the manifest.
    pub added_by_command: bool,
}

#[derive(Debug, Clone, Default)]
pub struct NodeObservation {
    pub name: String,
    /// Whether its ordinal is below the desired replica count.
    pub wanted: bool,
    /// Set only in a local cluster.
    pub pid: Option<u32>,
    /// Whether its process or pod exists.
    pub present: bool,
    /// Whether Kubernetes counts its pod as ready.
    pub pod_ready: bool,
    /// The process's uptime, if known.
    pub runs_for: Option<Duration>,
    /// Error code and message of a start failure.
    pub start_failure: Option<(String, String)>,
    pub client_url: Option<String>,
    pub admin_url: Option<String>,
    /// `None` if it did not respond.
    pub reply: Option<StatusReply>,
    /// Seconds since its last response, if it is unresponsive.
    pub silent_seconds: Option<u64>,
}

/// An unfinished repartition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RepartitionObservation {
    pub name: String,
    pub phase: String,
    /// Percentage copied; -1 if unknown.
    pub percent: i32,
    /// Estimated seconds until the copy is complete.
    pub eta_seconds: Option<u64>,
    /// Its databases and its place in the queue.
    pub summary: RepartitionSummary,
    /// Why it is waiting.
    pub reason: Option<String>,
}

/// A condition of the object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConditionObservation {
    pub kind: String,
    /// True, False or Unknown.
    pub status: String,
    pub reason: String,
    pub message: String,
}
