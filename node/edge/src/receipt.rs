//! Whether a client has what it does not confirm itself. A ping of WebSocket goes out behind it: clients answer that
//! without knowing it, once they have read what was before.

use crate::outbox::Outbox;
use bytes::{BufMut, Bytes, BytesMut};
use tim_core::session::Event;
use tim_node_runtime::session::Input;
use tokio_tungstenite::tungstenite::Message;

/// First byte of such a ping while it waits among the frames, before the sync id: that of a frame to be confirmed, of
/// command 0, which there is not.
const PING: u8 = 0x80;

impl Outbox {
    /// Asks for a receipt for everything before, under a sync id.
    pub(crate) fn ask_receipt(&mut self, sync_id: u32) {
        let mut ping = BytesMut::with_capacity(5);
        ping.put_u8(PING);
        ping.put_u32(sync_id);
        self.push(ping.freeze());
    }
}

/// What waited in an outbox, as the socket takes it.
pub(super) fn message(frame: Bytes) -> Message {
    match frame.first() {
        Some(&PING) => Message::Ping(frame.slice(1..)),
        _ => Message::Binary(frame),
    }
}

/// What a pong tells the session; nothing if it answers another ping.
pub(super) fn given(pong: &Bytes) -> Option<Input> {
    let sync_id = <[u8; 4]>::try_from(&pong[..]).ok()?;
    let confirmed = Event::Confirmed(u32::from_be_bytes(sync_id));
    Some(Input::Core(Box::new(confirmed)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_is_asked_for_behind_a_frame_and_told_from_other_pongs() {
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
