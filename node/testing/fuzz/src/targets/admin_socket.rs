//! Frames of the admin WebSocket. Every frame that parses must round-trip.

use bytes::Bytes;
use tim_wire::server_api::SocketFrame;

pub(super) fn check(bytes: &[u8]) {
    if let Ok(frame) = SocketFrame::read(&Bytes::copy_from_slice(bytes)) {
        assert_eq!(SocketFrame::read(&frame.to_bytes()), Ok(frame));
    }
}
