//! Databases, the partitions on them, and additions to the nodes' configuration.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Balance;
use crate::repartition::CutoverPolicy;

/// One key of a Secret in the same namespace.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct SecretKey {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret.
    #[serde(default = "dsn")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

pub(super) fn dsn() -> String {
    "dsn".into()
}

/// A database that holds partitions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Database {
    /// Database name used in the partition map.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Secret that contains the DSN (`sqlite:`, `postgres:` or `mysql:`).
    pub dsn_secret_ref: SecretKey,
    /// Lets it get data although its server does not flush commits, so a crash can lose messages.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_commit_loss: bool,
    /// In Balanced mode, the database's share of the data relative to the others. Defaults to 1; 0 empties
    /// it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 100))]
    pub weight: Option<u32>,
    /// In Balanced mode, the space for its rows and indexes, such as 500Gi. The status then forecasts when it
    /// is full.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 16),
        regex(pattern = r"^[1-9][0-9]{0,5}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)$")
    )]
    pub capacity: Option<String>,
    /// In Balanced mode, keeps the database empty until another one nears its `capacity`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spare: bool,
}

/// Assignment of slots to databases.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.mode) || self.mode != 'Declarative' || has(self.layout) && size(self.layout) > 0").message(
        "TIM-C108 partitioning.mode: Declarative requires a layout. try: copy the ranges from status.partitions.map"
    ),
    validation = Rule::new("!has(self.mode) || self.mode != 'Balanced' || !has(self.layout) || size(self.layout) == 0").message(
        "TIM-C102 partitioning.layout has no effect with mode: Balanced. try: remove it, which moves no data"
    )
)]
pub struct Partitioning {
    /// With Manual (the default), `layout` applies only at cluster creation, and later edits only set the
    /// LayoutDiffers condition. With Declarative, the operator moves data until the partition map matches
    /// `layout`. With Balanced, it derives the layout from the databases' weights and measured data.
    #[serde(default, skip_serializing_if = "PartitioningMode::is_manual")]
    pub mode: PartitioningMode,
    /// When the plans of Balanced mode run. By default, they run at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balance: Option<Balance>,
    /// How many TimRepartitions may run at once, in every mode. Defaults to 1. Those that share a database
    /// never do. Above 1, an open rollback window does not count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 32))]
    pub concurrent_moves: Option<u32>,
    /// Settings of the TimRepartitions that the operator creates in Declarative and Balanced mode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults: Option<RepartitionDefaults>,
    /// Desired partition map. Each range ends where the next one starts. If omitted, slots are divided evenly
    /// among the databases at cluster creation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = super::LAYOUT_RANGES_MAX))]
    #[x_kube(
        merge_strategy = ListMerge::Map(vec!["from".into()]),
        validation = Rule::new("size(self) == 0 || self.exists_one(r, r.from == 0)").message("TIM-C108 partitioning.layout: exactly one range must begin at slot 0, so that every slot has a database")
    )]
    pub layout: Vec<Range>,
}

impl Partitioning {
    /// Returns whether all fields have their defaults, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// How changes to `layout` are applied.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum PartitioningMode {
    /// Data moves only through TimRepartitions that an administrator creates.
    #[default]
    Manual,
    /// The operator creates TimRepartitions until the partition map matches the layout.
    Declarative,
    /// The operator creates TimRepartitions until each database has its share of the data.
    Balanced,
}

impl PartitioningMode {
    /// Returns whether the layout applies only at cluster creation.
    pub fn is_manual(&self) -> bool {
        *self == Self::Manual
    }

    /// Returns whether the operator derives the layout.
    pub fn is_balanced(&self) -> bool {
        *self == Self::Balanced
    }
}

/// Settings of the TimRepartitions that the operator creates.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RepartitionDefaults {
    /// With Manual, each step that moves data waits for approval before its cutover.
    #[serde(default)]
    pub cutover: CutoverPolicy,
    /// Seconds after each cutover during which the step can be rolled back. A step that it holds up waits
    /// for the window, in Balanced mode for at most 300 seconds.
    #[serde(default)]
    #[schemars(range(min = 0, max = 604800))]
    pub rollback_window_seconds: u32,
    /// Maximum rows copied per second; 0 is unlimited.
    #[serde(default)]
    #[schemars(range(min = 0, max = 1000000000))]
    pub rows_per_second: u32,
}

/// A range of slots, by its lower bound, and the database that holds it.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Range {
    /// First slot of the range.
    #[schemars(range(min = 0, max = 1048575))]
    pub from: u32,
    /// Name of a database in `spec.databases`.
    #[schemars(length(min = 1, max = 40))]
    pub database: String,
}

/// Node configuration overrides.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    /// Keys of node.toml, in dotted form (`sessions.commands_off: [14]`) or nested by section
    /// (`sessions: {commands_off: [14]}`). They override the operator's settings, except identity, addresses
    /// and paths. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[schemars(schema_with = "crate::schema::open_object")]
    pub inline: serde_json::Map<String, serde_json::Value>,
    /// Secrets that contain additional TOML configuration. Later entries override earlier ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into(), "key".into()]))]
    pub secret_refs: Vec<ConfigSecret>,
}

impl Config {
    /// Returns whether no field is set, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        self.inline.is_empty() && self.secret_refs.is_empty()
    }
}

/// One key of a Secret that holds TOML.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct ConfigSecret {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret.
    #[serde(default = "toml_key")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

fn toml_key() -> String {
    "tim.toml".into()
}
