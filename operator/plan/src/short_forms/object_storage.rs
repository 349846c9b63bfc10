//! `spec.objectStorage` and `spec.restore.from`: attachments and backups in one bucket.
//!
//! A cluster writes below `CLUSTER_ID/attachments/ID` and `CLUSTER_ID/backups/ID`. The ID belongs to its
//! data: it is new with new databases, so that a copy never shares the original's files, and stays as long as
//! they do. A Secret without an owner keeps it while no TimCluster exists.

use serde_json::{Value, json};
use tim_crds::{
    TimCluster, TimClusterSpec,
    cluster::{Retention, S3},
};

use crate::{backup::unfinished_restore, intent::hash};

/// Key of the ID in the Secret of [`crate::names::object_storage_secret`].
pub const ID_KEY: &str = "id";

const NIGHTLY: &str = "0 3 * * *";
const ONE_WEEK: Retention = Retention {
    keep_last: 1,
    keep_days: Some(7),
};

pub(super) fn expand(cluster: &mut TimCluster) {
    expand_restore(&mut cluster.spec);
    let (Some(bucket), Some(id)) = (cluster.spec.object_storage.clone(), object_storage_id(cluster)) else {
        return;
    };
    let cluster_id = cluster.cluster_id();
    let own = |kind: &str| below(&bucket, &[cluster_id.as_str(), kind, id.as_str()]);
    let spec = &mut cluster.spec;
    spec.attachments.s3.get_or_insert_with(|| own("attachments"));
    let backup = spec.backup.get_or_insert_default();
    backup.s3.get_or_insert_with(|| own("backups"));
    backup.schedule.get_or_insert_with(|| NIGHTLY.to_owned());
    backup.retention.get_or_insert(ONE_WEEK);
    let inline = &mut spec.config.inline;
    // A section of another type is refused when the configuration is rendered.
    if !inline.contains_key("backup.incremental")
        && let Value::Object(section) = inline.entry("backup").or_insert_with(|| json!({}))
    {
        section.entry("incremental").or_insert(Value::Bool(true));
    }
}

/// Returns the field that the user wrote for `field` of an expanded spec.
pub(crate) fn written_field<'a>(cluster: &TimCluster, field: &'a str) -> &'a str {
    let spec = &cluster.spec;
    let (kind, s3) = match field {
        "spec.attachments.s3" => ("attachments", spec.attachments.s3.as_ref()),
        "spec.backup.s3" => (
            "backups",
            spec.backup.as_ref().and_then(|backup| backup.s3.as_ref()),
        ),
        _ => return field,
    };
    let (Some(bucket), Some(id)) = (spec.object_storage.as_deref(), object_storage_id(cluster)) else {
        return field;
    };
    let derived = below(bucket, &[cluster.cluster_id().as_str(), kind, id.as_str()]);
    if s3 == Some(&derived) {
        "spec.objectStorage"
    } else {
        field
    }
}

/// Replaces `from` by the prefix of that cluster's backups.
fn expand_restore(spec: &mut TimClusterSpec) {
    let Some(restore) = &mut spec.restore else {
        return;
    };
    let bucket = restore.s3.as_ref().or(spec.object_storage.as_deref());
    let (Some(from), Some(bucket)) = (&restore.from, bucket) else {
        return;
    };
    let (cluster_id, id) = from.split_once('/').unwrap_or((from.as_str(), ""));
    let backups = below(bucket, &[cluster_id, "backups", id]);
    restore.s3 = Some(backups);
    restore.from = None;
}

fn below(bucket: &S3, path: &[&str]) -> S3 {
    let mut segments = vec![bucket.prefix.as_deref().unwrap_or_default().trim_end_matches('/')];
    segments.extend_from_slice(path);
    segments.retain(|segment| !segment.is_empty());
    S3 {
        prefix: Some(segments.join("/")),
        ..bucket.clone()
    }
}

/// Returns the value of `status.objectStorageId`. A new ID derives from the UID, which is random.
pub fn object_storage_id(cluster: &TimCluster) -> Option<String> {
    cluster.spec.object_storage.as_ref()?;
    let status = cluster.status.as_ref();
    let known = status.and_then(|status| status.object_storage_id.clone());
    Some(known.unwrap_or_else(|| hash(&cluster.metadata.uid)))
}

/// Returns the ID that the Secret must have. An unfinished restore leaves the Secret as it is, because giving
/// the restore up returns to the earlier databases.
pub fn id_to_record(cluster: &TimCluster) -> Option<String> {
    if unfinished_restore(cluster).is_some() {
        return None;
    }
    object_storage_id(cluster)
}

/// Gives a TimCluster that continues earlier databases the ID from the Secret. Call it before
/// [`super::expand`].
pub fn with_recorded_id(cluster: &TimCluster, recorded: Option<&str>) -> TimCluster {
    let mut cluster = cluster.clone();
    if let Some(id) = recorded
        && unfinished_restore(&cluster).is_none()
    {
        let status = cluster.status.get_or_insert_default();
        status.object_storage_id.get_or_insert_with(|| id.to_owned());
    }
    cluster
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_bucket_is_traced_to_the_short_form() {
        let spec = json!({"objectStorage": {"bucket": "chat"}, "backup": {"s3": {"bucket": "own"}}});
        let mut cluster = TimCluster::new("chat", serde_json::from_value(spec).unwrap());
        expand(&mut cluster);
        assert_eq!(
            written_field(&cluster, "spec.attachments.s3"),
            "spec.objectStorage"
        );
        assert_eq!(written_field(&cluster, "spec.backup.s3"), "spec.backup.s3");
    }
}
