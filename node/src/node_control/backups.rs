//! The replies of the backup calls.

use super::cause;
use std::sync::atomic::Ordering;
use tim_backup::{Jobs, Place, Status, Verification};
use tim_catalogue::Report;
use tim_proto::control::v1 as api;

pub(super) fn reply(name: &str, result: Result<(Place, Status), Report>) -> api::BackupReply {
    api::BackupReply {
        cause: result.as_ref().err().map(cause),
        backup: result.ok().map(|(place, status)| api::Backup {
            name: name.to_owned(),
            place: place.to_string(),
            ..backup(status)
        }),
    }
}

pub(super) async fn status(jobs: &Jobs, request: api::BackupRequest) -> api::BackupReply {
    let name = &request.name;
    let mut reply = reply(name, jobs.status(name).await);
    if let Some(backup) = &mut reply.backup
        && backup.phase() == api::BackupPhase::Complete
        && !request.verification_id.is_empty()
    {
        let result = match jobs.verify(name, &request.verification_id).await {
            Ok(Verification::Unfinished) => None,
            Ok(Verification::Finished(result)) => Some(result),
            Err(report) => Some(Err(report)),
        };
        backup.verification = Some(api::BackupVerification {
            is_finished: result.is_some(),
            cause: result.and_then(Result::err).as_ref().map(cause),
        });
    }
    reply
}

fn backup(status: Status) -> api::Backup {
    let in_phase = |phase: api::BackupPhase| api::Backup {
        phase: phase.into(),
        ..api::Backup::default()
    };
    match status {
        Status::Absent => in_phase(api::BackupPhase::Absent),
        Status::Deleting => in_phase(api::BackupPhase::Deleting),
        Status::Failed(report) => api::Backup {
            cause: Some(cause(&report)),
            ..in_phase(api::BackupPhase::Failed)
        },
        Status::Running(progress) => api::Backup {
            n_rows: progress.rows.load(Ordering::Relaxed),
            n_attachments: progress.attachments.load(Ordering::Relaxed),
            size_bytes: progress.bytes.load(Ordering::Relaxed),
            ..in_phase(api::BackupPhase::Running)
        },
        Status::Complete(manifest) => api::Backup {
            key_id: manifest.newest_key().to_string(),
            recovery_fingerprint: manifest.recovery.map(|keys| keys.fingerprint).unwrap_or_default(),
            point_unix_ms: manifest.point_unix_ms,
            finished_unix_ms: manifest.finished_unix_ms,
            n_rows: manifest.rows,
            n_attachments: manifest.attachments,
            n_attachments_missing: manifest.attachments_missing,
            loss: manifest.loss.map(|loss| api::BackupLoss {
                n_lost_attachments: loss.lost_attachments,
                n_damaged_attachments: loss.damaged_attachments,
                n_damaged_rows: loss.damaged_rows,
                n_lost_slots: loss.lost_slots,
            }),
            size_bytes: manifest.bytes,
            write_pause_ms: manifest.write_pause_ms,
            ..in_phase(api::BackupPhase::Complete)
        },
    }
}
