//! The machine-readable status document. Within a schema version, fields are only added.

use super::advice::{self, ExposureRow};
use super::capacity::{self, CapacityRow};
use super::data_centers::{self, DataCenterRow};
use super::federation::{self, FederationRow};
use super::history::{self, HistoryRow};
use super::jobs::{self, JobRow};
use super::managed::ManagedDatabaseRow;
use super::observation::Observation;
use super::rewind::{self, RewindRow};
use super::slow_requests::{self, SlowRequestRow};
use super::tasks::{self, FailingTaskRow};
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;
use tim_proto::control::v1::{NodeState, StatusReply};
use tim_status::snapshot::{ConditionObservation, NodeObservation};
use tim_status::verdict::{self, Assessment, Verdict, room};

/// Incremented only when a field is removed or changes its meaning.
pub const SCHEMA_VERSION: u32 = 1;
const SLOT_COUNT: u32 = tim_crds::SLOT_COUNT;

/// Snapshot of a cluster's status.
#[derive(Debug, Clone, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct StatusDocument {
    /// Schema version of this document.
    pub schema_version: u32,
    /// Cluster name.
    pub cluster: String,
    /// Cluster ID, as used in databases and certificates.
    pub cluster_id: String,
    /// Human-readable description of the queried cluster.
    pub target: String,
    /// Overall cluster health.
    pub verdict: Verdict,
    /// Human-readable reason for the verdict.
    pub reason: String,
    /// Effect on users.
    pub meaning: String,
    /// Error code for `tim explain`, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Time of the snapshot (RFC 3339).
    pub observed_at: String,
    /// Desired number of nodes.
    pub replicas: u32,
    /// Number of serving nodes.
    pub serving: u32,
    /// Highest epoch in the partition map; 0 if no map exists yet.
    pub epoch: u64,
    /// The feature level; null if no node responds.
    pub feature_level: Option<FeatureLevel>,
    /// The partition map.
    pub partitions: Vec<PartitionRow>,
    /// Status of each node.
    pub nodes: Vec<NodeRow>,
    /// Whether the cluster can lose one node and still serve clients and change the partition map.
    pub room_to_lose_a_node: bool,
    /// Reason the cluster cannot tolerate the loss of a node, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub no_room_because: Option<String>,
    /// Earliest certificate expiry (RFC 3339).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificates_not_after: Option<String>,
    /// Repartitions in progress.
    pub repartitions: Vec<RepartitionRow>,
    /// Replication to each other data centre; empty without `spec.dataCenter` or if no node responds.
    pub data_centers: Vec<DataCenterRow>,
    /// State in the network of federated clusters; null without `spec.federation` or if no node responds.
    pub federation: Option<FederationRow>,
    /// The latest restore, or failover that may have lost commits; null if no node reports one.
    pub rewind: Option<RewindRow>,
    /// Security advice; null if it cannot be read. It does not affect the verdict.
    pub exposure: Option<ExposureRow>,
    /// Limits that have refused clients, or are lower than configured. They do not affect the verdict.
    pub capacity: Vec<CapacityRow>,
    /// Each database's packed history; empty with `storage.pack_after_days: 0` or before the first scan ends.
    pub packed_history: Vec<HistoryRow>,
    /// Background jobs that have a problem, or have run for ten seconds. They do not affect the verdict.
    pub jobs: Vec<JobRow>,
    /// Periodic tasks that have failed for at least a minute. They do not affect the verdict.
    pub failing_tasks: Vec<FailingTaskRow>,
    /// Slow and failed requests of the last 15 minutes, newest first. They do not affect the verdict.
    pub slow_requests: Vec<SlowRequestRow>,
    /// The databases of `spec.managedDatabases`, oldest first.
    pub managed_databases: Vec<ManagedDatabaseRow>,
    /// Conditions of the `TimCluster` resource.
    pub conditions: Vec<ConditionRow>,
}

/// The cluster's feature level, according to the nodes that respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FeatureLevel {
    /// Level in use. Nodes that do not support it cannot join.
    pub active: u32,
    /// Highest level that every node supports.
    pub supported: u32,
    /// Lowest `upgrade.hold_feature_level` of any node; null if none holds the level.
    pub hold: Option<u32>,
}

impl FeatureLevel {
    fn of(observation: &Observation) -> Option<Self> {
        let replies = || observation.nodes.iter().filter_map(|node| node.reply.as_ref());
        Some(Self {
            active: replies().map(|reply| reply.protocol_version_min).max()?,
            supported: replies().map(|reply| reply.protocol_version_max).min()?,
            hold: replies()
                .map(|reply| reply.feature_level_hold)
                .filter(|hold| *hold != 0)
                .min(),
        })
    }
}

/// A range of slots.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PartitionRow {
    /// First slot.
    pub from: u32,
    /// Last slot.
    pub to: u32,
    /// Database that stores the range.
    pub database: String,
    /// Database engine.
    pub kind: String,
    /// `ok`, `slow`, `unreachable`, `lost` (its database is empty), `missing` (no database holds some of its
    /// slots) or `repairing` (after a rewind).
    pub state: String,
    /// Size of the whole database in bytes, measured within the last minute; null if unknown.
    pub size_bytes: Option<u64>,
    /// p99 group commit latency on the slowest node over the last 10 seconds, in milliseconds.
    pub commit_p99_milliseconds: Option<f64>,
    /// Epoch of the range's last change.
    pub epoch: u64,
}

/// Status of one node.
#[derive(Debug, Clone, PartialEq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NodeRow {
    /// Node name.
    pub name: String,
    /// Process ID (local clusters only).
    pub pid: Option<u32>,
    /// `serving`, `joining`, `draining`, `left`, `silent` (running but unresponsive) or `stopped`.
    pub state: String,
    /// Whether the node cannot use a database or service that another node reaches. `note` names it.
    pub cut_off: bool,
    /// Number of connected clients.
    pub sessions: Option<u64>,
    /// Messages stored per second for the node's clients, over the last 10 seconds.
    pub messages_per_second: Option<f64>,
    /// p99 acknowledgement latency over the last 10 seconds, in milliseconds; null if there were no messages.
    pub ack_p99_milliseconds: Option<f64>,
    /// Raft log entries known to any node but not yet applied by this one; null outside the control group.
    pub lag: Option<u64>,
    /// Client URL.
    pub client_url: Option<String>,
    /// Admin API URL.
    pub admin_url: Option<String>,
    /// Failure zone.
    pub zone: Option<String>,
    /// Version of the node binary.
    pub version: Option<String>,
    /// Memory, in bytes.
    pub resident_bytes: Option<u64>,
    /// Uptime, in seconds.
    pub uptime_seconds: Option<u64>,
    /// Whether the node is the control group (Raft) leader.
    pub control_leader: bool,
    /// Additional human-readable information.
    pub note: String,
}

/// A repartition in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RepartitionRow {
    /// Repartition name.
    pub name: String,
    /// Current phase.
    pub phase: String,
    /// Copy progress in percent; -1 if unknown.
    pub percent: i32,
    /// Estimated seconds until the copy is complete.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eta_seconds: Option<u64>,
    /// Reason the repartition is waiting.
    pub reason: Option<String>,
}

/// A condition of the `TimCluster` resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ConditionRow {
    /// Condition type.
    #[serde(rename = "type")]
    pub kind: String,
    /// True, False or Unknown.
    pub status: String,
    /// Machine-readable reason.
    pub reason: String,
    /// Human-readable explanation.
    pub message: String,
}

impl StatusDocument {
    /// Builds the document from an observation.
    pub fn of(observation: &Observation, now: Timestamp) -> Self {
        let Assessment {
            verdict,
            reason,
            meaning,
            code,
        } = verdict::judge(observation);
        let no_room = room::reason_against(observation);
        Self {
            schema_version: SCHEMA_VERSION,
            cluster: observation.cluster.clone(),
            cluster_id: observation.cluster_id.clone(),
            target: observation.target.clone(),
            verdict,
            reason,
            meaning,
            code,
            observed_at: now.to_string(),
            replicas: observation.replicas,
            serving: count(observation.serving().count()),
            epoch: observation.newest_map().map_or(0, |map| {
                map.ranges.iter().map(|range| range.epoch).max().unwrap_or(0)
            }),
            feature_level: FeatureLevel::of(observation),
            partitions: partitions(observation),
            nodes: observation
                .nodes
                .iter()
                .map(|node| NodeRow::of(node, observation.newest_log_index()))
                .collect(),
            room_to_lose_a_node: no_room.is_none(),
            no_room_because: no_room,
            certificates_not_after: certificates_not_after(observation),
            repartitions: observation.repartitions.iter().map(RepartitionRow::of).collect(),
            data_centers: data_centers::rows(observation),
            federation: federation::row(observation),
            rewind: rewind::row(observation),
            exposure: advice::row(observation),
            capacity: capacity::rows(observation),
            packed_history: history::rows(observation),
            jobs: jobs::rows(observation),
            failing_tasks: tasks::rows(observation),
            slow_requests: slow_requests::rows(observation),
            managed_databases: super::managed::current(observation),
            conditions: observation.conditions.iter().map(ConditionRow::of).collect(),
        }
    }
}

impl RepartitionRow {
    fn of(observed: &super::observation::RepartitionObservation) -> Self {
        Self {
            name: observed.name.clone(),
            phase: observed.phase.clone(),
            percent: observed.percent,
            eta_seconds: observed.eta_seconds,
            reason: observed.reason.clone(),
        }
    }
}

impl ConditionRow {
    fn of(observed: &ConditionObservation) -> Self {
        Self {
            kind: observed.kind.clone(),
            status: observed.status.clone(),
            reason: observed.reason.clone(),
            message: observed.message.clone(),
        }
    }
}

impl NodeRow {
    fn of(node: &NodeObservation, newest_log_index: u64) -> Self {
        let reply = node.reply.as_ref();
        Self {
            name: node.name.clone(),
            pid: node.pid,
            state: state_word(node).into(),
            cut_off: node.cutoff().is_some(),
            sessions: reply.map(|reply| reply.n_sessions),
            messages_per_second: reply.map(|reply| reply.messages_per_second),
            ack_p99_milliseconds: reply.and_then(|reply| reply.ack_p99_milliseconds),
            lag: reply
                .and_then(|reply| reply.control_group.as_ref())
                .filter(|group| !group.voters.is_empty())
                .map(|group| newest_log_index.saturating_sub(group.applied_index)),
            client_url: node.client_url.clone(),
            admin_url: node.admin_url.clone(),
            zone: reply.map(|reply| reply.zone.clone()),
            version: reply.map(|reply| reply.version.clone()),
            resident_bytes: reply.map(|reply| reply.resident_bytes),
            uptime_seconds: reply.map(|reply| reply.uptime_seconds),
            control_leader: reply.is_some_and(is_leader),
            note: note(node),
        }
    }
}

fn state_word(node: &NodeObservation) -> &'static str {
    match &node.reply {
        Some(reply) => match reply.state() {
            NodeState::Serving => "serving",
            NodeState::Draining => "draining",
            NodeState::Left => "left",
            NodeState::Joining | NodeState::Unspecified => "joining",
        },
        None if node.present => "silent",
        None => "stopped",
    }
}

fn is_leader(reply: &StatusReply) -> bool {
    reply.control_group.as_ref().is_some_and(|group| group.leader)
}

fn note(node: &NodeObservation) -> String {
    let mut parts = Vec::new();
    match &node.reply {
        None if node.pod_ready => parts.push("pod is ready".to_owned()),
        Some(reply) => {
            if is_leader(reply) {
                parts.push("control leader".to_owned());
            }
            if let Some(drain) = &reply.drain
                && reply.state() != NodeState::Serving
            {
                parts.push(format!("{} sessions left", drain.n_sessions_remaining));
            }
            // List "starting" last, because the other causes explain the delay.
            let (starting, others): (Vec<_>, Vec<_>) = reply
                .causes
                .iter()
                .partition(|cause| cause.code == tim_catalogue::node::STARTING.code);
            let causes = others.into_iter().chain(starting);
            parts.extend(causes.map(|cause| format!("{} {}", cause.code, cause.detail)));
        }
        None => {
            if let Some((code, sentence)) = &node.start_failure {
                parts.push(format!("{code} {sentence}"));
            } else if node.present {
                parts.push("no response in 2 s".to_owned());
            }
            if let Some(seconds) = node.silent_seconds {
                parts.push(format!("last seen {seconds} s ago"));
            }
        }
    }
    if !node.wanted {
        parts.push("pending removal".to_owned());
    }
    parts.join("; ")
}

fn partitions(observation: &Observation) -> Vec<PartitionRow> {
    let Some(map) = observation.newest_map() else {
        return Vec::new();
    };
    let mut ranges: Vec<_> = map.ranges.iter().collect();
    ranges.sort_by_key(|range| range.from);
    let ends = ranges.iter().skip(1).map(|range| range.from).chain([SLOT_COUNT]);
    ranges
        .iter()
        .zip(ends)
        .map(|(range, end)| PartitionRow {
            from: range.from,
            to: end.saturating_sub(1),
            database: range.database.clone(),
            kind: observation.kind_of(&range.database),
            state: if observation.is_lost(&range.database) {
                "lost"
            } else if observation.is_unreachable(&range.database) {
                "unreachable"
            } else if observation.is_missing(range.from) {
                "missing"
            } else if observation.is_repairing(&range.database) {
                "repairing"
            } else if observation.is_slow(&range.database) {
                "slow"
            } else {
                "ok"
            }
            .into(),
            size_bytes: observation
                .told_of(&range.database)
                .filter_map(|told| told.size_bytes)
                .max(),
            commit_p99_milliseconds: observation
                .told_of(&range.database)
                .filter_map(|told| told.commit_p99_milliseconds)
                .max_by(f64::total_cmp),
            epoch: range.epoch,
        })
        .collect()
}

fn certificates_not_after(observation: &Observation) -> Option<String> {
    let first = observation
        .nodes
        .iter()
        .filter_map(|node| node.reply.as_ref())
        .flat_map(|reply| &reply.certificates)
        .map(|certificate| certificate.not_after_unix_seconds)
        .min()?;
    Timestamp::from_second(first).ok().map(|time| time.to_string())
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;

    fn told(change: impl Fn(usize, &mut StatusReply)) -> StatusDocument {
        let mut observed = healthy();
        for (index, node) in observed.nodes.iter_mut().enumerate() {
            change(index, node.reply.as_mut().unwrap());
        }
        StatusDocument::of(&observed, Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn slow_database_is_named() {
        let status = told(|_, reply| {
            reply.causes.push(tim_proto::control::v1::Cause {
                code: tim_catalogue::storage::SLOW_COMMITS.code.into(),
                detail: "database d1 is slow".into(),
            });
        });
        let states: Vec<_> = status.partitions.iter().map(|row| row.state.as_str()).collect();
        assert_eq!((status.verdict, states), (Verdict::Degraded, vec!["ok", "slow"]));
    }

    #[test]
    fn server_that_does_not_flush_is_a_note_of_a_healthy_cluster() {
        let status = told(|_, reply| {
            reply.causes.push(tim_proto::control::v1::Cause {
                code: tim_catalogue::storage::COMMITS_NOT_FLUSHED.code.into(),
                detail: "fsync = off".into(),
            });
        });
        assert_eq!(status.verdict, Verdict::Healthy);
        assert_eq!(status.nodes[0].note, "TIM-S210 fsync = off");
    }

    #[test]
    fn database_row_shows_maximum_over_nodes() {
        let status = told(|index, reply| {
            let database = &mut reply.databases[0];
            database.size_bytes = [Some(4_096), None, Some(8_192)][index];
            database.commit_p99_milliseconds = [None, Some(7.5), Some(2.5)][index];
        });
        let [first, second] = &status.partitions[..] else {
            panic!("{:?}", status.partitions)
        };
        assert_eq!(
            (first.size_bytes, first.commit_p99_milliseconds),
            (Some(8_192), Some(7.5))
        );
        assert_eq!((second.size_bytes, second.commit_p99_milliseconds), (None, None));
    }

    #[test]
    fn feature_level_combines_upgraded_and_holding_nodes() {
        let status = told(|index, reply| {
            (
                reply.protocol_version_min,
                reply.protocol_version_max,
                reply.feature_level_hold,
            ) = [(7, 7, 0), (7, 8, 0), (7, 8, 7)][index];
        });
        let level = status.feature_level.unwrap();
        assert_eq!((level.active, level.supported, level.hold), (7, 7, Some(7)));
    }

    #[test]
    fn lag_is_relative_to_newest_entry_of_any_node() {
        let status = told(|index, reply| {
            let group = reply.control_group.as_mut().unwrap();
            (group.applied_index, group.last_log_index) = [(5, 5), (9, 9), (0, 0)][index];
            if index == 2 {
                group.voters.clear();
            }
        });
        let lags: Vec<_> = status.nodes.iter().map(|node| node.lag).collect();
        assert_eq!(lags, [Some(4), Some(0), None]);
    }

    #[test]
    fn fault_tolerance_reason_is_set_only_when_lacking() {
        let status = told(|_, _| {});
        assert_eq!((status.room_to_lose_a_node, status.no_room_because), (true, None));
        let status = told(|_, reply| reply.control_group.as_mut().unwrap().voters.truncate(1));
        assert_eq!(status.no_room_because.as_deref(), Some("1 of 3 voters so far"));
    }
}
