//! All telemetry names, with their descriptions and stability.
//!
//! The project's own names begin with `tim.`. The others come from the OpenTelemetry semantic conventions, in
//! the version that [`SCHEMA_URL`] identifies. A test fails if a name is emitted but not declared here.

mod attributes;
mod metrics;
mod spans;

pub use attributes::*;
pub use metrics::*;
pub use spans::*;

/// The instrumentation scope of the project's spans and metrics.
pub const SCOPE: &str = "tim";

/// The version of the semantic conventions that the standard names follow.
pub const SCHEMA_URL: &str = "https://opentelemetry.io/schemas/1.44.0";

/// The compatibility guarantee of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stability {
    /// If it is renamed, both names are emitted for one minor version.
    Stable,
    /// May be renamed with only a changelog entry, because its convention is not final.
    Development,
}

/// An attribute of spans, metrics or log records.
#[derive(Debug)]
pub struct Attribute {
    pub name: &'static str,
    /// The meaning, and the values if they are a closed set.
    pub description: &'static str,
    pub stability: Stability,
}

/// The declaration of a span.
#[derive(Debug)]
pub struct SpanName {
    pub name: &'static str,
    /// The OpenTelemetry span kind, such as `SERVER`.
    pub kind: &'static str,
    /// The work that the span covers, and its parent.
    pub description: &'static str,
    pub attributes: &'static [&'static Attribute],
    pub stability: Stability,
}

/// The OpenTelemetry instrument type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricKind {
    Counter,
    UpDownCounter,
    Gauge,
    Histogram,
}

/// The declaration of a metric.
#[derive(Debug)]
pub struct Metric {
    /// The OpenTelemetry name. The exporter derives the Prometheus name from it.
    pub name: &'static str,
    /// A UCUM unit, or an annotation such as `{session}`.
    pub unit: &'static str,
    pub kind: MetricKind,
    pub description: &'static str,
    pub attributes: &'static [&'static Attribute],
    pub stability: Stability,
}

/// Buckets for durations in seconds. They start at 0.5 ms because the latency target for a message is 15 ms.
const SECONDS: &[f64] = &[
    0.0005, 0.001, 0.0025, 0.005, 0.0075, 0.01, 0.015, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
    30.0, 90.0,
];
/// Buckets for batch sizes.
const COUNTS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

impl Metric {
    /// Returns the histogram bucket boundaries for this metric's unit.
    pub fn boundaries(&self) -> &'static [f64] {
        if self.unit == "s" { SECONDS } else { COUNTS }
    }
}
