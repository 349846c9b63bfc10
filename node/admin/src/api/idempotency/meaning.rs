//! The forms in which keys and requests are compared. It does no I/O.

use crate::access::names::WANTS_NAMES;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The fields and parameters that an erasure must reach. No [`outline`] has them.
const CONTENT: [&str; 6] = ["data", "displayName", "extend", "password", "text", "topic"];

/// Returns a key without the quotes of a structured field (RFC 9651), whose escapes are among those of JSON.
pub(super) fn bare(key: &str) -> String {
    serde_json::from_str(key).unwrap_or_else(|_| key.to_owned())
}

/// Returns a text that is the same for all spellings of a JSON body.
pub(super) fn whole(body: &[u8]) -> String {
    normalised(parsed(body)).to_string()
}

/// Like [`whole`], with the query, and without the content.
pub(super) fn outline(mut query: BTreeMap<String, String>, body: &[u8]) -> String {
    let mut body = parsed(body);
    if let Value::Object(members) = &mut body {
        members.retain(|name, _| !CONTENT.contains(&name.as_str()));
    }
    query.retain(|name, _| name != WANTS_NAMES && !CONTENT.contains(&name.as_str()));
    json!([query, normalised(body)]).to_string()
}

/// A route without a JSON body has `null`.
fn parsed(body: &[u8]) -> Value {
    tim_wire::read_json(body).unwrap_or_default()
}

/// Sorts members and drops those that are `null`. A number equals its decimal string, as it does for an ID.
fn normalised(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let given = members.into_iter().filter(|(_, member)| !member.is_null());
            let sorted: BTreeMap<String, Value> =
                given.map(|(name, member)| (name, normalised(member))).collect();
            Value::Object(Map::from_iter(sorted))
        }
        Value::Array(items) => Value::Array(items.into_iter().map(normalised).collect()),
        Value::Number(number) => Value::String(number.to_string()),
        other => other,
    }
}
