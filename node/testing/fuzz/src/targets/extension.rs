//! Payloads of command 98. The first byte chooses the encoding and the direction.

use bytes::Bytes;
use tim_wire::Encoding;
use tim_wire::extension::{TimRequest, TimResponse};

use super::shared::read_and_compare;

pub(super) fn check(bytes: &[u8]) {
    let Some((choice, payload)) = bytes.split_first() else {
        return;
    };
    let payload = Bytes::copy_from_slice(payload);
    match choice % 4 {
        0 => read_and_compare::<TimRequest>(&payload, Encoding::Thrift),
        1 => read_and_compare::<TimRequest>(&payload, Encoding::Json),
        2 => read_and_compare::<TimResponse>(&payload, Encoding::Thrift),
        _ => read_and_compare::<TimResponse>(&payload, Encoding::Json),
    }
}
