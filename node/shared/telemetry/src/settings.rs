//! The identity of a process and the destination of its telemetry.

use crate::environment::Environment;
use opentelemetry_sdk::trace::Sampler;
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

    /// Returns the sampler of messages and requests, or `None` if `OTEL_TRACES_SAMPLER` disables all spans.
    pub(crate) fn sampler(&self, environment: &Environment) -> Option<Sampler> {
        let configured = Sampler::TraceIdRatioBased(self.trace_ratio);
        let Some(name) = environment.get("OTEL_TRACES_SAMPLER") else {
            return Some(configured);
        };
        let parent_based = |root: Sampler| Sampler::ParentBased(Box::new(root));
        Some(match name.to_ascii_lowercase().as_str() {
            "always_off" => return None,
            "always_on" => Sampler::AlwaysOn,
            "traceidratio" => ratio_sampler(environment),
            "parentbased_always_off" => parent_based(Sampler::AlwaysOff),
            "parentbased_always_on" => parent_based(Sampler::AlwaysOn),
            "parentbased_traceidratio" => parent_based(ratio_sampler(environment)),
            _ => {
                environment.warn(format!(
                    "OTEL_TRACES_SAMPLER: {name:?} is not supported and is ignored"
                ));
                configured
            }
        })
    }
}

fn ratio_sampler(environment: &Environment) -> Sampler {
    let argument = environment.get("OTEL_TRACES_SAMPLER_ARG").unwrap_or("1");
    let ratio = argument.parse::<f64>().ok();
    let ratio = ratio.filter(|ratio| (0.0..=1.0).contains(ratio));
    if ratio.is_none() {
        environment.warn(format!(
            "OTEL_TRACES_SAMPLER_ARG: {argument:?} is not a ratio from 0.0 to 1.0 and is ignored"
        ));
    }
    Sampler::TraceIdRatioBased(ratio.unwrap_or(1.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::span::samples;
    use crate::{Kind, TraceContext, names};

    /// Returns how many of 100 evenly spread trace IDs are sampled: as a root, below a sampled parent, and
    /// below an unsampled one.
    fn sampled(name: &str) -> Option<[usize; 3]> {
        let variables = [("OTEL_TRACES_SAMPLER", name), ("OTEL_TRACES_SAMPLER_ARG", "0.5")];
        let sampler = Settings::new("test", "0").sampler(&Environment::of(&variables))?;
        let step = u128::from(u64::MAX / 200);
        Some([None, Some(true), Some(false)].map(|flag| {
            let contexts = (0..100_u128).map(|number| TraceContext::sampled((2 * number + 1) * step, 1));
            let is_sampled = |context: &TraceContext| {
                let parent = flag.map(|is_sampled| context.remote(is_sampled));
                samples(
                    &sampler,
                    &names::ADMIN_CALL,
                    Kind::Server,
                    context.trace_id(),
                    parent,
                )
            };
            contexts.filter(is_sampled).count()
        }))
    }

    #[test]
    fn only_parent_based_samplers_follow_the_parent() {
        assert_eq!(sampled(""), Some([1, 1, 1]));
        assert_eq!(sampled("unknown"), Some([1, 1, 1]));
        assert_eq!(sampled("ALWAYS_OFF"), None);
        assert_eq!(sampled("always_on"), Some([100, 100, 100]));
        assert_eq!(sampled("traceidratio"), Some([50, 50, 50]));
        assert_eq!(sampled("parentbased_always_off"), Some([0, 100, 0]));
        assert_eq!(sampled("parentbased_always_on"), Some([100, 100, 0]));
        assert_eq!(sampled("parentbased_traceidratio"), Some([50, 100, 0]));
    }
}
