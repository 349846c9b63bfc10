//! What the administrator of the Kubernetes cluster offers to every TimCluster, through the operator's chart.

use std::collections::BTreeMap;

use serde::Deserialize;
use tim_crds::cluster::{CaSecret, DatabaseTemplate, DsnSecret};

/// The variable of the operator's container in which the chart passes the [`Platform`], as JSON.
pub const VARIABLE: &str = "TIM_OPERATOR_PLATFORM";

/// The chart's values that short forms expand with. The default offers nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct Platform {
    /// Signs the certificate of `spec.host`.
    pub issuer: Option<Issuer>,
    /// The enabled classes, by name.
    pub database_classes: BTreeMap<String, DatabaseClass>,
    /// Where nodes export telemetry, unless their cluster names another endpoint.
    pub otlp_endpoint: Option<String>,
}

/// The `issuerRef` of a cert-manager Certificate.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Issuer {
    /// `ClusterIssuer` or `Issuer`.
    pub kind: String,
    pub name: String,
}

/// The fields of `spec.managedDatabases` that `class` stands for.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DatabaseClass {
    pub template: DatabaseTemplate,
    #[serde(default)]
    pub companions: Vec<DatabaseTemplate>,
    pub dsn_secret: Option<DsnSecret>,
    pub ca_secret: Option<CaSecret>,
    pub ready_condition: Option<String>,
}

impl Platform {
    /// Parses the value of [`VARIABLE`].
    ///
    /// # Errors
    /// It is not JSON, or has an unknown or missing field.
    pub fn parse(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }
}
