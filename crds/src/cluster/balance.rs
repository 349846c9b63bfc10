//! Balanced mode, in which the operator derives the layout from weights and measurements.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{MaintenanceWindow, Range};
use crate::Time;

/// When the plans of Balanced mode run.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.pauseOutsideWindows) || !self.pauseOutsideWindows || has(self.maintenanceWindows) && size(self.maintenanceWindows) > 0").message(
    "TIM-C102 partitioning.balance.pauseOutsideWindows has no effect without maintenanceWindows"
))]
pub struct Balance {
    /// With Manual, a plan waits until `approvedPlan` names it.
    #[serde(default)]
    pub approval: PlanApproval,
    /// The `status.balance.plan.id` of the plan that may run. Only Manual approval needs it, and the first
    /// plan of Declarative mode (`status.layoutPlan.awaitsApproval`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 13), regex(pattern = r"^plan-[0-9a-f]{8}$"))]
    pub approved_plan: Option<String>,
    /// Periods in which a step may begin and cut over. If empty, at any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
    /// Also suspends a step's copy, verification and cleanup outside the windows. Recent changes are still
    /// copied.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pause_outside_windows: bool,
    /// A spare comes into use when a database's data would exceed this percentage of its `capacity` without
    /// it. Defaults to 80.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub spare_threshold_percent: Option<u32>,
}

/// Whether a plan needs approval.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum PlanApproval {
    /// A plan runs without approval.
    #[default]
    Automatic,
    /// A plan runs once `approvedPlan` names it.
    Manual,
}

/// The databases' shares, and the plan that corrects them.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct BalanceStatus {
    /// What the balancer is doing.
    pub state: BalanceState,
    /// The reason for the state.
    #[schemars(length(max = 512))]
    pub message: String,
    /// Estimates for each database. They are refreshed when one has changed by 5 %.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub databases: Vec<DatabaseShare>,
    /// The proposed or running plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<BalancePlan>,
    /// Why no step may begin or cut over now. Unset while the plan's conditions hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512))]
    pub hold: Option<String>,
}

/// What the balancer is doing.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum BalanceState {
    /// The nodes have not reported measurements.
    #[default]
    Measuring,
    /// Every database is close to its share.
    Balanced,
    /// A database is far from its share, and no move would help.
    Uneven,
    /// The plan needs approval.
    AwaitingApproval,
    /// The window is closed, or no rows move. The message names the cause.
    Waiting,
    /// At least one step is moving rows.
    Moving,
    /// The plan cannot continue, or no plan can relieve a full database, until an administrator acts.
    Halted,
}

/// Estimates for one database. Its load is its bytes plus four weeks of its writes.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct DatabaseShare {
    /// Name of the database.
    pub name: String,
    /// Its share of the load, in percent.
    pub percent: f64,
    /// The share that its weight gives it.
    pub target_percent: f64,
    /// Its share after the plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub planned_percent: Option<f64>,
    /// Size of its live rows and their index entries.
    pub bytes: u64,
    /// Days until `bytes` reaches its `capacity`, at most 3650. Unset without a capacity or without growth.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub days_until_full: Option<u64>,
    /// Seconds that it would take to move half of its data.
    pub split_seconds: u64,
}

/// The moves that give each database its share.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct BalancePlan {
    /// Identifies this plan for `approvedPlan`.
    pub id: String,
    /// Hash of the weights that the plan is for.
    pub weights_hash: String,
    /// Whether the plan has begun. Measurements then no longer change it.
    pub started: bool,
    /// Estimated bytes that all moves copy.
    pub bytes: u64,
    /// Estimated duration of all moves, without waits for windows, approvals and standbys.
    pub seconds: u64,
    /// The steps that copy data, in order. With `concurrentMoves`, a later one can begin early.
    pub moves: Vec<PlannedMove>,
    /// The resulting partition map.
    pub layout: Vec<Range>,
    /// Progress over all moves, weighted by their size. Unset until the plan has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub percent: Option<u32>,
    /// Time of the sample from which the sizes were estimated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sampled_at: Option<Time>,
    /// Risks that the operator cannot check.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A step that copies data.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct PlannedMove {
    /// First slot that moves.
    pub from: u32,
    /// First slot after those that move.
    pub until: u32,
    /// Source database.
    pub source: String,
    /// Target database.
    pub target: String,
    /// Estimated size.
    pub bytes: u64,
    /// Its progress, which is 100 from its cutover on. Unset until it has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub percent: Option<u32>,
}
