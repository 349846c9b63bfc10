//! The codec for untrusted peers. It limits a message's fields as well as its bytes, because an empty
//! repeated field takes 2 bytes on the wire and over 100 in memory.
//!
//! The count follows the schema, so the content of a byte string never decides whether a message is accepted.

use bytes::Buf as _;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

/// Maximum fields in a message, including nested ones.
pub const FIELDS_MAX: usize = 100_000;

/// The fields of a message that are messages themselves, by number.
#[derive(Debug)]
pub struct Layout(&'static [(u32, Layout)]);

/// A message that another cluster may send. The build script derives the implementations from the `.proto`
/// files.
pub trait Bounded: Message + Default {
    /// Its nested messages.
    const LAYOUT: Layout;
}

include!("../generated/layouts.rs");

/// Checks that an encoded `M` is safe to decode. A byte string, a packed list of numbers and an unknown field
/// each count as one field, because their memory is proportional to their length at most.
///
/// # Errors
/// If it has more than [`FIELDS_MAX`] fields, or is malformed.
pub fn check<M: Bounded>(message: &[u8]) -> Result<(), Status> {
    let mut fields = 0;
    match count(message, &M::LAYOUT, &mut fields) {
        Some(()) => Ok(()),
        None if fields > FIELDS_MAX => Err(Status::out_of_range(format!(
            "the message has more than {FIELDS_MAX} fields; send smaller batches"
        ))),
        // The decoder notices that a field overruns its parent only after it has decoded that field.
        None => Err(Status::internal("the message is malformed")),
    }
}

/// Returns `None` at a malformed field, or at the first one above the limit.
fn count(mut bytes: &[u8], layout: &Layout, fields: &mut usize) -> Option<()> {
    while !bytes.is_empty() {
        *fields += 1;
        let (number, kind) = decode_key(&mut bytes).ok().filter(|_| *fields <= FIELDS_MAX)?;
        match layout.0.iter().find(|(known, _)| *known == number) {
            Some((_, nested)) if kind == WireType::LengthDelimited => {
                let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                let (value, rest) = bytes.split_at_checked(length)?;
                count(value, nested, fields)?;
                bytes = rest;
            }
            _ => skip_field(kind, number, &mut bytes, DecodeContext::default()).ok()?,
        }
    }
    Some(())
}

pub(crate) struct BoundedCodec<T, U>(ProstCodec<T, U>);

impl<T, U> Default for BoundedCodec<T, U> {
    fn default() -> Self {
        Self(ProstCodec::default())
    }
}

impl<T: Message + 'static, U: Bounded + 'static> Codec for BoundedCodec<T, U> {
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

impl<U: Bounded> Decoder for BoundedDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        check::<U>(buffer.chunk())?;
        self.0.decode(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::border::v1::{EventId, MergeMemberStatesRequest, ShippedMemberState};
    use crate::federation::v1::{
        AccountPart, FetchAccountsReply, ReadPieceResponse, ShipRequest, Shipment, SyncAccountRequest,
    };
    use bytes::Bytes;
    use tonic::Code;

    fn ship(shipment: Shipment) -> ShipRequest {
        let shipments = vec![shipment];
        ShipRequest { id: 0, shipments }
    }

    fn refusal(request: &[u8]) -> Option<Code> {
        check::<ShipRequest>(request).err().map(|status| status.code())
    }

    #[test]
    fn nested_fields_count_and_unknown_groups_do_not_hide_them() {
        // The shipment is one field, and each head is two.
        let request = |records: usize| {
            let mid = 1;
            let id = Bytes::new();
            let shipment = Shipment {
                heads: vec![EventId { mid, id }; 10],
                records: vec![Bytes::new(); records],
                ..Shipment::default()
            };
            ship(shipment).encode_to_vec()
        };
        assert_eq!(refusal(&request(FIELDS_MAX - 21)), None);
        let empty_group = [0x7b_u8, 0x7c];
        for prefix in [&[][..], &empty_group[..]] {
            let request = [prefix, &request(FIELDS_MAX - 20)[..]].concat();
            assert_eq!(refusal(&request), Some(Code::OutOfRange));
        }
    }

    #[test]
    fn field_that_overruns_its_parent_is_refused() {
        // A shipment of 2 bytes begins a head of 2 more, which are also a valid field of the request.
        assert_eq!(refusal(&[0x12, 2, 0x1a, 2, 0x08, 1]), Some(Code::Internal));
    }

    #[test]
    fn bytes_that_look_like_fields_are_accepted() {
        fn assert_accepted<M: Bounded>(message: &M) {
            check::<M>(&message.encode_to_vec()).unwrap();
        }
        let content = Bytes::from(vec![0x08; 4 * FIELDS_MAX]);
        assert_accepted(&ReadPieceResponse {
            data: content.clone(),
            ..ReadPieceResponse::default()
        });
        assert_accepted(&ship(Shipment {
            transfers: vec![content.clone()],
            ..Shipment::default()
        }));
        assert_accepted(&SyncAccountRequest {
            account: content.clone(),
            ..SyncAccountRequest::default()
        });
        let value = Some(content.clone());
        let parts = vec![AccountPart { value }];
        assert_accepted(&FetchAccountsReply { parts });
        let states = vec![ShippedMemberState {
            state: content,
            ..ShippedMemberState::default()
        }];
        assert_accepted(&MergeMemberStatesRequest { states });
    }
}
