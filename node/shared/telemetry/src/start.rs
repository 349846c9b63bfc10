//! Telemetry setup, and shutdown with a time limit.

use crate::environment::Environment;
use crate::logs::BoxedLayer;
use crate::{Settings, exporters, instruments, ledger, logs, resource, slow, span};
use opentelemetry::global;
use opentelemetry::trace::TracerProvider as _;
use opentelemetry_appender_tracing::layer::OpenTelemetryTracingBridge;
use opentelemetry_sdk::logs::SdkLoggerProvider;
use opentelemetry_sdk::metrics::SdkMeterProvider;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracerProvider;
use std::fs::File;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::{Report, configuration};
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry};

/// Excludes the exporters' own activity, or every batch would cause another. Also excludes library spans,
/// whose names this project cannot keep stable.
const EXPORT_FILTER: &str = "info,kube_runtime=off,kube_client=off,h2=off,hyper=off,hyper_util=off,tonic=off,tower=off,opentelemetry=off,opentelemetry_sdk=off,opentelemetry_otlp=off,opentelemetry-otlp=off,openraft=off,libp2p=off,yamux=off,sqlx::postgres::notice=warn";

/// Telemetry could not be set up; the process can run without it.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The Prometheus exporter could not be registered. No setting causes this. Nothing was set up.
    #[error("telemetry exporter: {reason}")]
    Exporter {
        /// The exporter's error message.
        reason: String,
    },
    /// Another subscriber is installed already (only in tests). Nothing was set up.
    #[error("a subscriber for log lines is installed already")]
    Installed,
}

/// The running providers. Keep this until the process exits, then call [`Telemetry::shutdown`].
#[derive(Debug)]
pub struct Telemetry {
    tracer: Option<SdkTracerProvider>,
    logger: Option<SdkLoggerProvider>,
    meter: SdkMeterProvider,
    registry: prometheus::Registry,
}

/// Sets up logging, metrics and, if an endpoint is configured, OTLP export of all three signals. Call it
/// inside a runtime that lives until [`Telemetry::shutdown`], because the exporters' connections run on it.
/// An unusable setting is logged as a warning and never prevents the start.
///
/// # Errors
/// Returns a [`StartError`]. Global providers that were already set are not reset.
pub fn start(settings: &Settings) -> Result<Telemetry, StartError> {
    let environment = Environment::of_process();
    let resource = resource::resource(settings, &environment);
    let registry = prometheus::Registry::new();
    let meter = exporters::meter(settings, &environment, resource.clone(), &registry)?;
    let sampler = settings.sampler(&environment);
    let tracer = sampler
        .as_ref()
        .and_then(|_| exporters::tracer(settings, &environment, resource.clone()));
    let logger = exporters::logger(settings, &environment, resource);
    global::set_meter_provider(meter.clone());
    slow::start(settings.slow_request);
    global::set_text_map_propagator(TraceContextPropagator::new());
    if let (Some(tracer), Some(sampler)) = (&tracer, sampler) {
        global::set_tracer_provider(tracer.clone());
        span::use_sampler(sampler);
        ledger::EXPORTS_TRACES.store(true, Ordering::Relaxed);
    }
    let tracer = tracer.or_else(ledger::tracer);
    let filter = logs::filter(&settings.log_filter, &environment);
    tracing_subscriber::registry()
        .with(layers(settings, filter, tracer.as_ref(), logger.as_ref()))
        .try_init()
        .map_err(|_| StartError::Installed)?;
    for warning in environment.into_warnings() {
        let report = Report::new(&configuration::TELEMETRY_SETTING, warning);
        tracing::warn!(code = report.cause().code, "{report}");
    }
    Ok(Telemetry {
        tracer,
        logger,
        meter,
        registry,
    })
}

/// Gives the current thread metrics and a log file of its own, for one of several nodes in a process. The
/// thread logs to the file until the guard is dropped. Traces are not exported.
///
/// # Errors
/// [`StartError::Exporter`].
pub fn start_on_thread(settings: &Settings, log: File) -> Result<(Telemetry, DefaultGuard), StartError> {
    let environment = Environment::default();
    let resource = resource::resource(settings, &environment);
    let registry = prometheus::Registry::new();
    let meter = exporters::meter(settings, &environment, resource, &registry)?;
    instruments::use_on_thread(&meter);
    slow::start_on_thread(settings.slow_request);
    let subscriber = tracing_subscriber::registry()
        .with(ledger::tracer().as_ref().map(span_layer))
        .with(logs::filter(&settings.log_filter, &environment))
        .with(logs::layer(settings.log_json, Some(log)));
    let telemetry = Telemetry {
        tracer: None,
        logger: None,
        meter,
        registry,
    };
    Ok((telemetry, tracing::subscriber::set_default(subscriber)))
}

fn layers(
    settings: &Settings,
    filter: EnvFilter,
    tracer: Option<&SdkTracerProvider>,
    logger: Option<&SdkLoggerProvider>,
) -> Vec<BoxedLayer<Registry>> {
    let mut layers: Vec<BoxedLayer<Registry>> =
        vec![logs::layer(settings.log_json, None).with_filter(filter).boxed()];
    layers.extend(tracer.map(span_layer));
    if let Some(logger) = logger {
        let layer = OpenTelemetryTracingBridge::new(logger).with_filter(EnvFilter::new(EXPORT_FILTER));
        layers.push(layer.boxed());
    }
    layers
}

fn span_layer(tracer: &SdkTracerProvider) -> BoxedLayer<Registry> {
    // Source location and thread are not needed, and would add cost to every span.
    tracing_opentelemetry::layer()
        .with_location(false)
        .with_threads(false)
        .with_target(false)
        .with_tracked_inactivity(false)
        .with_tracer(tracer.tracer(crate::names::SCOPE))
        .with_filter(EnvFilter::new(EXPORT_FILTER))
        .boxed()
}

impl Telemetry {
    /// Renders all metrics in the Prometheus text format.
    pub fn prometheus_text(&self) -> String {
        prometheus_text(&self.registry)
    }

    /// Returns a closure that renders the metrics, for the admin listener.
    pub fn scrape(&self) -> impl Fn() -> String + Send + Sync + Clone + 'static {
        let registry = self.registry.clone();
        move || prometheus_text(&registry)
    }

    /// Flushes and stops the exporters, waiting at most `limit`. They block, so this uses a blocking thread.
    pub async fn shutdown(self, limit: Duration) {
        let ended = tokio::task::spawn_blocking(move || {
            if let Some(tracer) = self.tracer {
                let _ = tracer.shutdown_with_timeout(limit);
            }
            if let Some(logger) = self.logger {
                let _ = logger.shutdown_with_timeout(limit);
            }
            let _ = self.meter.shutdown_with_timeout(limit);
        });
        // Abandon an exporter that hangs, so that the process can exit.
        let _ = tokio::time::timeout(limit, ended).await;
    }
}

fn prometheus_text(registry: &prometheus::Registry) -> String {
    prometheus::TextEncoder::new()
        .encode_to_string(&registry.gather())
        .unwrap_or_default()
}
