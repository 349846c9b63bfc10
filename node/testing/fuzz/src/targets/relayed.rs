//! Transient frames that peers relay to sessions, and the client frames built from them. Every message that
//! decodes must round-trip.

use prost::Message;
use std::sync::Arc;
use tim_peer::relays::{Recipients, recipients, relay_request, relayed};
use tim_proto::peer::v1::RelayEntry;
use tim_wire::{Encoding, ServerFrame};

pub(super) fn check(bytes: &[u8]) {
    // tonic rejects invalid protobuf before this code runs.
    let decode = |entry: RelayEntry| recipients(&entry).zip(relayed(entry));
    let Some((to, read)) = RelayEntry::decode(bytes).ok().and_then(decode) else {
        return;
    };
    let mut sent_on = relay_request(vec![(to.clone(), Arc::new(read.clone()))]);
    if !matches!(to, Recipients::Sessions(_)) {
        assert_eq!(sent_on.entries.first().and_then(recipients), Some(to));
    }
    assert_eq!(sent_on.entries.pop().and_then(relayed).as_ref(), Some(&read));
    for encoding in Encoding::ALL {
        if let Ok(frame) = read.frame(encoding) {
            assert!(ServerFrame::parse(frame).is_ok());
        }
    }
}
