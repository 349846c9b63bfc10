//! `TimRepartition`: one data migration between databases, and its progress.

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Condition, Time};

/// Longest rollback window, in seconds.
pub const ROLLBACK_WINDOW_SECONDS_MAX: u32 = 604_800;
/// Highest throttle, in rows per second.
pub const ROWS_PER_SECOND_MAX: u32 = 1_000_000_000;

/// An online data migration between databases. `clusterRef`, `operation` and `cutover.policy` are immutable.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[kube(
    group = "timcluster.io",
    version = "v1alpha1",
    kind = "TimRepartition",
    namespaced,
    status = "TimRepartitionStatus",
    derive = "PartialEq",
    derive = "Default",
    shortname = "timr",
    category = "tim",
    doc = "An online data migration between the databases of a TimCluster.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase", description = "Current phase of the repartition."),
    printcolumn(name = "Percent", type_ = "integer", json_path = ".status.progress.percent", description = "Percentage copied; -1 if unknown. Reaches 100 only when the copy is complete."),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "ETA", type_ = "integer", json_path = ".status.progress.etaSeconds", description = "Estimated seconds until the copy is complete.", priority = 1),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.phaseReason", description = "Reason for the current phase.", priority = 1),
    validation = Rule::new("size(self.metadata.name) <= 63").message("TIM-C106 metadata.name must have at most 63 characters")
)]
#[x_kube(
    validation = Rule::new("self.clusterRef == oldSelf.clusterRef && self.operation == oldSelf.operation && self.cutover.policy == oldSelf.cutover.policy").message(
        "TIM-C104 clusterRef, operation and cutover.policy cannot be changed. try: cancel this TimRepartition (spec.cancel: true) and create another"
    ),
    validation = Rule::new("!has(self.rollback) || self.rollback.windowSeconds == 0 || has(oldSelf.rollback) && oldSelf.rollback.windowSeconds > 0").message(
        "TIM-C104 rollback.windowSeconds cannot be raised from 0: a rollback window must be set at creation and cannot be reopened. try: create another TimRepartition"
    ),
    validation = Rule::new("!has(oldSelf.rollback) || !oldSelf.rollback.requested || has(self.rollback) && self.rollback.requested").message(
        "TIM-C104 rollback.requested cannot be undone. try: create another TimRepartition"
    ),
    validation = Rule::new("!oldSelf.cancel || self.cancel").message("TIM-C104 cancel cannot be undone. try: create another TimRepartition")
)]
#[serde(rename_all = "camelCase")]
pub struct TimRepartitionSpec {
    /// TimCluster to repartition, in the same namespace.
    pub cluster_ref: ClusterRef,
    /// Operation to perform. Set exactly one.
    pub operation: Operation,
    /// Policy for the cutover to the target database.
    #[serde(default)]
    pub cutover: Cutover,
    /// Cancels the repartition, deleting the copy and leaving the source unchanged. Has no effect after the
    /// cutover.
    #[serde(default)]
    pub cancel: bool,
    /// Suspends the copy and the cleanup, and keeps their progress. A cutover, rollback window or rollback
    /// continues.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Limits the copy rate. Unlimited by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throttle: Option<Throttle>,
    /// Keeps the source up to date after the cutover, so that the repartition can be rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Rollback>,
}

/// Limits the copy rate.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Throttle {
    /// Maximum rows copied per second; 0 is unlimited.
    #[serde(default)]
    #[schemars(range(min = 0, max = 1000000000))]
    pub rows_per_second: u32,
}

/// The rollback window.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!self.requested || self.windowSeconds > 0").message(
    "TIM-C102 rollback.requested requires windowSeconds above 0. try: cancel before the cutover, or move the range back after it"
))]
pub struct Rollback {
    /// Seconds after the cutover during which a rollback is possible. Set it to 0 to close the window early.
    #[serde(default)]
    #[schemars(range(min = 0, max = 604800))]
    pub window_seconds: u32,
    /// Returns the range to the source, including writes made since the cutover. Before the cutover, it
    /// cancels the repartition. Cannot be undone.
    #[serde(default)]
    pub requested: bool,
}

/// A TimCluster in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Name of the TimCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

/// Operation to perform. Set exactly one.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(has(self.split) ? 1 : 0) + (has(self.move) ? 1 : 0) + (has(self.merge) ? 1 : 0) + (has(self.divide) ? 1 : 0) == 1").message(
    "TIM-C105 operation: exactly one of [split, move, merge, divide] is required"
))]
pub struct Operation {
    /// Splits a range in two and moves the upper part to another database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split: Option<Split>,
    /// Moves a whole range to another database.
    #[serde(default, rename = "move", skip_serializing_if = "Option::is_none")]
    pub move_: Option<Move>,
    /// Joins a range to the one below it, moving its data to that range's database if needed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merge: Option<Merge>,
    /// Divides a range into two on the same database, so that the lower one can move alone. It copies
    /// nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub divide: Option<Divide>,
}

impl Operation {
    /// Splits the range that starts at `from` and moves the slots from `at` upwards to `target`.
    pub fn split(from: u32, at: u32, target: impl Into<String>) -> Self {
        let database = target.into();
        Self {
            split: Some(Split {
                from,
                at: vec![at],
                targets: vec![SplitTarget { database }],
            }),
            ..Self::default()
        }
    }

    /// Moves the range that starts at `from` to `target`.
    pub fn move_to(from: u32, target: impl Into<String>) -> Self {
        let to = target.into();
        Self {
            move_: Some(Move { from, to }),
            ..Self::default()
        }
    }

    /// Joins the range that starts at `from` to the one below it.
    pub fn merge(from: u32) -> Self {
        Self {
            merge: Some(Merge { from }),
            ..Self::default()
        }
    }

    /// Divides the range that starts at `from`, so that another one starts at `at`.
    pub fn divide(from: u32, at: u32) -> Self {
        Self {
            divide: Some(Divide { from, at }),
            ..Self::default()
        }
    }
}

/// Divides a range into two on the same database.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.at > self.from").message("TIM-C102 divide.at must be greater than divide.from and inside the range"))]
pub struct Divide {
    /// First slot of the range, as listed in the TimCluster's `status.partitions`. If earlier repartitions
    /// change that range, the one that then has `at` is divided.
    #[schemars(range(min = 0, max = 1048575))]
    pub from: u32,
    /// First slot of the new upper range.
    #[schemars(range(min = 1, max = 1048575))]
    pub at: u32,
}

/// Moves a whole range to another database.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Move {
    /// First slot of the range, as listed in the TimCluster's `status.partitions`.
    #[schemars(range(min = 0, max = 1048575))]
    pub from: u32,
    /// Name of a database in `spec.databases` of the TimCluster.
    #[schemars(length(min = 1, max = 40))]
    pub to: String,
}

/// Joins a range to the one below it.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Merge {
    /// First slot of the upper range, as listed in the TimCluster's `status.partitions`.
    #[schemars(range(min = 1, max = 1048575))]
    pub from: u32,
}

/// Splits a range in two and moves the upper part to another database.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.at.all(a, a > self.from)").message("TIM-C102 split.at must be greater than split.from and inside the range"),
    validation = Rule::new("size(self.at) == size(self.targets)").message("TIM-C102 split needs one target for each slot in at")
)]
pub struct Split {
    /// First slot of the range to split, as listed in the TimCluster's `status.partitions`.
    #[schemars(range(min = 0, max = 1048575))]
    pub from: u32,
    /// Split point: the first slot to move.
    #[schemars(length(min = 1, max = 1), inner(range(min = 1, max = 1048575)))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub at: Vec<u32>,
    /// Target database for the moved slots.
    #[schemars(length(min = 1, max = 1))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub targets: Vec<SplitTarget>,
}

/// Target database for the moved slots.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct SplitTarget {
    /// Name of a database in `spec.databases` of the TimCluster.
    #[schemars(length(min = 1, max = 40))]
    pub database: String,
}

/// Policy for the cutover to the target database.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.approved) || !self.approved || self.policy == 'Manual'").message(
    "TIM-C102 cutover.approved has no effect without policy: Manual"
))]
pub struct Cutover {
    /// With Automatic, the cutover starts as soon as the copy is verified. With Manual, it also waits for
    /// `approved`.
    #[serde(default)]
    pub policy: CutoverPolicy,
    /// Allows a Manual cutover. Can be set before the copy is complete.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub approved: bool,
}

/// Policy for the cutover to the target database.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum CutoverPolicy {
    /// As soon as the copy is verified.
    #[default]
    Automatic,
    /// When the copy is verified and `approved` is set.
    Manual,
}

/// Observed state of the repartition.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct TimRepartitionStatus {
    /// Spec generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Current phase of the repartition.
    #[serde(default)]
    pub phase: RepartitionPhase,
    /// Reason for the current phase, such as the cause of a delay or failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub phase_reason: Option<String>,
    /// Idempotency key that prevents the nodes from starting the operation twice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub operation_id: Option<String>,
    /// Epoch that takes effect at the cutover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fencing_epoch: Option<i64>,
    /// Progress of each resulting range.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["from".into()]))]
    pub ranges: Vec<RangeProgress>,
    /// Overall progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// Cutover status.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cutover: Option<CutoverStatus>,
    /// True once the repartition can no longer be cancelled. See `cutover.reversible` for rollback.
    #[serde(default)]
    pub point_of_no_return: bool,
    /// Standard Kubernetes status conditions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Time at which the nodes accepted the operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// Time at which the operation finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
}

/// Current phase of the repartition.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum RepartitionPhase {
    /// Not started; see `phaseReason`.
    #[default]
    Pending,
    /// Creating the schema and write fence on the target.
    PreparingTargets,
    /// Copying rows.
    Copying,
    /// Replaying changes made during the copy.
    CatchingUp,
    /// Comparing source and target.
    Verifying,
    /// The copy is verified and kept up to date until `cutover.approved` is set.
    ReadyToCutOver,
    /// Closing the write fence on the source.
    CuttingOver,
    /// The target serves the range, and changes are copied back to the source until the rollback window
    /// closes.
    Switched,
    /// Deleting moved rows from the source.
    Cleaning,
    /// Finished successfully.
    Completed,
    /// The copy is being removed.
    Canceling,
    /// Cancelled. The source is unchanged.
    Canceled,
    /// Failed. The source serves the range, unless `phaseReason` names another database after a rewind.
    Failed,
    /// Suspended by `spec.paused`.
    Paused,
    /// Returning the range to the source.
    RollingBack,
    /// Rolled back. The source serves the range, including writes made since the cutover.
    RolledBack,
}

impl RepartitionPhase {
    /// Returns whether the phase is terminal.
    pub fn is_final(self) -> bool {
        matches!(
            self,
            Self::Completed | Self::Canceled | Self::Failed | Self::RolledBack
        )
    }

    /// Returns the name shown to users.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::PreparingTargets => "PreparingTargets",
            Self::Copying => "Copying",
            Self::CatchingUp => "CatchingUp",
            Self::Verifying => "Verifying",
            Self::ReadyToCutOver => "ReadyToCutOver",
            Self::CuttingOver => "CuttingOver",
            Self::Switched => "Switched",
            Self::Cleaning => "Cleaning",
            Self::Completed => "Completed",
            Self::Canceling => "Canceling",
            Self::Canceled => "Canceled",
            Self::Failed => "Failed",
            Self::Paused => "Paused",
            Self::RollingBack => "RollingBack",
            Self::RolledBack => "RolledBack",
        }
    }
}

/// Progress of one range.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RangeProgress {
    /// First slot.
    pub from: u32,
    /// Source database.
    #[schemars(length(max = 40))]
    pub source: String,
    /// Target database.
    #[schemars(length(max = 40))]
    pub target: String,
    /// Rows copied so far.
    #[serde(default)]
    pub rows_copied: i64,
    /// Estimated number of rows; -1 if unknown.
    #[serde(default)]
    pub rows_estimated: i64,
    /// Rows found equal by the last verification. Excludes rows with changes that were still to be copied.
    #[serde(default)]
    pub rows_verified: i64,
    /// Mismatches found during verification.
    #[serde(default)]
    pub mismatches: i64,
}

/// Overall progress.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Progress {
    /// Percentage copied; -1 if unknown. Reaches 100 only when the copy is complete.
    pub percent: i32,
    /// Estimated seconds until the copy is complete. Set only while copying.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eta_seconds: Option<i64>,
    /// Measured copy rate. Set only while copying.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows_per_second: Option<i64>,
    /// Time of the last change to the counters. Within a phase, they are refreshed every 1 to 10 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updated_at: Option<Time>,
}

/// Cutover status.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct CutoverStatus {
    /// Number of cutover attempts.
    #[serde(default)]
    pub attempts: i32,
    /// Write pause during the last attempt, in milliseconds.
    #[serde(default)]
    pub last_write_pause_millis: i64,
    /// Time of the successful cutover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switched_at: Option<Time>,
    /// Whether a rollback is possible now.
    #[serde(default)]
    pub reversible: bool,
    /// Time at which the rollback window closes. Set only while it is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_deadline: Option<Time>,
}
