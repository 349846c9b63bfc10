//! The JSON forms of IDs, times and binary values.

use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::record::{Id, Time};

const NS_PER_MS: i64 = 1_000_000;
/// March 1973. A lower number is more likely in seconds.
const MILLISECONDS_MIN: i64 = 100_000_000_000;
const SOURCE_ID_BYTES_MAX: usize = 256;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Name {
    name: String,
    domain: Option<String>,
}

struct IdVisitor;

impl<'de> Visitor<'de> for IdVisitor {
    type Value = Id;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(r#"an ID as a string or an integer, or {"name": NAME, "domain": DOMAIN}"#)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Id, E> {
        Ok(Id::Text(text.to_owned()))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Id, E> {
        Ok(Id::Number(number))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Id, E> {
        Ok(i64::try_from(number).map_or_else(|_| Id::Text(number.to_string()), Id::Number))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Id, A::Error> {
        let Name { name, domain } = Name::deserialize(MapAccessDeserializer::new(map))?;
        let domain = domain.unwrap_or_default();
        Ok(Id::Name { name, domain })
    }
}

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(IdVisitor)
    }
}

impl Serialize for Id {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Text(text) => serializer.serialize_str(text),
            Self::Number(number) => serializer.serialize_i64(*number),
            Self::Name { name, domain } => {
                let mut map = serializer.serialize_map(None)?;
                map.serialize_entry("name", name)?;
                if !domain.is_empty() {
                    map.serialize_entry("domain", domain)?;
                }
                map.end()
            }
        }
    }
}

struct TimeVisitor;

impl Visitor<'_> for TimeVisitor {
    type Value = Time;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an RFC 3339 time, or Unix milliseconds as an integer")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Time, E> {
        let time: Timestamp = text.parse().map_err(|_| {
            E::custom("expected an RFC 3339 time with an offset, such as 2024-05-17T09:30:00Z")
        })?;
        let nanoseconds = i64::try_from(time.as_nanosecond());
        nanoseconds
            .map(Time)
            .map_err(|_| E::custom("the year must be between 1678 and 2261"))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Time, E> {
        if number < MILLISECONDS_MIN {
            return Err(E::custom(
                "the number is too small for Unix milliseconds; multiply seconds by 1000, or use RFC 3339",
            ));
        }
        number.checked_mul(NS_PER_MS).map(Time).ok_or_else(|| {
            E::custom("the number is too large for Unix milliseconds; use RFC 3339 for a finer resolution")
        })
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Time, E> {
        self.visit_i64(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TimeVisitor)
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let milliseconds = self.0 / NS_PER_MS;
        if self.0 % NS_PER_MS == 0 && milliseconds >= MILLISECONDS_MIN {
            return serializer.serialize_i64(milliseconds);
        }
        let time = Timestamp::from_nanosecond(self.0.into());
        serializer.collect_str(&time.map_err(<S::Error as serde::ser::Error>::custom)?)
    }
}

/// A message's ID in its source. The number 7 and the string "7" are the same ID.
struct SourceId(String);

struct SourceIdVisitor;

impl Visitor<'_> for SourceIdVisitor {
    type Value = SourceId;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a message's ID as a string or an integer")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<SourceId, E> {
        match text.len() {
            1..=SOURCE_ID_BYTES_MAX => Ok(SourceId(text.to_owned())),
            _ => Err(E::custom(format!("expected 1 to {SOURCE_ID_BYTES_MAX} bytes"))),
        }
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<SourceId, E> {
        Ok(SourceId(number.to_string()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<SourceId, E> {
        Ok(SourceId(number.to_string()))
    }
}

impl<'de> Deserialize<'de> for SourceId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(SourceIdVisitor)
    }
}

pub(crate) fn source_id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    SourceId::deserialize(deserializer).map(|id| id.0)
}

pub(crate) fn optional_source_id<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<String>, D::Error> {
    Ok(Option::<SourceId>::deserialize(deserializer)?.map(|id| id.0))
}

fn decode<E: Error>(text: &str) -> Result<Vec<u8>, E> {
    let bytes = STANDARD.decode(text);
    bytes.map_err(|_| E::custom("expected standard base64 with padding"))
}

pub(crate) mod base64_text {
    use base64::Engine as _;
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    pub(crate) fn serialize<S: Serializer>(
        bytes: &Option<Vec<u8>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let text = bytes.as_ref().map(|bytes| super::STANDARD.encode(bytes));
        text.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Vec<u8>>, D::Error> {
        let text = Option::<String>::deserialize(deserializer)?;
        text.as_deref().map(super::decode).transpose()
    }
}

type Binaries = BTreeMap<String, Vec<u8>>;

pub(crate) mod base64_map {
    use super::Binaries;
    use base64::Engine as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use std::collections::BTreeMap;

    pub(crate) fn serialize<S: Serializer>(map: &Option<Binaries>, serializer: S) -> Result<S::Ok, S::Error> {
        let entries = map.iter().flatten();
        serializer.collect_map(entries.map(|(key, bytes)| (key, super::STANDARD.encode(bytes))))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Binaries>, D::Error> {
        let Some(texts) = Option::<BTreeMap<String, String>>::deserialize(deserializer)? else {
            return Ok(None);
        };
        let mut map = Binaries::new();
        for (key, text) in texts {
            map.insert(key, super::decode::<D::Error>(&text)?);
        }
        Ok(Some(map))
    }
}
