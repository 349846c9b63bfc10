//! The codec for untrusted peers. It limits a message's fields as well as its bytes, because an empty repeated field takes 2 bytes
//! on the wire and over 100 in memory.

use bytes::Buf as _;
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

/// The most fields in a message, including nested ones.
pub const FIELDS_MAX: usize = 100_000;
/// No message of the protocol is nested deeper.
const DEPTH_MAX: usize = 8;

/// Returns whether an encoded message has at most [`FIELDS_MAX`] fields. The count needs no schema: it includes any start of a
/// byte string that can be read as fields.
#[must_use]
pub fn is_bounded(message: &[u8]) -> bool {
    let mut fields = 0;
    count(message, DEPTH_MAX, &mut fields);
    fields <= FIELDS_MAX
}

/// Stops at a malformed field, as the decoder does.
fn count(mut bytes: &[u8], depth: usize, fields: &mut usize) -> Option<()> {
    while !bytes.is_empty() && *fields <= FIELDS_MAX {
        let (_, kind) = decode_key(&mut bytes).ok()?;
        *fields += 1;
        let length = match kind {
            WireType::Varint => decode_varint(&mut bytes).map(|_| 0).ok()?,
            WireType::LengthDelimited => usize::try_from(decode_varint(&mut bytes).ok()?).ok()?,
            WireType::SixtyFourBit => 8,
            WireType::ThirtyTwoBit => 4,
            WireType::StartGroup | WireType::EndGroup => 0,
        };
        let (value, rest) = bytes.split_at_checked(length)?;
        if kind == WireType::LengthDelimited && depth > 0 {
            count(value, depth - 1, fields);
        }
        bytes = rest;
    }
    Some(())
}

pub(crate) struct BoundedCodec<T, U>(ProstCodec<T, U>);

impl<T, U> Default for BoundedCodec<T, U> {
    fn default() -> Self {
        Self(ProstCodec::default())
    }
}

impl<T: Message + 'static, U: Message + Default + 'static> Codec for BoundedCodec<T, U> {
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = BoundedDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        self.0.encoder()
    }

    fn decoder(&mut self) -> Self::Decoder {
        BoundedDecoder(self.0.decoder())
    }
}

pub(crate) struct BoundedDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        if !is_bounded(buffer.chunk()) {
            let reason = format!("the message has more than {FIELDS_MAX} fields; send smaller batches");
            return Err(Status::out_of_range(reason));
        }
        self.0.decode(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::federation::v1::{ShipRequest, Shipment};
    use bytes::Bytes;

    #[test]
    fn nested_fields_count_and_unknown_groups_do_not_hide_them() {
        let request = |records: usize| {
            let shipment = Shipment {
                records: vec![Bytes::new(); records],
                ..Shipment::default()
            };
            let shipments = vec![shipment];
            ShipRequest { id: 0, shipments }.encode_to_vec()
        };
        assert!(is_bounded(&request(FIELDS_MAX - 1)));
        let empty_group = [0x7b_u8, 0x7c];
        for prefix in [&[][..], &empty_group[..]] {
            assert!(!is_bounded(&[prefix, &request(FIELDS_MAX)[..]].concat()));
        }
    }
}
