//! Settings of the pods: resources, drain, disruption, telemetry.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Pod settings.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Pod {
    /// Seconds that Kubernetes gives a node to drain and stop.
    #[serde(default = "default_grace_seconds")]
    #[schemars(range(min = 1, max = 86400))]
    pub termination_grace_period_seconds: i64,
    /// Compute resources of the node container. Requests default to `cpu: 100m` and `memory: 128Mi` unless
    /// that resource is set here.
    #[serde(default, skip_serializing_if = "Resources::is_empty")]
    pub resources: Resources,
    /// Omits the default user and group IDs of all pods, for platforms that assign them, such as OpenShift.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub platform_assigns_ids: bool,
    /// Annotations of the nodes' ServiceAccount, for example a cloud role for workload identity.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::schema::annotations")]
    pub service_account_annotations: BTreeMap<String, String>,
    /// Partial pod template (`metadata`, `spec`) applied to the operator's template as a strategic merge.
    /// Containers, volumes and environment variables merge by name, other fields by key. `$patch: delete`
    /// removes an object. The node container is named `node`.
    #[serde(default, skip_serializing_if = "serde_json::Map::is_empty")]
    #[schemars(schema_with = "crate::schema::open_object")]
    pub overlay: serde_json::Map<String, serde_json::Value>,
}

fn default_grace_seconds() -> i64 {
    360
}

impl Default for Pod {
    fn default() -> Self {
        Self {
            termination_grace_period_seconds: default_grace_seconds(),
            resources: Resources::default(),
            platform_assigns_ids: false,
            service_account_annotations: BTreeMap::new(),
            overlay: serde_json::Map::new(),
        }
    }
}

/// Returns the rule that the request for `resource` does not exceed its limit.
fn within_limit(resource: &str) -> kube::core::Rule {
    // `quantity` takes only a string, and an API server rates `quantity(string(value))` as too costly.
    let amount = |list: &str| {
        let value = format!("self.{list}['{resource}']");
        format!("(string({value}) == {value} ? quantity({value}) : quantity('0').add({value}))")
    };
    let rule = format!(
        "!has(self.requests) || !has(self.limits) || !('{resource}' in self.requests) || !('{resource}' in self.limits) || {}.compareTo({}) <= 0",
        amount("requests"),
        amount("limits")
    );
    let message = format!("TIM-C102 pod.resources: requests.{resource} must not exceed limits.{resource}");
    kube::core::Rule::new(rule).message(message.as_str())
}

/// Resources of a container, as in a pod.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = within_limit("cpu"),
    validation = within_limit("memory"),
    validation = within_limit("ephemeral-storage")
)]
pub struct Resources {
    /// Resource requests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::schema::quantities")]
    pub requests: BTreeMap<String, IntOrString>,
    /// Resource limits.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::schema::quantities")]
    pub limits: BTreeMap<String, IntOrString>,
}

impl Resources {
    /// Returns whether no field is set, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        self.requests.is_empty() && self.limits.is_empty()
    }
}

/// Session rebalancing.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Rebalance {
    /// Makes clients of the fullest nodes reconnect whenever a node's sessions are more than 20% from the
    /// mean.
    #[serde(default = "rebalances")]
    pub enabled: bool,
    /// Largest share of the cluster's sessions that is closed per minute, also by `tim rebalance`. Defaults
    /// to 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 5, max = 100))]
    pub percent_per_minute: Option<i64>,
}

fn rebalances() -> bool {
    true
}

/// Connection draining before a node stops.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Drain {
    /// Drain timeout, in seconds.
    #[serde(default = "default_timeout_seconds")]
    #[schemars(range(min = 1, max = 86400))]
    pub timeout_seconds: i64,
    /// Delay between leaving the Service and closing the first connection, in seconds. Gives load balancers
    /// time to update.
    #[serde(default = "default_settle_seconds")]
    #[schemars(range(min = 0, max = 3600))]
    pub settle_seconds: i64,
    /// Connections closed per second. Limits the reconnect load on the remaining nodes.
    #[serde(default = "default_connections_per_second")]
    #[schemars(range(min = 1, max = 100000))]
    pub connections_per_second: i64,
    /// Action to take when the drain times out.
    #[serde(default)]
    pub on_timeout: DrainTimeout,
}

fn default_timeout_seconds() -> i64 {
    300
}

fn default_settle_seconds() -> i64 {
    5
}

fn default_connections_per_second() -> i64 {
    500
}

impl Default for Drain {
    fn default() -> Self {
        Self {
            timeout_seconds: default_timeout_seconds(),
            settle_seconds: default_settle_seconds(),
            connections_per_second: default_connections_per_second(),
            on_timeout: DrainTimeout::default(),
        }
    }
}

/// Action to take when the drain times out.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum DrainTimeout {
    /// Stop the node. Its clients reconnect to other nodes and no acknowledged message is lost.
    #[default]
    Force,
    /// Keep draining until no connections remain.
    Wait,
}

/// PodDisruptionBudget settings.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Disruption {
    /// Maximum number of nodes unavailable during voluntary disruptions. 0 blocks evictions.
    #[serde(default = "default_max_unavailable")]
    #[schemars(range(min = 0, max = 1000))]
    pub max_unavailable: i32,
    /// Replaces a pod on a lost machine (TIM-K123), and its volume, this long after the pod's grace period
    /// has ended. That happens only while the control group has a quorum without it, and never to a volume
    /// with a SQLite database. If unset, an administrator replaces it. Ignored by `tim up`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 30, max = 604_800))]
    pub replace_lost_pod_after_seconds: Option<u32>,
}

fn default_max_unavailable() -> i32 {
    1
}

impl Default for Disruption {
    fn default() -> Self {
        Self {
            max_unavailable: default_max_unavailable(),
            replace_lost_pod_after_seconds: None,
        }
    }
}

/// Export of traces, metrics and logs.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Telemetry {
    /// OTLP endpoint, such as `http://collector:4317`. Defaults to the pod's OTEL_* variables, or else the
    /// chart's endpoint, which "" turns off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 512), regex(pattern = r"^(https?://.+)?$"))]
    pub otlp_endpoint: Option<String>,
    /// Whether the operator has taken the endpoint from its chart. It is never stored.
    #[serde(skip)]
    pub is_inherited: bool,
}

impl Telemetry {
    /// Returns whether no field is set, so that serialisation can omit the section.
    pub fn is_empty(&self) -> bool {
        self.otlp_endpoint.is_none()
    }
}
