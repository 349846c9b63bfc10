//! Server frames as the client library parses them.

use bytes::Bytes;
use tim_wire::ServerFrame;
use tim_wire::frame::server_frame;

pub(super) fn check(bytes: &[u8]) {
    let Ok(frame) = ServerFrame::parse(Bytes::copy_from_slice(bytes)) else {
        assert!(bytes.len() < 5);
        return;
    };
    if let Some(command) = frame.command() {
        assert_eq!(server_frame(command, frame.sync_id, &frame.payload), bytes);
    }
}
