//! Converts between the control API's repartition messages and the node's types.

use super::cause;
use crate::layers::Layers;
use crate::repartition::{self, Operation, Request};
use std::sync::Arc;
use tim_catalogue::{Report, repartition as causes};
use tim_core::control::Repartition;
use tim_core::id::Slot;
use tim_core::repartition::{Ending, Hold, Kind, OperationId, Phase, Settings, TimedHold};
use tim_proto::control::v1 as api;

/// The width of the fence's `operation` column.
const OPERATION_ID_BYTES_MAX: usize = 64;

pub(super) async fn start(node: &Layers, message: api::StartRepartitionRequest) -> api::RepartitionReply {
    let started = async { repartition::start(node, &node.control, request(&message)?).await };
    let started = Box::pin(started).await;
    reply(node, &message.operation_id, started)
}

pub(super) async fn estimate(node: &Layers, message: api::StartRepartitionRequest) -> api::RepartitionReply {
    let estimated = async { repartition::estimate(node, &node.control, request(&message)?).await };
    let estimate = match Box::pin(estimated).await {
        Ok(estimate) => estimate,
        Err(report) => {
            return api::RepartitionReply {
                repartition: None,
                cause: Some(cause(&report)),
            };
        }
    };
    let mut planned = describe(node, &estimate.repartition);
    planned.set_phase(api::RepartitionPhase::Pending);
    planned.eta_seconds = Some(estimate.seconds);
    planned.standbys_unknown = estimate.standbys_unknown;
    if matches!(estimate.repartition.progress.plan.kind, Kind::Split | Kind::Move) {
        planned.target_database = message.target_database;
    }
    api::RepartitionReply {
        repartition: Some(planned),
        cause: estimate.obstacle.as_ref().map(cause),
    }
}

pub(super) async fn update(node: &Layers, message: api::UpdateRepartitionRequest) -> api::RepartitionReply {
    let settings = Settings {
        paused: message.paused,
        approved: message.approved,
        rows_per_second: message.rows_per_second,
        rollback_window_seconds: message.rollback_window_seconds,
        rollback: message.rollback,
        hold: hold(message.hold()),
        timed_hold: message.timed_hold.map(timed_hold),
        ..Settings::default()
    };
    let operation = OperationId(message.operation_id.clone());
    let updated = repartition::update(&node.control, operation, settings).await;
    reply(node, &message.operation_id, updated)
}

pub(super) async fn cancel(node: &Layers, operation: &str) -> api::RepartitionReply {
    let cancelled = repartition::cancel(&node.control, OperationId(operation.to_owned())).await;
    reply(node, operation, cancelled)
}

pub(super) fn find(node: &Layers, operation: &str) -> Option<api::Repartition> {
    let view = Arc::clone(&node.control.view().borrow());
    let held = view.state.repartitions.get(&OperationId(operation.to_owned()))?;
    Some(describe(node, held))
}

pub(super) fn list(node: &Layers) -> Vec<api::Repartition> {
    let view = Arc::clone(&node.control.view().borrow());
    view.state
        .repartitions
        .values()
        .map(|held| describe(node, held))
        .collect()
}

fn reply(node: &Layers, operation: &str, result: Result<(), Report>) -> api::RepartitionReply {
    api::RepartitionReply {
        repartition: find(node, operation),
        cause: result.err().as_ref().map(cause),
    }
}

fn request(message: &api::StartRepartitionRequest) -> Result<Request, Report> {
    use api::RepartitionOperation::{Divide, Merge, Move, Split, Unspecified};
    let at = Slot(message.at);
    let target = message.target_database.clone();
    let invalid = |detail: &str| Err(Report::new(&causes::REQUEST_INVALID, detail));
    if message.operation_id.len() > OPERATION_ID_BYTES_MAX {
        return invalid(&format!(
            "the operation id must be at most {OPERATION_ID_BYTES_MAX} bytes"
        ));
    }
    let operation = match api::RepartitionOperation::try_from(message.operation) {
        Ok(Split | Unspecified) => Operation::Split { at, target },
        Ok(Move | Merge) if message.at != 0 => return invalid("only a split takes a split point"),
        Ok(Move) => Operation::Move { target },
        Ok(Merge) if target.is_empty() => Operation::Merge,
        Ok(Merge) => return invalid("a merge takes no target; it uses the database of the range below"),
        Ok(Divide) if target.is_empty() => Operation::Divide { at },
        Ok(Divide) => return invalid("a divide takes no target; use a split to move the upper part"),
        Err(_) => {
            let detail = format!("operation {} is unknown to this node", message.operation);
            return Err(Report::new(&causes::OPERATION_UNSUPPORTED, detail));
        }
    };
    Ok(Request {
        id: OperationId(message.operation_id.clone()),
        from: Slot(message.from),
        operation,
        max_pause_ms: (message.write_pause_max_ms > 0).then_some(message.write_pause_max_ms.into()),
        others_max: message.concurrent_max.saturating_sub(1),
        settings: Settings {
            manual_cutover: message.manual_cutover,
            rows_per_second: message.rows_per_second,
            rollback_window_seconds: message.rollback_window_seconds,
            timed_hold: message.timed_hold.map(timed_hold),
            ..Settings::default()
        },
    })
}

fn hold(message: api::RepartitionHold) -> Hold {
    match message {
        api::RepartitionHold::Unspecified => Hold::None,
        api::RepartitionHold::Cutover => Hold::Cutover,
        api::RepartitionHold::Copy => Hold::Copy,
    }
}

fn timed_hold(message: api::TimedHold) -> TimedHold {
    TimedHold {
        hold: hold(message.hold()),
        from_ms: message.from_unix_ms,
    }
}

fn describe_hold(hold: Hold) -> api::RepartitionHold {
    match hold {
        Hold::None => api::RepartitionHold::Unspecified,
        Hold::Cutover => api::RepartitionHold::Cutover,
        Hold::Copy => api::RepartitionHold::Copy,
    }
}

/// Returns a repartition with its current measurements. The caller must not hold a borrow of the control
/// group's view.
fn describe(node: &Layers, held: &Repartition) -> api::Repartition {
    let status = repartition::status_of(&node.control, &node.repartitions, held);
    let progress = &held.progress;
    let settings = &held.settings;
    let operation = match progress.plan.kind {
        Kind::Split => api::RepartitionOperation::Split,
        Kind::Move => api::RepartitionOperation::Move,
        Kind::Merge => api::RepartitionOperation::Merge,
        Kind::Divide => api::RepartitionOperation::Divide,
    };
    let is_before_window = progress.phase.can_cancel() || progress.phase == Phase::CuttingOver;
    let saturate = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
    let view = Arc::clone(&node.control.view().borrow());
    let range = view
        .state
        .map
        .as_ref()
        .map(|map| map.range_of(progress.plan.from));
    api::Repartition {
        cause: repartition::cause_of(&status).as_ref().map(cause),
        operation_id: status.operation_id,
        operation: operation.into(),
        phase: phase(&progress.phase).into(),
        from: status.from,
        at: status.from,
        until: status.until,
        source_database: status.source_database,
        target_database: status.target_database,
        n_rows_total: status.rows_estimated,
        n_rows_copied: status.rows_copied,
        n_rows_verified: status.rows_verified,
        n_changes_pending: status.changes_pending,
        backlog_growth_per_second: status.backlog_growth_per_second,
        n_rows_mismatched: status.mismatches.into(),
        percent: status.percent,
        eta_seconds: status.eta_seconds,
        observed_rows_per_second: status.rows_per_second,
        write_pause_ms: saturate(status.write_pause_ms),
        write_pause_max_ms: saturate(repartition::limits(held).max_pause_ms),
        n_cutovers: progress.cutovers,
        fencing_epoch: progress.plan.target_epoch.0,
        started_unix_ms: held.options.started_ms,
        switched_unix_ms: progress.switched_ms,
        finished_unix_ms: progress.statistics.finished_ms,
        coordinator: status.coordinator.unwrap_or_default(),
        coordinator_term: status.term,
        paused: settings.paused,
        approved: settings.approved,
        rows_per_second: settings.rows_per_second,
        manual_cutover: settings.manual_cutover,
        rollback_window_seconds: settings.rollback_window_seconds,
        rollback: settings.rollback,
        hold: describe_hold(settings.hold).into(),
        timed_hold: settings.timed_hold.map(|timed| api::TimedHold {
            hold: describe_hold(timed.hold).into(),
            from_unix_ms: timed.from_ms,
        }),
        rollback_deadline_unix_ms: status.rollback_deadline_unix_ms.unwrap_or(0),
        reversible: settings.rollback_window_seconds > 0 && (is_before_window || progress.can_roll_back()),
        standbys_unknown: false,
        serving_database: range.map_or_else(String::new, |range| range.database.to_string()),
    }
}

fn phase(phase: &Phase) -> api::RepartitionPhase {
    match phase {
        Phase::Preparing | Phase::Marking => api::RepartitionPhase::Preparing,
        Phase::Copying => api::RepartitionPhase::Copying,
        Phase::CatchingUp => api::RepartitionPhase::CatchingUp,
        Phase::Verifying => api::RepartitionPhase::Verifying,
        Phase::ReadyToCutOver => api::RepartitionPhase::ReadyToCutOver,
        Phase::CuttingOver | Phase::Publishing => api::RepartitionPhase::CuttingOver,
        Phase::Switched => api::RepartitionPhase::Switched,
        Phase::ClosingWindow | Phase::Joining | Phase::Dividing | Phase::Cleaning => {
            api::RepartitionPhase::Cleaning
        }
        Phase::Completed => api::RepartitionPhase::Succeeded,
        Phase::Undoing(_) => api::RepartitionPhase::Cancelling,
        Phase::Ended(Ending::Canceled) => api::RepartitionPhase::Cancelled,
        Phase::Ended(Ending::Failed(_)) => api::RepartitionPhase::Failed,
        Phase::RollingBack(_) => api::RepartitionPhase::RollingBack,
        Phase::RolledBack => api::RepartitionPhase::RolledBack,
    }
}
