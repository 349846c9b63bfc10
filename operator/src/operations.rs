//! One trace for each update, scaling, plan, backup, restore and database creation.
//!
//! [`status`] reads from an object's status which operations are running, and what each waits for.
//! [`Operations`] compares that with the previous reconciliation, and emits a span for each wait and each
//! operation that has ended. The trace IDs derive from the status, so a restarted operator continues the same
//! traces. It loses only the earlier part of the current wait.

mod status;
#[cfg(test)]
mod tests;

use crate::describe::Description;
use crate::log::{self, Object};
use kube::ResourceExt as _;
use parking_lot::Mutex;
use status::{Operation, Outcome, Wait};
use std::collections::HashMap;
use std::time::SystemTime;
use tim_crds::{TimBackup, TimBackupStatus, TimCluster, TimClusterStatus};
use tim_plan::{Action, managed};
use tim_telemetry::names::{self, SpanName};
use tim_telemetry::{OperationTrace, RepeatSampler, Span, TraceContext, attribute, with_trace};

/// Maximum number of objects in memory. Above it, all are read from their statuses again.
const OBJECTS_MAX: usize = 4_096;
/// The SDK keeps no more links of a span.
const LINKS_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Scaling,
    Update,
    Plan,
    Database,
    Backup,
    Restore,
}

impl Kind {
    fn span_name(self) -> &'static SpanName {
        match self {
            Self::Scaling => &names::OPERATOR_SCALING,
            Self::Update => &names::OPERATOR_UPDATE,
            Self::Plan => &names::OPERATOR_PLAN,
            Self::Database => &names::OPERATOR_DATABASE,
            Self::Backup => &names::OPERATOR_BACKUP,
            Self::Restore => &names::OPERATOR_RESTORE,
        }
    }
}

/// An operation with the times that only this process knows.
#[derive(Debug)]
struct Running {
    operation: Operation,
    start: SystemTime,
    wait_start: SystemTime,
    /// Bounds the spans of waits and actions, by their reason and error.
    sampler: RepeatSampler<(String, Option<&'static str>)>,
}

impl Running {
    fn new(operation: Operation, start: SystemTime, now: SystemTime) -> Self {
        Self {
            operation,
            start,
            wait_start: now,
            sampler: RepeatSampler::default(),
        }
    }

    /// Ends the current wait, and returns it if it gets a span.
    fn end_wait(&mut self, now: SystemTime) -> Option<Change> {
        let start = std::mem::replace(&mut self.wait_start, now);
        let wait = &self.operation.wait;
        let is_sampled = start < now && self.sampler.sample((wait.reason.clone(), wait.error_type));
        is_sampled.then(|| Change::Waited(self.operation.clone(), start))
    }
}

/// What a reconciliation has found. The times are those at which the wait or the operation began.
#[derive(Debug, PartialEq)]
enum Change {
    Began(Operation),
    Waited(Operation, SystemTime),
    Ended(Operation, SystemTime),
}

/// Replaces `running` with `current`, and returns the differences.
fn advance(running: &mut Vec<Running>, current: Vec<Operation>, now: SystemTime) -> Vec<Change> {
    let mut changes = Vec::new();
    let has_ended = |old: &mut Running| !current.iter().any(|new| new.is_same(&old.operation));
    for mut old in running.extract_if(.., has_ended) {
        changes.extend(old.end_wait(now));
        changes.push(Change::Ended(old.operation, old.start));
    }
    for new in current {
        match running.iter_mut().find(|old| new.is_same(&old.operation)) {
            Some(old) if old.operation.wait.is_same(&new.wait) => {}
            Some(old) => {
                changes.extend(old.end_wait(now));
                old.operation.wait = new.wait;
            }
            None => {
                changes.push(Change::Began(new.clone()));
                running.push(Running::new(new, now, now));
            }
        }
    }
    changes
}

/// Returns the operations that an earlier process has begun.
fn resume(stored: Vec<Operation>, now: SystemTime) -> Vec<Running> {
    let resumed = stored.into_iter().map(|operation| {
        let start = operation.since.map_or(now, SystemTime::from).min(now);
        Running::new(operation, start, now)
    });
    resumed.collect()
}

/// The running operations, by the UID of their object.
#[derive(Default)]
pub(crate) struct Operations(Mutex<HashMap<String, Vec<Running>>>);

impl Operations {
    /// Follows a cluster to its next status. Call it before the actions, which may begin an operation.
    pub(crate) fn follow_cluster(&self, cluster: &TimCluster, next: &TimClusterStatus) {
        let now = SystemTime::now();
        let stored = cluster.status.clone().unwrap_or_default();
        let mut all = self.0.lock();
        limit(&mut all);
        let running = all
            .entry(cluster.uid().unwrap_or_default())
            .or_insert_with(|| resume(status::of_cluster(cluster, &stored, false), now));
        let was_scaling = running.iter().any(|old| old.operation.kind == Kind::Scaling);
        let changes = advance(running, status::of_cluster(cluster, next, was_scaling), now);
        drop(all);
        let outcome = |operation: &Operation| status::cluster_outcome(operation, cluster, &stored, next);
        emit(&Object::cluster(cluster), changes, outcome);
    }

    /// Follows a backup to a status that has been written.
    pub(crate) fn follow_backup(&self, backup: &TimBackup, next: &TimBackupStatus) {
        let now = SystemTime::now();
        let uid = backup.uid().unwrap_or_default();
        let stored = backup.status.clone().unwrap_or_default();
        let mut all = self.0.lock();
        limit(&mut all);
        let running = all.remove(&uid);
        let mut running = running.unwrap_or_else(|| resume(status::of_backup(backup, &stored), now));
        let changes = advance(&mut running, status::of_backup(backup, next), now);
        if !running.is_empty() {
            all.insert(uid, running);
        }
        drop(all);
        emit(&Object::backup(backup), changes, |_| status::backup_outcome(next));
    }

    /// Returns the trace of the operation that an action serves, if there is one.
    pub(crate) fn trace_of(&self, cluster: &TimCluster, action: &Action) -> Option<TraceContext> {
        let mut all = self.0.lock();
        let served = served_by(all.get_mut(&cluster.uid()?)?, action)?;
        Some(served.operation.trace().context())
    }

    /// Links a cluster's running plan to the trace of one of its steps.
    pub(crate) fn link_step(&self, cluster: &TimCluster, step: TraceContext) {
        let mut all = self.0.lock();
        let running = all.get_mut(&cluster.uid().unwrap_or_default());
        for Running { operation, .. } in running.into_iter().flatten() {
            let steps = &mut operation.steps;
            if operation.kind == Kind::Plan && steps.len() < LINKS_MAX && !steps.contains(&step) {
                steps.push(step);
            }
        }
    }

    /// Counts an action, and returns whether it gets a span. One that fails is repeated without end.
    pub(crate) fn sample(
        &self,
        cluster: &TimCluster,
        action: &Action,
        reason: &str,
        error_type: Option<&'static str>,
    ) -> bool {
        let mut all = self.0.lock();
        let running = all.get_mut(&cluster.uid().unwrap_or_default());
        let served = running.and_then(|running| served_by(running, action));
        served.is_none_or(|served| served.sampler.sample((reason.to_owned(), error_type)))
    }
}

fn limit(all: &mut HashMap<String, Vec<Running>>) {
    if all.len() >= OBJECTS_MAX {
        all.clear();
    }
}

fn served_by<'a>(running: &'a mut [Running], action: &Action) -> Option<&'a mut Running> {
    let serves = |operation: &Operation| match action {
        Action::Database(
            managed::Action::Create(name)
            | managed::Action::Update(name)
            | managed::Action::ReplaceWorkload(name)
            | managed::Action::ReplaceClaim(name),
        ) => operation.kind == Kind::Database && operation.subject == *name,
        Action::CreateRepartition(_)
        | Action::CancelRepartition { .. }
        | Action::FinishRepartition { .. } => operation.kind == Kind::Plan,
        Action::Database(_) | Action::Backup(_) | Action::DeleteRepartition { .. } => false,
        Action::Drain {
            leave_control_group: true,
            ..
        } => operation.kind == Kind::Scaling,
        Action::Drain { .. } | Action::DeleteNode { .. } => operation.kind == Kind::Update,
        _ => matches!(operation.kind, Kind::Scaling | Kind::Update | Kind::Restore),
    };
    running.iter_mut().find(|running| serves(&running.operation))
}

/// Returns the trace of a backup, whose ID is the object's UID without its hyphens.
pub(crate) fn backup_trace(backup: &TimBackup) -> TraceContext {
    OperationTrace::of(&backup.uid().unwrap_or_default()).context()
}

/// Emits the span of an action that has just ended, in the current trace.
pub(crate) fn action_ended(action: Description, start: SystemTime, error_type: Option<&'static str>) {
    let parent = tim_telemetry::current_trace();
    let mut span = Span::child_since(
        &names::OPERATOR_ACTION,
        tim_telemetry::Kind::Client,
        parent,
        start,
    );
    span.set(attribute(&names::OPERATOR_REASON, action.reason));
    span.set(attribute(&names::OPERATOR_MESSAGE, action.sentence));
    if let Some(error_type) = error_type {
        span.fail(error_type);
    }
}

fn emit(object: &Object, changes: Vec<Change>, outcome: impl Fn(&Operation) -> Outcome) {
    for change in changes {
        match change {
            Change::Began(operation) => announce(object, &operation, "Started", "has started"),
            Change::Waited(operation, start) => emit_wait(operation.trace(), operation.wait, start),
            Change::Ended(operation, start) => emit_root(object, &operation, start, outcome(&operation)),
        }
    }
}

/// Logs the start or the end of an operation. An administrator finds its trace ID in these lines.
fn announce(object: &Object, operation: &Operation, event: &str, verb: &str) {
    let subject = &operation.subject;
    let (kind, name) = match operation.kind {
        Kind::Scaling => ("Scaling", format!("scaling to {subject} nodes")),
        Kind::Update => ("Update", format!("the update to revision {subject}")),
        Kind::Plan => ("Plan", format!("the plan {subject}")),
        Kind::Database => ("DatabaseCreation", format!("the creation of database {subject}")),
        Kind::Backup => ("Backup", format!("the backup {subject}")),
        Kind::Restore => ("Restore", format!("the restore of backup {subject}")),
    };
    with_trace(Some(operation.trace().context()), || {
        log::info(object, &format!("{kind}{event}"), &format!("{name} {verb}"));
    });
}

fn emit_wait(trace: OperationTrace, wait: Wait, start: SystemTime) {
    let parent = Some(trace.context());
    let mut span = Span::child_since(
        &names::OPERATOR_WAIT,
        tim_telemetry::Kind::Internal,
        parent,
        start,
    );
    span.set(attribute(&names::OPERATOR_REASON, wait.reason));
    span.set(attribute(&names::OPERATOR_MESSAGE, wait.message));
    if let Some(error_type) = wait.error_type {
        span.fail(error_type);
    }
}

fn emit_root(object: &Object, operation: &Operation, start: SystemTime, outcome: Outcome) {
    let mut span = operation.trace().root(operation.kind.span_name(), start);
    let (word, verb) = match outcome {
        Outcome::Completed => ("Completed", "is complete"),
        Outcome::Abandoned => ("Abandoned", "was replaced or withdrawn"),
        Outcome::Failed(error_type) => {
            span.fail(error_type);
            ("Failed", "has failed")
        }
    };
    span.set(attribute(&names::K8S_NAMESPACE_NAME, object.namespace.clone()));
    span.set(attribute(
        &names::CLUSTER_NAME,
        object.cluster.clone().unwrap_or_default(),
    ));
    span.set(attribute(&names::OPERATION_SUBJECT, operation.subject.clone()));
    span.set(attribute(&names::OPERATION_OUTCOME, word));
    for step in &operation.steps {
        span.link(*step);
    }
    announce(object, operation, word, verb);
}
