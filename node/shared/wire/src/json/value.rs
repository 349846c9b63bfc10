//! The JSON form of each field type.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig};
use bytes::Bytes;
use serde::de::{IgnoredAny, MapAccess, SeqAccess};

use super::lenient::MemberName;
use super::{Lenient, ObjectWriter, write_integer, write_text};
use crate::element_memory::ElementMemory;
use crate::wire_struct::WireStruct;

/// Standard base64, padded when written; padding may be missing when read.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A type that can be a JSON member. Each `from_…` method converts one kind of JSON value, and gives `None`
/// if it does not fit this type. Elements of lists and objects are charged to the memory budget.
pub(crate) trait JsonValue: Sized {
    fn write_json(&self, out: &mut Vec<u8>);

    fn from_bool(_: bool) -> Option<Self> {
        None
    }

    fn from_integer(_: i64) -> Option<Self> {
        None
    }

    fn from_text(_: &str) -> Option<Self> {
        None
    }

    fn from_list<'de, A: SeqAccess<'de>>(
        mut list: A,
        _: &mut ElementMemory,
    ) -> Result<Option<Self>, A::Error> {
        while list.next_element::<IgnoredAny>()?.is_some() {}
        Ok(None)
    }

    fn from_object<'de, A: MapAccess<'de>>(
        mut map: A,
        _: &mut ElementMemory,
    ) -> Result<Option<Self>, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(None)
    }
}

impl JsonValue for bool {
    fn write_json(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(if *self { b"true" } else { b"false" });
    }

    fn from_bool(value: bool) -> Option<Self> {
        Some(value)
    }
}

macro_rules! integer {
    ($($type:ty),*) => {$(
        impl JsonValue for $type {
            fn write_json(&self, out: &mut Vec<u8>) {
                write_integer(out, i64::from(*self));
            }

            fn from_integer(value: i64) -> Option<Self> {
                Self::try_from(value).ok()
            }
        }
    )*};
}
integer!(i8, i16, i32, i64);

impl JsonValue for String {
    fn write_json(&self, out: &mut Vec<u8>) {
        write_text(out, self);
    }

    fn from_text(value: &str) -> Option<Self> {
        Some(value.to_owned())
    }
}

impl JsonValue for Bytes {
    fn write_json(&self, out: &mut Vec<u8>) {
        write_text(out, &BASE64.encode(self));
    }

    fn from_text(value: &str) -> Option<Self> {
        // MIME encoders break base64 into lines, and upstream tim ignores the breaks.
        let is_broken = value.bytes().any(|byte| matches!(byte, b'\r' | b'\n'));
        let decoded = if is_broken {
            BASE64.decode(value.replace(['\r', '\n'], ""))
        } else {
            BASE64.decode(value)
        };
        decoded.ok().map(Self::from)
    }

    /// Accepts a list of numbers, which is how JavaScript writes arrays. Upstream tim accepts it too.
    fn from_list<'de, A: SeqAccess<'de>>(
        mut list: A,
        memory: &mut ElementMemory,
    ) -> Result<Option<Self>, A::Error> {
        let mut bytes = Vec::new();
        let mut are_bytes = true;
        while let Some(element) = list.next_element_seed(Lenient::<i64>::new(memory))? {
            charge::<u8, A::Error>(memory)?;
            match element.and_then(|number| u8::try_from(number).ok()) {
                Some(byte) => bytes.push(byte),
                None => are_bytes = false,
            }
        }
        Ok(are_bytes.then(|| bytes.into()))
    }
}

/// Charges one element of type `T` to the memory budget.
fn charge<T, E: serde::de::Error>(memory: &mut ElementMemory) -> Result<(), E> {
    memory.charge(size_of::<T>()).map_err(E::custom)
}

impl<T: JsonValue> JsonValue for Vec<T> {
    fn write_json(&self, out: &mut Vec<u8>) {
        out.push(b'[');
        for (index, element) in self.iter().enumerate() {
            if index > 0 {
                out.push(b',');
            }
            element.write_json(out);
        }
        out.push(b']');
    }

    fn from_list<'de, A: SeqAccess<'de>>(
        mut list: A,
        memory: &mut ElementMemory,
    ) -> Result<Option<Self>, A::Error> {
        let mut elements = Self::new();
        while let Some(element) = list.next_element_seed(Lenient::new(memory))? {
            if let Some(element) = element {
                charge::<T, A::Error>(memory)?;
                elements.push(element);
            }
        }
        Ok(Some(elements))
    }
}

impl<T: JsonValue> JsonValue for BTreeMap<String, T> {
    fn write_json(&self, out: &mut Vec<u8>) {
        let mut object = ObjectWriter::new(out);
        for (key, value) in self {
            object.member(key, value);
        }
        object.end();
    }

    fn from_object<'de, A: MapAccess<'de>>(
        mut map: A,
        memory: &mut ElementMemory,
    ) -> Result<Option<Self>, A::Error> {
        let mut entries = Self::new();
        while let Some(key) = map.next_key::<String>()? {
            if let Some(value) = map.next_value_seed(Lenient::new(memory))? {
                charge::<(String, T), A::Error>(memory)?;
                entries.insert(key, value);
            }
        }
        Ok(Some(entries))
    }
}

impl<T: WireStruct> JsonValue for T {
    fn write_json(&self, out: &mut Vec<u8>) {
        let mut object = ObjectWriter::new(out);
        self.write_json_members(&mut object);
        object.end();
    }

    fn from_object<'de, A: MapAccess<'de>>(
        mut map: A,
        memory: &mut ElementMemory,
    ) -> Result<Option<Self>, A::Error> {
        let mut value = Self::default();
        while let Some(member) = map.next_key_seed(MemberName::<Self>::new())? {
            match member {
                Some(index) => value.read_json_member(index, &mut map, memory)?,
                None => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(Some(value))
    }
}
