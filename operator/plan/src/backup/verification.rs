//! The verification of one completed TimBackup. An annotation requests it, and one call both starts and polls
//! it.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, kubernetes_backup as causes, storage};
use tim_crds::backup::{BackupPhase, Verification, VerificationResult};
use tim_crds::{TimBackup, labels};
use tim_proto::control::v1::{Backup, BackupPhase as NodePhase};

use super::{Observed, Plan, Request, relayed, time};

/// Length limit of `status.verification.request`.
const REQUEST_CHARACTERS_MAX: usize = 64;
/// Reading a backup can take much longer than writing its changes. TIM-K153 quotes it.
const TIMEOUT_MIN: SignedDuration = SignedDuration::from_hours(24);
/// The interval between polls grows with the verification's age, within these limits.
const POLL_SECONDS_MIN: i64 = 1;
const POLL_SECONDS_MAX: i64 = 60;

/// Returns the schedule's request. It has the UID, so that a namespace restore does not repeat all earlier
/// verifications.
pub(super) fn scheduled_request(backup: &TimBackup, now: Timestamp) -> String {
    format!(
        "{}@{}",
        time(now).0,
        backup.metadata.uid.as_deref().unwrap_or_default()
    )
}

fn is_copied(backup: &TimBackup, request: &str) -> bool {
    request.split_once('@').is_some_and(|(time, uid)| {
        time.parse::<Timestamp>().is_ok() && Some(uid) != backup.metadata.uid.as_deref()
    })
}

/// Returns the request that has not been completed.
pub(super) fn open_request(backup: &TimBackup) -> Option<String> {
    if backup.phase() != BackupPhase::Completed || backup.spec.delete_data {
        return None;
    }
    let annotation = backup
        .metadata
        .annotations
        .as_ref()
        .and_then(|all| all.get(labels::ANNOTATION_VERIFY));
    let wanted = annotation
        .filter(|value| !is_copied(backup, value))
        .map(|value| String::from_iter(value.chars().take(REQUEST_CHARACTERS_MAX)));
    match backup.verification() {
        Some(last) if last.completion_time.is_none() => wanted.or_else(|| Some(last.request.clone())),
        Some(last) => wanted.filter(|wanted| *wanted != last.request),
        None => wanted,
    }
}

/// Returns the verification that the status records for the open request.
pub(super) fn running(backup: &TimBackup) -> Option<&Verification> {
    let request = open_request(backup)?;
    backup.verification().filter(|last| last.request == request)
}

/// Returns the ID for [`Call::Verify`](super::Call::Verify). It has the time, so that a repeated request gets
/// no earlier result.
pub fn verification_id(backup: &TimBackup) -> Option<String> {
    running(backup).map(|running| format!("{} {}", running.start_time.0, running.request))
}

/// Records a new request, or the node's reply.
pub(super) fn advance(
    observed: &Observed,
    request: Option<Request>,
    reported: Option<Result<Backup, Report>>,
    plan: &mut Plan,
) {
    let backup = &observed.backup;
    let Some(running) = running(backup) else {
        let last = backup.verification();
        plan.status.verification = open_request(backup).map(|request| Verification {
            request,
            start_time: time(observed.now),
            completion_time: None,
            node: None,
            result: last.and_then(|last| last.result),
            message: last.and_then(|last| last.message.clone()),
        });
        return;
    };
    let next = plan.status.verification.insert(running.clone());
    if let Some(request) = request {
        next.node = Some(request.node);
    }
    let age = observed.now.duration_since(running.start_time.0);
    let Some((result, message)) = reported.and_then(|reported| outcome(observed, age, reported)) else {
        let seconds = (age.as_secs() / 4).clamp(POLL_SECONDS_MIN, POLL_SECONDS_MAX);
        plan.requeue = Some(Duration::from_secs(seconds.unsigned_abs()));
        return;
    };
    plan.requeue = None;
    next.completion_time = Some(time(observed.now));
    if !backup.is_damaged() || matches!(result, VerificationResult::Intact | VerificationResult::Damaged) {
        next.result = Some(result);
        next.message = message;
    }
}

/// Returns the result and its message once the verification has ended.
fn outcome(
    observed: &Observed,
    age: SignedDuration,
    reported: Result<Backup, Report>,
) -> Option<(VerificationResult, Option<String>)> {
    let skipped = |reason: &str| Some((VerificationResult::Skipped, Some(reason.to_owned())));
    let failed = |report: Report| {
        let is_damage = [&storage::BACKUP_DAMAGED, &storage::BACKUP_NOT_FOUND].contains(&report.cause());
        let result = if is_damage {
            VerificationResult::Damaged
        } else {
            VerificationResult::Failed
        };
        Some((result, Some(report.condition_message())))
    };
    let cluster = observed
        .cluster
        .as_ref()
        .filter(|cluster| cluster.spec.replicas > 0);
    let Some(policy) = cluster.and_then(|cluster| cluster.spec.backup.as_ref()) else {
        return skipped("the cluster is stopped or has no spec.backup");
    };
    let is_late = age >= TIMEOUT_MIN.max(SignedDuration::from_secs(policy.timeout_seconds.into()));
    let reported = match reported {
        Ok(reported) => reported,
        Err(obstacle) => return failed(obstacle).filter(|_| is_late),
    };
    if observed
        .backup
        .status
        .as_ref()
        .and_then(|status| status.location.as_ref())
        != Some(&reported.place)
    {
        return skipped("spec.backup.s3 no longer names the backup's place");
    }
    if reported.phase() != NodePhase::Complete {
        let absent = || {
            Report::new(
                &storage::BACKUP_NOT_FOUND,
                format!("{} has no manifest", reported.place),
            )
        };
        return failed(reported.cause.as_ref().map_or_else(absent, relayed));
    }
    match reported.verification {
        None => skipped("the node has reported no verification"),
        Some(ended) if ended.is_finished => match &ended.cause {
            Some(cause) => failed(relayed(cause)),
            None => Some((VerificationResult::Intact, None)),
        },
        Some(_) => failed(Report::new(
            &causes::BACKUP_NOT_VERIFIED,
            "the node did not finish in time",
        ))
        .filter(|_| is_late),
    }
}
