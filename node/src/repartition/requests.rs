//! Requests to estimate, start, update and cancel a repartition. Any node takes them and passes them to the
//! leader.

use super::measurements::Measurements;
use super::planning::Request;
use super::preflight;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as node_causes, repartition as causes};
use tim_cluster::control::{ControlGroup, ControlView, ProposeError};
use tim_core::control::{Command, ControlState, Refused, Repartition, Start, StartOptions};
use tim_core::id::{DatabaseName, Term};
use tim_core::map::HomePlacement;
use tim_core::repartition::{ASSUMED_COPY_RATE, OperationId, Plan, Progress, Settings};
use tim_node_runtime::{Runtime, clock};
use tim_store::Database;
use tim_store::repartition::{self, Standbys};
use tokio::time::{Instant, timeout};

/// How long a request waits for a just-started node's partition map, or for a newly configured database.
/// Shorter than the callers' timeout.
const START_WAIT: Duration = Duration::from_secs(4);
/// Poll interval during that wait.
const START_LOOK: Duration = Duration::from_millis(100);
/// How long a follower waits to apply an accepted command, so that its response includes the change.
const APPLY_WAIT: Duration = Duration::from_millis(500);
/// Time limit for the queries of an estimate. Callers wait 5 s for the response.
const ESTIMATE_TIMEOUT: Duration = Duration::from_secs(4);

/// Why a repartition cannot start.
enum Refusal {
    /// A retry cannot succeed.
    Final(Report),
    /// A retry may succeed soon.
    NotYet(Report),
}

/// A repartition that has not been started.
pub(crate) struct Estimate {
    /// The repartition as it would start, with the estimated rows. For a database that does not exist yet,
    /// the plan's target is a placeholder.
    pub(crate) repartition: Repartition,
    /// Duration of the copy.
    pub(crate) seconds: u64,
    /// Why it could not start now.
    pub(crate) obstacle: Option<Report>,
    /// Whether the target may have standbys whose position is hidden, so that the cleanup cannot wait for
    /// them.
    pub(crate) standbys_unknown: bool,
}

fn view(control: &ControlGroup) -> Arc<ControlView> {
    Arc::clone(&control.view().borrow())
}

/// Starts a repartition. Repeating the same request is idempotent.
pub(crate) async fn start(runtime: &Runtime, control: &ControlGroup, request: Request) -> Result<(), Report> {
    let deadline = Instant::now() + START_WAIT;
    let start = loop {
        let view = view(control);
        if let Some(held) = view.state.repartitions.get(&request.id) {
            return request.check_repeated(&held.progress.plan);
        }
        // The map and the target's contents are about to change, so other checks could refuse a valid
        // request.
        let is_used = |name: &DatabaseName| view.state.map.iter().any(|map| request.uses(map, name));
        let turn = view.state.check_turn(request.others_max, is_used);
        turn.map_err(|refused| refusal(&refused))?;
        match plan(runtime, &view.state, &request) {
            Ok(plan) => break start_of(runtime, plan, &request),
            Err(Refusal::Final(report)) => return Err(report),
            Err(Refusal::NotYet(report)) if Instant::now() >= deadline => return Err(report),
            Err(Refusal::NotYet(_)) => tokio::time::sleep(START_LOOK).await,
        }
    };
    check_start(runtime, &view(control).state, &start).await?;
    propose(control, Command::Start(start)).await?;
    applied(control, &request.id, |_| true).await;
    Ok(())
}

/// Validates a request and counts the rows that it would copy. An empty target is a database that does not
/// exist yet.
pub(crate) async fn estimate(
    runtime: &Runtime,
    control: &ControlGroup,
    request: Request,
) -> Result<Estimate, Report> {
    // A new cluster serves clients before its control group has the map.
    let mut views = control.view();
    let has_map = async { views.wait_for(|view| view.state.map.is_some()).await.is_ok() };
    let _ = timeout(START_WAIT, has_map).await;
    let view = view(control);
    let is_new_database = request.target() == Some("");
    let planned = match (&view.state.map, is_new_database) {
        (Some(map), true) => {
            request.check_slots(map)?;
            let placeholder = map.range_of(request.from).database.clone();
            Ok(request.plan(map, placeholder, HomePlacement::PerDatabase))
        }
        _ => plan(runtime, &view.state, &request),
    };
    let plan = planned.map_err(|(Refusal::Final(report) | Refusal::NotYet(report))| report)?;
    let start = start_of(runtime, plan, &request);
    let checks = async {
        if is_new_database {
            Ok(())
        } else {
            check_start(runtime, &view.state, &start).await
        }
    };
    let rows = async {
        if is_new_database || start.plan.moves_data() {
            count_rows(runtime, &start.plan).await
        } else {
            Ok(0)
        }
    };
    let standbys = has_unknown_standbys(runtime, &start.plan);
    let (checked, rows, standbys_unknown) = tokio::join!(Box::pin(checks), Box::pin(rows), standbys);
    let mut progress = Progress::new(start.plan);
    progress.statistics.rows_estimated = rows?;
    let measured = unthrottled_rate(&view.state);
    let rate = match start.settings.rows_per_second {
        0 => measured.unwrap_or(ASSUMED_COPY_RATE),
        limit => limit,
    };
    Ok(Estimate {
        seconds: progress.statistics.rows_estimated.div_ceil(rate),
        repartition: Repartition {
            progress,
            term: Term(0),
            cancel: false,
            started: 0,
            options: StartOptions {
                started_ms: 0,
                ..start.options
            },
            settings: start.settings,
        },
        obstacle: checked.err(),
        standbys_unknown,
    })
}

/// Returns false for a target that does not exist yet or does not respond.
#[tim_macros::boxed]
async fn has_unknown_standbys(runtime: &Runtime, plan: &Plan) -> bool {
    let target = runtime.databases.store().database(&plan.target).ok();
    let Some(target) = target.filter(|_| plan.moves_data()) else {
        return false;
    };
    let standbys = timeout(ESTIMATE_TIMEOUT, target.standbys()).await;
    matches!(standbys, Ok(Ok(Standbys::Unknown)))
}

/// Returns the copy rate of the most recent repartition, unless it had a rate limit.
fn unthrottled_rate(state: &ControlState) -> Option<u64> {
    let all = state.repartitions.values();
    let measured = all.filter_map(|held| Some((held, Measurements::replicated(state, held)?)));
    let (held, measured) = measured.max_by_key(|(held, _)| held.started)?;
    (held.settings.rows_per_second == 0 && measured.rows_per_second > 0).then_some(measured.rows_per_second)
}

async fn count_rows(runtime: &Runtime, plan: &Plan) -> Result<u64, Report> {
    let counting =
        repartition::estimate_range(runtime.databases.store(), &plan.source, plan.from, plan.until);
    let Ok(counted) = timeout(ESTIMATE_TIMEOUT, Box::pin(counting)).await else {
        let observed = format!("counting the rows in database {} timed out", plan.source);
        return Err(Report::new(&causes::STEP_TIMED_OUT, observed));
    };
    counted
        .map(|estimate| estimate.rows)
        .map_err(|error| error.report())
}

fn start_of(runtime: &Runtime, plan: Plan, request: &Request) -> Start {
    Start {
        plan,
        options: StartOptions {
            max_pause_ms: request.max_pause_ms,
            started_ms: clock::wall_ms(),
            rewind_epoch: runtime.databases.rewind_epoch(),
            others_max: request.others_max,
        },
        settings: request.settings,
    }
}

async fn check_start(runtime: &Runtime, state: &ControlState, start: &Start) -> Result<(), Report> {
    state.check_start(start).map_err(|refused| refusal(&refused))?;
    let mut peers: Vec<_> = runtime.members.borrow().nodes().keys().cloned().collect();
    peers.retain(|peer| *peer != runtime.name);
    preflight::check(&runtime.databases, runtime.peers.links(), &peers, &start.plan).await
}

/// Returns the target database if it is open on this node. An undeclared name may be misspelt, or its
/// configuration may not have arrived yet, so the wait for it must be bounded.
fn open(runtime: &Runtime, target: &DatabaseName) -> Result<Database, Refusal> {
    let declared = runtime.databases.declared();
    if !declared.contains(target) {
        let names: Vec<String> = declared.iter().map(ToString::to_string).collect();
        let detail = format!("target database \"{target}\" is not one of {}", names.join(", "));
        return Err(Refusal::NotYet(Report::new(&causes::TARGET_INVALID, detail)));
    }
    let closed = || {
        let problem = runtime.databases.error_at(target);
        let observed = problem.map_or_else(
            || format!("database {target} is being opened"),
            |problem| problem.observed().to_owned(),
        );
        Refusal::NotYet(Report::new(&causes::TARGET_UNREACHABLE, observed))
    };
    if !runtime.databases.opened().borrow().contains(target) {
        return Err(closed());
    }
    runtime.databases.store().database(target).map_err(|_| closed())
}

fn plan(runtime: &Runtime, state: &ControlState, request: &Request) -> Result<Plan, Refusal> {
    let map = state.map.as_ref();
    let map = map.ok_or_else(|| Refusal::NotYet(refusal(&Refused::NoMap)))?;
    let summary = runtime.databases.store().rewind_summary();
    super::rewind::check_recovered(state, &summary).map_err(Refusal::NotYet)?;
    request.check_slots(map).map_err(Refusal::Final)?;
    let target = request.target_in(map).map_err(Refusal::Final)?;
    let homes = open(runtime, &target)?.home_placement();
    let plan = request.plan(map, target, homes);
    super::rewind::check_confirmed(&plan, &summary).map_err(Refusal::NotYet)?;
    Ok(plan)
}

/// Replaces the settings of a repartition. The cutover policy and an earlier rollback request are kept.
#[tim_macros::boxed]
pub(crate) async fn update(
    control: &ControlGroup,
    operation: OperationId,
    wanted: Settings,
) -> Result<(), Report> {
    applied(control, &operation, |_| true).await;
    let held = view(control)
        .state
        .repartitions
        .get(&operation)
        .map(|held| held.settings);
    let held = held.ok_or_else(|| refusal(&Refused::Unknown(operation.clone())))?;
    let settings = Settings {
        manual_cutover: held.manual_cutover,
        rollback: wanted.rollback || held.rollback,
        ..wanted
    };
    let command = Command::Update {
        operation: operation.clone(),
        settings,
    };
    // Even unchanged settings are proposed, because this node may not have applied the last update yet.
    propose(control, command).await?;
    applied(control, &operation, |held| held.settings == settings).await;
    Ok(())
}

/// Cancels a repartition that has not begun its cut-over.
#[tim_macros::boxed]
pub(crate) async fn cancel(control: &ControlGroup, operation: OperationId) -> Result<(), Report> {
    propose(control, Command::Cancel(operation)).await
}

/// Waits briefly until this node's copy of a repartition satisfies `wanted`.
async fn applied(control: &ControlGroup, operation: &OperationId, wanted: impl Fn(&Repartition) -> bool) {
    let mut view = control.view();
    let reached = view.wait_for(|view| view.state.repartitions.get(operation).is_some_and(&wanted));
    let _ = timeout(APPLY_WAIT, reached).await;
}

async fn propose(control: &ControlGroup, command: Command) -> Result<(), Report> {
    control.propose(command).await.map_err(|error| match &error {
        ProposeError::NoLeader { .. } => Report::new(&node_causes::NO_LEADER, error.to_string()),
        ProposeError::Refused(refused) => refusal(refused),
    })
}

fn refusal(refused: &Refused) -> Report {
    let cause = match refused {
        Refused::Running(_) => &causes::ONE_AT_A_TIME,
        Refused::NoMap => &node_causes::NO_LEADER,
        Refused::BadPlan(_) | Refused::WindowTooLong => &causes::REQUEST_INVALID,
        Refused::Unknown(_) | Refused::Over(_) => &causes::NOT_RUNNING,
        Refused::NotReversible => &causes::NOT_REVERSIBLE,
        Refused::NotSwitched | Refused::WindowClosed => &causes::WINDOW_CLOSED,
        _ => &causes::STEP_REFUSED,
    };
    Report::new(cause, refused.to_string())
}
