//! Thrift payloads of every struct. The first byte chooses the struct.

use super::shared;
use tim_wire::Encoding;

pub(super) fn check(bytes: &[u8]) {
    shared::read_any_struct(bytes, Encoding::Thrift);
}
