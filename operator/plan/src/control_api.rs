//! Converts between the nodes' control API messages and the planner's types.

use jiff::Timestamp;
use tim_crds::cluster::DataCenterState;
use tim_crds::repartition::RepartitionPhase as Phase;
use tim_proto::control::v1::{
    self as control, Cause, DataCenterPeer, NodeState, Repartition, RepartitionHold, RepartitionOperation,
    RepartitionPhase, StartRepartitionRequest, StatusReply, UpdateRepartitionRequest,
};

use crate::databases::DatabaseCause;
use crate::observed::{NodeReport, ReportedDrain, ReportedInput, ReportedRange, ReportedState};
use crate::repartition::{Hold, Kind, OperationReport, Settings, Start, TimedHold};

/// Maximum write pause at the cutover, in milliseconds. The spec has no field for it.
const WRITE_PAUSE_MAX_MILLIS: u32 = 1_000;

/// An unknown state counts as joining, which triggers no action.
fn node_state(state: NodeState) -> ReportedState {
    match state {
        NodeState::Serving => ReportedState::Serving,
        NodeState::Draining => ReportedState::Draining,
        NodeState::Left => ReportedState::Left,
        NodeState::Joining | NodeState::Unspecified => ReportedState::Joining,
    }
}

/// Separates the report of failing requests from a node's other causes.
fn split_causes(causes: Vec<Cause>) -> (Option<String>, Vec<(String, String)>) {
    let (mut failing, others): (Vec<_>, Vec<_>) = causes
        .into_iter()
        .map(pair)
        .partition(|(code, _)| code == tim_catalogue::node::REQUESTS_FAILING.code);
    (failing.pop().map(|(_, details)| details), others)
}

/// Converts a node's status.
pub fn node_report(reply: StatusReply) -> NodeReport {
    let cleaned_sources = cleaned_sources(&reply);
    let state = node_state(reply.state());
    let group = reply.control_group.unwrap_or_default();
    let map = reply.map.unwrap_or_default();
    let (failing_requests, causes) = split_causes(reply.causes);
    NodeReport {
        state,
        version: reply.version,
        storage_key: reply.storage_key,
        rewind: reply.rewind,
        balance: None,
        boot_generation: reply.boot_generation,
        messages_stored: reply.n_messages_stored,
        messages_failed: reply.n_messages_failed,
        logins: reply.n_logins,
        logins_failed: reply.n_logins_failed,
        requests: reply.n_requests,
        requests_failed: reply.n_requests_failed,
        sessions: reply.n_sessions,
        drain: reply.drain.map(|drain| ReportedDrain {
            id: drain.drain_id,
            sessions_remaining: drain.n_sessions_remaining,
            done: drain.done,
        }),
        causes,
        failing_requests,
        inputs: reply.inputs.into_iter().map(input).collect(),
        ranges: map
            .ranges
            .into_iter()
            .map(|range| ReportedRange {
                from: range.from,
                database: range.database,
                epoch: range.epoch,
            })
            .collect(),
        map_version: map.version,
        data_centers: reply
            .data_center
            .iter()
            .flat_map(|own| &own.peers)
            .filter_map(|peer| Some((peer.name.clone(), data_center_state(peer)?)))
            .collect(),
        active_partners: reply.federation.as_ref().map(|federation| {
            federation
                .partners
                .iter()
                .filter(|partner| partner.state == "active" && partner.problem.is_empty())
                .count() as u64
        }),
        directory_peers: reply
            .federation
            .filter(|federation| federation.serves_directory)
            .map(|federation| federation.peers),
        leader: group.leader,
        knows_leader: group.leader || group.leader_raft_id != 0,
        members: reply
            .view
            .into_iter()
            .flat_map(|view| view.members)
            .map(|member| member.name)
            .collect(),
        voters: group.voters,
        applied_index: group.applied_index,
        open_databases: reply
            .databases
            .iter()
            .filter(|database| database.reachable)
            .map(|database| database.name.clone())
            .collect(),
        shared_disks: reply
            .databases
            .iter()
            .flat_map(|database| {
                let others = database.shares_disk_with.iter();
                others.map(|other| (database.name.clone(), other.clone()))
            })
            .collect(),
        cleaned_sources,
        repartition_databases: reply
            .repartition
            .into_iter()
            .chain(reply.concurrent_repartitions)
            .flat_map(|running| [running.source_database, running.target_database])
            .collect(),
        database_causes: reply.databases.into_iter().filter_map(database_cause).collect(),
    }
}

fn cleaned_sources(reply: &StatusReply) -> Vec<String> {
    let running = reply.repartition.iter().chain(&reply.concurrent_repartitions);
    running
        .filter(|running| running.phase() == RepartitionPhase::Cleaning)
        .map(|running| running.source_database.clone())
        .collect()
}

fn database_cause(database: tim_proto::control::v1::Database) -> Option<DatabaseCause> {
    let cause = database.cause?;
    Some(DatabaseCause {
        database: database.name,
        code: cause.code,
        details: cause.detail,
    })
}

/// Returns the state that a node reports for another data centre, or `None` if this version does not know it.
pub fn data_center_state(peer: &DataCenterPeer) -> Option<DataCenterState> {
    match peer.state() {
        control::DataCenterState::Unspecified => None,
        control::DataCenterState::InSync => Some(DataCenterState::InSync),
        control::DataCenterState::Behind => Some(DataCenterState::Behind),
        control::DataCenterState::Joining => Some(DataCenterState::Joining),
        control::DataCenterState::Unreachable => Some(DataCenterState::Unreachable),
        control::DataCenterState::Retired => Some(DataCenterState::Retired),
    }
}

/// Converts a node's report of a repartition.
pub fn operation_report(operation: Repartition) -> OperationReport {
    let phase = match operation.phase() {
        RepartitionPhase::Unspecified | RepartitionPhase::Pending => Phase::Pending,
        RepartitionPhase::Preparing => Phase::PreparingTargets,
        RepartitionPhase::Copying => Phase::Copying,
        RepartitionPhase::CatchingUp => Phase::CatchingUp,
        RepartitionPhase::Verifying => Phase::Verifying,
        RepartitionPhase::CuttingOver => Phase::CuttingOver,
        RepartitionPhase::Cleaning => Phase::Cleaning,
        RepartitionPhase::Succeeded => Phase::Completed,
        RepartitionPhase::Cancelling => Phase::Canceling,
        RepartitionPhase::Cancelled => Phase::Canceled,
        RepartitionPhase::Failed => Phase::Failed,
        RepartitionPhase::ReadyToCutOver => Phase::ReadyToCutOver,
        RepartitionPhase::Switched => Phase::Switched,
        RepartitionPhase::RollingBack => Phase::RollingBack,
        RepartitionPhase::RolledBack => Phase::RolledBack,
    };
    let hold = reported_hold(operation.hold());
    let timed_hold = operation.timed_hold.and_then(|timed| {
        Some(TimedHold {
            hold: reported_hold(timed.hold()),
            from: time(timed.from_unix_ms)?,
        })
    });
    OperationReport {
        phase,
        source: operation.source_database,
        target: operation.target_database,
        serving: operation.serving_database,
        rows_total: operation.n_rows_total,
        rows_copied: operation.n_rows_copied,
        rows_verified: operation.n_rows_verified,
        backlog: operation.n_changes_pending,
        backlog_growth_per_second: operation.backlog_growth_per_second,
        fencing_epoch: operation.fencing_epoch,
        cutovers: operation.n_cutovers,
        rows_mismatched: operation.n_rows_mismatched,
        write_pause_millis: u64::from(operation.write_pause_ms),
        cause: operation.cause.map(pair),
        started: time(operation.started_unix_ms),
        finished: time(operation.finished_unix_ms),
        settings: Settings {
            paused: operation.paused,
            approved: operation.approved,
            rows_per_second: operation.rows_per_second,
            rollback_window_seconds: operation.rollback_window_seconds,
            rollback: operation.rollback,
            hold,
            timed_hold,
        },
        eta_seconds: operation.eta_seconds,
        rows_per_second: operation.observed_rows_per_second,
        switched: time(operation.switched_unix_ms),
        rollback_deadline: time(operation.rollback_deadline_unix_ms),
    }
}

/// Returns the request that follows each status request in Balanced mode.
pub fn balance_request(cluster: &tim_crds::TimCluster) -> Option<control::BalanceRequest> {
    let status = cluster.status.as_ref().and_then(|status| status.balance.as_ref());
    cluster
        .spec
        .partitioning
        .mode
        .is_balanced()
        .then(|| control::BalanceRequest {
            status_json: status
                .and_then(|status| serde_json::to_string(status).ok())
                .unwrap_or_default(),
            sample_key: sample_key(&cluster.spec),
            capacities: cluster.spec.databases.iter().filter_map(capacity).collect(),
        })
}

fn capacity(database: &tim_crds::cluster::Database) -> Option<control::DatabaseCapacity> {
    let nanos = crate::quantity::nanos(database.capacity.as_ref()?)?;
    Some(control::DatabaseCapacity {
        database: database.name.clone(),
        bytes: u64::try_from(nanos / 1_000_000_000).ok()?,
    })
}

/// Returns a value that changes with every edit that can cause, change or approve a plan.
pub fn sample_key(spec: &tim_crds::TimClusterSpec) -> String {
    crate::intent::hash(&(&spec.databases, &spec.partitioning))
}

/// Returns the request that starts or estimates a repartition.
pub fn start_request(start: &Start) -> StartRepartitionRequest {
    let request = &start.request;
    let (operation, at) = match request.kind {
        Kind::Split => (RepartitionOperation::Split, request.from),
        Kind::Move => (RepartitionOperation::Move, 0),
        Kind::Merge => (RepartitionOperation::Merge, 0),
        Kind::Divide => (RepartitionOperation::Divide, request.from),
    };
    StartRepartitionRequest {
        operation_id: start.operation_id.clone(),
        operation: operation.into(),
        from: request.range,
        at,
        target_database: request.target.clone().unwrap_or_default(),
        write_pause_max_ms: WRITE_PAUSE_MAX_MILLIS,
        rows_per_second: start.rows_per_second,
        manual_cutover: start.manual_cutover,
        rollback_window_seconds: start.rollback_window_seconds,
        concurrent_max: start.concurrent_max,
        timed_hold: start.timed_hold.map(requested_timed_hold),
    }
}

/// Returns the request that replaces the settings of a running repartition.
pub fn update_request(operation_id: &str, settings: &Settings) -> UpdateRepartitionRequest {
    UpdateRepartitionRequest {
        operation_id: operation_id.to_owned(),
        hold: requested_hold(settings.hold).into(),
        paused: settings.paused,
        approved: settings.approved,
        rows_per_second: settings.rows_per_second,
        rollback_window_seconds: settings.rollback_window_seconds,
        rollback: settings.rollback,
        timed_hold: settings.timed_hold.map(requested_timed_hold),
    }
}

fn reported_hold(hold: RepartitionHold) -> Hold {
    match hold {
        RepartitionHold::Unspecified => Hold::None,
        RepartitionHold::Cutover => Hold::Cutover,
        RepartitionHold::Copy => Hold::Copy,
    }
}

fn requested_hold(hold: Hold) -> RepartitionHold {
    match hold {
        Hold::None => RepartitionHold::Unspecified,
        Hold::Cutover => RepartitionHold::Cutover,
        Hold::Copy => RepartitionHold::Copy,
    }
}

fn requested_timed_hold(timed: TimedHold) -> control::TimedHold {
    control::TimedHold {
        hold: requested_hold(timed.hold).into(),
        from_unix_ms: timed.from.as_millisecond(),
    }
}

fn input(problem: control::InputProblem) -> ReportedInput {
    ReportedInput {
        setting: problem.setting,
        cause: problem.cause.map(pair).unwrap_or_default(),
        previous_in_use: problem.previous_in_use,
    }
}

fn pair(cause: Cause) -> (String, String) {
    (cause.code, cause.detail)
}

/// Converts a time in which 0 means unset.
fn time(unix_millis: i64) -> Option<Timestamp> {
    Timestamp::from_millisecond(unix_millis)
        .ok()
        .filter(|_| unix_millis != 0)
}
