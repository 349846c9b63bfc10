//! Reads the claims of a verified token.

use crate::accounts::input::CREDENTIAL_BYTES_MAX;
use serde_json::{Map, Value};
use tim_config::RequiredClaims;

pub(crate) type Claims = Map<String, Value>;

/// Returns a claim by its name, or else by a path with dots, such as `realm_access.roles`.
pub(crate) fn claim<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        let (outer, inner) = name.split_once('.')?;
        claim(claims.get(outer)?.as_object()?, inner)
    })
}

/// Returns a claim that can name a user or a domain.
pub(crate) fn claim_text(claims: &Claims, name: &str) -> Option<String> {
    match claims.get(name)? {
        Value::String(text) if (1..=CREDENTIAL_BYTES_MAX).contains(&text.len()) => Some(text.clone()),
        // Integers above 64 bits are rounded when parsed, which would merge different users.
        Value::Number(number) if !number.is_f64() => Some(number.to_string()),
        _ => None,
    }
}

/// Returns a time in whole Unix seconds.
pub(crate) fn claim_time(claims: &Claims, name: &str) -> Option<i64> {
    Some(claims.get(name)?.as_f64()? as i64)
}

/// Returns the first required claim that has none of its values.
pub(crate) fn missing_claim<'a>(required: &'a RequiredClaims, claims: &Claims) -> Option<&'a str> {
    let missing = required
        .iter()
        .find(|(name, wanted)| !claim(claims, name).is_some_and(|value| has_any(value, wanted)));
    missing.map(|(name, _)| name.as_str())
}

fn has_any(value: &Value, wanted: &[String]) -> bool {
    match value {
        Value::String(text) => wanted.contains(text),
        Value::Bool(_) | Value::Number(_) => wanted.contains(&value.to_string()),
        Value::Array(items) => items.iter().any(|item| has_any(item, wanted)),
        Value::Null | Value::Object(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_required_claim_needs_one_whole_value() {
        let claims = json!({"hd": "example.org", "verified": true, "realm": {"roles": ["chat"]}, "https://a.example/g": ["x"]});
        for (name, value, is_met) in [
            ("hd", "example.org", true),
            ("hd", "example", false),
            ("verified", "true", true),
            ("realm.roles", "chat", true),
            ("realm", "chat", false),
            ("https://a.example/g", "x", true),
            ("groups", "null", false),
        ] {
            let required =
                RequiredClaims::from([(name.to_owned(), vec!["other".to_owned(), value.to_owned()])]);
            assert_eq!(
                missing_claim(&required, claims.as_object().unwrap()).is_none(),
                is_met,
                "{name} {value}"
            );
        }
    }
}
