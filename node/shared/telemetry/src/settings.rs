//! The identity of a process and the destination of its telemetry.

use crate::environment::Environment;
use std::time::Duration;

/// Input of [`crate::start`], which also reads the standard `OTEL_*` variables.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// `service.name`: `tim-node`, `tim-operator`.
    pub service_name: &'static str,
    /// `service.version`.
    pub service_version: &'static str,
    /// `service.namespace`: the cluster. Omitted if empty.
    pub service_namespace: String,
    /// `service.instance.id`: the node's name. Omitted if empty.
    pub service_instance_id: String,
    /// OTLP endpoint. It overrides `OTEL_EXPORTER_OTLP_ENDPOINT`, but not the per-signal variables. May be
    /// empty.
    pub otlp_endpoint: String,
    /// Log filter in `RUST_LOG` syntax. That variable overrides it.
    pub log_filter: String,
    /// Whether to log JSON instead of text.
    pub log_json: bool,
    /// Share of messages to trace, from 0.0 to 1.0. `OTEL_TRACES_SAMPLER` and `OTEL_TRACES_SAMPLER_ARG`
    /// override it.
    pub trace_ratio: f64,
    /// Requests that take this long, or fail, are [always recorded](crate::slow). Zero records none.
    pub slow_request: Duration,
}

impl Settings {
    /// Returns the defaults: text logs at `info`, and 1% of messages traced.
    pub fn new(service_name: &'static str, service_version: &'static str) -> Self {
        Self {
            service_name,
            service_version,
            service_namespace: String::new(),
            service_instance_id: String::new(),
            otlp_endpoint: String::new(),
            log_filter: String::from("info"),
            log_json: false,
            trace_ratio: 0.01,
            slow_request: Duration::ZERO,
        }
    }

    /// Returns the share of messages to trace, or `None` if `OTEL_TRACES_SAMPLER` disables all spans.
    pub(crate) fn ratio(&self, environment: &Environment) -> Option<f64> {
        let Some(sampler) = environment.get("OTEL_TRACES_SAMPLER") else {
            return Some(self.trace_ratio);
        };
        match sampler.to_ascii_lowercase().as_str() {
            "always_on" | "parentbased_always_on" => Some(1.0),
            "always_off" | "parentbased_always_off" => None,
            "traceidratio" | "parentbased_traceidratio" => {
                let argument = environment.get("OTEL_TRACES_SAMPLER_ARG").unwrap_or("1");
                let ratio = argument.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
                if ratio.is_none() {
                    environment.warn(format!(
                        "OTEL_TRACES_SAMPLER_ARG: {argument:?} is not a ratio from 0.0 to 1.0 and is ignored"
                    ));
                }
                Some(ratio.unwrap_or(1.0))
            }
            _ => {
                environment.warn(format!(
                    "OTEL_TRACES_SAMPLER: {sampler:?} is not supported and is ignored"
                ));
                Some(self.trace_ratio)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_sampler_variables_win() {
        let ratio =
            |variables: &[(&str, &str)]| Settings::new("test", "0").ratio(&Environment::of(variables));
        assert_eq!(ratio(&[]), Some(0.01));
        assert_eq!(ratio(&[("OTEL_TRACES_SAMPLER", "always_on")]), Some(1.0));
        assert_eq!(ratio(&[("OTEL_TRACES_SAMPLER", "ALWAYS_OFF")]), None);
        let given = [
            ("OTEL_TRACES_SAMPLER", "parentbased_traceidratio"),
            ("OTEL_TRACES_SAMPLER_ARG", "0.5"),
        ];
        assert_eq!(ratio(&given), Some(0.5));
    }
}
