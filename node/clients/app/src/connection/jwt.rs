//! Reads the expiry of a JWT. Only the server verifies it.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use tim_client::Credentials;
use tim_client::wire::Token;

/// A token must outlast its login.
const MARGIN_SECONDS: i64 = 5;

/// Whether the secret is a JWT that has expired at `now`, in Unix nanoseconds, or is about to.
pub(super) fn has_expired(secret: &Credentials, now: i64) -> bool {
    let Credentials::Token {
        token: Token::Text(token),
        ..
    } = secret
    else {
        return false;
    };
    expiry(token).is_some_and(|expiry| expiry <= now / 1_000_000_000 + MARGIN_SECONDS)
}

fn expiry(token: &str) -> Option<i64> {
    let payload = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&payload).ok()?;
    claims["exp"].as_i64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_jwt_near_its_expiry_is_renewed() {
        let jwt = |claims: &str| format!("e30.{}.signature", URL_SAFE_NO_PAD.encode(claims));
        for (token, expected) in [
            (jwt(r#"{"exp":900}"#), true),
            (jwt(r#"{"exp":1005}"#), true),
            (jwt(r#"{"exp":1006}"#), false),
            (jwt("[]"), false),
            ("opaque".to_owned(), false),
        ] {
            assert_eq!(
                has_expired(&Credentials::bot(&token), 1_000_000_000_000),
                expected,
                "{token}"
            );
        }
    }
}
