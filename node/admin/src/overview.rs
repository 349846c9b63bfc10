//! The body of `GET /api/v1/cluster`. `console/types.d.ts` declares the same types for the page.

use crate::refill::{RefillProgress, RefillRequest};
use futures::future::BoxFuture;
use serde::Serialize;
use tim_catalogue::Report;
use utoipa::ToSchema;

/// Collects the overview. The node implements it, because this crate cannot see the control group.
pub trait OverviewSource: std::fmt::Debug + Send + Sync {
    fn overview(&self) -> BoxFuture<'_, ClusterOverview>;
    fn traffic(&self) -> BoxFuture<'_, Traffic>;
    /// Returns the progress of session rebalancing, after requesting a run if `start` is set.
    fn rebalance(&self, start: bool) -> BoxFuture<'_, Result<RebalanceOverview, Report>>;
    /// Starts to refill a lost database, unless this node is doing that.
    fn refill(&self, request: RefillRequest) -> BoxFuture<'_, Result<RefillProgress, Report>>;
    /// Returns this node's running or last refill.
    fn refill_progress(&self) -> RefillProgress;
}

/// The acknowledged messages of the last hour.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Traffic {
    /// Length of each point's interval.
    pub interval_seconds: i64,
    /// Oldest first, from the start of the oldest running node.
    pub points: Vec<TrafficPoint>,
    /// Nodes that did not respond.
    pub missing_nodes: Vec<String>,
}

/// The acknowledged messages of one interval.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct TrafficPoint {
    /// Start of the interval.
    pub unix_seconds: i64,
    /// The sum over all nodes.
    pub messages_per_second: f64,
    /// The highest median acknowledgement latency of any node; null without messages.
    pub median_millis: Option<f64>,
    /// The highest p99 acknowledgement latency of any node; null without messages.
    pub p99_millis: Option<f64>,
}

/// The progress of session rebalancing.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct RebalanceOverview {
    /// `off`, `checking`, `moving`, `waiting`, `stalled` or `balanced`. Without `rebalance.enabled`, the last
    /// two are the result of the last run.
    pub state: String,
    /// Sessions that the current or last run has closed.
    pub moved: u64,
    /// Why it waits or has stalled.
    pub cause: Option<Diagnosis>,
}

/// The cluster as one node sees it.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct ClusterOverview {
    /// Cluster ID.
    pub cluster_id: String,
    /// The node that collected this overview.
    pub served_by: String,
    /// The verdict of `tim status`.
    pub health: Health,
    /// The wanted nodes, and others that still run. Without an operator or `tim up`, a failed node is listed
    /// for ten minutes.
    pub nodes: Vec<NodeOverview>,
    /// The slot map, in slot order.
    pub partitions: Vec<PartitionOverview>,
    /// Configured databases, including those without slots.
    pub databases: Vec<DatabaseOverview>,
    /// The running repartition, or else the most recent one.
    pub repartition: Option<RepartitionOverview>,
    /// The TimCluster's `status.balance`. Null unless the operator runs the cluster in Balanced mode.
    #[schema(value_type = Option<Object>)]
    pub balance: Option<serde_json::Value>,
    /// Null unless the cluster is one of several data centres.
    pub data_center: Option<DataCenterOverview>,
    /// The settings that weaken a default, and the findings that need a decision.
    pub advice: Vec<Diagnosis>,
    /// The latest rewind that any node knows. Null after a week, if it is repaired and confirmed.
    pub rewind: Option<RewindOverview>,
}

/// The cluster's overall health.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Health {
    /// `HEALTHY`, `PROGRESSING`, `DEGRADED`, `UNAVAILABLE`, `PAUSED` or `UNKNOWN`.
    pub verdict: &'static str,
    /// The reason for the verdict.
    pub reason: String,
    /// The effect on users.
    pub meaning: String,
    /// The error code of the cause, if any.
    pub code: Option<String>,
    /// The number of serving nodes.
    pub serving: usize,
    /// The wanted number of nodes.
    pub replicas: u32,
}

/// A restore, or a failover that may have lost commits.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct RewindOverview {
    /// The Unix time in seconds at which it was declared.
    pub epoch: u64,
    /// Whether it is acknowledged or undone.
    pub closed: bool,
    /// Its events and the state of the repair, as in `tim status`. It has a remedy while it is unconfirmed.
    pub cause: Diagnosis,
}

/// This data centre.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct DataCenterOverview {
    /// Member name.
    pub name: String,
    /// Member number.
    pub number: u32,
    /// `Inactive`, `Joining`, `Syncing` or `Active`.
    pub phase: &'static str,
    /// The other data centres, ordered by number.
    pub peers: Vec<PeerOverview>,
}

/// Another data centre, combined from the reports of all reachable nodes.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct PeerOverview {
    /// Member name.
    pub name: String,
    /// Member number.
    pub number: u32,
    /// The last of `InSync`, `Behind`, `Joining`, `Unreachable` and `Retired` that any node reports.
    pub state: &'static str,
    /// When a node first saw that state, in Unix milliseconds.
    pub since_unix_ms: i64,
    /// Conversations, cursors and accounts with changes that it has not confirmed.
    pub owed: u64,
    /// Age of the oldest such change; 0 if there is none.
    pub oldest_owed_seconds: u64,
    /// Its attachments that this data centre lacked at the last comparison.
    pub files_missing: u64,
    /// Its clock minus this data centre's. Null while it is unreachable.
    pub clock_offset_ms: Option<i64>,
    /// The current error.
    pub cause: Option<Diagnosis>,
}

/// A node.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeOverview {
    /// Node name.
    pub name: String,
    /// `joining`, `serving`, `notReady`, `draining` or `unreachable`.
    pub state: &'static str,
    /// Whether the node leads the control group.
    pub leader: bool,
    /// Null if the node is unreachable, or has only begun to join.
    pub summary: Option<NodeSummary>,
}

/// A node's own report.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeSummary {
    /// Software version.
    pub version: String,
    /// Logged-in sessions.
    pub sessions: u64,
    /// Messages acknowledged to this node's senders, averaged over the last 10 s.
    pub messages_per_second: f64,
    /// Current errors and warnings.
    pub problems: Vec<Diagnosis>,
    /// The limits that have refused clients, or are lower than configured.
    pub capacity: Vec<Diagnosis>,
    /// The latest slow and failed requests, newest first.
    pub slow_requests: Vec<SlowRequestOverview>,
}

/// A request that was slow or has failed.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SlowRequestOverview {
    /// The name of its span.
    pub name: String,
    /// Its command, operation or route. May be empty.
    pub detail: String,
    /// Time since it ended.
    pub age_seconds: u64,
    /// How long it took.
    pub duration_milliseconds: u64,
    /// The kind of error; null if it succeeded.
    pub error: Option<String>,
    /// Its trace ID. Empty if the node exports no traces.
    pub trace_id: String,
    /// The ID of its message, if it has one.
    pub message_id: Option<String>,
    /// Where its time went, longest first.
    pub waits: Vec<SlowWaitOverview>,
}

/// A part of a request's time.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SlowWaitOverview {
    /// What the request waited for, such as `database`, `pool`, `queue`, `cutover`, `peer` or `send_hook`.
    pub cause: String,
    /// The name of the database or node. May be empty.
    pub place: String,
    /// How long it waited.
    pub duration_milliseconds: u64,
}

/// An ongoing error or warning.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Diagnosis {
    /// Error code. See `tim explain CODE` or docs/reference/errors.md.
    pub code: String,
    /// Details of this occurrence.
    pub detail: String,
    /// Suggested fix. Null if only a newer node knows the code.
    pub remedy: Option<String>,
}

impl Diagnosis {
    /// Adds the catalogue's remedy to a code and its details.
    pub fn new(code: String, detail: String) -> Self {
        let remedy = tim_catalogue::find(&code).map(|cause| cause.remedy.to_owned());
        Self { code, detail, remedy }
    }
}

/// A slot range and its database.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct PartitionOverview {
    /// First slot.
    pub from: u32,
    /// First slot after the range.
    pub until: u32,
    /// Database name.
    pub database: String,
}

/// A database.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct DatabaseOverview {
    /// Database name.
    pub name: String,
    /// Database engine. Empty until the database has been opened.
    pub engine: String,
    /// Whether the serving node can use the database.
    pub reachable: bool,
    /// Size in bytes, measured once a minute.
    pub size_bytes: Option<u64>,
}

/// A split, move or merge.
#[derive(Debug, Clone, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct RepartitionOverview {
    /// Operation ID.
    pub id: String,
    /// `split`, `move` or `merge`.
    pub operation: String,
    /// The phase as in `/status`, such as `copying`, `readyToCutOver` or `succeeded`.
    pub phase: String,
    /// False once the repartition has finished. An open rollback window counts as running.
    pub running: bool,
    /// Whether an administrator has paused it.
    pub paused: bool,
    /// First slot that moves.
    pub from: u32,
    /// First slot after those that move.
    pub until: u32,
    /// Database that the slots move from.
    pub source: String,
    /// Database that the slots move to.
    pub target: String,
    /// Overall progress, from 0 to 100.
    pub percent: u32,
    /// The percentage of rows copied. It reaches 100 when the copy is complete.
    pub copied_percent: u32,
    /// Rows copied so far.
    pub rows_copied: u64,
    /// Estimated number of rows to copy; 0 until the copy begins.
    pub rows_estimated: u64,
    /// Recent copy rate.
    pub rows_per_second: u64,
    /// Copy rate limit; null if unlimited.
    pub rows_per_second_limit: Option<u64>,
    /// Estimated time until the copy is complete, if known.
    pub eta_seconds: Option<u64>,
    /// Time until the rollback window closes, while it is open.
    pub rollback_seconds: Option<u64>,
    /// Why the repartition is waiting or has failed.
    pub cause: Option<Diagnosis>,
}
