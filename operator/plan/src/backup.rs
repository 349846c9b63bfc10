//! The plan of one TimBackup. A node writes the backup; the operator starts it, polls it and limits the
//! retries.
//!
//! One reconciliation is [`request`], that call to a node, [`plan`] with the response, the status write, and
//! last [`Plan::then`]. Calls are idempotent, so the operator may be killed between any two steps.
//!
//! Only `spec.deleteData` deletes a completed backup. There is no finalizer, so deleting the object, its
//! cluster or its namespace never reaches the bucket.

mod origin;
pub mod schedule;
mod verification;

pub use origin::{backup_name, missing_annotation};
pub use verification::verification_id;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, kubernetes_backup as causes, storage};
use tim_crds::{
    TimBackup, TimBackupStatus, TimCluster, Time,
    backup::{BackupLoss, BackupPhase, BackupProgress, RequiredKey},
    cluster::Restore,
};
use tim_proto::control::v1::{Backup, BackupPhase as NodePhase, BackupReply, Cause};

use crate::condition::{ConditionUpdate, merge, whole_seconds};
use origin::is_inherited;

/// Attempts after which a backup fails. TIM-K142 quotes it.
const ATTEMPTS_MAX: i32 = 3;
/// Delay before the second attempt; the third waits twice as long.
const BACKOFF: SignedDuration = SignedDuration::from_secs(10);
/// How long an obstacle may last before the backup fails. TIM-K140 and TIM-K141 quote it.
const WAIT_MAX: SignedDuration = SignedDuration::from_mins(10);
/// Minimum interval between two status writes that change only the counters.
const PROGRESS_INTERVAL: SignedDuration = SignedDuration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// Poll interval of a deletion or adoption that has been blocked for [`WAIT_MAX`].
const BLOCKED_INTERVAL: Duration = Duration::from_secs(300);
/// Length limit of `status.phaseReason`.
const MESSAGE_CHARACTERS_MAX: usize = 512;
/// Code with which a node refuses a second backup while one is running.
const NODE_BUSY: &str = "TIM-S153";
const WAITING: &str = "Waiting";
const QUEUED: &str = "Queued";

/// The input of [`plan`].
#[derive(Debug, Clone)]
pub struct Observed {
    pub now: Timestamp,
    /// The object, with its last written status.
    pub backup: TimBackup,
    /// `None` if the referenced cluster does not exist.
    pub cluster: Option<TimCluster>,
    /// The cluster's ready nodes.
    pub nodes: Vec<ReadyNode>,
}

/// A node whose pod is ready.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadyNode {
    pub name: String,
    /// The revision that it runs.
    pub revision: String,
}

/// A method of the nodes' control API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// `StartBackup`.
    Start,
    /// `BackupStatus`.
    Status,
    /// `BackupStatus` with the [`verification_id`].
    Verify,
    /// `DeleteBackup`.
    Delete,
    /// `DeleteBackup` with `keep_progress`.
    Abort,
}

/// A call to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub call: Call,
    pub node: String,
    /// Name of the backup in the bucket.
    pub backup_name: String,
}

/// The node's reply, or why there is none.
pub type Response = Result<BackupReply, String>;

/// The result of a reconciliation.
#[derive(Debug, Clone, PartialEq)]
pub struct Plan {
    /// Written to `/status` only if the object has not changed since it was observed.
    pub status: TimBackupStatus,
    /// Runs after the status is written.
    pub then: Option<Action>,
    /// Delay until the next reconciliation, or `None` if only a change to the object can bring new work.
    pub requeue: Option<Duration>,
}

/// A step that follows the status write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Stops a failed backup and removes the files that the next backup cannot continue from.
    /// `spec.deleteData` removes all.
    Abort(Request),
    /// Deletes the TimBackup, whose data is gone.
    DeleteObject,
}

/// Returns whether the operator has nothing left to do for `backup`.
pub fn is_settled(backup: &TimBackup) -> bool {
    let is_final = matches!(backup.phase(), BackupPhase::Completed | BackupPhase::Failed);
    backup.metadata.deletion_timestamp.is_some()
        || is_final && !backup.spec.delete_data && verification::open_request(backup).is_none()
}

/// Returns `spec.restore` until the status records it as complete.
pub fn unfinished_restore(cluster: &TimCluster) -> Option<&Restore> {
    let is_restored = cluster.status.iter().any(|status| status.restored_from.is_some());
    cluster.spec.restore.as_deref().filter(|_| !is_restored)
}

/// Returns the identity of the unfinished restore. A TimCluster restores only once, so that is its UID.
pub fn restore_id(cluster: &TimCluster) -> Option<&str> {
    unfinished_restore(cluster).and(cluster.metadata.uid.as_deref())
}

/// Returns the call that this reconciliation makes, if any.
pub fn request(observed: &Observed) -> Option<Request> {
    let backup = &observed.backup;
    if is_settled(backup) {
        return None;
    }
    let node = choose_node(observed).ok()?;
    let attempts = backup.status.as_ref().map_or(0, |status| status.attempts);
    let is_inherited = is_inherited(backup, observed.cluster.as_ref());
    let call = if backup.spec.delete_data {
        Call::Delete
    } else if backup.phase() == BackupPhase::Completed {
        verification::running(backup).map(|_| Call::Verify)?
    } else if is_inherited || backup.phase() == BackupPhase::Running || is_overdue(observed) {
        Call::Status
    } else if waited(observed) >= BACKOFF * attempts {
        Call::Start
    } else {
        return None;
    };
    Some(Request {
        call,
        node: node.to_owned(),
        backup_name: backup_name(backup),
    })
}

/// Plans one reconciliation. `exchange` is the result of [`request`] with the response to it.
pub fn plan(observed: &Observed, exchange: Option<(Request, Response)>) -> Plan {
    let backup = &observed.backup;
    let mut plan = Plan {
        status: backup.status.clone().unwrap_or_default(),
        then: None,
        requeue: None,
    };
    if is_settled(backup) {
        return plan;
    }
    plan.requeue = Some(POLL_INTERVAL);
    plan.status.observed_generation = backup.metadata.generation;
    plan.status.backup_name = Some(backup_name(backup));
    let (request, reported) = match exchange {
        Some((request, response)) => {
            let reported = interpret(&request, response);
            (Some(request), Some(reported))
        }
        None => (None, choose_node(observed).err().map(Err)),
    };
    if backup.spec.delete_data {
        deletion(observed, reported, &mut plan);
        return plan;
    }
    if backup.phase() == BackupPhase::Completed {
        verification::advance(observed, request, reported, &mut plan);
        return plan;
    }
    let status = &mut plan.status;
    let is_inherited = is_inherited(backup, observed.cluster.as_ref());
    let mut failure = match (&request, reported) {
        (Some(request), Some(Ok(reported))) if is_inherited => adopt(observed, request, &reported, status),
        // After a namespace restore, the cluster can take hours to start.
        (_, Some(Err(obstacle))) if is_inherited => {
            if wait(observed, &obstacle, status) {
                plan.requeue = Some(BLOCKED_INTERVAL);
            }
            None
        }
        (Some(request), Some(Ok(reported))) => advance(observed, request, &reported, status),
        (_, Some(Err(obstacle))) => wait(observed, &obstacle, status).then_some(obstacle),
        _ => None,
    };
    if status.phase != BackupPhase::Completed && failure.is_none() && is_overdue(observed) {
        let observation = "the backup did not finish within spec.backup.timeoutSeconds";
        failure = Some(Report::new(&causes::BACKUP_DEADLINE, observation));
    }
    if let Some(report) = failure {
        status.phase = BackupPhase::Failed;
        status.completion_time = Some(time(observed.now));
        explain(observed, "Failed", &report, status);
        let call = Call::Abort;
        let request = request.filter(|_| !is_inherited);
        plan.then = request.map(|request| Action::Abort(Request { call, ..request }));
    }
    if matches!(plan.status.phase, BackupPhase::Completed | BackupPhase::Failed) {
        plan.requeue = None;
    }
    plan
}

/// Returns the node of the running attempt, or else the first one. All TimBackups choose alike, so that node
/// queues them. A retry goes to the next node, because the first may be cut off from a database.
fn choose_node(observed: &Observed) -> Result<&str, Report> {
    let name = &observed.backup.spec.cluster_ref.name;
    let no_destination = |problem: &str| {
        Report::new(
            &causes::NO_BACKUP_DESTINATION,
            format!("TimCluster {name} {problem}"),
        )
    };
    let cluster = observed
        .cluster
        .as_ref()
        .ok_or_else(|| no_destination("does not exist"))?;
    if cluster.spec.backup.is_none() {
        return Err(no_destination("has no spec.backup"));
    }
    let status = observed.backup.status.as_ref();
    let working = match verification::running(&observed.backup) {
        Some(running) => running.node.as_ref(),
        None => status.and_then(|status| status.node.as_ref()),
    };
    // A node of an earlier revision may have another destination, or none.
    let revision = cluster
        .status
        .as_ref()
        .and_then(|status| status.update_revision.as_ref());
    let rank = |node: &ReadyNode| (Some(&node.name) != working, Some(&node.revision) != revision);
    let least = observed.nodes.iter().map(rank).min();
    let mut equals: Vec<_> = observed
        .nodes
        .iter()
        .filter(|node| Some(rank(node)) == least)
        .collect();
    equals.sort_by_key(|node| &node.name);
    let pending = status.filter(|status| status.phase == BackupPhase::Pending);
    let failures = pending.map_or(0, |status| status.attempts.clamp(0, ATTEMPTS_MAX).unsigned_abs());
    let best = equals.into_iter().cycle().nth(failures as usize);
    best.map(|node| node.name.as_str())
        .ok_or_else(|| Report::new(&causes::NO_BACKUP_NODE, format!("no node of {name} is ready")))
}

/// Returns the backup as the node reports it, or the obstacle.
fn interpret(request: &Request, response: Response) -> Result<Backup, Report> {
    let unusable = |reason: &str| Report::new(&causes::NO_BACKUP_NODE, format!("{}: {reason}", request.node));
    let reply = response.map_err(|reason| unusable(&reason))?;
    match (reply.cause, reply.backup) {
        (Some(cause), _) => Err(relayed(&cause)),
        (None, Some(backup)) if backup.phase() != NodePhase::Unspecified => Ok(backup),
        (None, _) => Err(unusable("the reply has no known phase")),
    }
}

fn relayed(cause: &Cause) -> Report {
    match tim_catalogue::find(&cause.code) {
        Some(known) => Report::new(known, cause.detail.clone()),
        None => Report::new(
            &causes::LAST_BACKUP_FAILED,
            format!("{} {}", cause.code, cause.detail),
        ),
    }
}

/// Records what the node reports. Returns the cause if the last attempt has failed.
fn advance(
    observed: &Observed,
    request: &Request,
    reported: &Backup,
    status: &mut TimBackupStatus,
) -> Option<Report> {
    let phase = reported.phase();
    if request.call == Call::Start {
        status.attempts += 1;
    }
    if matches!(phase, NodePhase::Running | NodePhase::Complete) {
        status.phase = BackupPhase::Running;
        status.node = Some(request.node.clone());
        status.phase_reason = None;
        status.conditions.clear();
        count(observed.now, reported, status);
        if phase == NodePhase::Complete {
            complete(observed, reported, status);
        }
        return None;
    }
    if request.call == Call::Status && status.phase != BackupPhase::Running {
        // The last poll before the deadline found no backup.
        return None;
    }
    let node = status.node.take().unwrap_or_else(|| request.node.clone());
    let lost = || {
        Report::new(
            &causes::BACKUP_NODE_LOST,
            format!("{node} stopped during the backup"),
        )
    };
    let report = reported.cause.as_ref().map_or_else(lost, relayed);
    status.phase = BackupPhase::Pending;
    status.progress = None;
    // The backoff starts now.
    status.conditions.clear();
    explain(observed, WAITING, &report, status);
    (status.attempts >= ATTEMPTS_MAX).then_some(report)
}

/// Records the backup of an inherited TimBackup. Returns the cause if there is none.
fn adopt(
    observed: &Observed,
    request: &Request,
    reported: &Backup,
    status: &mut TimBackupStatus,
) -> Option<Report> {
    if matches!(reported.phase(), NodePhase::Running | NodePhase::Complete) {
        return advance(observed, request, reported, status);
    }
    let absent = || format!("the bucket has no complete backup {}", request.backup_name);
    let reason = reported
        .cause
        .as_ref()
        .map_or_else(absent, |cause| cause.detail.clone());
    let observation = format!("this TimBackup comes from an earlier object or cluster, and {reason}");
    Some(Report::new(&causes::BACKUP_NOT_ADOPTED, observation))
}

fn number(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn count(now: Timestamp, reported: &Backup, status: &mut TimBackupStatus) {
    let progress = BackupProgress {
        rows: number(reported.n_rows),
        attachments: number(reported.n_attachments),
        missing_attachments: number(reported.n_attachments_missing),
        bytes: number(reported.size_bytes),
        updated_at: time(now),
    };
    let is_current = status.progress.as_ref().is_some_and(|old| {
        now.duration_since(old.updated_at.0) < PROGRESS_INTERVAL
            || (old.rows, old.attachments, old.bytes) == (progress.rows, progress.attachments, progress.bytes)
    });
    if !is_current || reported.phase() == NodePhase::Complete {
        status.progress = Some(progress);
    }
}

fn complete(observed: &Observed, reported: &Backup, status: &mut TimBackupStatus) {
    let at = |millis: i64| time(Timestamp::from_millisecond(millis).unwrap_or(observed.now));
    status.phase = BackupPhase::Completed;
    status.location = Some(reported.place.clone());
    status.point_in_time = Some(at(reported.point_unix_ms));
    status.completion_time = Some(at(reported.finished_unix_ms));
    status.storage_key = observed.cluster.as_ref().map(|cluster| RequiredKey {
        secret_name: crate::provided_key::location(cluster).name,
        id: reported.key_id.clone(),
        recovery_key: Some(reported.recovery_fingerprint.clone()).filter(|key| !key.is_empty()),
    });
    status.loss = reported.loss.as_ref().map(|loss| BackupLoss {
        lost_attachments: number(loss.n_lost_attachments),
        damaged_attachments: number(loss.n_damaged_attachments),
        damaged_rows: number(loss.n_damaged_rows),
        lost_slots: number(loss.n_lost_slots),
    });
    // The phase stays Completed, because retention deletes failed backups. A wait for the condition Complete
    // does not end.
    if let Some(loss) = status.known_loss() {
        let report = Report::new(
            &storage::BACKUP_LACKS_DATA,
            format!("the backup lacks data ({loss})"),
        );
        explain(observed, "LacksData", &report, status);
        return;
    }
    let judgement = ConditionUpdate::yes("Complete", "Completed", "the backup is in the bucket");
    status.conditions = merge(&[], vec![judgement], status.observed_generation, observed.now);
}

/// Reports an obstacle, and returns whether it has lasted too long. Only the timeout limits the wait for
/// another backup.
fn wait(observed: &Observed, obstacle: &Report, status: &mut TimBackupStatus) -> bool {
    let is_queued = obstacle.cause().code == NODE_BUSY;
    let was_queued = status
        .conditions
        .iter()
        .any(|condition| condition.reason == QUEUED);
    if is_queued != was_queued {
        status.conditions.clear();
    }
    if is_queued {
        let message = "waiting for another backup of the cluster to finish";
        let judgement = ConditionUpdate::yes(WAITING, QUEUED, message);
        let generation = status.observed_generation;
        status.conditions = merge(&status.conditions, vec![judgement], generation, observed.now);
        status.phase_reason = Some(message.to_owned());
        return false;
    }
    explain(observed, WAITING, obstacle, status);
    !was_queued && waited(observed) >= WAIT_MAX
}

fn deletion(observed: &Observed, reported: Option<Result<Backup, Report>>, plan: &mut Plan) {
    let status = &mut plan.status;
    status.phase = BackupPhase::Deleting;
    let obstacle = match reported {
        Some(Ok(reported)) => {
            plan.then = (reported.phase() == NodePhase::Absent).then_some(Action::DeleteObject);
            reported.cause.as_ref().map(relayed)
        }
        other => other.and_then(Result::err),
    };
    let Some(obstacle) = obstacle else {
        status.conditions.clear();
        status.phase_reason = None;
        return;
    };
    let remedy = format!(
        "{}; or delete the TimBackup and leave its data",
        obstacle.remedy()
    );
    explain(observed, WAITING, &obstacle.with_remedy(remedy), status);
    if waited(observed) >= WAIT_MAX {
        plan.requeue = Some(BLOCKED_INTERVAL);
    }
}

/// Makes `type_` the only condition.
fn explain(observed: &Observed, type_: &'static str, report: &Report, status: &mut TimBackupStatus) {
    let judgement = with_remedy(type_, "True", report);
    status.phase_reason = Some(judgement.message.clone());
    let generation = status.observed_generation;
    status.conditions = merge(&status.conditions, vec![judgement], generation, observed.now);
}

/// Returns a condition whose message has the code, the observation and the remedy.
fn with_remedy(type_: &'static str, status: &'static str, report: &Report) -> ConditionUpdate {
    let remedy = format!(". try: {}", report.remedy());
    let room = MESSAGE_CHARACTERS_MAX.saturating_sub(remedy.chars().count());
    let observation = format!(
        "{} {}",
        report.cause().code,
        report.observed().trim_end_matches('.')
    );
    let characters = observation.chars().take(room).chain(remedy.chars());
    ConditionUpdate {
        message: characters.take(MESSAGE_CHARACTERS_MAX).collect(),
        ..ConditionUpdate::because(type_, status, report)
    }
}

/// Returns for how long the condition `Waiting` has been true.
fn waited(observed: &Observed) -> SignedDuration {
    let mut conditions = observed
        .backup
        .status
        .iter()
        .flat_map(|status| &status.conditions);
    let waiting = conditions.find(|condition| condition.type_ == WAITING);
    waiting.map_or(SignedDuration::ZERO, |condition| {
        observed.now.duration_since(condition.last_transition_time.0)
    })
}

fn is_overdue(observed: &Observed) -> bool {
    let policy = observed
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.spec.backup.as_ref());
    policy.is_some_and(|policy| {
        let timeout = SignedDuration::from_secs(policy.timeout_seconds.into());
        observed.now.duration_since(created(&observed.backup)) >= timeout
    })
}

fn created(backup: &TimBackup) -> Timestamp {
    let created = backup.metadata.creation_timestamp.as_ref();
    created.map_or(Timestamp::UNIX_EPOCH, |time| time.0)
}

fn time(time: Timestamp) -> Time {
    Time(whole_seconds(time))
}
