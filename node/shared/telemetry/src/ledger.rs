//! A test hook that lists the emitted names, for `e2e/check-telemetry`.
//!
//! All processes of a test run append to the file that `TIM_TEST_TELEMETRY` names. A line is
//! `span|NAME|ATTRIBUTE`, `metric|NAME|ATTRIBUTE` or `resource||ATTRIBUTE`; an empty attribute stands for the
//! name itself.

use crate::names::{Metric, SpanName};
use opentelemetry::metrics::SyncInstrument;
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, Span, SpanData, SpanProcessor};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Ledger {
    file: File,
    lines: Mutex<BTreeSet<String>>,
}

/// Returns `None` unless a test run has asked for it, and always in builds that are shipped.
pub(crate) fn ledger() -> Option<&'static Ledger> {
    static LEDGER: LazyLock<Option<Ledger>> = LazyLock::new(|| {
        let path = std::env::var_os("TIM_TEST_TELEMETRY")?;
        let file = File::options().create(true).append(true).open(&path).ok()?;
        let text = std::fs::read_to_string(&path).ok()?;
        let lines = Mutex::new(text.lines().map(str::to_owned).collect());
        Some(Ledger { file, lines })
    });
    if cfg!(debug_assertions) {
        LEDGER.as_ref()
    } else {
        None
    }
}

/// Set once the process has an exporting provider, which [`tracer`] must not replace.
pub(crate) static EXPORTS_TRACES: AtomicBool = AtomicBool::new(false);

/// Returns a provider that reports only to the ledger, for a process that exports no traces.
pub(crate) fn tracer() -> Option<SdkTracerProvider> {
    static PROVIDER: LazyLock<Option<SdkTracerProvider>> = LazyLock::new(|| {
        let provider = SdkTracerProvider::builder()
            .with_span_processor(ledger()?)
            .build();
        opentelemetry::global::set_tracer_provider(provider.clone());
        Some(provider)
    });
    if EXPORTS_TRACES.load(Ordering::Relaxed) {
        return None;
    }
    (*PROVIDER).clone()
}

/// Returns whether the ledger lacks this span or one of its attributes. Until then, the span is always
/// sampled.
pub(crate) fn lacks(span: &SpanName) -> bool {
    ledger().is_some_and(|ledger| {
        let lines = ledger.lines.lock();
        let mut keys = span.attributes.iter().map(|attribute| attribute.name).chain([""]);
        keys.any(|key| !lines.contains(&format!("span|{}|{key}", span.name)))
    })
}

impl Ledger {
    pub(crate) fn note(&self, signal: &str, name: &str, attributes: &[KeyValue]) {
        for key in attributes.iter().map(|pair| pair.key.as_str()).chain([""]) {
            self.add(format!("{signal}|{name}|{key}"));
        }
    }

    fn add(&self, line: String) {
        let mut lines = self.lines.lock();
        if !lines.contains(&line) {
            // A lost line fails the check.
            let _ = (&self.file).write_all(format!("{line}\n").as_bytes());
            lines.insert(line);
        }
    }

    /// Returns an instrument that notes its measurements and passes them to `record`.
    pub(crate) fn instrument<T: 'static>(
        &'static self,
        metric: &Metric,
        record: impl Fn(T, &[KeyValue]) + Send + Sync + 'static,
    ) -> Arc<dyn SyncInstrument<T> + Send + Sync> {
        Arc::new(Noting {
            ledger: self,
            name: metric.name,
            lengths: AtomicU64::new(0),
            record,
        })
    }
}

struct Noting<F> {
    ledger: &'static Ledger,
    name: &'static str,
    /// One bit for each number of attributes that has been noted, which keeps further measurements cheap.
    lengths: AtomicU64,
    record: F,
}

impl<T, F: Fn(T, &[KeyValue]) + Send + Sync> SyncInstrument<T> for Noting<F> {
    fn measure(&self, value: T, attributes: &[KeyValue]) {
        let bit = 1_u64 << attributes.len().min(63);
        if self.lengths.fetch_or(bit, Ordering::Relaxed) & bit == 0 {
            self.ledger.note("metric", self.name, attributes);
        }
        (self.record)(value, attributes);
    }
}

impl SpanProcessor for &'static Ledger {
    fn on_start(&self, _: &mut Span, _: &Context) {}

    fn on_end(&self, span: SpanData) {
        self.note("span", &span.name, &span.attributes);
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }

    fn set_resource(&mut self, resource: &Resource) {
        for (key, _) in resource.iter() {
            self.add(format!("resource||{key}"));
        }
    }
}
