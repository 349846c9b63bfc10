//! The SDK's providers. Each OTLP exporter has its own thread and a bounded queue that drops data when full.

use crate::environment::Environment;
use crate::ledger::ledger;
use crate::operation::Ids;
use crate::otlp::{Destination, HttpSender, Signal, Transport, grpc_channel};
use crate::{Settings, StartError};
use opentelemetry_otlp::{
    LogExporter, MetricExporter, Protocol, SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::logs::SdkLoggerProvider;
use opentelemetry_sdk::metrics::{Instrument, SdkMeterProvider, Stream};
use opentelemetry_sdk::trace::{Sampler, SdkTracerProvider};

/// Seven conditions for each of 2,000 clusters. The SDK limits every other metric to 2,000 series.
const CONDITION_SERIES_MAX: usize = 14_000;

/// Builds a signal's exporter. Evaluates to `None` if the signal is not exported or its settings are
/// unusable.
macro_rules! exporter {
    ($kind:ident, $signal:expr, $settings:expr, $environment:expr) => {
        Destination::resolve($signal, &$settings.otlp_endpoint, $environment).and_then(|destination| {
            let grpc = || $kind::builder().with_tonic().with_timeout(destination.timeout);
            let built = match &destination.transport {
                Transport::Grpc(uri) => grpc().with_channel(grpc_channel(uri, &destination)).build(),
                Transport::GrpcSocket(address) => grpc().with_endpoint(address).build(),
                Transport::Http(uri) => $kind::builder()
                    .with_http()
                    .with_protocol(Protocol::HttpBinary)
                    .with_endpoint(uri.to_string())
                    .with_timeout(destination.timeout)
                    .with_http_client(HttpSender::new($signal, uri, &destination))
                    .build(),
            };
            built
                .map_err(|error| $environment.warn(format!("{} are not exported: {error}", $signal.name())))
                .ok()
        })
    };
}

/// Builds the tracer provider. It keeps every span, because [`crate::Span`] asks the configured sampler
/// before it builds one, and slow requests and operations are recorded regardless.
pub(crate) fn tracer(
    settings: &Settings,
    environment: &Environment,
    resource: Resource,
) -> Option<SdkTracerProvider> {
    let exporter = exporter!(SpanExporter, Signal::Traces, settings, environment)?;
    let mut provider = SdkTracerProvider::builder()
        .with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOn)))
        .with_id_generator(Ids::default())
        .with_resource(resource)
        .with_batch_exporter(exporter);
    if let Some(ledger) = ledger() {
        provider = provider.with_span_processor(ledger);
    }
    Some(provider.build())
}

pub(crate) fn logger(
    settings: &Settings,
    environment: &Environment,
    resource: Resource,
) -> Option<SdkLoggerProvider> {
    let exporter = exporter!(LogExporter, Signal::Logs, settings, environment)?;
    let provider = SdkLoggerProvider::builder()
        .with_resource(resource)
        .with_batch_exporter(exporter);
    Some(provider.build())
}

pub(crate) fn meter(
    settings: &Settings,
    environment: &Environment,
    resource: Resource,
    registry: &prometheus::Registry,
) -> Result<SdkMeterProvider, StartError> {
    let scrape = opentelemetry_prometheus::exporter()
        .with_registry(registry.clone())
        .scope_info_enabled(false)
        .build()
        .map_err(|error| StartError::Exporter {
            reason: error.to_string(),
        })?;
    let mut builder = SdkMeterProvider::builder()
        .with_resource(resource)
        .with_view(condition_view)
        .with_reader(scrape);
    if let Some(exporter) = exporter!(MetricExporter, Signal::Metrics, settings, environment) {
        builder = builder.with_periodic_exporter(exporter);
    }
    Ok(builder.build())
}

fn condition_view(instrument: &Instrument) -> Option<Stream> {
    if instrument.name() != crate::names::OPERATOR_CLUSTER_CONDITION.name {
        return None;
    }
    let stream = Stream::builder().with_cardinality_limit(CONDITION_SERIES_MAX);
    stream.build().ok()
}
