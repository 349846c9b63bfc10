//! Plans one TimRepartition: validates it, waits for its turn, starts it on the nodes and reports their
//! progress.
//!
//! The nodes run the operation and persist its state. Its ID is fixed beforehand, so starting is idempotent,
//! and an operator that was killed before recording the start finds the operation again.

mod checks;
mod concurrency;
mod dangers;
mod hold;
mod movement;
mod record;
mod status;
#[cfg(test)]
mod tests;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::Report;
use tim_catalogue::repartition::{HELD, ONE_AT_A_TIME, REWOUND, ROLLOUT_IN_PROGRESS};
use tim_crds::{
    TimCluster, TimRepartition, TimRepartitionSpec, TimRepartitionStatus, labels,
    repartition::{CutoverPolicy, RepartitionPhase},
};

use crate::observed::{NodeReport, RepartitionSummary, ReportedRange};

pub(crate) use checks::{defers_rollout, is_blocked};
pub use concurrency::Concurrency;
pub(crate) use dangers::RunningNodes;
pub use hold::{Hold, TimedHold};
pub use movement::{Kind, Movement, Request, describe};
pub(crate) use record::{first_created, last_status};
pub use record::{missing_annotation, operation_id};
pub(crate) use status::delay;

/// Requeue interval until the repartition has finished.
const REQUEUE_BUSY: Duration = Duration::from_secs(2);
/// Requeue interval once it has finished.
const REQUEUE_IDLE: Duration = Duration::from_secs(600);
/// How long a deletion waits for the nodes to clean up before the finalizer is removed regardless.
const CLEANUP: SignedDuration = SignedDuration::from_mins(10);

/// The input of [`plan`].
#[derive(Debug, Clone)]
pub struct Observed {
    pub now: Timestamp,
    /// The object, with its last written status.
    pub repartition: TimRepartition,
    /// `None` if the referenced cluster does not exist.
    pub cluster: Option<TimCluster>,
    /// The newest partition map that any node reports; empty if none does.
    pub ranges: Vec<ReportedRange>,
    /// The cluster's other unfinished repartitions.
    pub others: Vec<RepartitionSummary>,
    /// The operation's state on the nodes.
    pub known: OperationLookup,
    /// Why the nodes refused the last attempt to start or update it: catalogue code and details.
    pub refusal: Option<(String, String)>,
    /// Name and report of each node that responds.
    pub nodes: Vec<(String, NodeReport)>,
}

impl Observed {
    fn concurrency(&self) -> Concurrency {
        let cluster = self.cluster.as_ref();
        Concurrency::new(cluster.and_then(|cluster| cluster.spec.partitioning.concurrent_moves))
    }

    fn running_nodes(&self) -> RunningNodes<'_> {
        let nodes = self.nodes.iter().map(|(name, report)| (name.as_str(), report));
        RunningNodes(nodes.collect())
    }
}

/// The result of querying the nodes for an operation.
#[derive(Debug, Clone, PartialEq)]
pub enum OperationLookup {
    /// No node responds.
    Silence,
    /// The nodes respond, and have no such operation.
    Nothing,
    Report(Box<OperationReport>),
}

/// The state of an operation, as the nodes report it.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct OperationReport {
    /// Never `Paused`; see `settings`.
    pub phase: RepartitionPhase,
    /// Source database.
    pub source: String,
    /// Target database.
    pub target: String,
    /// The database that serves the range now; empty if the node does not report it.
    pub serving: String,
    /// Rows to copy; 0 while unknown.
    pub rows_total: u64,
    pub rows_copied: u64,
    /// Rows compared by the last verification.
    pub rows_verified: u64,
    /// Changed rows that have yet to be copied.
    pub backlog: u64,
    /// Negative while the backlog falls; `None` if the node does not report it.
    pub backlog_growth_per_second: Option<i64>,
    /// Epoch of the moved range after the cutover; 0 if the node does not report it.
    pub fencing_epoch: u64,
    /// Number of cutover attempts.
    pub cutovers: u32,
    /// Rows that differ.
    pub rows_mismatched: u64,
    /// Write pause during the last cutover.
    pub write_pause_millis: u64,
    /// Why it waits or has failed: catalogue code and details.
    pub cause: Option<(String, String)>,
    pub started: Option<Timestamp>,
    pub finished: Option<Timestamp>,
    /// The settings in effect.
    pub settings: Settings,
    /// Estimated seconds until the copy is complete.
    pub eta_seconds: Option<u64>,
    /// Measured copy rate; 0 unless rows are being copied.
    pub rows_per_second: u64,
    /// Time of the cutover.
    pub switched: Option<Timestamp>,
    /// End of the rollback window, while it is open.
    pub rollback_deadline: Option<Timestamp>,
}

/// The settings that can change while an operation runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Settings {
    /// Whether the copy and the cleanup are suspended.
    pub paused: bool,
    /// Whether a manual cutover is allowed.
    pub approved: bool,
    /// Copy rate limit; 0 is unlimited.
    pub rows_per_second: u64,
    /// Length of the rollback window; 0 closes it.
    pub rollback_window_seconds: u32,
    /// Whether a rollback is requested.
    pub rollback: bool,
    /// The holds follow from the cluster, not from the spec.
    pub hold: Hold,
    pub timed_hold: Option<TimedHold>,
}

impl Settings {
    fn of(spec: &TimRepartitionSpec) -> Self {
        let rollback = spec.rollback.unwrap_or_default();
        Self {
            paused: spec.paused,
            approved: spec.cutover.approved,
            rows_per_second: spec.throttle.unwrap_or_default().rows_per_second.into(),
            rollback_window_seconds: rollback.window_seconds,
            rollback: rollback.requested,
            hold: Hold::None,
            timed_hold: None,
        }
    }
}

/// An operation to be started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Start {
    pub operation_id: String,
    /// The slots to move, and their target.
    pub request: Request,
    /// Copy rate limit; 0 is unlimited.
    pub rows_per_second: u64,
    /// Whether the cutover waits for approval.
    pub manual_cutover: bool,
    /// Length of the rollback window; 0 for none.
    pub rollback_window_seconds: u32,
    /// How many repartitions may run, with this one.
    pub concurrent_max: u32,
    pub timed_hold: Option<TimedHold>,
}

impl Start {
    /// Returns `None` if `spec` has no operation that this version knows.
    pub fn new(operation_id: String, spec: &TimRepartitionSpec) -> Option<Self> {
        let settings = Settings::of(spec);
        Some(Self {
            operation_id,
            request: Request::of(&spec.operation)?,
            rows_per_second: settings.rows_per_second,
            manual_cutover: spec.cutover.policy == CutoverPolicy::Manual,
            rollback_window_seconds: settings.rollback_window_seconds,
            concurrent_max: 1,
            timed_hold: None,
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Add the finalizer to the object.
    AddFinalizer,
    /// Start the operation on the nodes. Has no effect if it already exists.
    Start(Start),
    /// Replace the operation's settings on the nodes.
    Update {
        operation_id: String,
        /// The desired settings.
        settings: Settings,
    },
    /// Cancel the operation on the nodes. Has no effect if it has finished.
    Cancel { operation_id: String },
    /// Remove the finalizer.
    RemoveFinalizer,
}

/// The result of planning: actions, the new status and the requeue interval.
#[derive(Debug, Clone)]
pub struct Plan {
    /// In execution order.
    pub actions: Vec<Action>,
    /// The value for `/status`.
    pub status: TimRepartitionStatus,
    /// The current problem, for Events and logs.
    pub problem: Option<Report>,
    /// Maximum delay until the next reconciliation.
    pub requeue: Duration,
}

/// Plans one reconciliation.
pub fn plan(observed: &Observed) -> Plan {
    let before = last_status(&observed.repartition).unwrap_or_default();
    let deleting = observed.repartition.metadata.deletion_timestamp.is_some();
    let ended = before.phase.is_final();
    let obstacle = if ended || deleting {
        None
    } else {
        checks::waiting(observed)
    };
    let mut actions = Vec::new();
    if deleting {
        deletion(observed, &before, &mut actions);
    } else if ended {
        // Nothing is left to cancel, so a deletion must not depend on the operator.
        if has_finalizer(observed) {
            actions.push(Action::RemoveFinalizer);
        }
    } else {
        if !has_finalizer(observed) {
            actions.push(Action::AddFinalizer);
        }
        actions.extend(next(observed, obstacle.is_some()));
    }
    // A refusal is reported and the start is retried, because its cause may be transient.
    let waiting = obstacle.or_else(|| {
        if ended || deleting {
            None
        } else {
            checks::refusal(observed)
        }
    });
    let status = if ended {
        before
    } else {
        status::build(observed, &before, waiting.as_ref(), &actions)
    };
    let queued = [ONE_AT_A_TIME.code, ROLLOUT_IN_PROGRESS.code, HELD.code];
    let problem = waiting.filter(|report| !queued.contains(&report.cause().code));
    let idle = status.phase.is_final() && actions.is_empty() && !deleting;
    Plan {
        actions,
        status,
        problem,
        requeue: if idle { REQUEUE_IDLE } else { REQUEUE_BUSY },
    }
}

fn has_finalizer(observed: &Observed) -> bool {
    observed
        .repartition
        .metadata
        .finalizers
        .iter()
        .flatten()
        .any(|name| name == labels::FINALIZER)
}

/// Returns the nodes' report of the operation, unless it has finished.
fn running(observed: &Observed) -> Option<&OperationReport> {
    match &observed.known {
        OperationLookup::Report(report) if !report.phase.is_final() => Some(report),
        _ => None,
    }
}

/// Returns whether the spec asks for the range to stay on, or return to, its source.
pub(crate) fn is_withdrawn(spec: &TimRepartitionSpec) -> bool {
    spec.cancel || spec.rollback.is_some_and(|rollback| rollback.requested)
}

/// Returns whether the status reports a hold.
pub(crate) fn is_held(status: &TimRepartitionStatus) -> bool {
    status
        .phase_reason
        .as_deref()
        .is_some_and(|reason| reason.starts_with(HELD.code))
}

/// Returns whether a rewind has failed the repartition. Either database may then serve the range.
fn is_rewound(status: &TimRepartitionStatus) -> bool {
    let reason = status.phase_reason.as_deref().unwrap_or_default();
    status.phase == RepartitionPhase::Failed && reason.starts_with(REWOUND.code)
}

/// Returns whether the repartition failed only because of a rewind, and was still wanted. A layout continues
/// after such a step.
pub fn was_interrupted(repartition: &TimRepartition) -> bool {
    repartition.status.as_ref().is_some_and(is_rewound) && !is_withdrawn(&repartition.spec)
}

fn next(observed: &Observed, waiting: bool) -> Option<Action> {
    if let Some(report) = running(observed) {
        return steer(observed, report);
    }
    // If the nodes have lost a started operation, start it again. They skip the completed steps.
    let spec = &observed.repartition.spec;
    if waiting || spec.paused || is_withdrawn(spec) || observed.known != OperationLookup::Nothing {
        return None;
    }
    let mut start = Start::new(operation_id(&observed.repartition), spec)?;
    // An earlier divide may have changed where the range begins.
    start.request.range = describe(&spec.operation, &observed.ranges).ok()?.range;
    start.concurrent_max = observed.concurrency().limit;
    start.timed_hold = hold::at_window_end(observed);
    Some(Action::Start(start))
}

/// Returns the request that brings a running operation in line with the object.
fn steer(observed: &Observed, report: &OperationReport) -> Option<Action> {
    let operation_id = operation_id(&observed.repartition);
    if wants_cancel(observed, report) {
        return Some(Action::Cancel { operation_id });
    }
    let settings = changed_settings(observed, report)?;
    Some(Action::Update {
        operation_id,
        settings,
    })
}

fn wants_cancel(observed: &Observed, report: &OperationReport) -> bool {
    let object = &observed.repartition;
    (is_withdrawn(&object.spec) || object.metadata.deletion_timestamp.is_some())
        && !is_past_return(report.phase)
}

/// Returns the desired settings if they differ from the reported ones and can still take effect.
fn changed_settings(observed: &Observed, report: &OperationReport) -> Option<Settings> {
    let present = report.settings;
    let deleting = observed.repartition.metadata.deletion_timestamp.is_some();
    let mut wanted = Settings::of(&observed.repartition.spec);
    wanted.rollback |= present.rollback;
    wanted.paused &= !deleting && !wanted.rollback;
    if !wanted.rollback {
        hold::apply(observed, report, &mut wanted);
    }
    match report.phase {
        _ if report.phase.is_final() || wants_cancel(observed, report) => return None,
        RepartitionPhase::Canceling => return None,
        RepartitionPhase::Cleaning | RepartitionPhase::RollingBack => {
            wanted = Settings {
                paused: wanted.paused,
                hold: wanted.hold,
                timed_hold: wanted.timed_hold,
                ..present
            };
        }
        // Without the object, no rollback can be requested, so the window would only block other
        // repartitions.
        RepartitionPhase::Switched if deleting && !wanted.rollback => wanted.rollback_window_seconds = 0,
        _ => {}
    }
    (wanted != present).then_some(wanted)
}

/// Returns whether the cutover has happened.
fn is_past_return(phase: RepartitionPhase) -> bool {
    use RepartitionPhase::{Cleaning, Completed, RolledBack, RollingBack, Switched};
    matches!(phase, Switched | Cleaning | Completed | RollingBack | RolledBack)
}

/// Plans the deletion. The finalizer is removed once the operation has finished or been cleaned up, with the
/// cluster, or at a deadline.
fn deletion(observed: &Observed, before: &TimRepartitionStatus, actions: &mut Vec<Action>) {
    if !has_finalizer(observed) {
        return;
    }
    let cluster_goes = observed
        .cluster
        .as_ref()
        .is_none_or(|cluster| cluster.metadata.deletion_timestamp.is_some());
    let overdue = observed
        .repartition
        .metadata
        .deletion_timestamp
        .as_ref()
        .is_some_and(|since| observed.now.duration_since(since.0) >= CLEANUP);
    let over = match &observed.known {
        OperationLookup::Silence => before.operation_id.is_none(),
        OperationLookup::Nothing => true,
        OperationLookup::Report(report) => report.phase.is_final(),
    };
    if cluster_goes || over || before.phase.is_final() || overdue && ends_unattended(observed, before) {
        actions.push(Action::RemoveFinalizer);
    } else {
        actions.extend(running(observed).and_then(|report| steer(observed, report)));
    }
}

/// Returns whether the nodes can finish the operation without further requests. Otherwise it needs its
/// object, or it would block all later repartitions.
fn ends_unattended(observed: &Observed, before: &TimRepartitionStatus) -> bool {
    let spec = &observed.repartition.spec;
    let (phase, paused) = match running(observed) {
        Some(report) => (
            report.phase,
            report.settings.paused
                || report.settings.hold != Hold::None
                || report.settings.timed_hold.is_some(),
        ),
        None => (
            before.phase,
            spec.paused || before.phase == RepartitionPhase::Paused || is_held(before),
        ),
    };
    let needs_approval = spec.cutover.policy == CutoverPolicy::Manual && !is_past_return(phase);
    phase == RepartitionPhase::Canceling || !paused && !needs_approval
}
