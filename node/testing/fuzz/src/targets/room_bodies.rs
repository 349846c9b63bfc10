//! Bodies that create or change a room, chosen by the first byte. Every body that decodes must round-trip.

use bytes::Bytes;
use tim_core::conversation::{RoomBody, RoomChange, RoomConfiguration, RoomCreation, RoomMute};

pub(super) fn check(bytes: &[u8]) {
    let Some((kind, bytes)) = bytes.split_first() else {
        return;
    };
    let body = Bytes::copy_from_slice(bytes);
    if kind % 2 == 0 {
        round_trip::<RoomCreation>(&body);
        round_trip::<RoomMute>(&body);
    } else {
        round_trip::<RoomChange>(&body);
        round_trip::<RoomConfiguration>(&body);
    }
}

fn round_trip<T: RoomBody + PartialEq + std::fmt::Debug>(body: &Bytes) {
    if let Some(read) = T::from_body(body) {
        assert_eq!(T::from_body(&read.to_body()), Some(read));
    }
}
