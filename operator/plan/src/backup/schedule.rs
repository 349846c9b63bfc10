//! Scheduled backups of a cluster: when to create a TimBackup, which ones have expired, and whether backups
//! are healthy.

mod cron;
mod keys;
mod verifying;

use std::cmp::Reverse;

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, kubernetes_backup as causes};
use tim_crds::{
    TimBackup, TimBackupStatus, TimCluster,
    backup::{BackupLoss, BackupPhase},
    cluster::{Backup, BackupSummary},
    labels,
};

use super::origin::{is_inherited, scheduler};
use super::verification::open_request;
use super::{backup_name, created, time, with_remedy};
use crate::condition::ConditionUpdate;

/// Condition of the TimCluster that is false after a backup that failed, lacks data or did not pass its
/// verification, while one is overdue, or while its keys may exist only in the namespace.
pub const HEALTHY: &str = "BackupHealthy";

/// Failed scheduled TimBackups that are kept for diagnosis.
const FAILED_KEPT: usize = 3;
/// Backups that are kept beyond the retention because all newer ones lack more data. The second matters while
/// a loss persists.
const FULLEST_KEPT: usize = 2;
/// Backups that one plan expires.
const EXPIRED_MAX: usize = 16;
/// A backup counts for a scheduled time that is this much later, because the node's clock may be behind the
/// operator's.
const CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(30);

/// The input of [`plan`].
#[derive(Debug, Clone, Copy)]
pub struct Observed<'a> {
    pub now: Timestamp,
    /// The cluster, with the status as it was last written.
    pub cluster: &'a TimCluster,
    /// The TimBackups that name the cluster.
    pub backups: &'a [TimBackup],
    /// Whether a node could take a backup now.
    pub has_node: bool,
}

/// A write to a TimBackup.
#[derive(Debug, Clone, PartialEq)]
pub enum Action {
    /// Creates a scheduled backup. Its name derives from the scheduled time, so it is created once.
    Create(Box<TimBackup>),
    /// Sets `spec.deleteData`.
    Expire {
        name: String,
        /// Its UID, so that a new object of that name is left alone.
        uid: String,
    },
    /// Sets the annotation that requests a verification.
    Verify {
        name: String,
        uid: String,
        request: String,
    },
}

/// The plan for a cluster's backups.
#[derive(Debug, Clone, Default)]
pub struct Plan {
    /// Mutually independent.
    pub actions: Vec<Action>,
    /// The value of `status.backup`.
    pub summary: Option<BackupSummary>,
    /// The condition [`HEALTHY`], if the cluster has `spec.backup`.
    pub health: Option<ConditionUpdate>,
    /// Whether the keys of the newest backup are known to exist outside Kubernetes.
    pub is_key_saved: bool,
}

/// Plans which backups to create and expire.
pub fn plan(observed: Observed<'_>) -> Plan {
    let cluster = observed.cluster;
    let before = cluster.status.as_ref().and_then(|status| status.backup.clone());
    let mut before = before.unwrap_or_default();
    let mut lost = observed
        .backups
        .iter()
        .filter(|backup| backup.spec.delete_data || backup.is_damaged());
    if lost.any(|backup| Some(backup_name(backup)) == before.last_successful_backup) {
        before.last_successful_backup = None;
        before.last_successful_time = None;
    }
    // TimBackups outlive their cluster, and do not count for a later cluster of the same name.
    let born = cluster.metadata.creation_timestamp.as_ref();
    let born = born.map_or(Timestamp::UNIX_EPOCH, |time| time.0);
    let mut backups: Vec<&TimBackup> = observed.backups.iter().collect();
    backups.retain(|backup| taken(cluster, backup) >= born && !is_going(backup));
    backups.sort_by_key(|backup| Reverse((taken(cluster, backup), backup.metadata.name.clone())));
    let mut summary = last_success(&before, &backups);
    let Some(policy) = &cluster.spec.backup else {
        return Plan {
            summary: summary.last_successful_time.is_some().then_some(summary),
            ..Plan::default()
        };
    };
    let mut actions = expired(observed, policy, &backups);
    let verifying = verifying::plan(observed, policy, &backups, &mut summary);
    actions.extend(verifying.action);
    let mut problem = last_failure(&backups).or(verifying.problem);
    summary.last_schedule_time.clone_from(&before.last_schedule_time);
    let times = policy
        .schedule
        .as_deref()
        .map(|text| cron::around(text, observed.now));
    match times {
        None => {}
        Some(Err(report)) => problem = Some(report),
        Some(Ok((latest, next))) => {
            summary.next_schedule_time = Some(time(next));
            // A stopped cluster does not change, and has no node to take a backup.
            if latest >= born && cluster.spec.replicas > 0 {
                actions.extend(start(observed, &backups, latest, &mut summary));
                let overdue = overdue(observed.now, policy, latest, &before, &mut summary);
                problem = problem.or(overdue);
            }
        }
    }
    let problem = problem.or_else(|| keys::unsaved(cluster, &backups));
    let mut health = match (problem, &summary.last_successful_backup) {
        (Some(report), _) => with_remedy(HEALTHY, "False", &report),
        (None, Some(name)) => ConditionUpdate::yes(
            HEALTHY,
            "Completed",
            format!("the latest backup is {name}; {}", verifying.note),
        ),
        (None, None) => ConditionUpdate::yes(HEALTHY, "NoneYet", "no backup has finished or is overdue"),
    };
    if policy.schedule.is_some() && policy.retention.is_none() && health.status == "True" {
        health
            .message
            .push_str("; without spec.backup.retention, erased data stays in the backups for ever");
    }
    Plan {
        actions,
        summary: (summary != BackupSummary::default()).then_some(summary),
        health: Some(health),
        is_key_saved: keys::is_saved(cluster, &backups) == Some(true),
    }
}

fn is_going(backup: &TimBackup) -> bool {
    backup.spec.delete_data || backup.metadata.deletion_timestamp.is_some()
}

fn is_scheduled(cluster: &TimCluster, backup: &TimBackup) -> bool {
    let uid = scheduler(backup);
    uid.is_some() && uid == cluster.metadata.uid.as_deref()
}

/// Returns the time that orders the backups. An inherited TimBackup counts only once it has found its backup.
fn taken(cluster: &TimCluster, backup: &TimBackup) -> Timestamp {
    if !is_inherited(backup, Some(cluster)) {
        return created(backup);
    }
    let point = backup
        .status
        .as_ref()
        .and_then(|status| status.point_in_time.as_ref());
    point.map_or(Timestamp::MIN, |point| point.0)
}

fn known_loss(backup: &TimBackup) -> Option<BackupLoss> {
    backup.status.as_ref()?.known_loss()
}

/// Returns a summary without the schedule. It has the newest completed backup without loss or damage, which
/// may be one whose object has been deleted.
fn last_success(before: &BackupSummary, backups: &[&TimBackup]) -> BackupSummary {
    let completed = backups.iter().filter(|backup| {
        backup.phase() == BackupPhase::Completed && known_loss(backup).is_none() && !backup.is_damaged()
    });
    let statuses = completed.filter_map(|backup| backup.status.as_ref());
    let newest = statuses
        .map(|status| (&status.point_in_time, &status.backup_name))
        .chain([(&before.last_successful_time, &before.last_successful_backup)])
        .filter_map(|(point, name)| Some((point.as_ref()?.0, name.clone()?)))
        .max();
    BackupSummary {
        last_successful_time: newest.as_ref().map(|(point, _)| time(*point)),
        last_successful_backup: newest.map(|(_, name)| name),
        last_verified_time: before.last_verified_time.clone(),
        ..BackupSummary::default()
    }
}

fn last_failure(backups: &[&TimBackup]) -> Option<Report> {
    let is_finished = |phase| matches!(phase, BackupPhase::Completed | BackupPhase::Failed);
    let last = backups.iter().find(|backup| is_finished(backup.phase()))?;
    let name = last.metadata.name.as_deref().unwrap_or_default();
    if let Some(loss) = known_loss(last) {
        let observation = format!("TimBackup {name} lacks data ({loss})");
        return Some(Report::new(&causes::LAST_BACKUP_LACKS_DATA, observation));
    }
    let report = Report::new(&causes::LAST_BACKUP_FAILED, format!("TimBackup {name} failed"));
    (last.phase() == BackupPhase::Failed).then_some(report)
}

/// Creates the TimBackup for the latest scheduled time. Missed times are skipped, and scheduled backups never
/// overlap.
fn start(
    observed: Observed<'_>,
    backups: &[&TimBackup],
    latest: Timestamp,
    summary: &mut BackupSummary,
) -> Option<Action> {
    let cluster = observed.cluster;
    if summary
        .last_schedule_time
        .as_ref()
        .is_some_and(|last| last.0 >= latest)
    {
        return None;
    }
    let cluster_name = cluster.metadata.name.as_deref().unwrap_or_default();
    let name = format!("{cluster_name}-{}", latest.strftime("%Y%m%d-%H%M"));
    let mut existing = observed.backups.iter();
    if existing.any(|backup| backup.metadata.name.as_ref() == Some(&name)) {
        summary.last_schedule_time = Some(time(latest));
        return None;
    }
    let is_running = backups.iter().any(|backup| {
        is_scheduled(cluster, backup) && matches!(backup.phase(), BackupPhase::Pending | BackupPhase::Running)
    });
    if is_running || !observed.has_node {
        return None;
    }
    // No owner reference: the record of a backup outlives the cluster, as the backup does.
    let mut backup = TimBackup::of_cluster(&name, cluster_name);
    backup.metadata.namespace.clone_from(&cluster.metadata.namespace);
    let own = [
        (labels::LABEL_MANAGED_BY, labels::MANAGER.to_owned()),
        (
            labels::LABEL_SCHEDULED_BY,
            cluster.metadata.uid.clone().unwrap_or_default(),
        ),
    ];
    let all = backup.metadata.labels.get_or_insert_default();
    all.extend(own.map(|(label, value)| (label.to_owned(), value)));
    Some(Action::Create(Box::new(backup)))
}

/// Sets `dueSince`, and reports a backup that has been due for longer than the timeout.
fn overdue(
    now: Timestamp,
    policy: &Backup,
    latest: Timestamp,
    before: &BackupSummary,
    summary: &mut BackupSummary,
) -> Option<Report> {
    let success = summary.last_successful_time.as_ref();
    if success.is_some_and(|point| latest.duration_since(point.0) <= CLOCK_SKEW) {
        return None;
    }
    let is_same_wait = summary.last_successful_time == before.last_successful_time;
    let since = before.due_since.as_ref().filter(|_| is_same_wait);
    let since = since.map_or(now, |since| since.0);
    summary.due_since = Some(time(since));
    let timeout = SignedDuration::from_secs(policy.timeout_seconds.into());
    (now.duration_since(since) >= timeout).then(|| {
        Report::new(
            &causes::BACKUP_OVERDUE,
            format!("a backup has been due since {since}"),
        )
    })
}

/// Returns the positions of the backups that lack the least data, among those that lack less than all newer
/// ones. The first is the newest whole backup, if there is one. `completed` has the newest first.
fn fullest(completed: &[&TimBackup]) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut least = i64::MAX;
    for (position, backup) in completed.iter().enumerate() {
        let loss = backup.status.as_ref().map_or(0, TimBackupStatus::possible_loss);
        if loss < least && !backup.is_damaged() {
            least = loss;
            positions.push(position);
        }
    }
    positions.into_iter().rev().take(FULLEST_KEPT).collect()
}

/// Expires only this cluster's scheduled backups, and never the newest completed or whole one. `backups` has
/// the newest first.
fn expired(observed: Observed<'_>, policy: &Backup, backups: &[&TimBackup]) -> Vec<Action> {
    let scheduled = |phase: BackupPhase| {
        let all = backups.iter().copied();
        all.filter(move |backup| is_scheduled(observed.cluster, backup) && backup.phase() == phase)
    };
    let mut expired: Vec<&TimBackup> = scheduled(BackupPhase::Failed).skip(FAILED_KEPT).collect();
    // Backups of a database that went back in time must not displace those that have the lost data.
    let mut conditions = observed
        .cluster
        .status
        .iter()
        .flat_map(|status| &status.conditions);
    let is_rewound =
        conditions.any(|condition| condition.type_ == "DataIntact" && condition.status == "False");
    if let Some(retention) = policy.retention.filter(|_| !is_rewound) {
        let kept = usize::try_from(retention.keep_last).unwrap_or(usize::MAX).max(1);
        let age = SignedDuration::from_hours(24 * i64::from(retention.keep_days.unwrap_or(0)));
        let completed: Vec<&TimBackup> = scheduled(BackupPhase::Completed).collect();
        let fullest = fullest(&completed);
        // The API server has dated the newest backup, so one wrong clock expires nothing.
        let newest = completed.first().map(|backup| taken(observed.cluster, backup));
        let now = newest.map_or(observed.now, |newest| newest.min(observed.now));
        for (position, backup) in completed.into_iter().enumerate().skip(kept) {
            let is_old = now.duration_since(taken(observed.cluster, backup)) >= age;
            if is_old && !fullest.contains(&position) && open_request(backup).is_none() {
                expired.push(backup);
            }
        }
    }
    let expire = |backup: &TimBackup| Action::Expire {
        name: backup.metadata.name.clone().unwrap_or_default(),
        uid: backup.metadata.uid.clone().unwrap_or_default(),
    };
    expired.into_iter().take(EXPIRED_MAX).map(expire).collect()
}
