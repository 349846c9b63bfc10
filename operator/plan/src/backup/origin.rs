//! Ties a TimBackup to its backup in the bucket, also after it has been recreated without its status.

use tim_crds::{TimBackup, TimCluster, labels};

/// Characters of the UID in the name.
const UID_CHARACTERS: usize = 8;

/// Returns the name in the bucket.
pub fn backup_name(backup: &TimBackup) -> String {
    let recorded = backup
        .status
        .as_ref()
        .and_then(|status| status.backup_name.as_deref());
    recorded
        .or(annotated_name(backup))
        .map_or_else(|| own_name(backup), str::to_owned)
}

/// Returns the value for [`labels::ANNOTATION_BACKUP_NAME`] if the object lacks it. It is written before any
/// other step.
pub fn missing_annotation(backup: &TimBackup) -> Option<String> {
    let name = backup_name(backup);
    (backup.metadata.deletion_timestamp.is_none() && annotation(backup) != Some(name.as_str()))
        .then_some(name)
}

/// Returns whether the object is a copy of an earlier one, or an earlier cluster has scheduled it. Its name
/// suggests an earlier time, so it reports the backup that exists, and never takes one.
pub(super) fn is_inherited(backup: &TimBackup, cluster: Option<&TimCluster>) -> bool {
    let uids = scheduler(backup).zip(cluster.and_then(|cluster| cluster.metadata.uid.as_deref()));
    annotated_name(backup).is_some_and(|name| name != own_name(backup))
        || uids.is_some_and(|(scheduler, cluster)| scheduler != cluster)
}

/// Returns the UID of the cluster whose schedule created the object.
pub(super) fn scheduler(backup: &TimBackup) -> Option<&str> {
    let all = backup.metadata.labels.as_ref()?;
    all.get(labels::LABEL_SCHEDULED_BY).map(String::as_str)
}

/// Includes part of the UID, so that a new object never reports an older backup as its own.
fn own_name(backup: &TimBackup) -> String {
    let uid = backup.metadata.uid.as_deref().unwrap_or_default();
    let suffix: String = uid.chars().take(UID_CHARACTERS).collect();
    format!("{}-{suffix}", backup.metadata.name.as_deref().unwrap_or_default())
}

fn annotation(backup: &TimBackup) -> Option<&str> {
    let all = backup.metadata.annotations.as_ref()?;
    all.get(labels::ANNOTATION_BACKUP_NAME).map(String::as_str)
}

/// Ignores an annotation that was copied from a TimBackup of another name.
fn annotated_name(backup: &TimBackup) -> Option<&str> {
    let annotated = annotation(backup)?;
    let (name, _) = annotated.rsplit_once('-')?;
    (Some(name) == backup.metadata.name.as_deref()).then_some(annotated)
}
