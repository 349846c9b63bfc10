//! Where and when a cluster is backed up, and the backup that it starts from.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::S3;
use crate::Time;

/// Destination, schedule and retention of backups.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.schedule) || has(self.retention) || oldSelf.hasValue() && has(oldSelf.value().schedule) && !has(oldSelf.value().retention)").optional_old_self(true).message(
        "TIM-C102 backup.schedule needs backup.retention, or erased data stays in the backups for ever"
    )
)]
pub struct Backup {
    /// Bucket that receives the backups. A change triggers a rolling restart and leaves existing backups
    /// where they are. Defaults to `objectStorage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3>,
    /// Cron expression in UTC: five fields, or `@hourly`, `@daily`, `@weekly` or `@monthly`. If omitted,
    /// backups are taken nightly with `objectStorage`, and otherwise only on request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 128),
        regex(pattern = r"^(@(hourly|daily|weekly|monthly)|[-0-9A-Za-z*/,#]+( +[-0-9A-Za-z*/,#]+){4})$")
    )]
    pub schedule: Option<String>,
    /// Deletes old scheduled backups. Required with a new schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// Seconds after its creation at which an unfinished TimBackup fails, and after which a scheduled backup
    /// is overdue.
    #[serde(default = "timeout_seconds")]
    #[schemars(range(min = 60, max = 604800))]
    pub timeout_seconds: u32,
    /// Hours between verifications, in which a node reads all of the newest backup. The default is 168, and 0
    /// disables them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 8760))]
    pub verify_interval_hours: Option<u32>,
}

impl Default for Backup {
    fn default() -> Self {
        Self {
            s3: None,
            schedule: None,
            retention: None,
            timeout_seconds: timeout_seconds(),
            verify_interval_hours: None,
        }
    }
}

fn timeout_seconds() -> u32 {
    21_600
}

/// A completed scheduled backup is deleted once neither rule keeps it. The newest whole one is always kept.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Keeps this many of the newest backups, whatever their age.
    #[schemars(range(min = 1, max = 1000))]
    pub keep_last: u32,
    /// Also keeps every backup that is younger than this many days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub keep_days: Option<u32>,
}

/// The backup that a new cluster starts from.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.from) || !has(self.backupName) || self.from.contains('/')").message(
        "TIM-C102 restore.backupName needs the ID in from. try: from: NAMESPACE.NAME/ID, as in the backup's place"
    )
)]
pub struct Restore {
    /// The cluster whose backups are in `objectStorage`, as NAMESPACE.NAME or its `clusterId`. If several
    /// clusters had that name, add a slash and the `status.objectStorageId` of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 128),
        regex(pattern = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?(/[0-9a-f]+)?$")
    )]
    pub from: Option<String>,
    /// Name of the backup under the bucket's prefix, as in `status.backupName` of its TimBackup. If omitted,
    /// the newest whole backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[-A-Za-z0-9_][-A-Za-z0-9_.]*$"))]
    pub backup_name: Option<String>,
    /// Bucket that holds the backup. Read access is enough. Defaults to `objectStorage`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3>,
    /// Restores a damaged backup without its damaged parts. If omitted, any damage fails the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub skip_damaged: Option<SkipDamaged>,
}

impl Restore {
    /// Returns the backup as the status names it.
    pub fn shown_name(&self) -> &str {
        self.backup_name.as_deref().unwrap_or("(newest)")
    }
}

/// The damaged parts of a backup that a restore may leave out.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipDamaged {
    /// Only attachments.
    Attachments,
    /// Also rows, whose absence can stop delivery or widen access.
    All,
}

/// Results of the cluster's backups.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct BackupSummary {
    /// Name in the bucket of the newest completed backup that lacks no data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub last_successful_backup: Option<String>,
    /// The point in time that this backup contains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_successful_time: Option<Time>,
    /// Latest scheduled time for which a TimBackup was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_schedule_time: Option<Time>,
    /// Next scheduled time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_schedule_time: Option<Time>,
    /// Time since which a scheduled backup has been due and no whole one has completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_since: Option<Time>,
    /// Time at which a verification last found a backup intact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_verified_time: Option<Time>,
}
