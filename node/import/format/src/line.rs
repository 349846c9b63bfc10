//! A record as one line of JSON.
//!
//! A line is read twice, for its type and for its fields. Serde's tagged enums would buffer the whole object
//! instead, which is slower and loses the position of an error.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer as _};

use crate::record::{Id, Message, ReadPosition, Record, Room};

/// The newest version of the format, which a header line may name. Each version only adds fields.
pub const VERSION: u64 = 4;
/// The longest line, and the largest batch. The largest message fits as base64.
pub const LINE_BYTES_MAX: usize = 12 << 20;
/// An error can quote the input, so it is cut to this length.
const ERROR_BYTES_MAX: usize = 400;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Type {
    Header,
    Account,
    Friendship,
    Block,
    Room,
    Member,
    Message,
    Read,
}

#[derive(Deserialize)]
struct Tagged {
    r#type: Type,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    version: u64,
}

/// The fields of an object without `type`. It adds a field's name to the errors in its value.
struct Fields<A> {
    map: A,
    key: String,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Fields<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key::<String>()? {
            if key != "type" {
                self.key = key;
                let key = StrDeserializer::<A::Error>::new(&self.key);
                return seed.deserialize(key).map(Some);
            }
            self.map.next_value::<IgnoredAny>()?;
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        let value = self.map.next_value_seed(seed);
        value.map_err(|error| A::Error::custom(format_args!("{}: {error}", self.key)))
    }
}

struct Untagged<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Untagged<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
        let key = String::new();
        T::deserialize(MapAccessDeserializer::new(Fields { map, key }))
    }
}

fn fields<T: DeserializeOwned>(line: &str) -> Result<T, String> {
    let mut deserializer = serde_json::Deserializer::from_str(line);
    let fields = deserializer.deserialize_map(Untagged::<T>(PhantomData));
    fields.map_err(|error| described(&error))
}

fn described(error: &serde_json::Error) -> String {
    let mut text = error.to_string().replace(" at line 1 column", " at column");
    text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
    text
}

/// Checks the fields that depend on whether an account or the backend has sent a message.
fn check_sender(message: &Message) -> Result<(), &'static str> {
    if message.backend {
        if message.to.is_some() || message.file.is_some() {
            return Err("backend: such a message has neither `to` nor `file`; remove them");
        }
    } else if message.from.is_none() {
        return Err("missing field `from`");
    } else if message.silent || message.visible_to.is_some() {
        return Err("`silent` and `visibleTo` need `backend`; set it, or remove them");
    }
    if message.visible_to.is_some() && !message.reactions.is_empty() {
        return Err("reactions: a message with `visibleTo` has none; remove them");
    }
    Ok(())
}

fn addressed(message: Box<Message>) -> Result<Record, String> {
    check_sender(&message)?;
    let has_more_than_text = [
        message.room.is_some(),
        message.data.is_some(),
        message.udtype.is_some(),
        message.udshow.is_some(),
        message.extend.is_some(),
        message.extra.is_some(),
        message.reply_to.is_some(),
        message.file.is_some(),
        message.edited_at.is_some(),
        !message.reactions.is_empty(),
    ];
    if message.friend_request && has_more_than_text.contains(&true) {
        return Err(
            "friendRequest: it has only `id`, `from`, `to`, `sentAt` and `text`; remove the other fields"
                .to_owned(),
        );
    }
    if message.edited_at.is_some_and(|edited| edited < message.sent_at) {
        return Err("editedAt: it is before `sentAt`; correct the time".to_owned());
    }
    match (&message.to, &message.room) {
        (None, None) => Err("a message needs `to`, `room` or both".to_owned()),
        _ => Ok(Record::Message(message)),
    }
}

fn led(room: Box<Room>) -> Result<Record, String> {
    match (room.declared, &room.founder, &room.room) {
        (false, None, _) => Err("missing field `founder`".to_owned()),
        (false, Some(_), _) | (true, None, Id::Name { .. }) => Ok(Record::Room(room)),
        (true, ..) => Err("declared: such a room is given by its name, and has no `founder`".to_owned()),
    }
}

fn placed(read: ReadPosition) -> Result<Record, String> {
    if read.peer.is_some() == read.room.is_some() {
        Err("a read position needs either `peer` or `room`".to_owned())
    } else {
        Ok(Record::Read(read))
    }
}

impl Record {
    /// Decodes a line. Returns `None` for a blank line or a header.
    ///
    /// # Errors
    /// The cause and the remedy.
    pub fn from_line(line: &[u8]) -> Result<Option<Self>, String> {
        let line = std::str::from_utf8(line).map_err(|_| "not valid UTF-8; save the file as UTF-8")?;
        // Concatenated files have a byte order mark on later lines too.
        let line = line.trim_start_matches('\u{feff}').trim_ascii();
        if line.is_empty() {
            return Ok(None);
        }
        if !line.starts_with('{') {
            return Err("not a JSON object; write one record per line".to_owned());
        }
        let tagged: Tagged = serde_json::from_str(line).map_err(|error| described(&error))?;
        Ok(Some(match tagged.r#type {
            Type::Header => {
                return match fields::<Header>(line)?.version {
                    1..=VERSION => Ok(None),
                    other => Err(format!(
                        "version: {other} is unknown; this release reads 1 to {VERSION}"
                    )),
                };
            }
            Type::Account => Self::Account(fields(line)?),
            Type::Friendship => Self::Friendship(fields(line)?),
            Type::Block => Self::Block(fields(line)?),
            Type::Room => led(fields(line)?)?,
            Type::Member => Self::Member(fields(line)?),
            Type::Message => addressed(fields(line)?)?,
            Type::Read => placed(fields(line)?)?,
        }))
    }

    /// Encodes it as a line, with the line feed.
    #[must_use]
    pub fn to_line(&self) -> Vec<u8> {
        // All keys are strings and every time is in range, so this cannot fail.
        let mut line = serde_json::to_vec(self).unwrap_or_default();
        line.push(b'\n');
        line.shrink_to_fit();
        line
    }
}

/// Returns whether a line is a header that [`Record::from_line`] has refused.
pub(crate) fn is_header(line: &[u8]) -> bool {
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    serde_json::from_slice::<Tagged>(line).is_ok_and(|tagged| matches!(tagged.r#type, Type::Header))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Id, Time};

    fn message(fields: &str) -> Result<Box<Message>, String> {
        let line = format!(r#"{{"id":7,"from":-5,"to":{{"name":"bob"}},{fields},"type":"message"}}"#);
        match Record::from_line(line.as_bytes())? {
            Some(Record::Message(message)) => Ok(message),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn sample_round_trips() {
        let sample = include_str!("../../../../examples/import/sample.jsonl");
        let records = sample.lines().map(|line| Record::from_line(line.as_bytes()));
        let records: Vec<Record> = records.filter_map(Result::unwrap).collect();
        assert_eq!(records.len(), sample.lines().count() - 1);
        for record in records {
            assert_eq!(Record::from_line(&record.to_line()), Ok(Some(record)));
        }
    }

    #[test]
    fn ids_and_times_keep_their_precision() {
        for (time, nanoseconds) in [
            ("1715938200123", 1_715_938_200_123_000_000),
            (
                r#""2024-05-17T11:30:00.000000001+02:00""#,
                1_715_938_200_000_000_001,
            ),
            (r#""1970-01-01T00:00:01Z""#, 1_000_000_000),
        ] {
            let message = message(&format!(r#""sentAt":{time},"data":"AAE=""#)).unwrap();
            assert_eq!((message.id.as_str(), &message.from), ("7", &Some(Id::Number(-5))));
            assert_eq!(
                (message.sent_at, &message.data),
                (Time(nanoseconds), &Some(vec![0, 1]))
            );
            let record = Record::Message(message);
            assert_eq!(Record::from_line(&record.to_line()), Ok(Some(record)));
        }
    }

    #[test]
    fn errors_name_the_field_and_the_cause() {
        for (fields, cause) in [
            (r#""sentAt":1715938200"#, "sentAt: the number is too small"),
            (
                r#""sentAt":1715938200000000000"#,
                "sentAt: the number is too large",
            ),
            (
                r#""sentAt":"2024-05-17T09:30:00""#,
                "sentAt: expected an RFC 3339 time with an offset",
            ),
            (r#""sentAt":1715938200123,"txet":"a""#, "unknown field `txet`"),
            (
                r#""sentAt":1715938200123,"data":"?""#,
                "data: expected standard base64",
            ),
            (r#""sentAt":1715938200123,"room":1.5"#, "room: invalid type"),
            (
                r#""sentAt":1715938200123,"editedAt":1715938200122"#,
                "editedAt: it is before",
            ),
            (
                r#""sentAt":1715938200123,"friendRequest":true,"replyTo":1"#,
                "friendRequest: it has only",
            ),
            (r#""text":"a""#, "missing field `sentAt`"),
        ] {
            let error = message(fields).unwrap_err();
            assert!(error.contains(cause), "{fields}: {error}");
        }
        for (line, cause) in [
            (r#"{"account":1}"#, "missing field `type`"),
            (r#"{"type":"read","account":1}"#, "either `peer` or `room`"),
            (r#"{"type":"header","version":5}"#, "version: 5 is unknown"),
            (
                r#"{"type":"block","account":1,"peer":2} {}"#,
                "trailing characters",
            ),
            (r#"{"type":"room","room":1}"#, "missing field `founder`"),
            (r#"{"type":"room","room":1,"declared":true}"#, "given by its name"),
            ("[]", "not a JSON object"),
        ] {
            let error = Record::from_line(line.as_bytes()).unwrap_err();
            assert!(error.contains(cause), "{line}: {error}");
        }
    }
}
