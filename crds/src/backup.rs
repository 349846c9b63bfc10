//! `TimBackup`: one backup of a cluster.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Condition, Time, repartition::ClusterRef};

/// One backup of a TimCluster. Deleting this object leaves the backup in the bucket.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[kube(
    group = "timcluster.io",
    version = "v1alpha1",
    kind = "TimBackup",
    namespaced,
    status = "TimBackupStatus",
    derive = "PartialEq",
    derive = "Default",
    shortname = "timb",
    category = "tim",
    doc = "One backup of a TimCluster. Deleting this object leaves the backup in the bucket. Skipped by `tim up`.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Current phase of the backup."),
    printcolumn(name = "Lacks Data", type_ = "string", json_path = ".status.conditions[?(@.type=='LacksData')].status", description = "True if the backup lacks data that the cluster had lost."),
    printcolumn(name = "Backup", type_ = "string", json_path = ".status.backupName", description = "Name of the backup in the bucket."),
    printcolumn(name = "Key", type_ = "string", json_path = ".status.storageKey.id", description = "Storage key that a restore needs."),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.phaseReason", description = "Reason for the current phase.", priority = 1),
    printcolumn(name = "Verification", type_ = "string", json_path = ".status.verification.result", description = "Result of the latest verification.", priority = 1),
    validation = Rule::new("size(self.metadata.name) <= 63").message("TIM-C106 metadata.name must have at most 63 characters")
)]
#[x_kube(
    validation = Rule::new("self.clusterRef == oldSelf.clusterRef").message("TIM-C104 clusterRef cannot be changed. try: create another TimBackup"),
    validation = Rule::new("!oldSelf.deleteData || self.deleteData").message("TIM-C104 deleteData cannot be undone. try: create another TimBackup")
)]
#[serde(rename_all = "camelCase")]
pub struct TimBackupSpec {
    /// TimCluster to back up, in the same namespace. Its `spec.backup` names the bucket. Immutable.
    pub cluster_ref: ClusterRef,
    /// Stops the backup, deletes it from the bucket and then deletes this object. Retention sets this field.
    /// Cannot be undone.
    #[serde(default)]
    pub delete_data: bool,
}

/// Observed state of the backup.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct TimBackupStatus {
    /// Spec generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Current phase of the backup.
    #[serde(default)]
    pub phase: BackupPhase,
    /// Cause of a delay, a failure or a loss, and its remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub phase_reason: Option<String>,
    /// Name of the backup in the bucket, for `spec.restore.backupName`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub backup_name: Option<String>,
    /// `s3://BUCKET/PREFIX/NAME`. Set once complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1100))]
    pub location: Option<String>,
    /// Storage key that a restore needs. Set once complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_key: Option<RequiredKey>,
    /// The point in time that the backup contains. Set once complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub point_in_time: Option<Time>,
    /// Node that runs the current attempt, or that completed the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub node: Option<String>,
    /// Number of attempts started. Each continues the previous one.
    #[serde(default)]
    pub attempts: i32,
    /// Amount of data written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<BackupProgress>,
    /// Data that the backup lacks. It is whole if all counts are 0. Set once complete, except for an old
    /// backup that did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<BackupLoss>,
    /// Standard Kubernetes status conditions: `Complete`, `LacksData`, `Failed` and `Waiting`. Only the one
    /// that is true is listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Time at which the backup completed or failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
    /// The latest verification. Each new value of the annotation `timcluster.io/verify` requests one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verification: Option<Verification>,
}

/// A check in which a node reads all of a completed backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Verification {
    /// The first 64 characters of the annotation that requested it.
    #[schemars(length(max = 64))]
    pub request: String,
    /// Time at which it started.
    pub start_time: Time,
    /// Time at which it ended. Absent while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
    /// Node that reads the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    pub node: Option<String>,
    /// Its result or, while it runs, the previous one. Only `Intact` replaces `Damaged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<VerificationResult>,
    /// Reason for a result other than `Intact`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub message: Option<String>,
}

/// Result of a verification.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerificationResult {
    /// Every file is as it was written.
    Intact,
    /// A file is missing, truncated or modified.
    Damaged,
    /// The backup could not be read to its end.
    Failed,
    /// The cluster is stopped, has another destination, or runs a version that cannot verify.
    Skipped,
}

/// Current phase of the backup.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum BackupPhase {
    /// No attempt is running; see `phaseReason`.
    #[default]
    Pending,
    /// A node is writing the backup.
    Running,
    /// The backup is in the bucket. `loss` shows whether it is whole.
    Completed,
    /// The operator has stopped retrying; see `phaseReason`.
    Failed,
    /// The backup is being deleted from the bucket.
    Deleting,
}

/// Storage key that a restore needs.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RequiredKey {
    /// Secret that held the key when the backup completed.
    #[schemars(length(max = 253))]
    pub secret_name: String,
    /// Newest key that the backup needs, as GENERATION-HASH. Later versions of the Secret also contain it.
    #[schemars(length(max = 128))]
    pub id: String,
    /// Fingerprint of the recovery key that also opens the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub recovery_key: Option<String>,
}

/// Amount of data written.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct BackupProgress {
    /// Number of database rows.
    pub rows: i64,
    /// Number of attachments.
    pub attachments: i64,
    /// Number of attachments that were deleted before they could be copied, or are lost.
    pub missing_attachments: i64,
    /// Size in bytes.
    pub bytes: i64,
    /// Time of the last change to the counters, which are refreshed at most every 10 seconds.
    pub updated_at: Time,
}

/// Data that the cluster had already lost, and that a backup therefore lacks.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct BackupLoss {
    /// Number of attachments that have not been deleted, but have no file.
    pub lost_attachments: i64,
    /// Number of files that do not decrypt.
    pub damaged_attachments: i64,
    /// Number of database rows that do not decrypt, of conversations that disagree with their messages, and
    /// of tables without a primary key.
    pub damaged_rows: i64,
    /// Number of slots whose database was lost.
    #[serde(default)]
    pub lost_slots: i64,
}

/// A lost slot outweighs any number of single items, so that retention keeps a backup that has the slot.
const ITEMS_PER_SLOT: i64 = 1 << 40;

impl BackupLoss {
    /// Returns a measure of the lost and damaged items, by which backups can be compared.
    pub fn total(self) -> i64 {
        self.lost_attachments
            .saturating_add(self.damaged_attachments)
            .saturating_add(self.damaged_rows)
            .saturating_add(self.lost_slots.saturating_mul(ITEMS_PER_SLOT))
    }
}

impl std::fmt::Display for BackupLoss {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.lost_slots > 0 {
            write!(formatter, "slots of lost databases: {}, ", self.lost_slots)?;
        }
        write!(
            formatter,
            "lost attachments: {}, damaged attachments: {}, damaged rows: {}",
            self.lost_attachments, self.damaged_attachments, self.damaged_rows
        )
    }
}

impl TimBackupStatus {
    /// Returns `loss` if the backup is known to lack data.
    pub fn known_loss(&self) -> Option<BackupLoss> {
        self.loss.filter(|loss| loss.total() > 0)
    }

    /// Returns how many items a completed backup may lack. One without `loss` counts lost and deleted
    /// attachments together.
    pub fn possible_loss(&self) -> i64 {
        let missing = self
            .progress
            .as_ref()
            .map_or(0, |progress| progress.missing_attachments);
        self.loss.map_or(missing, BackupLoss::total)
    }
}

impl TimBackup {
    /// Returns a backup of `cluster` that has not been created yet.
    pub fn of_cluster(name: &str, cluster: &str) -> Self {
        let spec = TimBackupSpec {
            cluster_ref: ClusterRef {
                name: cluster.to_owned(),
            },
            delete_data: false,
        };
        Self::new(name, spec)
    }

    /// Returns `status.verification`.
    pub fn verification(&self) -> Option<&Verification> {
        self.status.as_ref()?.verification.as_ref()
    }

    /// Returns whether a verification has found damage.
    pub fn is_damaged(&self) -> bool {
        self.verification().and_then(|verification| verification.result) == Some(VerificationResult::Damaged)
    }

    /// Returns `status.phase`, which is Pending until the operator writes a status.
    pub fn phase(&self) -> BackupPhase {
        self.status
            .as_ref()
            .map(|status| status.phase)
            .unwrap_or_default()
    }
}
