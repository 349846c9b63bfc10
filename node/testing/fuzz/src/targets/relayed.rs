//! What other nodes relay to sessions, and the frames that clients get of it. What can be read must come back when it is sent on.

use prost::Message;
use std::sync::Arc;
use tim_core::id::SessionId;
use tim_peer::relays::{relay_request, relayed};
use tim_proto::peer::v1::RelayEntry;
use tim_wire::{Encoding, ServerFrame};

pub(super) fn check(bytes: &[u8]) {
    // Bytes that are no message at all are tonic's to refuse.
    let Some(read) = RelayEntry::decode(bytes).ok().and_then(relayed) else {
        return;
    };
    let mut sent_on = relay_request(vec![(vec![SessionId(1)], Arc::new(read.clone()))]);
    assert_eq!(sent_on.entries.pop().and_then(relayed).as_ref(), Some(&read));
    for encoding in Encoding::ALL {
        if let Ok(frame) = read.frame(encoding) {
            assert!(ServerFrame::parse(frame).is_ok());
        }
    }
}
