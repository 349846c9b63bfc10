//! Frames of the administrators' WebSocket. What can be read comes back from its bytes.

use bytes::Bytes;
use tim_wire::server_api::SocketFrame;

pub(super) fn check(bytes: &[u8]) {
    if let Ok(frame) = SocketFrame::read(&Bytes::copy_from_slice(bytes)) {
        assert_eq!(SocketFrame::read(&frame.to_bytes()), Ok(frame));
    }
}
