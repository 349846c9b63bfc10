//! Receipts for frames that a client does not confirm itself. A WebSocket ping follows them, which client
//! libraries answer automatically once they have read the preceding frames.

use bytes::{BufMut, Bytes, BytesMut};
use tim_core::session::Event;
use tim_node_runtime::listener::Output;
use tim_node_runtime::session::Input;

/// Marks such a ping in the outbox, followed by the sync ID. It is the first byte of a confirmed frame with
/// command 0, which does not exist.
const PING: u8 = 0x80;

/// Returns the outbox entry that requests a receipt.
pub(super) fn request(sync_id: u32) -> Bytes {
    let mut ping = BytesMut::with_capacity(5);
    ping.put_u8(PING);
    ping.put_u32(sync_id);
    ping.freeze()
}

/// Adds an outbox entry to a write.
pub(super) fn write(frame: Bytes, output: &mut Output) {
    match frame.split_first() {
        Some((&PING, sync_id)) => output.ping(sync_id),
        _ => output.binary(frame),
    }
}

/// Converts a pong into the session's input. Returns `None` if it answers another kind of ping.
pub(super) fn given(pong: &Bytes) -> Option<Input> {
    let sync_id = <[u8; 4]>::try_from(&pong[..]).ok()?;
    let confirmed = Event::Confirmed(u32::from_be_bytes(sync_id));
    Some(Input::Core(Box::new(confirmed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn receipt_is_a_ping_and_other_pongs_are_ignored() {
        let mut output = Output::for_queue(1, 0);
        write(request(7), &mut output);
        let mut expected = Output::for_queue(1, 0);
        expected.ping(&[0, 0, 0, 7]);
        assert_eq!(output, expected);
        let Some(Input::Core(event)) = given(&Bytes::from_static(&[0, 0, 0, 7])) else {
            panic!("a receipt");
        };
        assert!(matches!(*event, Event::Confirmed(7)));
        assert!(given(&Bytes::new()).is_none());
    }
}
