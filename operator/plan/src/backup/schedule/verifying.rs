//! When a cluster's newest backup is verified, and what the results mean for `BackupHealthy`.

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, kubernetes_backup as causes};
use tim_crds::TimBackup;
use tim_crds::backup::{BackupPhase, Verification, VerificationResult};
use tim_crds::cluster::{Backup, BackupSummary};

use super::{Action, Observed};
use crate::backup::time;
use crate::backup::verification::{open_request, scheduled_request};

/// The default of `spec.backup.verifyIntervalHours`, whose description quotes it.
const INTERVAL_HOURS: u32 = 168;
/// The least delay before a backup is verified again. TIM-K153 quotes it.
const BACKOFF_MIN: SignedDuration = SignedDuration::from_hours(1);

pub(super) struct Verifying {
    pub(super) action: Option<Action>,
    pub(super) problem: Option<Report>,
    /// The end of a healthy condition's message.
    pub(super) note: String,
}

/// Advances `lastVerifiedTime`, and requests a verification that is due. `backups` has the newest first.
pub(super) fn plan(
    observed: Observed<'_>,
    policy: &Backup,
    backups: &[&TimBackup],
    summary: &mut BackupSummary,
) -> Verifying {
    let completed = Vec::from_iter(
        backups
            .iter()
            .copied()
            .filter(|backup| backup.phase() == BackupPhase::Completed),
    );
    let verified = completed
        .iter()
        .filter_map(|backup| backup.verification())
        .filter(|last| last.result == Some(VerificationResult::Intact))
        .filter_map(|last| last.completion_time.as_ref())
        .chain(&summary.last_verified_time)
        .map(|time| time.0)
        .max();
    summary.last_verified_time = verified.map(time);

    let hours = policy.verify_interval_hours.unwrap_or(INTERVAL_HOURS);
    // Without scheduled verifications, nothing would supersede the result of an older backup.
    let relevant = if hours == 0 { 1 } else { completed.len() };
    let problem = completed
        .iter()
        .take(relevant)
        .find_map(|backup| verdict(backup))
        .and_then(Result::err);
    let is_old =
        verified.is_none_or(|verified| observed.now.duration_since(verified).as_hours() >= hours.into());
    let is_due = hours > 0 && (is_old || problem.is_some());
    let is_idle = completed.iter().all(|backup| open_request(backup).is_none());
    let newest = completed.first();
    let last = newest.and_then(|backup| backup.verification());
    let may_start = observed.has_node && is_idle && last.is_none_or(|last| may_repeat(observed.now, last));
    let action = newest
        .filter(|_| is_due && may_start)
        .map(|backup| Action::Verify {
            name: backup.metadata.name.clone().unwrap_or_default(),
            uid: backup.metadata.uid.clone().unwrap_or_default(),
            request: scheduled_request(backup, observed.now),
        });

    let mut note = match verified {
        Some(verified) => format!("a verification last succeeded at {verified}"),
        None => "no verification has succeeded yet".to_owned(),
    };
    if let Some(reason) = last.and_then(|last| last.message.as_ref()) {
        note = format!("{note} ({reason})");
    }
    Verifying {
        action,
        problem,
        note,
    }
}

fn verdict(backup: &TimBackup) -> Option<Result<(), Report>> {
    let last = backup.verification()?;
    let (cause, state) = match last.result? {
        VerificationResult::Intact | VerificationResult::Skipped => return Some(Ok(())),
        VerificationResult::Damaged => (&causes::VERIFIED_BACKUP_DAMAGED, "is damaged"),
        VerificationResult::Failed => (&causes::BACKUP_NOT_VERIFIED, "could not be verified"),
    };
    let name = backup.metadata.name.as_deref().unwrap_or_default();
    let reason = last.message.as_deref().unwrap_or_default();
    Some(Err(Report::new(
        cause,
        format!("TimBackup {name} {state}: {reason}"),
    )))
}

/// Damage does not heal, and any other attempt is followed by a pause at least as long as itself.
fn may_repeat(now: Timestamp, last: &Verification) -> bool {
    last.result != Some(VerificationResult::Damaged)
        && last.completion_time.as_ref().is_some_and(|end| {
            now.duration_since(end.0) >= BACKOFF_MIN.max(end.0.duration_since(last.start_time.0))
        })
}
