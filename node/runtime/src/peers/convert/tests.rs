use super::*;
use std::sync::Arc;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::delivery::Addressee;
use tim_core::id::{AccountId, ConversationId, DeviceClass, MessageKey, Seq, SessionId};

fn sampled() -> TraceContext {
    TraceContext::from_parts(&[5; 16], &[6; 8], 1, "vendor=1").unwrap()
}

#[test]
fn a_trace_arrives_with_its_message() {
    let entry = Entry {
        seq: Seq(2),
        mid: None,
        kind: EntryKind::Message,
        key: MessageKey([3; 16]),
        sender: AccountId::new("alice").unwrap(),
        sender_class: DeviceClass(2),
        client_id: None,
        timestamp_ns: 1,
        audience: Vec::new(),
        body: Bytes::from_static(b"hello"),
    };
    let push = Push {
        to: Addressee::Session(SessionId(1)),
        conversation: ConversationId([3; 16]),
        entries: vec![Arc::new(entry)],
        cursor: None,
    };
    let traces = vec![(MessageKey([3; 16]), sampled())];
    let mut requests = deliver_requests(vec![(vec![push.clone()], traces.clone())]);
    assert_eq!(pushes(requests.remove(0)), Some((vec![push], traces)));
    assert!(requests.is_empty());
}

#[test]
fn invalid_trace_context_is_ignored() {
    for (trace_id, flags) in [(&[5; 15][..], 1), (&[0; 16][..], 1), (&[5; 16][..], 0)] {
        let context = peer::TraceContext {
            trace_id: Bytes::copy_from_slice(trace_id),
            flags,
            ..to_trace(sampled())
        };
        assert_eq!(trace(&context), None);
    }
    assert_eq!(trace(&to_trace(sampled())), Some(sampled()));
    assert_eq!(to_trace(sampled()).tracestate, "vendor=1");
}
