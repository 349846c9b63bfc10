//! Reads from a status which operations are running, what each waits for, and how one has ended.

use super::Kind;
use crate::log::{code_of, error_type};
use jiff::Timestamp;
use kube::ResourceExt as _;
use tim_catalogue::{kubernetes_backup::RESTORE_STILL_RUNNING, kubernetes_restore::EARLIER_NODES_RUN};
use tim_crds::backup::BackupPhase;
use tim_crds::cluster::{BalanceState, ClusterPhase, DatabaseState};
use tim_crds::{Condition, TimBackup, TimBackupStatus, TimCluster, TimClusterStatus};
use tim_telemetry::{OperationTrace, TraceContext};

/// A running operation, as one status shows it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Operation {
    pub(super) kind: Kind,
    /// The revision, the number of nodes, the plan, the database or the backup.
    pub(super) subject: String,
    /// The same in each status of this operation, and different for a later one with the same subject.
    pub(super) id: String,
    /// The start according to the status. It can be too early, so only a restarted operator uses it.
    pub(super) since: Option<Timestamp>,
    pub(super) wait: Wait,
    /// The traces of a plan's repartitions. No status has them, so they are added as they run.
    pub(super) steps: Vec<TraceContext>,
}

impl Operation {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.kind == other.kind && self.subject == other.subject
    }

    pub(super) fn trace(&self) -> OperationTrace {
        OperationTrace::of(&self.id)
    }
}

/// What an operation waits for.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Wait {
    pub(super) reason: String,
    pub(super) message: String,
    /// Set if the wait is due to an error.
    pub(super) error_type: Option<&'static str>,
}

impl Wait {
    fn new(reason: &str, message: &str, is_error: bool) -> Self {
        Self {
            reason: reason.to_owned(),
            message: message.to_owned(),
            error_type: is_error.then(|| error_type(message)),
        }
    }

    /// Ignores the progress that a message has in parentheses, as in `draining chat-1 (5 of 9 … left)`.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.reason == other.reason && self.message.split(" (").next() == other.message.split(" (").next()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Completed,
    /// The spec has changed, or the object is being deleted.
    Abandoned,
    /// Has the `error.type`.
    Failed(&'static str),
}

/// `was_scaling` continues a scaling whose phase has changed, for example because a new pod does not start.
pub(super) fn of_cluster(
    cluster: &TimCluster,
    status: &TimClusterStatus,
    was_scaling: bool,
) -> Vec<Operation> {
    let mut operations = Vec::new();
    if status.phase == Some(ClusterPhase::Deleting) {
        return operations;
    }
    let uid = cluster.uid().unwrap_or_default();
    let mut add = |kind: Kind, subject: String, since: Option<Timestamp>, wait: Wait| {
        let id = format!(
            "{uid}/{}/{subject}/{}",
            kind.span_name().name,
            since.map_or(0, Timestamp::as_second)
        );
        operations.push(Operation {
            kind,
            subject,
            id,
            since,
            wait,
            steps: Vec::new(),
        });
    };
    // `Ready` is false from the first status of a scaling or an update to its last one.
    if let Some(ready) = condition(status, "Ready").filter(|ready| ready.status != "True") {
        let since = Some(ready.last_transition_time.0);
        let is_scaling = matches!(
            status.phase,
            Some(ClusterPhase::ScalingOut | ClusterPhase::ScalingIn)
        );
        if is_scaling || was_scaling && !is_scaled(cluster, status) {
            add(
                Kind::Scaling,
                cluster.spec.replicas.to_string(),
                since,
                wait_of_nodes(status),
            );
        }
        if is_updating(status) {
            let revision = status.update_revision.clone().unwrap_or_default();
            add(Kind::Update, revision, since, wait_of_nodes(status));
        }
    }
    for database in &status.databases {
        if database.state == DatabaseState::Provisioning {
            let wait = Wait::new(
                "Provisioning",
                &database.message,
                code_of(&database.message).is_some(),
            );
            add(
                Kind::Database,
                database.name.clone(),
                Some(database.since.0),
                wait,
            );
        }
    }
    operations.extend(plan(&uid, status));
    operations.extend(restore(cluster, status));
    operations
}

fn condition<'a>(status: &'a TimClusterStatus, type_: &str) -> Option<&'a Condition> {
    status
        .conditions
        .iter()
        .find(|condition| condition.type_ == type_)
}

fn is_scaled(cluster: &TimCluster, status: &TimClusterStatus) -> bool {
    status.replicas == cluster.spec.replicas && status.ready_replicas == cluster.spec.replicas
}

/// A new cluster has no current revision. After a rollback, the current revision is the desired one.
fn is_updating(status: &TimClusterStatus) -> bool {
    status.current_revision.is_some()
        && (status.current_revision != status.update_revision
            || status.updated_replicas < status.replicas
            || status.phase == Some(ClusterPhase::Updating))
}

fn wait_of_nodes(status: &TimClusterStatus) -> Wait {
    if let Some(stalled) = condition(status, "Stalled").filter(|stalled| stalled.status == "True") {
        return Wait::new(&stalled.reason, &stalled.message, true);
    }
    let message = status.phase_reason.as_deref().unwrap_or_default();
    let is_failing = matches!(
        status.phase,
        Some(ClusterPhase::Blocked | ClusterPhase::Degraded | ClusterPhase::Unavailable)
    );
    let phase = status.phase.map_or("", ClusterPhase::as_str);
    Wait::new(phase, message, is_failing && code_of(message).is_some())
}

/// Returns the restore, unless it has failed. Kubernetes retries without end, so a failure must end the
/// operation for its trace to be emitted. One that fails at once lasts until the second status.
fn restore(cluster: &TimCluster, status: &TimClusterStatus) -> Option<Operation> {
    let is_restoring = |status: &TimClusterStatus| {
        condition(status, "Restoring").is_some_and(|restoring| restoring.status == "True")
    };
    let name = cluster
        .spec
        .restore
        .as_ref()
        .filter(|_| is_restoring(status))?
        .shown_name();
    let failure = restore_failure(status);
    if failure.is_some() && cluster.status.as_ref().is_some_and(is_restoring) {
        return None;
    }
    // An attempt after a correction has another revision, or follows the end of a stall.
    let since = condition(status, "Stalled").map(|stalled| stalled.last_transition_time.0);
    let id = format!(
        "{}/restore/{}/{}",
        cluster.uid().unwrap_or_default(),
        status.update_revision.as_deref().unwrap_or_default(),
        since.map_or(0, Timestamp::as_second)
    );
    let message = status.phase_reason.as_deref().unwrap_or_default();
    Some(Operation {
        kind: Kind::Restore,
        subject: name.to_owned(),
        id,
        since,
        wait: Wait::new("Restoring", message, failure.is_some()),
        steps: Vec::new(),
    })
}

/// Returns the `error.type` of the problem that keeps a restore from running.
fn restore_failure(status: &TimClusterStatus) -> Option<&'static str> {
    let message = status.phase_reason.as_deref()?;
    let waits = [RESTORE_STILL_RUNNING.code, EARLIER_NODES_RUN.code];
    (!waits.contains(&code_of(message)?)).then(|| error_type(message))
}

/// Returns the balanced plan, or else the steps towards the layout.
fn plan(uid: &str, status: &TimClusterStatus) -> Option<Operation> {
    let differs = condition(status, "LayoutDiffers")?;
    // The ID of a balanced plan includes the map's epoch, and the steps of a layout are numbered.
    let (subject, number, is_halted) = match &status.balance {
        Some(balance) => (
            &balance.plan.as_ref()?.id,
            0,
            balance.state == BalanceState::Halted,
        ),
        None => {
            let layout = status.layout_plan.as_ref()?;
            if layout.remaining == 0 && differs.status != "True" {
                return None;
            }
            let is_halted = differs.reason != "Converging" && code_of(&differs.message).is_some();
            (&layout.layout_hash, layout.first_step, is_halted)
        }
    };
    let mut wait = Wait::new(&differs.reason, &differs.message, is_halted);
    // A step that is being retried has its error after its name.
    let error = differs
        .message
        .find("TIM-")
        .map(|start| &differs.message[start..]);
    wait.error_type = wait.error_type.or(error.map(error_type));
    Some(Operation {
        kind: Kind::Plan,
        subject: subject.clone(),
        id: format!("{uid}/{subject}/{number}"),
        since: Some(differs.last_transition_time.0),
        wait,
        steps: Vec::new(),
    })
}

/// Returns how an operation has ended that `next` no longer has.
pub(super) fn cluster_outcome(
    operation: &Operation,
    cluster: &TimCluster,
    stored: &TimClusterStatus,
    next: &TimClusterStatus,
) -> Outcome {
    let subject = &operation.subject;
    let is_complete = match operation.kind {
        _ if next.phase == Some(ClusterPhase::Deleting) => false,
        Kind::Scaling => *subject == cluster.spec.replicas.to_string(),
        Kind::Update => next.current_revision.as_ref() == Some(subject),
        Kind::Database => {
            let mut databases = next.databases.iter();
            databases.any(|database| database.name == *subject && database.state == DatabaseState::Serving)
        }
        Kind::Plan if stored.balance.is_some() => {
            let events = tim_plan::events::of_cluster(stored, next);
            events.iter().any(|event| event.reason == "PlanCompleted")
        }
        Kind::Plan => next
            .layout_plan
            .iter()
            .any(|layout| layout.layout_hash == *subject),
        Kind::Restore if next.restored_from.is_some() => true,
        Kind::Restore => return restore_failure(next).map_or(Outcome::Abandoned, Outcome::Failed),
        Kind::Backup => false,
    };
    if is_complete {
        Outcome::Completed
    } else {
        Outcome::Abandoned
    }
}

pub(super) fn of_backup(backup: &TimBackup, status: &TimBackupStatus) -> Vec<Operation> {
    let wait = match (status.phase, status.conditions.first()) {
        (BackupPhase::Completed | BackupPhase::Failed | BackupPhase::Deleting, _) => return Vec::new(),
        (_, Some(waiting)) => Wait::new(
            &waiting.reason,
            &waiting.message,
            code_of(&waiting.message).is_some(),
        ),
        (BackupPhase::Running, None) => {
            let node = status.node.as_deref().unwrap_or_default();
            Wait::new(
                "Running",
                &format!("attempt {} on {node}", status.attempts),
                false,
            )
        }
        (BackupPhase::Pending, None) => Wait::new("Pending", "waiting for an attempt to start", false),
    };
    vec![Operation {
        kind: Kind::Backup,
        subject: backup.name_any(),
        id: backup.uid().unwrap_or_default(),
        since: backup.creation_timestamp().map(|time| time.0),
        wait,
        steps: Vec::new(),
    }]
}

pub(super) fn backup_outcome(next: &TimBackupStatus) -> Outcome {
    match next.phase {
        BackupPhase::Completed => Outcome::Completed,
        BackupPhase::Failed => Outcome::Failed(error_type(next.phase_reason.as_deref().unwrap_or_default())),
        BackupPhase::Pending | BackupPhase::Running | BackupPhase::Deleting => Outcome::Abandoned,
    }
}
