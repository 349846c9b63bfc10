//! Converts shipments and their answers to and from their form on the link.

use bytes::Bytes;
use tim_core::border::shipping::{Answer, Shipment};
use tim_core::conversation::Submission;
use tim_core::id::ConversationId;
use tim_proto::border::v1 as proto;
use tim_proto::border::v1::shipment_result::Status;
use tim_telemetry::TraceContext;

pub(crate) use tim_peer::shipments::{decode_heads, encode_heads};

/// Longest reason from a peer that is shown.
const REASON_CHARACTERS_MAX: usize = 200;

pub(crate) fn encode_shipment(
    shipment: &Shipment,
    mut trace_of: impl FnMut(&Submission) -> Option<TraceContext>,
) -> proto::Shipment {
    let event = |submission: &Submission| {
        let trace = trace_of(submission);
        proto::ShippedEvent {
            submission: submission.encode_replicated().unwrap_or_default(),
            traceparent: trace.map(|trace| trace.traceparent()).unwrap_or_default(),
            tracestate: trace.map(|trace| trace.tracestate()).unwrap_or_default(),
        }
    };
    proto::Shipment {
        conversation: encode_conversation(&shipment.conversation),
        events: shipment.events.iter().map(event).collect(),
        heads: encode_heads(&shipment.heads),
    }
}

pub(crate) fn encode_conversation(conversation: &ConversationId) -> Bytes {
    Bytes::copy_from_slice(&conversation.0)
}

pub(crate) fn decode_conversation(bytes: &[u8]) -> Option<ConversationId> {
    bytes.try_into().ok().map(ConversationId)
}

pub(crate) fn encode_answer(answer: Answer) -> proto::ShipmentResult {
    let (status, reason) = match answer {
        Answer::Present => (Status::Present, String::new()),
        Answer::Missing => (Status::Missing, String::new()),
        Answer::Refused(reason) => (Status::Refused, reason),
        Answer::Unavailable => (Status::Unavailable, String::new()),
    };
    let status = status.into();
    proto::ShipmentResult { status, reason }
}

pub(crate) fn decode_answer(result: &proto::ShipmentResult) -> Answer {
    match result.status() {
        Status::Present => Answer::Present,
        Status::Missing => Answer::Missing,
        Status::Refused => Answer::Refused(result.reason.chars().take(REASON_CHARACTERS_MAX).collect()),
        Status::Unavailable => Answer::Unavailable,
    }
}
