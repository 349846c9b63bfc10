//! Creates instruments from the entries in [`crate::names`], the only source of names, units and buckets.

use crate::ledger::ledger;
use crate::names::{Attribute, Metric, SCHEMA_URL, SCOPE};
use opentelemetry::metrics::{AsyncInstrument, Meter, MeterProvider};
use opentelemetry::{InstrumentationScope, KeyValue, Value, global};
use std::cell::OnceCell;
use std::sync::OnceLock;

/// Counts events.
pub type Counter = opentelemetry::metrics::Counter<u64>;
/// Records durations in seconds, or sizes.
pub type Histogram = opentelemetry::metrics::Histogram<f64>;
/// Records a current value.
pub type Gauge = opentelemetry::metrics::Gauge<f64>;
/// Counts a quantity that can rise and fall.
pub type UpDownCounter = opentelemetry::metrics::UpDownCounter<i64>;

thread_local! {
    static THREAD_METER: OnceCell<Meter> = const { OnceCell::new() };
}

fn scope() -> InstrumentationScope {
    InstrumentationScope::builder(SCOPE)
        .with_version(env!("CARGO_PKG_VERSION"))
        .with_schema_url(SCHEMA_URL)
        .build()
}

/// Makes the instruments that this thread creates report to `provider` instead of the global one.
pub(crate) fn use_on_thread(provider: &impl MeterProvider) {
    THREAD_METER.with(|meter| drop(meter.set(provider.meter_with_scope(scope()))));
}

fn meter() -> Meter {
    static METER: OnceLock<Meter> = OnceLock::new();
    let of_thread = THREAD_METER.with(|meter| meter.get().cloned());
    of_thread.unwrap_or_else(|| METER.get_or_init(|| global::meter_with_scope(scope())).clone())
}

/// Pairs a declared attribute with a value.
pub fn attribute(attribute: &Attribute, value: impl Into<Value>) -> KeyValue {
    KeyValue::new(attribute.name, value)
}

/// Creates a counter. Call [`crate::start`] first.
pub fn counter(metric: &Metric) -> Counter {
    let built = meter()
        .u64_counter(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .build();
    let Some(ledger) = ledger() else { return built };
    Counter::new(ledger.instrument(metric, move |value: u64, labels| built.add(value, labels)))
}

/// Creates an up-down counter. Call [`crate::start`] first.
pub fn up_down_counter(metric: &Metric) -> UpDownCounter {
    let built = meter()
        .i64_up_down_counter(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .build();
    let Some(ledger) = ledger() else { return built };
    UpDownCounter::new(ledger.instrument(metric, move |value: i64, labels| built.add(value, labels)))
}

/// Creates a synchronous gauge. Call [`crate::start`] first.
pub fn gauge(metric: &Metric) -> Gauge {
    let built = meter()
        .f64_gauge(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .build();
    let Some(ledger) = ledger() else { return built };
    Gauge::new(ledger.instrument(metric, move |value: f64, labels| built.record(value, labels)))
}

/// Creates a histogram with the buckets for its unit. Call [`crate::start`] first.
pub fn histogram(metric: &Metric) -> Histogram {
    let built = meter()
        .f64_histogram(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .with_boundaries(metric.boundaries().to_vec())
        .build();
    let Some(ledger) = ledger() else { return built };
    Histogram::new(ledger.instrument(metric, move |value: f64, labels| built.record(value, labels)))
}

/// Adapts `read` to the callback of an observable instrument.
fn reading<T>(
    name: &'static str,
    read: impl Fn() -> Vec<(T, Vec<KeyValue>)> + Send + Sync + 'static,
) -> impl Fn(&dyn AsyncInstrument<T>) + Send + Sync + 'static {
    move |observer| {
        for (value, attributes) in read() {
            if let Some(ledger) = ledger() {
                ledger.note("metric", name, &attributes);
            }
            observer.observe(value, &attributes);
        }
    }
}

/// Registers a gauge that calls `read` whenever metrics are collected.
pub fn observe_u64(metric: &Metric, read: impl Fn() -> Vec<(u64, Vec<KeyValue>)> + Send + Sync + 'static) {
    meter()
        .u64_observable_gauge(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .with_callback(reading(metric.name, read))
        .build();
}

/// Like [`observe_u64`], for signed values.
pub fn observe_i64(metric: &Metric, read: impl Fn() -> Vec<(i64, Vec<KeyValue>)> + Send + Sync + 'static) {
    meter()
        .i64_observable_gauge(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .with_callback(reading(metric.name, read))
        .build();
}

/// Like [`observe_u64`], for floating-point values.
pub fn observe_f64(metric: &Metric, read: impl Fn() -> Vec<(f64, Vec<KeyValue>)> + Send + Sync + 'static) {
    meter()
        .f64_observable_gauge(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .with_callback(reading(metric.name, read))
        .build();
}

/// Registers a counter whose total `read` returns whenever metrics are collected.
pub fn observe_u64_counter(
    metric: &Metric,
    read: impl Fn() -> Vec<(u64, Vec<KeyValue>)> + Send + Sync + 'static,
) {
    meter()
        .u64_observable_counter(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .with_callback(reading(metric.name, read))
        .build();
}

/// Like [`observe_u64_counter`], for floating-point values.
pub fn observe_f64_counter(
    metric: &Metric,
    read: impl Fn() -> Vec<(f64, Vec<KeyValue>)> + Send + Sync + 'static,
) {
    meter()
        .f64_observable_counter(metric.name)
        .with_unit(metric.unit)
        .with_description(metric.description)
        .with_callback(reading(metric.name, read))
        .build();
}
