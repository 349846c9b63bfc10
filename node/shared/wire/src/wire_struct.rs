//! One description per struct, from which both encodings follow.
//!
//! [`wire_struct!`] takes a table of fields (number, name, type, required or optional) and
//! makes the Rust struct with its thrift and JSON forms.

use bytes::Bytes;
use serde::de::MapAccess;

use crate::element_memory::ElementMemory;
use crate::json::{self, JsonValue, ObjectWriter};
use crate::thrift::{FieldHeader, Kind, Reader, ThriftValue, Writer};
use crate::{DecodeError, Encoding};

/// Initial capacity, so that most payloads are written without growing the buffer.
const PAYLOAD_CAPACITY: usize = 256;

/// Describes a field of a struct, for client documentation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Field {
    /// Its number in thrift.
    pub id: i16,
    /// Its name in JSON.
    pub member: &'static str,
    /// Whether it is always present.
    pub is_required: bool,
    /// Its type in Rust.
    pub rust_type: &'static str,
    /// Its description.
    pub about: &'static str,
}

/// A struct of the protocol.
///
/// Optional fields are omitted when unset. Required ones are always written, and get their default value if
/// the sender omitted them. Unknown and mistyped fields are skipped.
pub trait WireStruct: Default + Sized + sealed::Sealed {
    /// Its fields, in ascending order.
    const FIELDS: &'static [Field];

    /// Names of the JSON members, in the order of the field numbers.
    const MEMBERS: &'static [&'static str];

    /// Writes all set fields.
    #[doc(hidden)]
    fn write_thrift_fields(&self, writer: &mut Writer);

    /// Reads the field if it belongs to this struct and has the right kind. Returns whether it did.
    #[doc(hidden)]
    fn read_thrift_field(
        &mut self,
        header: FieldHeader,
        reader: &mut Reader<'_>,
    ) -> Result<bool, DecodeError>;

    /// Writes all set members.
    #[doc(hidden)]
    fn write_json_members(&self, object: &mut ObjectWriter<'_>);

    /// Reads the value of the member with this index in [`Self::MEMBERS`].
    #[doc(hidden)]
    fn read_json_member<'de, A: MapAccess<'de>>(
        &mut self,
        index: usize,
        map: &mut A,
        memory: &mut ElementMemory,
    ) -> Result<(), A::Error>;

    /// Encodes the payload of a frame. Do so once per encoding: the frames of several sessions differ only in
    /// their header; see [`crate::frame::server_frame`].
    #[must_use]
    fn encode_payload(&self, encoding: Encoding) -> Bytes {
        match encoding {
            Encoding::Thrift => {
                let mut writer = Writer::with_capacity(PAYLOAD_CAPACITY);
                ThriftValue::write(self, &mut writer);
                writer.into_bytes().into()
            }
            Encoding::Json => {
                let mut out = Vec::with_capacity(PAYLOAD_CAPACITY);
                self.write_json(&mut out);
                out.into()
            }
        }
    }

    /// Decodes the payload of a frame. Binary fields share the payload's memory. Bytes after the end of a
    /// Thrift struct are ignored, because old Java clients send some.
    ///
    /// # Errors
    /// The payload is malformed. [`DecodeError::wire_code`] gives the code to respond with.
    fn decode_payload(payload: &Bytes, encoding: Encoding) -> Result<Self, DecodeError> {
        match encoding {
            Encoding::Thrift => {
                let mut reader = Reader::of_shared(payload);
                Ok(<Self as ThriftValue>::read(&mut reader, Kind::Struct)?.unwrap_or_default())
            }
            Encoding::Json => json::read(payload),
        }
    }
}

pub(crate) mod sealed {
    //! Prevents other crates from implementing the protocol's struct trait.

    /// Only this crate can implement it.
    pub trait Sealed {}
}

/// Makes a struct of the protocol from the table of its fields:
/// `required` or `optional`, number, JSON name, Rust name, type.
macro_rules! wire_struct {
    (
        $(#[$meta:meta])*
        pub struct $name:ident {
            $(
                $(#[doc = $about:expr])*
                $presence:ident $id:literal $member:literal $field:ident: $type:ty
            ),* $(,)?
        }
    ) => {
        $(#[$meta])*
        #[derive(Clone, PartialEq, Default)]
        pub struct $name {
            $(
                $(#[doc = $about])*
                pub $field: $crate::wire_struct::field_type!($presence, $type),
            )*
        }

        impl $crate::wire_struct::sealed::Sealed for $name {}

        impl $crate::wire_struct::WireStruct for $name {
            const FIELDS: &'static [$crate::wire_struct::Field] = &[$($crate::wire_struct::Field {
                id: $id,
                member: $member,
                is_required: $crate::wire_struct::is_required!($presence),
                rust_type: stringify!($type),
                about: concat!($($about),*),
            }),*];
            const MEMBERS: &'static [&'static str] = &[$($member),*];

            fn write_thrift_fields(&self, writer: &mut $crate::thrift::Writer) {
                let mut previous = 0;
                $(
                    if let Some(value) = $crate::wire_struct::field_ref!($presence, self.$field) {
                        writer.field(previous, $id, $crate::thrift::ThriftValue::kind(value));
                        $crate::thrift::ThriftValue::write(value, writer);
                        previous = $id;
                    }
                )*
                let _ = previous;
            }

            fn read_thrift_field(
                &mut self,
                header: $crate::thrift::FieldHeader,
                reader: &mut $crate::thrift::Reader<'_>,
            ) -> Result<bool, $crate::DecodeError> {
                match header.id {
                    $(
                        $id if <$type as $crate::thrift::ThriftValue>::accepts(header.kind) => {
                            if let Some(value) = $crate::thrift::ThriftValue::read(reader, header.kind)? {
                                self.$field = $crate::wire_struct::field_value!($presence, value);
                            }
                            Ok(true)
                        }
                    )*
                    _ => Ok(false),
                }
            }

            fn write_json_members(&self, object: &mut $crate::json::ObjectWriter<'_>) {
                $(
                    if let Some(value) = $crate::wire_struct::field_ref!($presence, self.$field) {
                        object.member($member, value);
                    }
                )*
            }

            fn read_json_member<'de, A: serde::de::MapAccess<'de>>(
                &mut self,
                index: usize,
                map: &mut A,
                memory: &mut $crate::element_memory::ElementMemory,
            ) -> Result<(), A::Error> {
                let mut here = 0_usize;
                $(
                    if index == here {
                        let seed = $crate::json::Lenient::<$type>::new(memory);
                        if let Some(value) = map.next_value_seed(seed)? {
                            self.$field = $crate::wire_struct::field_value!($presence, value);
                        }
                        return Ok(());
                    }
                    here += 1;
                )*
                let _ = here;
                Ok(())
            }
        }

        #[cfg(test)]
        impl $crate::structs::sample::Sample for $name {
            fn sample(random: &mut rand::rngs::StdRng) -> Self {
                Self { $($field: $crate::structs::sample::Sample::sample(random)),* }
            }
        }
    };
}

/// Whether a field is required.
macro_rules! is_required {
    (required) => {
        true
    };
    (optional) => {
        false
    };
}

/// The Rust type of a field.
macro_rules! field_type {
    (required, $type:ty) => { $type };
    (optional, $type:ty) => { Option<$type> };
}

/// The value to write, if there is one.
macro_rules! field_ref {
    (required, $place:expr) => {
        Some(&$place)
    };
    (optional, $place:expr) => {
        $place.as_ref()
    };
}

/// Converts a decoded value to the field's type.
macro_rules! field_value {
    (required, $value:expr) => {
        $value
    };
    (optional, $value:expr) => {
        Some($value)
    };
}

pub(crate) use {field_ref, field_type, field_value, is_required, wire_struct};
