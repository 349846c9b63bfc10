//! Routes from outside Kubernetes to the client Service.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::network::PROXY_ADDRESS;

/// A DNS name, whose first label may be a wildcard.
const HOST: &str = r"^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$";
/// A Gateway API duration.
const DURATION: &str = r"^([0-9]{1,5}(h|m|s|ms)){1,4}$";

/// An Ingress for the client Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Ingress {
    /// Host name that clients connect to.
    #[schemars(length(max = 253), regex(pattern = HOST))]
    pub host: String,
    /// Name of the IngressClass. If unset, the default class is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ingress_class_name: Option<String>,
    /// TLS Secret with which the ingress controller terminates TLS. If unset, the Ingress has no `tls`
    /// section, and needs `tlsProxy`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub tls_secret_name: Option<String>,
    /// IP addresses or CIDR ranges from which the ingress controller connects. Without `tlsSecretName`, they
    /// confirm that clients reach it only over TLS. They are added to `listeners.trusted_proxies`, so a
    /// change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64), regex(pattern = PROXY_ADDRESS)))]
    pub tls_proxy: Vec<String>,
    /// Annotations of the Ingress, for example for cert-manager or the controller's timeouts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::schema::annotations")]
    pub annotations: BTreeMap<String, String>,
}

/// A Gateway API HTTPRoute for the client Service.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct HttpRoute {
    /// Gateways to attach the route to.
    #[schemars(length(min = 1, max = 8))]
    pub parent_refs: Vec<GatewayReference>,
    /// Host names that clients connect to. If empty, those of the Gateway's listener.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 253), regex(pattern = HOST)))]
    pub hostnames: Vec<String>,
    /// IP addresses or CIDR ranges from which the gateway connects. The route is created only with them,
    /// because they confirm that clients reach the gateway only over TLS. They are added to
    /// `listeners.trusted_proxies`, so a change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(max = 64), regex(pattern = PROXY_ADDRESS)))]
    pub tls_proxy: Vec<String>,
    /// Timeouts of the route. Needs Gateway API 1.2 or later. If unset, the gateway's defaults apply, which
    /// may cut off attachment transfers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeouts: Option<RouteTimeouts>,
    /// Annotations of the HTTPRoute.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "crate::schema::annotations")]
    pub annotations: BTreeMap<String, String>,
}

/// Timeouts of an HTTPRoute.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct RouteTimeouts {
    /// Time limit for a request and its whole response, such as 90s or 1h30m. 0s disables it.
    #[schemars(length(max = 28), regex(pattern = DURATION))]
    pub request: String,
}

/// A Gateway, or one of its listeners.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct GatewayReference {
    /// Name of the Gateway.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Namespace of the Gateway. Defaults to the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
    /// Name of the Gateway's listener. If unset, all listeners that allow the route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub section_name: Option<String>,
}
