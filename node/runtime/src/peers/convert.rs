//! Adds trace contexts and waits to the conversions of [`tim_peer`].

use super::ToPeer;
use crate::session::Traces;
use bytes::Bytes;
use std::time::Duration;
use tim_core::delivery::Push;
use tim_core::engine::PeerMessage;
use tim_core::submit::Answer;
use tim_peer::{deliveries, lanes};
use tim_proto::peer::v1 as peer;
use tim_telemetry::TraceContext;
use tim_telemetry::waits::{self, Cause, Wait};
use tokio::time::Instant;

/// Maximum bytes of entries in one call: half the limit for a message between nodes, and the size of the
/// largest client message.
const DELIVERED_BYTES_AT_ONCE: usize = 8 << 20;

fn to_trace(trace: TraceContext) -> peer::TraceContext {
    peer::TraceContext {
        trace_id: Bytes::copy_from_slice(&trace.trace_id()),
        span_id: Bytes::copy_from_slice(&trace.span_id()),
        flags: trace.flags(),
        tracestate: trace.tracestate(),
    }
}

fn trace(trace: &peer::TraceContext) -> Option<TraceContext> {
    TraceContext::from_parts(&trace.trace_id, &trace.span_id, trace.flags, &trace.tracestate)
}

/// Encodes a lane's message to a home.
pub(super) fn to_request(message: &ToPeer) -> Option<peer::AppendRequest> {
    let ToPeer::Engine(message, traces) = message else {
        return None;
    };
    lanes::to_request(message, traces.first().map(|(_, trace)| to_trace(*trace)))
}

/// Decodes a lane's message to a home.
pub fn append_request(request: peer::AppendRequest) -> Option<(PeerMessage, Option<TraceContext>)> {
    let (message, context) = lanes::append_request(request)?;
    Some((message, context.as_ref().and_then(trace)))
}

/// Encodes a home's message to a lane.
pub fn answer(message: ToPeer) -> Option<peer::AppendReply> {
    let ToPeer::Engine(message, _) = message else {
        return None;
    };
    let PeerMessage::Answer(_, _, _, Answer::Stored { entry, .. }) = &message else {
        return lanes::to_reply(message);
    };
    let key = entry.key.0;
    let waits = waits::detach(key);
    let mut reply = lanes::to_reply(message)?;
    if !waits.is_empty() {
        reply.slow_message_key = Bytes::copy_from_slice(&key);
    }
    let ago = |moment: Instant| u32::try_from(moment.elapsed().as_millis()).unwrap_or(u32::MAX);
    for wait in waits {
        reply.waits.push(peer::Wait {
            cause: wait.cause.name().to_owned(),
            place: wait.place,
            began_millis_ago: ago(wait.from),
            ended_millis_ago: ago(wait.until),
        });
    }
    Some(reply)
}

/// Decodes a home's message to a lane, and files the waits that it reports.
pub(super) fn append_reply(reply: peer::AppendReply) -> Option<PeerMessage> {
    if let Ok(key) = reply.slow_message_key[..].try_into() {
        let now = Instant::now();
        let moment = |millis_ago: u32| now.checked_sub(Duration::from_millis(millis_ago.into()));
        let decode = |wait: &peer::Wait| {
            let cause = Cause::named(&wait.cause)?;
            let from = moment(wait.began_millis_ago)?;
            Some(Wait::new(
                cause,
                &wait.place,
                from,
                moment(wait.ended_millis_ago)?,
            ))
        };
        waits::attach(key, || reply.waits.iter().filter_map(decode).collect());
    }
    lanes::append_reply(reply)
}

/// Encodes batches as requests that fit the peer's size limit.
pub fn deliver_requests(batches: Vec<(Vec<Push>, Traces)>) -> Vec<peer::DeliverRequest> {
    let to_traces = |traces: Traces| traces.into_iter().map(|(key, trace)| (key, to_trace(trace)));
    let batches = batches
        .into_iter()
        .map(|(pushes, traces)| (pushes, to_traces(traces).collect()));
    let calls = deliveries::in_calls(batches.collect(), DELIVERED_BYTES_AT_ONCE);
    calls.into_iter().map(deliveries::deliver_request).collect()
}

/// Decodes a peer's deliveries.
pub fn pushes(request: peer::DeliverRequest) -> Option<(Vec<Push>, Traces)> {
    let (pushes, traces) = deliveries::pushes(request)?;
    let traces = traces
        .iter()
        .filter_map(|(key, context)| Some((*key, trace(context)?)));
    Some((pushes, traces.collect()))
}

#[cfg(test)]
mod tests;
