//! The pace of rolling updates, and what the operator is waiting for.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Time;

/// The pace of rolling updates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// Observes the first updated node before the update continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// Seconds between an updated node becoming ready and the drain of the next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 86400))]
    pub pause_seconds: Option<u32>,
    /// Periods in which a drain for an update may begin. If empty, at any time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub maintenance_windows: Vec<MaintenanceWindow>,
    /// Whether the Secret `NAME-last-working` keeps copies of the storage key and outbound credentials, for
    /// pods that start while one is wrong. Defaults to true; false deletes the copies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy_secrets: Option<bool>,
}

impl Rollout {
    /// Returns whether no field is set, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The test of the first updated node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Canary {
    /// Seconds for which the node must stay ready.
    #[serde(default = "default_soak_seconds")]
    #[schemars(range(min = 1, max = 604800))]
    pub soak_seconds: u32,
    /// Highest share of server errors during the soak time. It applies to the cluster's messages, and
    /// separately to the canary's own messages, logins and other requests.
    #[serde(default = "default_max_error_percent")]
    #[schemars(range(max = 100))]
    pub max_error_percent: u32,
    /// Extends the soak time until the canary has stored this many messages of its own clients. If unset, a
    /// canary without traffic passes, and the CanaryUntested condition reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1000000000))]
    pub min_messages: Option<u32>,
}

fn default_soak_seconds() -> u32 {
    300
}

fn default_max_error_percent() -> u32 {
    1
}

/// A recurring period, in UTC.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MaintenanceWindow {
    /// Days on which the window opens, in UTC. If empty, every day.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 7))]
    pub days: Vec<Weekday>,
    /// Opening time in UTC, as HH:MM.
    #[schemars(length(max = 5), regex(pattern = r"^([01][0-9]|2[0-3]):[0-5][0-9]$"))]
    pub start: String,
    /// Length of the window, in minutes.
    #[schemars(range(min = 1, max = 10080))]
    pub duration_minutes: u32,
}

/// A day of the week.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names suffice")]
pub enum Weekday {
    Monday,
    Tuesday,
    Wednesday,
    Thursday,
    Friday,
    Saturday,
    Sunday,
}

/// Progress of a rolling update that `spec.rollout` paces.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    /// Revision that is being rolled out.
    #[schemars(length(max = 64))]
    pub revision: String,
    /// Number of nodes at that revision.
    #[serde(default)]
    pub updated_nodes: u32,
    /// Time when all of them were first ready. The pause starts here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_at: Option<Time>,
    /// The canary, once it has been ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<CanaryStatus>,
}

/// The test of the first updated node.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct CanaryStatus {
    /// Name of the node.
    #[schemars(length(max = 63))]
    pub node: String,
    /// Identifies the node's process, to detect a restart.
    #[schemars(length(max = 64))]
    pub process: String,
    /// Start of the soak time.
    pub started_at: Time,
    /// Whether the soak time has ended without a failure.
    #[serde(default)]
    pub passed: bool,
    /// Why the canary has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 200))]
    pub failure: Option<String>,
    /// The nodes' message counters at the start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<MessageTotals>,
}

/// Sums of the nodes' message counters.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct MessageTotals {
    /// Identifies the processes that counted.
    #[schemars(length(max = 64))]
    pub processes: String,
    /// Messages that were stored.
    pub stored: i64,
    /// Messages that failed with a server error.
    pub failed: i64,
}

/// Something that the operator is waiting for.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct WaitStatus {
    /// What has not happened yet.
    #[schemars(length(max = 200))]
    pub reason: String,
    /// Time after which the Stalled condition reports the wait.
    pub deadline: Time,
}
