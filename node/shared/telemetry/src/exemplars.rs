//! Latency histograms with exemplars: for each bucket, the latest measurement that has a trace.
//!
//! The OpenTelemetry SDK collects no exemplars, and the Prometheus library encodes none. They are therefore
//! kept here, and added while a scrape is converted to OpenMetrics.

use crate::names::Metric;
use crate::{Histogram, TraceContext, histogram, span};
use opentelemetry::KeyValue;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, SystemTime};

/// The media type of the text that [`open_metrics`] returns.
pub const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// Most buckets with an exemplar. Further ones get none.
const BUCKETS_MAX: usize = 8_192;

#[derive(Debug, Clone, Copy)]
struct Exemplar {
    trace: TraceContext,
    seconds: f64,
    unix_time: Duration,
}

/// By the bucket's name and labels, as the text format writes them.
type Exemplars = BTreeMap<String, Exemplar>;

static LATEST: Mutex<Exemplars> = Mutex::new(BTreeMap::new());

/// A histogram of durations whose buckets have exemplars.
#[derive(Debug, Clone)]
pub struct Latency {
    metric: &'static Metric,
    histogram: Histogram,
}

/// Creates a [`Latency`] for a metric with the unit `s`. Call [`crate::start`] first.
pub fn latency_histogram(metric: &'static Metric) -> Latency {
    Latency {
        metric,
        histogram: histogram(metric),
    }
}

impl Latency {
    /// `trace` is the context of the span that covers the duration, if that span is recorded.
    pub fn record(&self, duration: Duration, attributes: &[KeyValue], trace: Option<TraceContext>) {
        let seconds = duration.as_secs_f64();
        self.histogram.record(seconds, attributes);
        if let Some(trace) = trace {
            keep(bucket(self.metric, seconds, attributes), seconds, trace);
        }
    }
}

#[allow(clippy::disallowed_methods, reason = "exemplars carry the real time")]
fn keep(bucket: String, seconds: f64, trace: TraceContext) {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let exemplar = Exemplar {
        trace,
        seconds,
        unix_time: since_epoch.unwrap_or_default(),
    };
    let mut latest = LATEST.lock();
    if latest.len() < BUCKETS_MAX || latest.contains_key(&bucket) {
        latest.insert(bucket, exemplar);
    }
}

fn bucket(metric: &Metric, seconds: f64, attributes: &[KeyValue]) -> String {
    let label = |pair: &KeyValue| format!("{}=\"{}\",", pair.key.as_str().replace('.', "_"), pair.value);
    let mut labels: Vec<String> = attributes.iter().map(label).collect();
    labels.sort_unstable();
    let bound = metric.boundaries().iter().find(|bound| seconds <= **bound);
    format!(
        "{}_seconds_bucket{{{}le=\"{}\"}}",
        metric.name.replace('.', "_"),
        labels.concat(),
        bound.map_or_else(|| "+Inf".to_owned(), f64::to_string)
    )
}

/// Converts a scrape from the Prometheus text format to OpenMetrics, with exemplars. Returns `None` if the
/// header `accept` does not allow that, or if the process exports no traces.
pub fn open_metrics(text: &str, accept: &str) -> Option<String> {
    let is_wanted = span::is_exporting() && accept.split(',').any(is_open_metrics);
    is_wanted.then(|| {
        let exemplars = LATEST.lock().clone();
        convert(text, &exemplars)
    })
}

fn is_open_metrics(media_range: &str) -> bool {
    let mut parts = media_range.split(';').map(str::trim);
    let is_refusal = |parameter: &str| {
        parameter
            .strip_prefix("q=")
            .is_some_and(|q| q.parse() == Ok(0.0_f64))
    };
    parts.next() == Some("application/openmetrics-text") && !parts.any(is_refusal)
}

/// The samples stay as they are, so that every series keeps its name and labels.
fn convert(text: &str, exemplars: &Exemplars) -> String {
    let mut converted = String::with_capacity(text.len());
    let mut help = "";
    for line in text.lines() {
        let comment = |prefix: &str| line.strip_prefix(prefix)?.split_once(' ');
        // Writing to a string cannot fail.
        let _ = if let Some((_, description)) = comment("# HELP ") {
            help = description;
            Ok(())
        } else if let Some((name, kind)) = comment("# TYPE ") {
            // The family of a counter lacks the suffix of its samples.
            let counter = name.strip_suffix("_total").filter(|_| kind == "counter");
            let family = counter.unwrap_or(name);
            let help = std::mem::take(&mut help).replace('"', "\\\"");
            writeln!(converted, "# TYPE {family} {kind}\n# HELP {family} {help}")
        } else if let Some(exemplar) = line
            .rsplit_once(' ')
            .and_then(|(series, _)| exemplars.get(series))
        {
            let trace_id = exemplar.trace.trace_id_text();
            let span_id = u64::from_be_bytes(exemplar.trace.span_id());
            writeln!(
                converted,
                "{line} # {{trace_id=\"{trace_id}\",span_id=\"{span_id:016x}\"}} {} {:.3}",
                exemplar.seconds,
                exemplar.unix_time.as_secs_f64()
            )
        } else {
            writeln!(converted, "{line}")
        };
    }
    converted + "# EOF\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversion_changes_only_the_metadata_and_adds_exemplars() {
        let text = r#"# HELP a_total the "a"
# TYPE a_total counter
a_total{k="x y"} 3
# HELP b_seconds b
# TYPE b_seconds histogram
b_seconds_bucket{le="1"} 0
b_seconds_bucket{le="+Inf"} 1
"#;
        let expected = r#"# TYPE a counter
# HELP a the \"a\"
a_total{k="x y"} 3
# TYPE b_seconds histogram
# HELP b_seconds b
b_seconds_bucket{le="1"} 0
b_seconds_bucket{le="+Inf"} 1 # {trace_id="000000000000000000000000000000ff",span_id="000000000000000a"} 1.5 7.000
# EOF
"#;
        let exemplar = Exemplar {
            trace: TraceContext::sampled(255, 10),
            seconds: 1.5,
            unix_time: Duration::from_secs(7),
        };
        let exemplars = [(r#"b_seconds_bucket{le="+Inf"}"#.to_owned(), exemplar)];
        assert_eq!(convert(text, &exemplars.into()), expected);
    }
}
