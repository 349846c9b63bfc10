//! Trace context and its propagation.

use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};
use tonic::metadata::MetadataMap;

/// The W3C trace context of a sampled trace: 25 bytes that accompany a message through queues and peer calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    trace_id: [u8; 16],
    span_id: [u8; 8],
    flags: u8,
}

/// The metadata key that W3C Trace Context defines.
const TRACEPARENT: &str = "traceparent";

impl TraceContext {
    /// Builds a context from the fields of a peer message. Returns `None` if they are invalid or the trace is
    /// not sampled.
    pub fn from_parts(trace_id: &[u8], span_id: &[u8], flags: u32) -> Option<Self> {
        let context = Self {
            trace_id: trace_id.try_into().ok()?,
            span_id: span_id.try_into().ok()?,
            flags: u8::try_from(flags).ok()?,
        };
        let sampled = context.flags & TraceFlags::SAMPLED.to_u8() != 0;
        (sampled && context.trace_id != [0; 16] && context.span_id != [0; 8]).then_some(context)
    }

    /// Both IDs must be above zero.
    pub(crate) fn sampled(trace_id: u128, span_id: u64) -> Self {
        Self {
            trace_id: trace_id.to_be_bytes(),
            span_id: span_id.to_be_bytes(),
            flags: TraceFlags::SAMPLED.to_u8(),
        }
    }

    pub(crate) fn of(context: &SpanContext) -> Option<Self> {
        Self::from_parts(
            &context.trace_id().to_bytes(),
            &context.span_id().to_bytes(),
            u32::from(context.trace_flags().to_u8()),
        )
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
        u32::from(self.flags)
    }

    pub(crate) fn span_context(&self) -> SpanContext {
        SpanContext::new(
            TraceId::from_bytes(self.trace_id),
            SpanId::from_bytes(self.span_id),
            TraceFlags::new(self.flags),
            true,
            TraceState::NONE,
        )
    }

    pub(crate) fn parent(&self) -> opentelemetry::Context {
        opentelemetry::Context::new().with_remote_span_context(self.span_context())
    }

    /// Writes the context into the metadata of a gRPC call.
    pub fn inject(&self, metadata: &mut MetadataMap) {
        if let Ok(value) = self.traceparent().parse() {
            metadata.insert(TRACEPARENT, value);
        }
    }

    /// Returns the value of a `traceparent` header.
    pub fn traceparent(&self) -> String {
        format!(
            "00-{}-{}-{:02x}",
            hex::encode(self.trace_id),
            hex::encode(self.span_id),
            self.flags
        )
    }

    pub(crate) fn unsampled_traceparent(&self) -> String {
        Self { flags: 0, ..*self }.traceparent()
    }

    /// Reads the context from the metadata of a gRPC call; `None` when there is none or it is not sampled.
    pub fn extract(metadata: &MetadataMap) -> Option<Self> {
        Self::parse(metadata.get(TRACEPARENT)?.to_str().ok()?)
    }

    /// Reads a `traceparent` header's value.
    pub fn parse(traceparent: &str) -> Option<Self> {
        Self::parse_with_flags(traceparent, 0)
    }

    /// Like [`Self::parse`], also for a trace that its sender has not sampled.
    pub fn parse_any(traceparent: &str) -> Option<Self> {
        Self::parse_with_flags(traceparent, TraceFlags::SAMPLED.to_u8().into())
    }

    fn parse_with_flags(traceparent: &str, added: u32) -> Option<Self> {
        let mut parts = traceparent.split('-');
        let _version = parts.next()?;
        let trace = parts.next()?;
        let span = parts.next()?;
        let flags = parts.next()?;
        Self::from_parts(
            &TraceId::from_hex(trace).ok()?.to_bytes(),
            &SpanId::from_hex(span).ok()?.to_bytes(),
            u32::from_str_radix(flags, 16).ok()? | added,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn metadata_round_trip() {
        let context = TraceContext::parse(EXAMPLE).unwrap();
        let mut metadata = MetadataMap::new();
        context.inject(&mut metadata);
        assert_eq!(metadata.get(TRACEPARENT).unwrap().to_str().unwrap(), EXAMPLE);
        assert_eq!(TraceContext::extract(&metadata), Some(context));
    }

    #[test]
    fn unsampled_or_invalid_context_is_rejected() {
        assert_eq!(TraceContext::parse(&EXAMPLE.replace("-01", "-00")), None);
        assert_eq!(TraceContext::parse("00-zz-00f067aa0ba902b7-01"), None);
        assert_eq!(TraceContext::parse("nonsense"), None);
        assert_eq!(TraceContext::from_parts(&[0; 16], &[1; 8], 1), None);
        assert_eq!(TraceContext::from_parts(&[1; 3], &[1; 8], 1), None);
    }
}
