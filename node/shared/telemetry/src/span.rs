//! Spans for the message path. They cost nothing if the trace is not sampled.

use crate::names::SpanName;
use crate::{OperationTrace, RemoteParent, TraceContext, ledger};
use opentelemetry::global::{self, BoxedSpan, BoxedTracer};
use opentelemetry::trace::{Span as _, SpanKind, Status, TraceId, Tracer as _};
use opentelemetry::{Context, InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{Sampler, SamplingDecision, ShouldSample as _};
use std::sync::OnceLock;
use std::time::SystemTime;

/// The OpenTelemetry span kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Handles a remote request.
    Server,
    /// Sends a request to a remote service.
    Client,
    /// Work within the process.
    Internal,
}

/// A span that ends when it is dropped. It is empty and allocates nothing if its trace is not sampled.
#[derive(Debug, Default)]
pub struct Span(Option<Box<BoxedSpan>>);

/// Set by [`crate::start`] if traces are exported.
static SAMPLER: OnceLock<Sampler> = OnceLock::new();
static TRACER: OnceLock<BoxedTracer> = OnceLock::new();

pub(crate) fn use_sampler(sampler: Sampler) {
    // A second start in one process (tests) keeps the first sampler.
    let _ = SAMPLER.set(sampler);
}

pub(crate) fn is_exporting() -> bool {
    SAMPLER.get().is_some()
}

/// Returns a sampler's decision. Without a parent, this allocates nothing.
pub(crate) fn samples(
    sampler: &Sampler,
    name: &SpanName,
    kind: Kind,
    trace_id: [u8; 16],
    parent: Option<RemoteParent>,
) -> bool {
    let parent = parent.map(RemoteParent::otel);
    let trace_id = TraceId::from_bytes(trace_id);
    let result = sampler.should_sample(parent.as_ref(), trace_id, name.name, &kind.otel(), &[], &[]);
    result.decision == SamplingDecision::RecordAndSample
}

pub(crate) fn is_sampled(
    name: &SpanName,
    kind: Kind,
    trace_id: [u8; 16],
    parent: Option<RemoteParent>,
) -> bool {
    match SAMPLER.get() {
        Some(sampler) => samples(sampler, name, kind, trace_id, parent),
        None => ledger::lacks(name),
    }
}

fn tracer() -> &'static BoxedTracer {
    TRACER.get_or_init(|| {
        global::tracer_with_scope(
            InstrumentationScope::builder(crate::names::SCOPE)
                .with_version(env!("CARGO_PKG_VERSION"))
                .with_schema_url(crate::names::SCHEMA_URL)
                .build(),
        )
    })
}

impl Kind {
    fn otel(self) -> SpanKind {
        match self {
            Self::Server => SpanKind::Server,
            Self::Client => SpanKind::Client,
            Self::Internal => SpanKind::Internal,
        }
    }
}

impl Span {
    /// Returns a span that records nothing.
    pub const fn none() -> Self {
        Self(None)
    }

    /// Starts a trace, if the sampler selects it.
    pub fn root(name: &SpanName, kind: Kind) -> Self {
        let trace = OperationTrace::random();
        if !is_sampled(name, kind, trace.context().trace_id(), None) {
            return Self::none();
        }
        trace.as_root(|| Self::root_always(name, kind))
    }

    /// Like [`Span::root`], but continues the trace of a caller that has one. The caller's trace ID or its
    /// sampling decision then decides, so the caller must be authenticated.
    pub fn sampled(name: &SpanName, kind: Kind, caller: Option<RemoteParent>) -> Self {
        let Some(RemoteParent { context, .. }) = caller else {
            return Self::root(name, kind);
        };
        if !is_sampled(name, kind, context.trace_id(), caller) {
            return Self::none();
        }
        Self::child(name, kind, Some(context))
    }

    /// Starts a trace regardless of the sampling ratio, if traces are exported. Use it for rare work.
    pub fn root_always(name: &SpanName, kind: Kind) -> Self {
        if !is_exporting() && !ledger::lacks(name) {
            return Self::none();
        }
        Self::begin(name, kind, &Context::new(), None)
    }

    /// Like [`Span::root_always`], with an earlier start time.
    pub(crate) fn root_since(name: &SpanName, kind: Kind, start: SystemTime) -> Self {
        if !is_exporting() {
            return Self::none();
        }
        Self::begin(name, kind, &Context::new(), Some(start))
    }

    /// Starts a child of `parent`. Without a parent, the span records nothing.
    pub fn child(name: &SpanName, kind: Kind, parent: Option<TraceContext>) -> Self {
        parent.map_or_else(Self::none, |parent| {
            Self::begin(name, kind, &parent.parent(), None)
        })
    }

    /// Like [`Span::child`], with an earlier start time.
    pub fn child_since(name: &SpanName, kind: Kind, parent: Option<TraceContext>, start: SystemTime) -> Self {
        parent.map_or_else(Self::none, |parent| {
            Self::begin(name, kind, &parent.parent(), Some(start))
        })
    }

    fn begin(name: &SpanName, kind: Kind, parent: &Context, start: Option<SystemTime>) -> Self {
        let tracer = tracer();
        let mut builder = tracer.span_builder(name.name).with_kind(kind.otel());
        builder.start_time = start;
        Self(Some(Box::new(tracer.build_with_context(builder, parent))))
    }

    /// Returns whether the span is sampled. Check it before computing an expensive attribute.
    pub fn is_recording(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the context to propagate to child spans, or `None` if the trace is not sampled.
    pub fn context(&self) -> Option<TraceContext> {
        self.0
            .as_ref()
            .and_then(|span| TraceContext::of(span.span_context()))
    }

    /// Sets an attribute, which must be declared in [`crate::names`].
    pub fn set(&mut self, attribute: KeyValue) {
        if let Some(span) = &mut self.0 {
            span.set_attribute(attribute);
        }
    }

    /// Replaces the placeholder in a declared name.
    pub(crate) fn rename(&mut self, name: String) {
        if let Some(span) = &mut self.0 {
            span.update_name(name);
        }
    }

    /// Adds a link to another span, for example from a group commit to each of its messages.
    pub fn link(&mut self, other: TraceContext) {
        if let Some(span) = &mut self.0 {
            span.add_link(other.span_context(), Vec::new());
        }
    }

    /// Marks the span as failed. `error_type` is the snake_case name of a cause in the error catalogue.
    pub fn fail(&mut self, error_type: &'static str) {
        if let Some(span) = &mut self.0 {
            span.set_attribute(KeyValue::new(crate::names::ERROR_TYPE.name, error_type));
            span.set_status(Status::error(""));
        }
    }

    pub fn end(self) {
        drop(self);
    }

    /// Ends the span at another time than now.
    pub fn end_at(mut self, time: SystemTime) {
        if let Some(mut span) = self.0.take() {
            span.end_with_timestamp(time);
        }
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        if let Some(mut span) = self.0.take() {
            span.end();
        }
    }
}
