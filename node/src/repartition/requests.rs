//! What an operator may ask: begin a repartition, cancel it. Any node takes the request and passes it to the leader.

use super::preflight;
use std::time::Duration;
use tim_catalogue::{Report, node as node_causes, repartition as causes};
use tim_cluster::control::{ControlGroup, ProposeError};
use tim_core::control::{Command, ControlState, Refused, Start, StartOptions};
use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::repartition::{OperationId, Plan};
use tim_node_runtime::{Runtime, clock};
use tim_store::Database;
use tokio::time::Instant;

/// A split, as it is asked for.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) operation: OperationId,
    /// First slot of the range that the caller expects to split.
    pub(crate) from: Slot,
    /// First slot that moves, to the end of its range.
    pub(crate) at: Slot,
    pub(crate) target: String,
    /// Write pause limit of the cut-over; `None` for the default.
    pub(crate) max_pause_ms: Option<u64>,
}

/// How long a request waits for what is just coming up: the map of a node that has started, a database that was added
/// to the configuration. Shorter than callers wait for an answer.
const START_WAIT: Duration = Duration::from_secs(4);
/// How often it is looked whether it is there.
const START_LOOK: Duration = Duration::from_millis(100);

/// Why a request cannot begin.
enum Refusal {
    /// It never will.
    Final(Report),
    /// Perhaps in a moment.
    NotYet(Report),
}

/// Begins a repartition; asking again for the same one is fine.
pub(crate) async fn start(runtime: &Runtime, control: &ControlGroup, request: Request) -> Result<(), Report> {
    let deadline = Instant::now() + START_WAIT;
    let plan = loop {
        let planned = {
            let view = control.view();
            let view = view.borrow();
            if let Some(held) = view.state.repartitions.get(&request.operation) {
                return check_repeated(&held.progress.plan, &request);
            }
            plan(runtime, &view.state, &request)
        };
        match planned {
            Ok(plan) => break plan,
            Err(Refusal::Final(report)) => return Err(report),
            Err(Refusal::NotYet(report)) if Instant::now() >= deadline => return Err(report),
            Err(Refusal::NotYet(_)) => tokio::time::sleep(START_LOOK).await,
        }
    };
    let mut peers: Vec<_> = runtime.members.borrow().nodes().keys().cloned().collect();
    peers.retain(|peer| *peer != runtime.name);
    preflight::check(runtime.databases.store(), runtime.peers.links(), &peers, &plan).await?;
    let options = StartOptions {
        max_pause_ms: request.max_pause_ms,
        started_ms: clock::wall_ms(),
    };
    propose(control, Command::Start(Start { plan, options })).await
}

/// Refuses an operation id that is reused for a different split.
fn check_repeated(plan: &Plan, request: &Request) -> Result<(), Report> {
    if plan.from == request.at && plan.target.as_str() == request.target {
        return Ok(());
    }
    let detail = format!(
        "the operation id is already used by a split at slot {} to \"{}\"",
        plan.from, plan.target
    );
    Err(Report::new(&causes::STEP_REFUSED, detail))
}

/// The target, open at this node. One that is not named at all shall not be waited for without end: its name may be
/// misspelt, or its configuration on the way.
fn target(runtime: &Runtime, name: &str) -> Result<Database, Refusal> {
    let invalid = |detail: String| Report::new(&causes::TARGET_INVALID, detail);
    let target = DatabaseName::new(name)
        .map_err(|error| Refusal::Final(invalid(format!("target database: {error}"))))?;
    let declared = runtime.databases.declared();
    if !declared.contains(&target) {
        let names: Vec<String> = declared.iter().map(ToString::to_string).collect();
        let detail = format!("target database \"{target}\" is not one of {}", names.join(", "));
        return Err(Refusal::NotYet(invalid(detail)));
    }
    let closed = |detail: &str| {
        let trouble = runtime.databases.trouble_at(&target);
        let observed = trouble.map_or_else(|| detail.to_owned(), |trouble| trouble.observed().to_owned());
        Refusal::NotYet(Report::new(&causes::TARGET_UNREACHABLE, observed))
    };
    if !runtime.databases.opened().borrow().contains(&target) {
        return Err(closed("it is being opened"));
    }
    let database = runtime.databases.store().database(&target);
    database.map_err(|_| closed("it is being opened"))
}

fn plan(runtime: &Runtime, state: &ControlState, request: &Request) -> Result<Plan, Refusal> {
    let map = state.map.as_ref().ok_or_else(|| {
        Refusal::NotYet(Report::new(
            &node_causes::NO_LEADER,
            "the control group has no partition map yet",
        ))
    })?;
    let slot_invalid = |detail: String| Refusal::Final(Report::new(&causes::SLOT_INVALID, detail));
    if request.at.0 >= tim_core::placement::SLOT_COUNT {
        let last = tim_core::placement::SLOT_COUNT - 1;
        return Err(slot_invalid(format!(
            "slot {} is out of range; the last slot is {last}",
            request.at
        )));
    }
    let range = map.range_of(request.at);
    if range.from == request.at {
        return Err(slot_invalid(format!(
            "a range already starts at slot {}",
            request.at
        )));
    }
    if range.from != request.from {
        return Err(slot_invalid(format!(
            "slot {} is in the range that starts at {}, not {}",
            request.at, range.from, request.from
        )));
    }
    if range.database.as_str() == request.target {
        let detail = format!(
            "slot {} is already in database \"{}\"",
            request.at, request.target
        );
        return Err(Refusal::Final(Report::new(&causes::TARGET_INVALID, detail)));
    }
    let database = target(runtime, &request.target)?;
    let newest = map.ranges().iter().map(|range| range.epoch.0).max().unwrap_or(0);
    Ok(Plan {
        operation: request.operation.clone(),
        from: request.at,
        until: map.end_of(request.at),
        source: range.database.clone(),
        source_epoch: range.epoch,
        target: database.name().clone(),
        target_epoch: Epoch(newest + 1),
        homes: database.home_placement(),
    })
}

/// Cancels a repartition that has not begun its cut-over.
pub(crate) async fn cancel(control: &ControlGroup, operation: OperationId) -> Result<(), Report> {
    propose(control, Command::Cancel(operation)).await
}

async fn propose(control: &ControlGroup, command: Command) -> Result<(), Report> {
    match control.propose(command).await {
        Ok(()) => Ok(()),
        Err(error @ ProposeError::NoLeader { .. }) => {
            Err(Report::new(&node_causes::NO_LEADER, error.to_string()))
        }
        Err(ProposeError::Refused(refused)) => {
            let cause = match &refused {
                Refused::Running(_) => &causes::ONE_AT_A_TIME,
                Refused::TooLate | Refused::OldTerm(_) => &causes::STEP_REFUSED,
                Refused::NoMap => &node_causes::NO_LEADER,
                _ => &causes::SLOT_INVALID,
            };
            Err(Report::new(cause, refused.to_string()))
        }
    }
}
