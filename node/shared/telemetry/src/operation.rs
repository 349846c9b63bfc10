//! One trace for an operation that outlives processes, such as a repartition or a message.
//!
//! Each process derives the trace ID and the root span's ID from the operation's ID, so no context is stored
//! or sent. The root span is emitted last, by the process that records the result.

use crate::names::SpanName;
use crate::{Kind, Span, TraceContext, span};
use opentelemetry::Context;
use opentelemetry::context::FutureExt as _;
use opentelemetry::trace::{SpanId, TraceContextExt as _, TraceId};
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator};
use std::cell::Cell;
use std::collections::HashMap;
use std::hash::Hash;
use std::time::{Duration, SystemTime};

const FNV_OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
const FNV_PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;

thread_local! {
    /// The IDs of the root span that this thread is starting.
    static ROOT: Cell<Option<TraceContext>> = const { Cell::new(None) };
}

/// Random IDs, except for the root span of an operation. The SDK has no other way to set a span's ID.
#[derive(Debug, Default)]
pub(crate) struct Ids(RandomIdGenerator);

impl IdGenerator for Ids {
    fn new_trace_id(&self) -> TraceId {
        let fixed = ROOT.get().map(|root| TraceId::from_bytes(root.trace_id()));
        fixed.unwrap_or_else(|| self.0.new_trace_id())
    }

    fn new_span_id(&self) -> SpanId {
        let fixed = ROOT.get().map(|root| SpanId::from_bytes(root.span_id()));
        fixed.unwrap_or_else(|| self.0.new_span_id())
    }
}

/// The trace of one operation.
#[derive(Debug, Clone, Copy)]
pub struct OperationTrace(TraceContext);

impl OperationTrace {
    /// The trace ID is the operation's ID without hyphens if that is a UUID, and otherwise its FNV-1a hash.
    /// The derivation must be the same in every release.
    pub fn of(operation_id: &str) -> Self {
        let digits = operation_id.replace('-', "");
        let uuid = u128::from_str_radix(&digits, 16)
            .ok()
            .filter(|_| digits.len() == 32);
        let mix = |hash: u128, byte: u8| (hash ^ u128::from(byte)).wrapping_mul(FNV_PRIME);
        Self::with_id(uuid.unwrap_or_else(|| operation_id.bytes().fold(FNV_OFFSET, mix)))
    }

    /// The trace ID is the message's key, which every node on its way knows.
    pub fn of_message(key: [u8; 16]) -> Self {
        Self::with_id(u128::from_be_bytes(key))
    }

    pub(crate) fn random() -> Self {
        Self::with_id(rand::random())
    }

    fn with_id(trace: u128) -> Self {
        let span = (trace >> 64) as u64 ^ trace as u64;
        // Zero is not a valid ID.
        Self(TraceContext::sampled(trace.max(1), span.max(1)))
    }

    /// Returns the context of the root span.
    pub fn context(self) -> TraceContext {
        self.0
    }

    /// Starts the root span, if traces are exported.
    pub fn root(self, name: &SpanName, start: SystemTime) -> Span {
        self.as_root(|| Span::root_since(name, Kind::Internal, start))
    }

    /// Starts the root span, if the sampler selects it. The sampler sees a random trace ID, because a client
    /// can influence the key of its message.
    pub fn sampled_root(self, name: &SpanName, kind: Kind) -> Span {
        if !span::is_sampled(name, kind, Self::random().0.trace_id(), None) {
            return Span::none();
        }
        self.as_root(|| Span::root_always(name, kind))
    }

    pub(crate) fn as_root(self, start: impl FnOnce() -> Span) -> Span {
        ROOT.set(Some(self.0));
        let span = start();
        ROOT.set(None);
        span
    }

    /// Starts a child of the root span that began `elapsed` ago. `step` replaces `STEP` in its declared name.
    #[allow(clippy::disallowed_methods, reason = "spans carry the real time")]
    pub fn step(self, name: &SpanName, step: &str, elapsed: Duration) -> Span {
        let mut span = Span::child_since(name, Kind::Internal, Some(self.0), SystemTime::now() - elapsed);
        span.rename(name.name.replace("STEP", step));
        span
    }

    /// Makes the `tracing` spans of `work` children of the root span. They are dropped unless `is_sampled`.
    pub fn scope<F: Future>(self, is_sampled: bool, work: F) -> impl Future<Output = F::Output> {
        work.with_context(self.0.remote(is_sampled).otel())
    }
}

/// Makes `trace` the [current one](current_trace) while `work` runs, so that exported logs belong to it.
pub fn in_trace<F: Future>(trace: Option<TraceContext>, work: F) -> impl Future<Output = F::Output> {
    work.with_context(trace.map_or_else(Context::current, |trace| trace.parent()))
}

/// Like [`in_trace`], for a function.
pub fn with_trace<T>(trace: Option<TraceContext>, work: impl FnOnce() -> T) -> T {
    let _guard = trace.map(|trace| trace.parent().attach());
    work()
}

/// Returns the sampled trace in which the caller runs.
pub fn current_trace() -> Option<TraceContext> {
    Context::map_current(|context| TraceContext::of(context.span().span_context()))
}

/// Bounds the spans of repeated work. Of each kind, it samples the first 16 occurrences, and then 8 each time
/// that their number doubles: 143 of a million.
#[derive(Debug)]
pub struct RepeatSampler<K>(HashMap<K, u64>);

impl<K> Default for RepeatSampler<K> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Hash + Eq> RepeatSampler<K> {
    /// Counts an occurrence, and returns whether it gets a span.
    pub fn sample(&mut self, kind: K) -> bool {
        let count = self.0.entry(kind).or_default();
        *count += 1;
        count.ilog2() <= count.trailing_zeros() + 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_follow_from_the_operation_id() {
        let traceparent = |id: &str| OperationTrace::of(id).context().traceparent();
        assert_eq!(
            traceparent("4bf92f35-77b3-4da6-0000-0000000000ff"),
            "00-4bf92f3577b34da600000000000000ff-4bf92f3577b34d59-01"
        );
        assert!(traceparent("a").starts_with("00-d228cb696f1a8caf78912b704e4a8964-"));
        assert!(TraceContext::parse(&traceparent(&"0".repeat(32)), "").is_some());
    }

    #[tokio::test]
    async fn innermost_trace_is_the_current_one() {
        let [outer, inner] = ["outer", "inner"].map(|id| Some(OperationTrace::of(id).context()));
        let nested = async { [with_trace(inner, current_trace), with_trace(None, current_trace)] };
        assert_eq!(in_trace(outer, nested).await, [inner, outer]);
        assert_eq!(current_trace(), None);
    }

    #[test]
    fn repeated_work_is_sampled_ever_more_rarely() {
        let mut sampler = RepeatSampler::default();
        let sampled: Vec<u32> = (1..=1_000_000).filter(|_| sampler.sample("copy")).collect();
        assert_eq!(sampled[14..18], [15, 16, 18, 20]);
        assert_eq!(sampled.len(), 143);
        assert!(sampler.sample("cutover"));
    }
}
