//! The trace context that accompanies a message.

use crate::trace_state::{self, StateKey};
use crate::{RemoteParent, TRACEPARENT, TRACESTATE};
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};

/// The W3C trace context of a sampled trace: 32 bytes that accompany a message through queues and peer calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    trace_id: [u8; 16],
    span_id: [u8; 8],
    state: StateKey,
}

impl TraceContext {
    /// Builds a context from the fields of a peer message. Returns `None` if they are invalid or the trace is
    /// not sampled.
    pub fn from_parts(trace_id: &[u8], span_id: &[u8], flags: u32, tracestate: &str) -> Option<Self> {
        let state: TraceState = trace_state::limited(tracestate).parse().unwrap_or_default();
        let context = SpanContext::new(
            TraceId::from_bytes(trace_id.try_into().ok()?),
            SpanId::from_bytes(span_id.try_into().ok()?),
            TraceFlags::new(u8::try_from(flags).ok()?),
            true,
            state,
        );
        StateKey::keep(context.trace_state());
        Self::of(&context)
    }

    /// Reads the values of the two headers. Returns `None` if they are invalid or the trace is not sampled.
    pub fn parse(traceparent: &str, tracestate: &str) -> Option<Self> {
        let parent = RemoteParent::extract(traceparent, tracestate)?;
        parent.is_sampled.then_some(parent.context)
    }

    pub(crate) fn with_ids(trace_id: TraceId, span_id: SpanId, state: StateKey) -> Self {
        Self {
            trace_id: trace_id.to_bytes(),
            span_id: span_id.to_bytes(),
            state,
        }
    }

    /// Both IDs must be above zero.
    pub(crate) fn sampled(trace_id: u128, span_id: u64) -> Self {
        Self {
            trace_id: trace_id.to_be_bytes(),
            span_id: span_id.to_be_bytes(),
            state: StateKey::NONE,
        }
    }

    pub(crate) fn of(context: &SpanContext) -> Option<Self> {
        if !context.is_valid() || !context.is_sampled() {
            return None;
        }
        let state = StateKey::of(context.trace_state());
        Some(Self::with_ids(context.trace_id(), context.span_id(), state))
    }

    /// Returns the trace ID, big-endian.
    pub fn trace_id(&self) -> [u8; 16] {
        self.trace_id
    }

    /// Returns the trace ID as tracing tools show it.
    pub fn trace_id_text(&self) -> String {
        TraceId::from_bytes(self.trace_id).to_string()
    }

    /// Returns the ID of the parent span.
    pub fn span_id(&self) -> [u8; 8] {
        self.span_id
    }

    /// Returns the W3C trace flags. Bit 0 means sampled.
    pub fn flags(&self) -> u32 {
        u32::from(TraceFlags::SAMPLED.to_u8())
    }

    pub(crate) fn span_context(&self) -> SpanContext {
        self.span_context_with(true)
    }

    pub(crate) fn span_context_with(&self, is_sampled: bool) -> SpanContext {
        SpanContext::new(
            TraceId::from_bytes(self.trace_id),
            SpanId::from_bytes(self.span_id),
            TraceFlags::default().with_sampled(is_sampled),
            true,
            self.state.state(),
        )
    }

    pub(crate) fn parent(&self) -> opentelemetry::Context {
        opentelemetry::Context::new().with_remote_span_context(self.span_context())
    }

    pub(crate) fn remote(self, is_sampled: bool) -> RemoteParent {
        RemoteParent {
            context: self,
            is_sampled,
        }
    }

    /// Returns the value of a `traceparent` header.
    pub fn traceparent(&self) -> String {
        self.remote(true).traceparent()
    }

    /// Returns the value of a `tracestate` header, which is empty unless a caller has sent one.
    pub fn tracestate(&self) -> String {
        self.state.state().header()
    }

    /// Returns the names and values of both headers, but no empty one.
    pub fn headers(&self) -> Vec<(&'static str, String)> {
        let mut headers = vec![(TRACEPARENT, self.traceparent()), (TRACESTATE, self.tracestate())];
        headers.retain(|(_, value)| !value.is_empty());
        headers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsampled_or_invalid_context_is_rejected() {
        let unsampled = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
        assert_eq!(TraceContext::parse(unsampled, ""), None);
        assert_eq!(TraceContext::from_parts(&[1; 16], &[1; 8], 0, ""), None);
        assert_eq!(TraceContext::from_parts(&[0; 16], &[1; 8], 1, ""), None);
        assert_eq!(TraceContext::from_parts(&[1; 3], &[1; 8], 1, ""), None);
    }
}
