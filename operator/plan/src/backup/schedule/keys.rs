//! Whether the newest backup can be opened after the namespace has been lost with its Secrets.

use tim_catalogue::{Report, kubernetes_keys::BACKUP_KEYS_NOT_SAVED};
use tim_crds::backup::BackupPhase;
use tim_crds::{TimBackup, TimCluster, labels::ANNOTATION_SAVED_KEY};

use super::HEALTHY;

/// Reports a newest backup that has neither a recovery key nor a verified copy of its storage key. Its keys
/// open the older backups too. `backups` has the newest first.
pub(super) fn unsaved(cluster: &TimCluster, backups: &[&TimBackup]) -> Option<Report> {
    // Deleting the TimBackups saves no key.
    let is_saved = is_saved(cluster, backups).unwrap_or_else(|| {
        let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        !conditions.any(|before| before.type_ == HEALTHY && before.reason == BACKUP_KEYS_NOT_SAVED.reason)
    });
    let observed = "the latest backup has no recovery key, and is unreadable if the namespace is lost";
    (!is_saved).then(|| Report::new(&BACKUP_KEYS_NOT_SAVED, observed))
}

/// Returns `None` without a completed backup.
pub(super) fn is_saved(cluster: &TimCluster, backups: &[&TimBackup]) -> Option<bool> {
    let mut completed = backups
        .iter()
        .filter(|backup| backup.phase() == BackupPhase::Completed);
    let key = completed.find_map(|backup| backup.status.as_ref()?.storage_key.as_ref())?;
    let annotations = cluster.metadata.annotations.as_ref();
    let verified = annotations.and_then(|annotations| annotations.get(ANNOTATION_SAVED_KEY));
    Some(key.recovery_key.is_some() || verified == Some(&key.id))
}
