//! Parses a node's `/status` page, read through the API server, into the control API's status message.

use serde::Deserialize;
use tim_proto::control::v1 as control;

/// The fields that are used; nodes of other versions may have more or fewer.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct AdminStatus {
    node: String,
    cluster_id: String,
    version: String,
    state: String,
    causes: Vec<Cause>,
    zone: String,
    uptime_seconds: u64,
    resident_bytes: u64,
    sessions: u64,
    messages_per_second: f64,
    ack_p99_milliseconds: Option<f64>,
    feature_level: FeatureLevel,
    view: View,
    partitions: Partitions,
    control: Control,
    databases: Vec<Database>,
    certificates: Vec<Certificate>,
    drain: Option<Drain>,
    data_center: Option<DataCenter>,
    federation: Option<Federation>,
    rewind: Option<Rewind>,
    security: Option<Security>,
    capacity: Vec<Advice>,
    rebalance: Option<Rebalance>,
    jobs: Vec<Job>,
    failing_tasks: Vec<FailingTask>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct FailingTask {
    name: String,
    subject: String,
    failing_seconds: u64,
    last_success_seconds: Option<u64>,
    problem: String,
}

impl FailingTask {
    fn reply(self) -> control::FailingTask {
        control::FailingTask {
            name: self.name,
            subject: self.subject,
            failing_seconds: self.failing_seconds,
            last_success_seconds: self.last_success_seconds,
            problem: self.problem,
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Job {
    name: String,
    database: String,
    pending: u64,
    age_seconds: u64,
    percent: Option<u32>,
    skipped: u64,
    overdue: bool,
    problem: String,
}

impl Job {
    fn reply(self) -> control::JobStatus {
        control::JobStatus {
            name: self.name,
            database: self.database,
            n_pending: self.pending,
            age_seconds: self.age_seconds,
            percent: self.percent,
            n_skipped: self.skipped,
            overdue: self.overdue,
            problem: self.problem,
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Rebalance {
    state: String,
    moved: u64,
    cause: Option<Cause>,
}

impl Rebalance {
    fn reply(self) -> control::RebalanceStatus {
        control::RebalanceStatus {
            state: self.state,
            n_moved: self.moved,
            cause: self.cause.map(Cause::told),
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Security {
    exposed_by: Option<String>,
    advice: Vec<Advice>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Advice {
    code: String,
    detail: String,
    remedy: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Rewind {
    epoch: u64,
    repaired: bool,
    repair_progress: f64,
    databases: Vec<RewoundDatabase>,
    state: String,
    acknowledged: bool,
    diverged: bool,
    confirms_at_unix_seconds: Option<u64>,
    lost_accounts: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct RewoundDatabase {
    name: String,
    cause: String,
    epoch: u64,
    intact_until_unix_ms: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Federation {
    id: String,
    bootstrap_address: String,
    serves_directory: bool,
    peers: u64,
    hosted: u64,
    unpublished: u64,
    owed: u64,
    oldest_owed_seconds: u64,
    partners: Vec<Partner>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Partner {
    id: String,
    state: String,
    problem: String,
    addresses: u64,
    guests: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DataCenter {
    peers: Vec<Peer>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Peer {
    name: String,
    number: u32,
    state: String,
    owed: u64,
    oldest_owed_seconds: u64,
    files_missing: u64,
    cause: Option<Cause>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FeatureLevel {
    active: u32,
    supported: u32,
    hold: Option<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Cause {
    code: String,
    message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct View {
    members: Vec<Member>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Member {
    name: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Partitions {
    version: u64,
    ranges: Vec<Range>,
    missing_from: Vec<u32>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Range {
    from: u32,
    database: String,
    epoch: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Control {
    leader: Option<String>,
    leader_raft_id: u64,
    is_leader: bool,
    is_voter: bool,
    term: u64,
    applied_index: u64,
    last_log_index: u64,
    voters: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Database {
    name: String,
    kind: String,
    reachable: bool,
    cause: Option<Cause>,
    size_bytes: Option<u64>,
    commit_p99_milliseconds: Option<f64>,
    schema: Option<u64>,
    messages: Option<u64>,
    standbys_unknown: bool,
    shares_disk_with: Vec<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Certificate {
    purpose: String,
    not_after_unix_seconds: i64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Drain {
    sessions_remaining: u64,
    done: bool,
}

impl Cause {
    fn told(self) -> control::Cause {
        // Strip the code and the remedy from the message, because the CLI shows them separately.
        let detail = self
            .message
            .strip_prefix(&self.code)
            .unwrap_or(&self.message)
            .trim_start_matches([':', ' ']);
        let detail = detail.split(". try: ").next().unwrap_or(detail).to_owned();
        control::Cause {
            code: self.code,
            detail,
        }
    }
}

impl AdminStatus {
    /// Converts to the control API's message.
    pub(super) fn reply(self) -> control::StatusReply {
        let state = match self.state.as_str() {
            "serving" => control::NodeState::Serving,
            "draining" => control::NodeState::Draining,
            "left" => control::NodeState::Left,
            _ => control::NodeState::Joining,
        };
        control::StatusReply {
            node: self.node,
            cluster_id: self.cluster_id,
            version: self.version,
            state: state.into(),
            causes: self.causes.into_iter().map(Cause::told).collect(),
            zone: self.zone,
            uptime_seconds: self.uptime_seconds,
            resident_bytes: self.resident_bytes,
            n_sessions: self.sessions,
            messages_per_second: self.messages_per_second,
            ack_p99_milliseconds: self.ack_p99_milliseconds,
            protocol_version_min: self.feature_level.active,
            protocol_version_max: self.feature_level.supported,
            feature_level_hold: self.feature_level.hold.unwrap_or(0),
            view: Some(self.view.reply()),
            missing_ranges_from: self.partitions.missing_from.clone(),
            map: Some(self.partitions.map()),
            control_group: Some(control::ControlGroup {
                leader_node: self.control.leader.unwrap_or_default(),
                leader_raft_id: self.control.leader_raft_id,
                leader: self.control.is_leader,
                voter: self.control.is_voter,
                term: self.control.term,
                applied_index: self.control.applied_index,
                last_log_index: self.control.last_log_index,
                voters: self.control.voters,
                ..control::ControlGroup::default()
            }),
            databases: self.databases.into_iter().map(Database::told).collect(),
            certificates: self
                .certificates
                .into_iter()
                .map(|certificate| control::Certificate {
                    purpose: certificate.purpose,
                    not_after_unix_seconds: certificate.not_after_unix_seconds,
                    ..control::Certificate::default()
                })
                .collect(),
            drain: self.drain.map(|drain| control::DrainProgress {
                n_sessions_remaining: drain.sessions_remaining,
                done: drain.done,
                ..control::DrainProgress::default()
            }),
            data_center: self.data_center.map(|own| control::DataCenterStatus {
                peers: own.peers.into_iter().map(Peer::reply).collect(),
                ..control::DataCenterStatus::default()
            }),
            federation: self.federation.map(Federation::reply),
            rewind: self.rewind.map(Rewind::reply),
            security: self.security.map(Security::reply),
            rebalance: self.rebalance.map(Rebalance::reply),
            capacity: self.capacity.into_iter().map(Advice::reply).collect(),
            jobs: self.jobs.into_iter().map(Job::reply).collect(),
            failing_tasks: self.failing_tasks.into_iter().map(FailingTask::reply).collect(),
            ..control::StatusReply::default()
        }
    }
}

impl Advice {
    fn reply(self) -> control::Advice {
        control::Advice {
            code: self.code,
            detail: self.detail,
            remedy: self.remedy,
        }
    }
}

impl Security {
    fn reply(self) -> control::SecurityStatus {
        control::SecurityStatus {
            exposed_by: self.exposed_by.unwrap_or_default(),
            advice: self.advice.into_iter().map(Advice::reply).collect(),
        }
    }
}

impl View {
    fn reply(self) -> control::View {
        let members = self.members.into_iter().map(|member| control::Member {
            name: member.name,
            ..control::Member::default()
        });
        control::View {
            members: members.collect(),
            ..control::View::default()
        }
    }
}

impl Rewind {
    fn reply(self) -> control::RewindStatus {
        let databases = self
            .databases
            .into_iter()
            .map(|database| control::RewoundDatabase {
                name: database.name,
                cause: database.cause,
                epoch: database.epoch,
                intact_until_unix_ms: database.intact_until_unix_ms,
            });
        control::RewindStatus {
            epoch: self.epoch,
            repaired: self.repaired,
            repair_progress: self.repair_progress,
            state: self.state,
            acknowledged: self.acknowledged,
            diverged: self.diverged,
            confirms_at_unix_seconds: self.confirms_at_unix_seconds,
            n_lost_accounts: self.lost_accounts,
            databases: databases.collect(),
        }
    }
}

impl Federation {
    fn reply(self) -> control::FederationStatus {
        let partners = self.partners.into_iter().map(|partner| control::PartnerStatus {
            id: partner.id,
            state: partner.state,
            problem: partner.problem,
            addresses: partner.addresses,
            guests: partner.guests,
        });
        control::FederationStatus {
            partners: partners.collect(),
            id: self.id,
            bootstrap_address: self.bootstrap_address,
            serves_directory: self.serves_directory,
            peers: self.peers,
            hosted: self.hosted,
            unpublished: self.unpublished,
            owed: self.owed,
            oldest_owed_seconds: self.oldest_owed_seconds,
        }
    }
}

impl Peer {
    fn reply(self) -> control::DataCenterPeer {
        let state = match self.state.as_str() {
            "InSync" => control::DataCenterState::InSync,
            "Behind" => control::DataCenterState::Behind,
            "Joining" => control::DataCenterState::Joining,
            "Unreachable" => control::DataCenterState::Unreachable,
            "Retired" => control::DataCenterState::Retired,
            _ => control::DataCenterState::Unspecified,
        };
        control::DataCenterPeer {
            name: self.name,
            number: self.number,
            state: state.into(),
            owed: self.owed,
            oldest_owed_seconds: self.oldest_owed_seconds,
            files_missing: self.files_missing,
            cause: self.cause.map(Cause::told),
            ..control::DataCenterPeer::default()
        }
    }
}

impl Partitions {
    fn map(self) -> control::PartitionMap {
        control::PartitionMap {
            version: self.version,
            ranges: self
                .ranges
                .into_iter()
                .map(|range| control::Range {
                    from: range.from,
                    database: range.database,
                    epoch: range.epoch,
                })
                .collect(),
        }
    }
}

impl Database {
    fn told(self) -> control::Database {
        control::Database {
            name: self.name,
            kind: self.kind,
            reachable: self.reachable,
            cause: self.cause.map(Cause::told),
            size_bytes: self.size_bytes,
            commit_p99_milliseconds: self.commit_p99_milliseconds,
            schema: self.schema,
            n_messages: self.messages,
            standbys_unknown: self.standbys_unknown,
            shares_disk_with: self.shares_disk_with,
            ..control::Database::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_page_converts_to_control_api_reply() {
        let page = serde_json::json!({
            "schemaVersion": 1, "node": "chat-0", "state": "draining", "sessions": 7, "newField": 1,
            "causes": [{"code": "TIM-N112", "message": "TIM-N112 asked to leave. try: nothing", "place": "drain"}],
            "partitions": {"version": 3, "ranges": [{"from": 0, "database": "d0", "epoch": 2}], "missingFrom": [0]},
            "rewind": {"epoch": 7, "repairProgress": 0.5, "databases": [{"name": "d0", "intactUntilUnixMs": 9}]},
            "control": {"raftId": "1", "isLeader": true, "leaderRaftId": 1, "voters": ["chat-0"],
                "appliedIndex": 7, "lastLogIndex": 9},
            "databases": [{"name": "d0", "sizeBytes": 4096, "commitP99Milliseconds": 3.5, "schema": 1, "standbysUnknown": true}],
            "security": {"exposedBy": null, "advice": [{"code": "TIM-N194", "detail": "open", "remedy": "close it"}]},
            "rebalance": {"state": "moving", "moved": 7, "cause": null},
            "capacity": [{"code": "TIM-N113", "detail": "full", "remedy": "add replicas"}],
            "jobs": [{"name": "retention", "ageSeconds": 12, "percent": null}],
            "failingTasks": [{"name": "blocks", "failingSeconds": 70, "lastSuccessSeconds": null}],
            "drain": {"sessionsRemaining": 7, "done": false},
            "dataCenter": {"name": "west", "peers": [
                {"name": "east", "number": 1, "state": "Behind", "owed": 2, "oldestOwedSeconds": 14, "cause": null}
            ]}
        });
        let reply = serde_json::from_value::<AdminStatus>(page).unwrap().reply();
        assert_eq!(reply.state(), control::NodeState::Draining);
        assert_eq!(
            (reply.causes[0].code.as_str(), reply.causes[0].detail.as_str()),
            ("TIM-N112", "asked to leave")
        );
        assert_eq!(reply.map.unwrap().ranges[0].epoch, 2);
        let group = reply.control_group.unwrap();
        assert!(group.leader);
        assert_eq!((group.applied_index, group.last_log_index), (7, 9));
        let database = &reply.databases[0];
        assert_eq!(
            (database.size_bytes, database.commit_p99_milliseconds),
            (Some(4_096), Some(3.5))
        );
        assert_eq!((database.schema, database.n_messages), (Some(1), None));
        assert!(database.standbys_unknown && reply.missing_ranges_from == [0]);
        let rewind = reply.rewind.unwrap();
        assert_eq!(
            (rewind.repair_progress, rewind.databases[0].intact_until_unix_ms),
            (0.5, Some(9))
        );
        let east = &reply.data_center.unwrap().peers[0];
        assert_eq!(
            (east.state(), east.owed, east.oldest_owed_seconds),
            (control::DataCenterState::Behind, 2, 14)
        );
        assert_eq!(reply.rebalance.as_ref().map(|run| run.n_moved), Some(7));
        assert_eq!(reply.jobs[0].age_seconds, 12);
        assert_eq!(reply.failing_tasks[0].failing_seconds, 70);
        assert_eq!(reply.capacity[0].detail, "full");
        assert_eq!(reply.security.unwrap().advice[0].remedy, "close it");
        assert_eq!(reply.drain.unwrap().n_sessions_remaining, 7);
    }
}
