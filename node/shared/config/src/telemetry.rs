//! Logs, metrics, traces.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[telemetry]`. The standard `OTEL_*` variables also apply.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Telemetry {
    /// OTLP endpoint, such as `http://host:4317` or `https://host:4317`. If empty,
    /// `OTEL_EXPORTER_OTLP_ENDPOINT` is used; without an endpoint, export is disabled.
    /// `OTEL_EXPORTER_OTLP_PROTOCOL` selects `grpc` (the default) or `http/protobuf`.
    pub otlp_endpoint: String,
    /// Log filter in `RUST_LOG` syntax, such as `info` or `tim_node=debug,info`. The default level is `warn`
    /// if the filter names only targets. `RUST_LOG` overrides it.
    pub log_filter: String,
    /// Writes logs as JSON instead of plain text.
    pub log_json: bool,
    /// Trace sampling ratio, from 0.0 to 1.0.
    pub trace_ratio: f64,
    /// A request that takes this long, or fails with a server error, is traced, logged and listed in the
    /// status whatever `trace_ratio` is. A node records at most 10 a second. 0 records none.
    pub slow_request_millis: u64,
}

impl Default for Telemetry {
    fn default() -> Self {
        Self {
            otlp_endpoint: String::new(),
            log_filter: String::from("info"),
            log_json: true,
            trace_ratio: 0.01,
            slow_request_millis: 500,
        }
    }
}

impl Telemetry {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        if !(0.0..=1.0).contains(&self.trace_ratio) {
            return Err(LoadError::invalid(
                "telemetry.trace_ratio",
                &self.trace_ratio.to_string(),
                "0.0 to 1.0",
            ));
        }
        let endpoint = &self.otlp_endpoint;
        if !endpoint.is_empty() && !endpoint.starts_with("http://") && !endpoint.starts_with("https://") {
            return Err(LoadError::invalid(
                "telemetry.otlp_endpoint",
                &crate::shown_address(endpoint),
                "http://host:port or https://host:port",
            ));
        }
        Ok(())
    }
}
