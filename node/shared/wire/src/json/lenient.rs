//! Reads JSON text in which a member may have the wrong type.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::{JsonValue, surrogates};
use crate::DecodeError;
use crate::element_memory::ElementMemory;
use crate::wire_struct::WireStruct;

/// Reads a struct from text that must be one JSON object (or `null`, an empty one).
pub(crate) fn read<T: WireStruct>(text: &[u8]) -> Result<T, DecodeError> {
    let read = read_strictly(text);
    match &read {
        Err(DecodeError::Json { .. }) => surrogates::mended(text).map_or(read, |text| read_strictly(&text)),
        _ => read,
    }
}

/// Like [`read`], but fails on lone surrogates.
fn read_strictly<T: WireStruct>(text: &[u8]) -> Result<T, DecodeError> {
    let mut memory = ElementMemory::of_payload(text.len());
    let mut deserializer = serde_json::Deserializer::from_slice(text);
    let top_level = TopLevel {
        memory: &mut memory,
        kind: PhantomData,
    };
    let read = top_level.deserialize(&mut deserializer);
    let whole = read.and_then(|value| deserializer.end().map(|()| value));
    whole.map_err(|error| {
        memory.exceeded().unwrap_or_else(|| DecodeError::Json {
            reason: error.to_string(),
        })
    })
}

/// Accepts only an object, so that a list or a number at the top is an error and not an empty struct.
struct TopLevel<'m, T> {
    memory: &'m mut ElementMemory,
    kind: PhantomData<T>,
}

impl<'de, T: WireStruct> DeserializeSeed<'de> for TopLevel<'_, T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, T: WireStruct> Visitor<'de> for TopLevel<'_, T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<T, E> {
        Ok(T::default())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        Ok(T::from_object(map, self.memory)?.unwrap_or_default())
    }
}

/// Reads any JSON value, and gives `None` if it is null or not of type `T`.
pub(crate) struct Lenient<'m, T> {
    memory: &'m mut ElementMemory,
    kind: PhantomData<T>,
}

impl<'m, T> Lenient<'m, T> {
    pub(crate) const fn new(memory: &'m mut ElementMemory) -> Self {
        Self {
            memory,
            kind: PhantomData,
        }
    }
}

impl<'de, T: JsonValue> DeserializeSeed<'de> for Lenient<'_, T> {
    type Value = Option<T>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Option<T>, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de, T: JsonValue> Visitor<'de> for Lenient<'_, T> {
    type Value = Option<T>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Option<T>, E> {
        Ok(T::from_bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Option<T>, E> {
        Ok(T::from_integer(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Option<T>, E> {
        Ok(i64::try_from(value).ok().and_then(T::from_integer))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Option<T>, E> {
        // Browsers have no integers; 2^53 is where their numbers stop being exact.
        const EXACT: f64 = 9_007_199_254_740_992.0;
        let whole = value.fract() == 0.0 && value.abs() <= EXACT;
        Ok(if whole {
            T::from_integer(value as i64)
        } else {
            None
        })
    }

    fn visit_str<E>(self, value: &str) -> Result<Option<T>, E> {
        Ok(T::from_text(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Option<T>, A::Error> {
        T::from_list(list, self.memory)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Option<T>, A::Error> {
        T::from_object(map, self.memory)
    }
}

/// Resolves a name to a struct member without allocating it.
pub(super) struct MemberName<T>(PhantomData<T>);

impl<T> MemberName<T> {
    pub(super) const fn new() -> Self {
        Self(PhantomData)
    }
}

impl<'de, T: WireStruct> DeserializeSeed<'de> for MemberName<T> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<T: WireStruct> Visitor<'_> for MemberName<T> {
    type Value = Option<usize>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a member name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Self::Value, E> {
        // Any case is accepted: timjs writes `vNode` for `VNode`.
        Ok(T::MEMBERS
            .iter()
            .position(|member| member.eq_ignore_ascii_case(name)))
    }
}
