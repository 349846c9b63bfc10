//! Reads and writes the headers of W3C Trace Context, with the SDK's propagator.

use crate::TraceContext;
use crate::trace_state::{self, StateKey};
use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::TraceContextExt as _;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use std::collections::HashMap;

pub const TRACEPARENT: &str = "traceparent";
pub const TRACESTATE: &str = "tracestate";

/// The span of another process, which may not have sampled it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoteParent {
    pub context: TraceContext,
    pub is_sampled: bool,
}

impl RemoteParent {
    /// Returns `None` if `traceparent` is invalid. An invalid `tracestate` is ignored. A valid one takes a
    /// place in a bounded cache, so pass only the headers of an authenticated caller.
    pub fn extract(traceparent: &str, tracestate: &str) -> Option<Self> {
        if !has_full_fields(traceparent) {
            return None;
        }
        let headers = HashMap::from([
            (TRACEPARENT.to_owned(), traceparent.to_owned()),
            (TRACESTATE.to_owned(), trace_state::limited(tracestate)),
        ]);
        let extracted = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
        let span = extracted.span();
        let remote = span.span_context();
        let state = StateKey::keep(remote.trace_state());
        let context = TraceContext::with_ids(remote.trace_id(), remote.span_id(), state);
        remote.is_valid().then_some(Self {
            context,
            is_sampled: remote.is_sampled(),
        })
    }

    pub(crate) fn otel(self) -> Context {
        Context::new().with_remote_span_context(self.context.span_context_with(self.is_sampled))
    }

    /// Returns the value of the `traceparent` header.
    pub(crate) fn traceparent(self) -> String {
        let mut headers: HashMap<String, String> = HashMap::new();
        TraceContextPropagator::new().inject_context(&self.otel(), &mut headers);
        headers.remove(TRACEPARENT).unwrap_or_default()
    }
}

/// The SDK's propagator also accepts fields that are too short or have a sign.
fn has_full_fields(traceparent: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let mut fields = traceparent.split('-');
    [2, 32, 16, 2].into_iter().all(|length| {
        let field = fields.next().unwrap_or_default();
        field.len() == length && field.bytes().all(is_digit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

    #[test]
    fn both_headers_are_forwarded() {
        for (traceparent, is_sampled) in [(EXAMPLE.to_owned(), true), (EXAMPLE.replace("-01", "-00"), false)]
        {
            let parent = RemoteParent::extract(&traceparent, "one=1, two=2").unwrap();
            assert_eq!(parent.is_sampled, is_sampled);
            assert_eq!(parent.traceparent(), traceparent);
            assert_eq!(parent.context.tracestate(), "one=1,two=2");
        }
        let later_version = format!("01{}-more", &EXAMPLE[2..]);
        let parent = RemoteParent::extract(&later_version, "no member").unwrap();
        assert_eq!(parent.traceparent(), EXAMPLE);
        assert_eq!(parent.context.tracestate(), "");
    }

    #[test]
    fn invalid_traceparent_is_ignored() {
        for invalid in [
            format!("ff{}", &EXAMPLE[2..]),
            format!("{EXAMPLE}-more"),
            EXAMPLE.to_uppercase(),
            EXAMPLE.replace("4bf9", ""),
            EXAMPLE.replace("-00f0", "-f0"),
            EXAMPLE.replace("-00f0", "-+0f0"),
            EXAMPLE.replace("-01", "-1"),
            EXAMPLE.replace("00f067aa0ba902b7", "0000000000000000"),
            String::new(),
        ] {
            assert_eq!(RemoteParent::extract(&invalid, ""), None, "{invalid}");
        }
    }
}
