//! Connections of the server API. The input arrives in pieces, whose size the first byte chooses, until it
//! stops being a valid call.

use bytes::{Bytes, BytesMut};
use tim_wire::server_api::{Call, Message, MessageKind, Scanner};

const LIMIT: usize = 64 << 10;

pub(super) fn check(bytes: &[u8]) {
    let Some((piece, bytes)) = bytes.split_first() else {
        return;
    };
    let mut scanner = Scanner::new(LIMIT);
    let mut received = BytesMut::new();
    for piece in bytes.chunks(usize::from(*piece).max(1)) {
        received.extend_from_slice(piece);
        loop {
            match scanner.scan(&received) {
                Ok(Some(length)) => message(received.split_to(length).freeze()),
                Ok(None) => break,
                Err(_) => return,
            }
            if received.is_empty() {
                break;
            }
        }
    }
}

/// A complete message must have a header, and arguments that decode must round-trip.
fn message(bytes: Bytes) {
    assert!(bytes.len() <= LIMIT);
    let message = Message::read(&bytes).expect("its end was found behind its head");
    let Ok(Some(call)) = Call::read(&message.name, &message.body) else {
        return;
    };
    let again = Message {
        kind: MessageKind::Call,
        sequence: message.sequence,
        name: call.name().to_owned(),
        body: call.arguments(),
    };
    let whole = again.to_bytes();
    assert_eq!(Scanner::new(usize::MAX).scan(&whole), Ok(Some(whole.len())));
    assert_eq!(Call::read(&again.name, &again.body), Ok(Some(call)));
}
