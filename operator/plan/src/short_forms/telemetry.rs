//! Nodes export telemetry to the platform's collector, unless their cluster chooses otherwise.

use serde_json::json;
use tim_crds::TimCluster;

use crate::platform::Platform;

/// An empty `telemetry.otlpEndpoint` opts out. `spec.config` overrides the result like any other setting.
pub(super) fn expand(cluster: &mut TimCluster, platform: &Platform) {
    let spec = &mut cluster.spec;
    // The setting would override the endpoint in these variables, and get the credentials in them.
    let has_variables = json!(spec.pod).to_string().contains("OTEL_EXPORTER_OTLP_");
    if spec.telemetry.otlp_endpoint.is_none() && !has_variables {
        spec.telemetry.otlp_endpoint.clone_from(&platform.otlp_endpoint);
        spec.telemetry.is_inherited = platform.otlp_endpoint.is_some();
    }
}
