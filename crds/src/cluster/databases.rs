//! Databases, the partitions on them, and additions to the nodes' configuration.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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

fn dsn() -> String {
    "dsn".into()
}

/// A database that holds partitions.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Database {
    /// Database name used in the partition map.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
    /// Secret that contains the DSN (`sqlite:`, `postgres:` or `mysql:`). If the manifests do not define it, `tim up`
    /// uses a SQLite file.
    pub dsn_secret_ref: SecretKey,
}

/// Assignment of slots to databases.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Partitioning {
    /// Initial partition map. Each range ends where the next one starts. Applied only at cluster creation: later
    /// edits move no data and set the LayoutDiffers condition. By default, slots are divided evenly among the
    /// databases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    #[x_kube(
        merge_strategy = ListMerge::Map(vec!["from".into()]),
        validation = Rule::new("size(self) == 0 || self.exists_one(r, r.from == 0)").message("TIM-C108 partitioning.layout: exactly one range must begin at slot 0, so that every slot has a database")
    )]
    pub layout: Vec<Range>,
}

impl Partitioning {
    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.layout.is_empty()
    }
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
    /// (`sessions: {commands_off: [14]}`). They override the operator's settings, except identity, addresses and
    /// paths. A change triggers a rolling restart.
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
    /// Whether there is nothing to write.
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
