//! Receipts for frames that a client does not confirm itself. A WebSocket ping follows them, which client
//! libraries answer automatically once they have read the preceding frames.

use crate::outbox::Outbox;
use bytes::{BufMut, Bytes, BytesMut};
use tim_core::session::Event;
use tim_node_runtime::session::Input;
use tokio_tungstenite::tungstenite::Message;

/// Marks such a ping in the outbox, followed by the sync ID. It is the first byte of a confirmed frame with
/// command 0, which does not exist.
const PING: u8 = 0x80;

impl Outbox {
    /// Requests a receipt for all earlier frames, under `sync_id`.
    pub(crate) fn ask_receipt(&mut self, sync_id: u32) {
        let mut ping = BytesMut::with_capacity(5);
        ping.put_u8(PING);
        ping.put_u32(sync_id);
        self.push(ping.freeze());
    }
}

/// Converts an outbox entry into a WebSocket message.
pub(super) fn message(frame: Bytes) -> Message {
    match frame.first() {
        Some(&PING) => Message::Ping(frame.slice(1..)),
        _ => Message::Binary(frame),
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
    fn receipt_ping_follows_its_frame_and_other_pongs_are_ignored() {
        let mut outbox = Outbox::new(100, 100);
        outbox.push(Bytes::from_static(b"\x5amessage"));
        outbox.ask_receipt(7);
        assert_eq!(outbox.first_unwritten(), Some(7));
        let written: Vec<Message> = std::iter::from_fn(|| outbox.pop()).map(message).collect();
        let [Message::Binary(_), Message::Ping(ping)] = &written[..] else {
            panic!("{written:?}");
        };
        let Some(Input::Core(event)) = given(ping) else {
            panic!("a receipt");
        };
        assert!(matches!(*event, Event::Confirmed(7)));
        assert!(given(&Bytes::new()).is_none());
    }
}
