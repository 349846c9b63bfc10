//! Continues the trace of a message or of an admin call in the requests that it causes.

use crate::names::{self, SpanName};
use crate::{Kind, RemoteParent, Span, TraceContext, attribute};

tokio::task_local! {
    static CURRENT: Option<Trace>;
}

/// A trace that later work continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trace {
    /// The cluster has sampled it, and adds its spans.
    Recorded(TraceContext),
    /// Only the caller has sampled it. Its context is propagated, but gets no spans.
    PassedOn(TraceContext),
}

impl Trace {
    pub fn context(self) -> TraceContext {
        match self {
            Self::Recorded(context) | Self::PassedOn(context) => context,
        }
    }

    /// Returns the parent for the cluster's own spans, if it gets any.
    pub fn recorded(self) -> Option<TraceContext> {
        matches!(self, Self::Recorded(_)).then_some(self.context())
    }

    /// Makes `trace` the [current one](Self::current) while `work` runs.
    pub fn scope<F: Future>(trace: Option<Self>, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(trace, work)
    }

    /// Returns the trace of the admin call that this task serves.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(|trace| *trace).ok().flatten()
    }

    /// Returns a `traceparent` for another node. Its flag says whether the cluster records the trace.
    pub fn encode(self) -> String {
        self.context().remote(self.recorded().is_some()).traceparent()
    }

    pub fn decode(traceparent: &str, tracestate: &str) -> Option<Self> {
        let RemoteParent { context, is_sampled } = RemoteParent::extract(traceparent, tracestate)?;
        Some(if is_sampled {
            Self::Recorded(context)
        } else {
            Self::PassedOn(context)
        })
    }
}

/// One HTTP request that carries a batch. It can continue only one trace, and links to the others.
#[derive(Debug)]
pub struct BatchCall {
    pub span: Span,
    parent: Option<TraceContext>,
}

impl BatchCall {
    /// `traces` belong to some of the batch's `count` items. The first recorded one is preferred.
    pub fn begin(name: &SpanName, count: usize, traces: &[Trace]) -> Self {
        let recorded = traces.iter().find_map(|trace| trace.recorded());
        let parent = recorded.or_else(|| Some(traces.first()?.context()));
        let mut span = match recorded {
            Some(_) => Span::child(name, Kind::Client, parent),
            None => Span::sampled(name, Kind::Client, parent.map(|context| context.remote(true))),
        };
        if span.is_recording() {
            let count = i64::try_from(count).unwrap_or(i64::MAX);
            span.set(attribute(&names::MESSAGING_BATCH_MESSAGE_COUNT, count));
            let contexts = traces.iter().map(|trace| trace.context());
            for other in contexts.filter(|context| Some(*context) != parent) {
                span.link(other);
            }
        }
        Self { span, parent }
    }

    /// Returns the request's headers of W3C Trace Context, if it belongs to a sampled trace.
    pub fn headers(&self) -> Vec<(&'static str, String)> {
        let context = self.span.context().or(self.parent);
        context.map(|context| context.headers()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_continues_its_first_recorded_trace_or_else_its_first() {
        let [one, two, three] = [1, 2, 3].map(|id| TraceContext::sampled(id, 1));
        let continued = |traces: &[Trace]| {
            let (_, header) = BatchCall::begin(&names::WEBHOOK_POST, 5, traces)
                .headers()
                .pop()?;
            Some(TraceContext::parse(&header, "")?.trace_id())
        };
        let traces = [Trace::PassedOn(one), Trace::Recorded(two), Trace::Recorded(three)];
        assert_eq!(continued(&traces), Some(two.trace_id()));
        assert_eq!(continued(&traces[..1]), Some(one.trace_id()));
        assert_eq!(
            traces.map(|trace| Trace::decode(&trace.encode(), "")),
            traces.map(Some)
        );
    }
}
