//! Interprets the claims of a verified token. No other code can read a claim that its issuer calls
//! unverified.

use crate::accounts::input::CREDENTIAL_BYTES_MAX;
use serde_json::{Map, Value};
use tim_config::RequiredClaims;

/// A claim's *flag* has its name and this suffix, as `email_verified` does.
const FLAG_SUFFIX: &str = "_verified";
/// These describe the token and not its user. Without one of them, a check of the token could be skipped.
const TOKEN_CLAIMS: [&str; 10] = [
    "aud",
    "auth_time",
    "azp",
    "events",
    "exp",
    "iat",
    "iss",
    "nbf",
    "nonce",
    "sid",
];

type Object = Map<String, Value>;

/// What an issuer states about a user. A claim whose flag is present and not true is *withheld*: its value is
/// dropped, and only the flag remains to tell why.
#[derive(Debug, Default)]
pub(crate) struct Claims(Object);

/// A withheld claim on which a decision depends.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the user's claim {0} is unverified, because {0}{FLAG_SUFFIX} is not true; verify it at the provider, \
     or have its administrator mark it as verified"
)]
pub(crate) struct Unverified(String);

impl Claims {
    /// Interprets the payload of a token whose signature has been verified.
    pub(super) fn of_signed_token(mut payload: Object) -> Self {
        withhold(&mut payload, &TOKEN_CLAIMS);
        Self(payload)
    }

    /// Interprets the response of a provider's user info endpoint. Returns `None` unless it is JSON with a
    /// `sub` that `is_user` accepts.
    pub(in crate::accounts) fn of_user_info(body: &[u8], is_user: impl FnOnce(&str) -> bool) -> Option<Self> {
        let mut info = serde_json::from_slice(body).ok()?;
        withhold(&mut info, &TOKEN_CLAIMS);
        let info = Self(info);
        is_user(&claim_text(&info, "sub")?).then_some(info)
    }

    /// Adds what only the user info has. A claim that either of them withholds is withheld afterwards.
    pub(crate) fn complete_with(&mut self, info: Self) {
        merge(&mut self.0, info.0);
        withhold(&mut self.0, &TOKEN_CLAIMS);
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    pub(crate) fn contains_key(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns whether the issuer has sent or withheld a claim, which may be nested.
    pub(crate) fn mentions(&self, name: &str) -> bool {
        find(&self.0, name).is_some() || self.unverified(name).is_some()
    }

    /// Returns whether a claim is there without a flag.
    pub(crate) fn lacks_flag(&self, name: &str) -> bool {
        self.contains_key(name) && !self.contains_key(&format!("{name}{FLAG_SUFFIX}"))
    }

    /// Returns the reason if a claim is withheld, or an object on the path to it.
    pub(crate) fn unverified(&self, name: &str) -> Option<Unverified> {
        let outer = name.match_indices('.').map(|(end, _)| &name[..end]);
        let withheld = outer.chain([name]).find(|path| {
            let flag = find(&self.0, &format!("{path}{FLAG_SUFFIX}"));
            flag.is_some_and(|flag| !is_true(flag))
        })?;
        Some(Unverified(withheld.to_owned()))
    }
}

/// Some issuers, such as Cognito and Apple, send their flags as strings.
fn is_true(flag: &Value) -> bool {
    match flag {
        Value::Bool(flag) => *flag,
        Value::String(text) => text.eq_ignore_ascii_case("true"),
        _ => false,
    }
}

/// Drops the withheld claims of an object, except `exempt`, and those of the objects within it.
fn withhold(object: &mut Object, exempt: &[&str]) {
    let withheld: Vec<String> = object
        .iter()
        .filter(|(_, flag)| !is_true(flag))
        .filter_map(|(name, _)| name.strip_suffix(FLAG_SUFFIX))
        .filter(|claim| !exempt.contains(claim))
        .map(str::to_owned)
        .collect();
    for claim in withheld {
        object.remove(&claim);
    }
    for inner in object.values_mut().filter_map(Value::as_object_mut) {
        withhold(inner, &[]);
    }
}

/// Adds the claims that `own` lacks. A true flag holds only for the value that came with it, and any other
/// flag holds for both.
fn merge(own: &mut Object, mut other: Object) {
    for claim in other
        .keys()
        .filter(|claim| !own.contains_key(*claim))
        .cloned()
        .collect::<Vec<_>>()
    {
        remove_true_flag(own, &claim);
    }
    for (claim, value) in own.iter() {
        if other.get(claim) != Some(value) {
            remove_true_flag(&mut other, claim);
        }
    }
    for (name, value) in other {
        match (own.get_mut(&name), value) {
            (Some(known), flag) if name.ends_with(FLAG_SUFFIX) && is_true(known) => *known = flag,
            (Some(Value::Object(known)), Value::Object(inner)) => merge(known, inner),
            (Some(_), _) => {}
            (None, value) => _ = own.insert(name, value),
        }
    }
}

fn remove_true_flag(object: &mut Object, claim: &str) {
    let flag = format!("{claim}{FLAG_SUFFIX}");
    if object.get(&flag).is_some_and(is_true) {
        object.remove(&flag);
    }
}

/// Returns a claim by its name, or else by a path with dots, such as `realm_access.roles`.
fn find<'a>(object: &'a Object, name: &str) -> Option<&'a Value> {
    object.get(name).or_else(|| {
        let (outer, inner) = name.split_once('.')?;
        find(object.get(outer)?.as_object()?, inner)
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
    let missing = required.iter().find(|(name, wanted)| {
        // A flag can have the whole path as its name, while its claim is nested.
        let value = find(&claims.0, name).filter(|_| claims.unverified(name).is_none());
        !value.is_some_and(|value| has_any(value, wanted))
    });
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

    fn signed(payload: &Value) -> Claims {
        Claims::of_signed_token(payload.as_object().unwrap().clone())
    }

    fn meets(claims: &Claims, name: &str, value: &str) -> bool {
        let required = RequiredClaims::from([(name.to_owned(), vec!["other".to_owned(), value.to_owned()])]);
        missing_claim(&required, claims).is_none()
    }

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
            assert_eq!(meets(&signed(&claims), name, value), is_met, "{name} {value}");
        }
    }

    #[test]
    fn only_a_true_flag_or_none_leaves_a_claim_readable() {
        for (flag, is_readable) in [
            (json!(true), true),
            (json!("true"), true),
            (json!("True"), true),
            (json!(false), false),
            (json!("false"), false),
            (json!(""), false),
            (json!(0), false),
            (Value::Null, false),
        ] {
            let claims = signed(&json!({"phone_number": "1", "phone_number_verified": flag, "email": "a"}));
            assert_eq!(
                claim_text(&claims, "phone_number").is_some(),
                is_readable,
                "{flag}"
            );
            assert_eq!(claims.unverified("phone_number").is_none(), is_readable, "{flag}");
            assert!(claims.mentions("phone_number") && meets(&claims, "email", "a"));
        }
        let claims = signed(&json!({"nbf": 1, "nbf_verified": false}));
        assert_eq!(claim_time(&claims, "nbf"), Some(1));
    }

    #[test]
    fn nested_and_namespaced_claims_are_withheld() {
        for (payload, name, withheld) in [
            (
                json!({"user": {"email": "a", "email_verified": false}}),
                "user.email",
                "user.email",
            ),
            (
                json!({"user": {"email": "a"}, "user.email_verified": false}),
                "user.email",
                "user.email",
            ),
            (
                json!({"user": {"email": "a"}, "user_verified": false}),
                "user.email",
                "user",
            ),
            (
                json!({"a.example/email": "a", "a.example/email_verified": false}),
                "a.example/email",
                "a.example/email",
            ),
        ] {
            let claims = signed(&payload);
            assert!(!meets(&claims, name, "a"), "{payload}");
            assert_eq!(claims.unverified(name), Some(Unverified(withheld.to_owned())));
        }
    }

    #[test]
    fn a_flag_confirms_only_the_value_of_its_own_source() {
        let source = |email: Option<&str>, flag: Option<bool>| {
            let mut source = json!({});
            if let Some(email) = email {
                source["email"] = json!(email);
            }
            if let Some(flag) = flag {
                source["email_verified"] = json!(flag);
            }
            source
        };
        let [a, b] = [Some("a"), Some("b")];
        let [yes, no] = [Some(true), Some(false)];
        for (token, info, merged) in [
            ((a, None), (a, yes), (a, yes)),
            ((None, None), (a, yes), (a, yes)),
            ((None, yes), (a, yes), (a, yes)),
            ((None, yes), (None, None), (None, yes)),
            ((a, yes), (b, None), (a, yes)),
            ((a, None), (b, yes), (a, None)),
            ((a, None), (None, yes), (a, None)),
            ((None, yes), (b, None), (b, None)),
            ((a, None), (a, no), (None, no)),
            ((a, yes), (b, no), (None, no)),
            ((a, no), (a, None), (None, no)),
            ((None, no), (a, yes), (None, no)),
        ] {
            let [token, info, merged] = [token, info, merged].map(|(email, flag)| source(email, flag));
            let nested = [&token, &info, &merged].map(|source| json!({"user": source}));
            for [token, info, merged] in [nested, [token, info, merged]] {
                let mut claims = signed(&token);
                claims.complete_with(signed(&info));
                assert_eq!(Value::Object(claims.0), merged, "{token} {info}");
            }
        }
    }
}
