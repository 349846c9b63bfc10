//! Invalid specs, shared by this crate's tests and the tests against a real API server.

use serde::Deserialize;
use serde_json::{Value, json};

use crate::API_VERSION;

/// An invalid spec or update, and the expected error message.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BadSpec {
    /// Name of the test case.
    pub name: String,
    /// Kind of the object.
    #[serde(default = "cluster")]
    pub kind: String,
    /// Name of the object.
    #[serde(default = "bad")]
    pub metadata_name: String,
    /// The previous spec, if the case is an update.
    pub old: Option<Value>,
    /// The invalid spec.
    pub spec: Value,
    /// The message expected from both this crate and the API server.
    pub message: Option<String>,
    /// The message expected from this crate, if it differs.
    pub local: Option<String>,
    /// A substring of the API server's message, if it differs.
    pub server: Option<String>,
}

fn cluster() -> String {
    "TimCluster".into()
}

fn bad() -> String {
    "bad".into()
}

impl BadSpec {
    /// Returns the object with `spec`, which is the invalid or the previous one.
    pub fn object(&self, spec: &Value) -> Value {
        json!({ "apiVersion": API_VERSION, "kind": self.kind, "metadata": { "name": self.metadata_name }, "spec": spec })
    }
}

/// Returns all cases.
///
/// # Errors
/// The table is not valid YAML; a test rules this out.
pub fn bad_specs() -> Result<Vec<BadSpec>, serde_yaml::Error> {
    serde_yaml::from_str(include_str!("../tests/bad-specs.yaml"))
}
