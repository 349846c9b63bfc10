//! The body of a call to the HTTP admin API of tim 2.0
//! (`docs/reference/upstream-tim.md#tim-20-http-admin-api`): JSON, or a form with the same field names that
//! holds nested objects as JSON text. Unknown fields are ignored, as in upstream tim.

use crate::{Encoding, TimMessage, TimRoomBean, TimUserBean, WireStruct, read_json};
use bytes::Bytes;
use serde_json::{Map, Value};

/// The content type of forms; everything else is JSON.
const FORM: &str = "application/x-www-form-urlencoded";

/// Why a call is malformed. Nothing has been changed, and the same bytes fail again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnreadableCall {
    /// The body is declared as a form, but is not one.
    #[error("the body is not a form: {0}")]
    NotAForm(String),
    /// The body is not declared as a form, and is not valid JSON.
    #[error("the body is not JSON: {0}")]
    NotJson(String),
    /// A field is missing or invalid.
    #[error("{name}: {reason}")]
    Field {
        /// The field's name.
        name: String,
        /// The requirement that it fails.
        reason: String,
    },
}

impl UnreadableCall {
    fn field(name: &str, reason: impl Into<String>) -> Self {
        let name = name.to_owned();
        let reason = reason.into();
        Self::Field { name, reason }
    }
}

/// The fields of a call, by lower-case name. Upstream tim's decoder ignores case, so a field that it would
/// read, above all a password, must not be missed here.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct HttpCall(Map<String, Value>);

impl HttpCall {
    /// Parses a body as a form or, for any other content type, as JSON.
    pub fn read(body: &[u8], content_type: &str) -> Result<Self, UnreadableCall> {
        if body.is_empty() {
            return Ok(Self::default());
        }
        let media_type = content_type.split(';').next().unwrap_or_default().trim();
        if media_type.eq_ignore_ascii_case(FORM) {
            return Self::read_form(body);
        }
        match read_json(body) {
            Ok(Value::Object(members)) => Ok(Self::of(members)),
            // Some callers send a bare list of accounts to routes that ignore it.
            Ok(_) => Ok(Self::default()),
            Err(error) => Err(UnreadableCall::NotJson(error.to_string())),
        }
    }

    fn read_form(text: &[u8]) -> Result<Self, UnreadableCall> {
        let pairs: Vec<(String, String)> = serde_urlencoded::from_bytes(text)
            .map_err(|error| UnreadableCall::NotAForm(error.to_string()))?;
        let pairs = pairs.into_iter();
        Ok(Self::of(pairs.map(|(name, value)| (name, Value::String(value)))))
    }

    fn of(fields: impl IntoIterator<Item = (String, Value)>) -> Self {
        let fields = fields.into_iter();
        Self(fields.map(|(name, value)| (name.to_lowercase(), value)).collect())
    }

    /// Adds the fields of the URL's query. Those of the body take precedence.
    ///
    /// # Errors
    /// [`UnreadableCall::NotAForm`] if the query is malformed.
    pub fn with_query(mut self, query: &str) -> Result<Self, UnreadableCall> {
        for (name, value) in Self::read_form(query.as_bytes())?.0 {
            self.0.entry(name).or_insert(value);
        }
        Ok(self)
    }

    fn get(&self, field: &str) -> Option<&Value> {
        self.0.get(&field.to_lowercase())
    }

    /// Returns an optional text field. `null` counts as absent.
    pub fn optional_text(&self, field: &str) -> Result<Option<String>, UnreadableCall> {
        match self.get(field) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.clone())),
            Some(_) => Err(UnreadableCall::field(field, "a string is required")),
        }
    }

    /// Returns a required, non-empty text field.
    pub fn text(&self, field: &str) -> Result<String, UnreadableCall> {
        let text = self.optional_text(field)?.filter(|text| !text.is_empty());
        text.ok_or_else(|| UnreadableCall::field(field, "is missing"))
    }

    /// Returns a required number.
    pub fn number(&self, field: &str) -> Result<i64, UnreadableCall> {
        let number = match self.get(field) {
            Some(Value::Number(number)) => number.as_i64(),
            Some(Value::String(text)) => text.trim().parse().ok(),
            _ => None,
        };
        number.ok_or_else(|| UnreadableCall::field(field, "must be an integer"))
    }

    /// Returns an optional number. `null` and a form's empty text count as absent.
    pub fn optional_number(&self, field: &str) -> Result<Option<i64>, UnreadableCall> {
        match self.get(field) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) if text.is_empty() => Ok(None),
            Some(_) => self.number(field).map(Some),
        }
    }

    /// Returns a required list of accounts, given as an array, as comma-separated text in a form, or as
    /// `TimNodes`.
    pub fn accounts(&self, field: &str) -> Result<Vec<String>, UnreadableCall> {
        let read = match self.get(field) {
            Some(Value::String(text)) if text.starts_with(['[', '{']) => {
                serde_json::from_str(text).unwrap_or_default()
            }
            Some(Value::String(text)) => text.split(',').map(str::trim).collect(),
            Some(value) => value.clone(),
            None => Value::Null,
        };
        let list = match &read {
            Value::Object(nodes) => nodes.get("nodelist").unwrap_or(&Value::Null),
            other => other,
        };
        let names = list.as_array().and_then(|list| {
            let texts = list.iter().map(|name| match name {
                Value::Null => Some(String::new()),
                name => name.as_str().map(str::to_owned),
            });
            texts.collect::<Option<Vec<_>>>()
        });
        names.ok_or_else(|| UnreadableCall::field(field, "a list of accounts is required"))
    }

    /// Returns a required message, in the JSON form of the client protocol.
    pub fn message(&self, field: &str) -> Result<TimMessage, UnreadableCall> {
        TimMessage::decode_payload(&self.object(field, "a message is required")?, Encoding::Json)
            .map_err(|error| UnreadableCall::field(field, format!("cannot decode the message: {error}")))
    }

    /// Returns a nested object as JSON text, which is how forms hold it.
    fn object(&self, field: &str, needed: &str) -> Result<Bytes, UnreadableCall> {
        match self.get(field) {
            Some(Value::String(text)) => Ok(text.clone().into()),
            Some(object @ Value::Object(_)) => Ok(object.to_string().into()),
            _ => Err(UnreadableCall::field(field, needed)),
        }
    }

    /// Returns required room details, in the JSON form of the client protocol.
    pub fn room(&self, field: &str) -> Result<TimRoomBean, UnreadableCall> {
        TimRoomBean::decode_payload(&self.object(field, "room data is required")?, Encoding::Json)
            .map_err(|error| UnreadableCall::field(field, format!("cannot decode the room data: {error}")))
    }

    /// Returns a required profile, in the JSON form of the client protocol.
    pub fn profile(&self, field: &str) -> Result<TimUserBean, UnreadableCall> {
        TimUserBean::decode_payload(&self.object(field, "a profile is required")?, Encoding::Json)
            .map_err(|error| UnreadableCall::field(field, format!("cannot decode the profile: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_and_forms_are_the_same_call() {
        let json = br#"{"node": "a", "time": -1, "domain": null, "userbean": {"name": "Alice", "gender": 1}, "more": []}"#;
        let form = b"node=a&time=-1&userbean=%7B%22name%22%3A%22Alice%22%2C%22gender%22%3A1%7D";
        let with_charset = "application/x-www-form-urlencoded; charset=UTF-8";
        for (body, kind) in [
            (&json[..], "application/json"),
            (&form[..], FORM),
            (&form[..], with_charset),
        ] {
            let input = HttpCall::read(body, kind).unwrap();
            assert_eq!(input.text("node").unwrap(), "a");
            assert_eq!(input.number("time").unwrap(), -1);
            assert_eq!(input.optional_text("domain").unwrap(), None);
            let profile = input.profile("userbean").unwrap();
            assert_eq!(
                (profile.name.as_deref(), profile.gender),
                (Some("Alice"), Some(1))
            );
        }
    }

    #[test]
    fn names_ignore_case_and_the_body_overrides_the_query() {
        let call = HttpCall::read(br#"{"Name": "a", "PassWord": "b"}"#, "").unwrap();
        assert_eq!(call.text("password").unwrap(), "b");
        let call = call.with_query("name=other&domain=c%20d").unwrap();
        assert_eq!(
            (call.text("name").unwrap(), call.text("domain").unwrap()),
            ("a".to_owned(), "c d".to_owned())
        );
    }

    #[test]
    fn missing_or_mistyped_field_is_named() {
        let input = HttpCall::read(br#"{"name": 3, "empty": ""}"#, "").unwrap();
        let told = |error: UnreadableCall| error.to_string();
        assert!(told(input.text("name").unwrap_err()).contains("name: a string is required"));
        assert!(told(input.text("empty").unwrap_err()).contains("empty: is missing"));
        assert!(told(input.number("time").unwrap_err()).contains("time: must be an integer"));
        assert_eq!(input.optional_number("time").unwrap(), None);
        assert_eq!(input.optional_number("empty").unwrap(), None);
        assert_eq!(input.optional_number("name").unwrap(), Some(3));
        assert!(told(input.profile("userbean").unwrap_err()).contains("userbean: a profile"));
        assert!(told(HttpCall::read(b"{", "application/json").unwrap_err()).contains("not JSON"));
        let cut = HttpCall::read(br#"{"msg": "cut \ud83d"}"#, "").unwrap();
        assert_eq!(cut.text("msg").unwrap(), "cut \u{FFFD}");
        assert!(HttpCall::read(b"", "").is_ok() && HttpCall::read(b"[\"a\"]", "").is_ok());
    }
}
