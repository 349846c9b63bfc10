//! Payloads of command 98. The first byte chooses the encoding and the direction.

use bytes::Bytes;
use tim_wire::complete::{TimRequest, TimResponse, op};
use tim_wire::{Encoding, WireStruct as _};

use super::shared::read_and_compare;

pub(super) fn check(bytes: &[u8]) {
    let Some((choice, payload)) = bytes.split_first() else {
        return;
    };
    let payload = Bytes::copy_from_slice(payload);
    match choice % 4 {
        0 => read_and_compare::<TimRequest>(&payload, Encoding::Thrift),
        1 => read_and_compare::<TimRequest>(&payload, Encoding::Json),
        2 => check_response(&payload, Encoding::Thrift),
        _ => check_response(&payload, Encoding::Json),
    }
}

fn check_response(payload: &Bytes, encoding: Encoding) {
    read_and_compare::<TimResponse>(payload, encoding);
    let Ok(mut response) = TimResponse::decode_payload(payload, encoding) else {
        return;
    };
    for operation in op::ALL {
        response.read_older_forms(operation);
    }
    response.add_older_forms();
    let ice = response.ice.take();
    response.read_older_forms(op::ICE_SERVERS);
    assert!(response.ice == ice, "does not come back from its older form");
}
