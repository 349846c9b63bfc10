//! Databases that the operator creates and retires.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{RetainPolicy, SecretKey};
use crate::Time;

/// Databases that the operator creates and retires.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.podOverlay) || !has(self.template) && !has(self.class)").message(
        "TIM-C102 managedDatabases.podOverlay has no effect with template"
    ),
    validation = Rule::new("!has(self.readyCondition) || has(self.template) || has(self.class)").message(
        "TIM-C102 managedDatabases.readyCondition has no effect without template"
    ),
    validation = Rule::new("!has(self.maxCount) || self.maxCount >= self.count").message(
        "TIM-C102 managedDatabases.maxCount must be at least count"
    ),
    validation = Rule::new("!has(self.maxCount) || has(self.capacity) || has(self.size)").message(
        "TIM-C102 managedDatabases.maxCount has no effect without capacity, which decides when a database is added"
    ),
    validation = Rule::new("has(self.class) == has(self.size) && !(has(self.class) && has(self.template))").message(
        "TIM-C102 managedDatabases.class and size go together, and exclude template"
    ),
    validation = Rule::new("!has(self.companions) || has(self.template)").message(
        "TIM-C102 managedDatabases.companions has no effect without template"
    ),
    validation = Rule::new("!has(self.caSecret) || has(self.template) || has(self.class)").message(
        "TIM-C102 managedDatabases.caSecret has no effect without template"
    ),
    validation = Rule::new("!has(self.dsnSecret) || has(self.template) || has(self.class)").message(
        "TIM-C102 managedDatabases.dsnSecret has no effect without template"
    )
)]
pub struct ManagedDatabases {
    /// A template of the operator's chart, such as cloudnative-pg.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = r"^[a-z0-9][-a-z0-9]*$"))]
    pub class: Option<String>,
    /// The volume of each database of the class, such as 50Gi. `capacity` defaults to 70 % of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), regex(pattern = r"^[1-9][0-9]{0,4}(Mi|Gi|Ti)$"))]
    pub size: Option<String>,
    /// Number of databases. Lowering it empties and retires the newest ones.
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = super::DATABASES_MAX))]
    pub count: u32,
    /// Adds databases up to this number as the others near their `capacity`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = super::DATABASES_MAX))]
    pub max_count: Option<u32>,
    /// The space of each database for its rows and indexes, such as 70Gi. Without a template, its volume is
    /// twice as large, plus 256Mi, and the default follows from the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 16),
        regex(pattern = r"^[1-9][0-9]{0,5}([.][0-9]{1,3})?(Ki|Mi|Gi|Ti|k|M|G|T)$")
    )]
    pub capacity: Option<String>,
    /// With Delete, a retired database is deleted after 24 hours, and after a backup if `spec.backup` is set.
    #[serde(default = "retain")]
    pub when_retired: RetainPolicy,
    /// The Secret in which the template's controller publishes each DSN.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dsn_secret: Option<DsnSecret>,
    /// The condition of the template's object that updates and moves wait for. Defaults to Ready, if present.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 316))]
    pub ready_condition: Option<String>,
    /// Like `pod.overlay`, for evaluation databases. The container is named `postgresql`.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[schemars(schema_with = "crate::schema::open_object")]
    pub pod_overlay: serde_json::Map<String, serde_json::Value>,
    /// The Secret with the CA by which nodes verify each database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret: Option<CaSecret>,
    /// Further objects for each database. `$(TIM_DATABASE)` stands for the name of its object.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::companions")]
    pub companions: Vec<DatabaseTemplate>,
    /// The object to create for each database, such as a CloudNativePG Cluster. The chart value
    /// `managedDatabases.resources` must allow its kind. If omitted, each database is one PostgreSQL pod, for
    /// evaluation only. `tim up` always uses SQLite files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::object_template")]
    pub template: Option<DatabaseTemplate>,
}

fn one() -> u32 {
    1
}

fn retain() -> RetainPolicy {
    RetainPolicy::Retain
}

/// The Secret with a managed database's DSN.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct DsnSecret {
    /// The Secret's name is the object's name with this suffix.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63), regex(pattern = r"^([-.a-z0-9]*[a-z0-9])?$"))]
    pub suffix: String,
    /// Key in the Secret.
    #[serde(default = "super::databases::dsn")]
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// The Secret with a managed database's CA.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct CaSecret {
    /// Follows the object's name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 63), regex(pattern = r"^([-.a-z0-9]*[a-z0-9])?$"))]
    pub suffix: String,
    /// Key in the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// A Kubernetes object without its name.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct DatabaseTemplate {
    /// Its `apiVersion` and `kind`.
    #[serde(flatten)]
    pub kind: ObjectKind,
    /// Its other fields.
    #[serde(flatten)]
    pub fields: serde_json::Map<String, serde_json::Value>,
}

/// The type of a Kubernetes object.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
pub struct ObjectKind {
    /// API group and version.
    pub api_version: String,
    /// Kind.
    pub kind: String,
}

/// A managed database.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct ManagedDatabaseStatus {
    /// Its name in the partition map, `db-N`. Its object is named `CLUSTER-db-N`.
    pub name: String,
    /// The stage of its life.
    pub state: DatabaseState,
    /// When it entered that state.
    pub since: Time,
    /// What it waits for, or what to know about it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub message: String,
    /// The type of its object. Unset without a template.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<ObjectKind>,
    /// Whether its object has ever existed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub created: bool,
    /// Secret that contains its DSN.
    pub dsn_secret_ref: SecretKey,
    /// 1 if it should hold data, and 0 if not. Unset while the nodes need not open it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub weight: Option<u32>,
    /// Whether its object's ready condition is true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<bool>,
    /// Size of its volume, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_size: Option<String>,
}

/// The stage of a managed database's life.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseState {
    /// Its Secret does not exist yet, or the nodes have not opened it.
    Provisioning,
    /// It gets its share of the data.
    Serving,
    /// Its data is moving to the others.
    Draining,
    /// It holds no data of the cluster.
    Retired,
    /// A restore has taken its place. It keeps its data until you delete it.
    Replaced,
    /// It should hold data, but is empty until `tim refill`.
    Lost,
}
