//! What [`tim_peer`] does not know: the engine's inputs, and traces.

use super::ToPeer;
use crate::engine::Input;
use crate::session::Traces;
use bytes::Bytes;
use tim_core::conversation::Submission;
use tim_core::delivery::Push;
use tim_core::home;
use tim_core::id::{NodeName, Tenure};
use tim_core::submit::LaneStamp;
use tim_peer::{deliveries, lanes};
use tim_proto::peer::v1 as peer;
use tim_telemetry::TraceContext;

/// Entries in one call, in bytes: half of what a message between nodes may have, and as much as a message of a client.
const DELIVERED_BYTES_AT_ONCE: usize = 8 << 20;

fn to_trace(trace: TraceContext) -> peer::TraceContext {
    peer::TraceContext {
        trace_id: Bytes::copy_from_slice(&trace.trace_id()),
        span_id: Bytes::copy_from_slice(&trace.span_id()),
        flags: trace.flags(),
    }
}

fn trace(trace: &peer::TraceContext) -> Option<TraceContext> {
    TraceContext::from_parts(&trace.trace_id, &trace.span_id, trace.flags)
}

/// A submission.
pub fn submit(
    stamp: &LaneStamp,
    submission: &Submission,
    trace: Option<TraceContext>,
) -> peer::AppendRequest {
    lanes::submit(stamp, submission, trace.map(to_trace))
}

/// A peer's request, for the engine.
pub fn append_request(from: &NodeName, request: peer::AppendRequest) -> Option<Input> {
    let from = from.clone();
    Some(match lanes::append_request(request)? {
        lanes::Asked::Open { lane, attempt } => Input::Home(home::Event::Open {
            from,
            lane,
            attempt,
            tenure: Tenure(crate::random::number()),
        }),
        lanes::Asked::Submit {
            stamp,
            submission,
            trace: context,
        } => Input::RemoteSubmit {
            from,
            stamp,
            submission,
            trace: context.as_ref().and_then(trace),
        },
    })
}

/// What the home says to a peer's lane.
pub fn answer(message: ToPeer) -> Option<peer::AppendReply> {
    match message {
        ToPeer::Opened {
            lane,
            attempt,
            tenure,
        } => Some(lanes::opened(lane, attempt, tenure)),
        ToPeer::OpenRefused {
            lane,
            attempt,
            reason,
        } => Some(lanes::open_refused(lane, attempt, reason)),
        ToPeer::Answer {
            lane,
            attempt,
            index,
            answer,
        } => Some(lanes::answered(lane, attempt, index, *answer)),
        _ => None,
    }
}

/// Batches, in calls of a size that the other node takes.
pub fn deliver_requests(batches: Vec<(Vec<Push>, Traces)>) -> Vec<peer::DeliverRequest> {
    let to_traces = |traces: Traces| traces.into_iter().map(|(key, trace)| (key, to_trace(trace)));
    let batches = batches
        .into_iter()
        .map(|(pushes, traces)| (pushes, to_traces(traces).collect()));
    let calls = deliveries::in_calls(batches.collect(), DELIVERED_BYTES_AT_ONCE);
    calls.into_iter().map(deliveries::deliver_request).collect()
}

/// What a peer delivers.
pub fn pushes(request: peer::DeliverRequest) -> Option<(Vec<Push>, Traces)> {
    let (pushes, traces) = deliveries::pushes(request)?;
    let traces = traces
        .iter()
        .filter_map(|(key, context)| Some((*key, trace(context)?)));
    Some((pushes, traces.collect()))
}

#[cfg(test)]
mod tests;
