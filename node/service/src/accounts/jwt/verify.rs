//! Verifies a token's signature and claims. It does no I/O and reads no clock.

use super::claims::{Claims, Unverified, claim_text, missing_claim};
use super::keys::Known;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, Validation};
use serde_json::{Map, Value};
use tim_config::{JsonWebTokens, JwtAlgorithm};

pub(in crate::accounts) const EXPIRED: &str = "exp is missing or in the past";
pub(in crate::accounts) const LACKS_CLAIM: &str =
    "a claim of accounts.jwt.required_claims has none of its values";
pub(super) const UNSIGNED: &str = "the signature does not match any issuer key with this kid and algorithm";
const NO_NAME: &str =
    "the claim set in accounts.jwt.account_claim is not a string of 1 to 256 bytes or a 64-bit integer";
const NO_DOMAIN: &str =
    "the claim set in accounts.jwt.domain_claim is not a string of 1 to 256 bytes or a 64-bit integer";
const IS_GUEST: &str = "a token with a tim_guest claim opens no account";
const NO_ROOMS: &str = "the tim_guest claim is not a list of 1 to 64 names of rooms";

/// Makes the holder a guest. The prefix keeps it apart from the claims that issuers have for other purposes.
const GUEST_CLAIM: &str = "tim_guest";
const GUEST_ROOMS_MAX: usize = 64;

/// What a guest's token states.
#[derive(Debug)]
pub(crate) struct GuestClaims {
    /// The backend's names for the rooms.
    pub rooms: Vec<String>,
    pub domain: Option<String>,
    /// When a login would refuse the token, in Unix seconds.
    pub ends: i64,
}

/// The user that a token names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    pub name: String,
    pub domain: Option<String>,
}

/// Why a token's signature or claims are refused.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The failed check.
    Check(&'static str),
    /// The key of the JWT section that needs the claim, and the claim.
    Unverified(&'static str, Unverified),
}

impl From<&'static str> for Refusal {
    fn from(check: &'static str) -> Self {
        Self::Check(check)
    }
}

/// The issuer and audience that a token claims. They select the keys that verify it, and decide nothing else.
pub(super) struct Addressee {
    issuer: Option<Value>,
    audience: Option<Value>,
}

impl Addressee {
    /// Decodes them without any check. A malformed token has neither.
    pub(super) fn of(token: &str) -> Self {
        let mut payload = unverified_payload(token);
        Self {
            issuer: payload.remove("iss"),
            audience: payload.remove("aud"),
        }
    }

    pub(super) fn is(&self, config: &JsonWebTokens) -> bool {
        is_issuer(config, self.issuer.as_ref()) && has_audience(config, self.audience.as_ref())
    }
}

fn unverified_payload(token: &str) -> Map<String, Value> {
    let json = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap_or_default());
    serde_json::from_slice(&json.unwrap_or_default()).unwrap_or_default()
}

/// Returns whether a token claims to be a guest's. That selects [`guest`], and decides nothing else.
pub(in crate::accounts) fn claims_guest(token: &str) -> bool {
    unverified_payload(token).contains_key(GUEST_CLAIM)
}

/// The header fields that select a token's key.
#[derive(Debug)]
pub(super) struct Header {
    algorithm: Algorithm,
    pub(super) key_id: Option<String>,
}

fn algorithm(configured: JwtAlgorithm) -> Algorithm {
    match configured {
        JwtAlgorithm::HS256 => Algorithm::HS256,
        JwtAlgorithm::HS384 => Algorithm::HS384,
        JwtAlgorithm::HS512 => Algorithm::HS512,
        JwtAlgorithm::RS256 => Algorithm::RS256,
        JwtAlgorithm::RS384 => Algorithm::RS384,
        JwtAlgorithm::RS512 => Algorithm::RS512,
        JwtAlgorithm::PS256 => Algorithm::PS256,
        JwtAlgorithm::ES256 => Algorithm::ES256,
        JwtAlgorithm::ES384 => Algorithm::ES384,
        JwtAlgorithm::PS384 => Algorithm::PS384,
        JwtAlgorithm::PS512 => Algorithm::PS512,
        JwtAlgorithm::EdDSA => Algorithm::EdDSA,
    }
}

/// Decodes a token's header and checks that its algorithm is allowed. The error names the failed check.
pub(super) fn header(config: &JsonWebTokens, token: &str) -> Result<Header, &'static str> {
    let header = jsonwebtoken::decode_header(token)
        .map_err(|_| "not a JSON Web Token, or its algorithm is unsupported")?;
    let allowed = config
        .algorithms
        .iter()
        .any(|allowed| algorithm(*allowed) == header.alg);
    allowed
        .then_some(Header {
            algorithm: header.alg,
            key_id: header.kid,
        })
        .ok_or("the signing algorithm is not listed in accounts.jwt.algorithms")
}

/// Verifies only the signature.
pub(super) fn signed_claims(keys: &Known, header: &Header, token: &str) -> Result<Claims, &'static str> {
    let name = format!("{:?}", header.algorithm);
    let mut fitting = keys.keys.iter().filter(|key| {
        let named = key.id.is_none() || header.key_id.is_none() || key.id == header.key_id;
        named && key.algorithm.as_ref().is_none_or(|own| *own == name)
    });
    let claims = fitting.find_map(|key| {
        let mut signature = Validation::new(header.algorithm);
        // The caller checks the claims, against its own clock.
        signature.validate_exp = false;
        signature.validate_aud = false;
        signature.required_spec_claims.clear();
        let token = jsonwebtoken::decode::<Map<String, Value>>(token, &key.key, &signature);
        token.ok().map(|token| Claims::of_signed_token(token.claims))
    });
    claims.ok_or(UNSIGNED)
}

/// Verifies the signature and then the claims, and returns the user with them. `now` is in Unix seconds.
pub(super) fn identity(
    config: &JsonWebTokens,
    keys: &Known,
    header: &Header,
    token: &str,
    now: i64,
) -> Result<(Identity, Claims), Refusal> {
    let (domain, claims) = holder(config, keys, header, token, now)?;
    // Everything that takes a token for an account passes here.
    if claims.contains_key(GUEST_CLAIM) {
        return Err(IS_GUEST.into());
    }
    let claim = &config.account_claim;
    let name = claim_text(&claims, claim).ok_or_else(|| lacking(&claims, "account_claim", claim, NO_NAME))?;
    Ok((Identity { name, domain }, claims))
}

/// Like [`identity`], for a guest, whose token needs to name no user.
pub(super) fn guest(
    config: &JsonWebTokens,
    keys: &Known,
    header: &Header,
    token: &str,
    now: i64,
) -> Result<GuestClaims, Refusal> {
    let (domain, claims) = holder(config, keys, header, token, now)?;
    let listed = claims.get(GUEST_CLAIM).and_then(Value::as_array);
    let listed = listed.filter(|rooms| (1..=GUEST_ROOMS_MAX).contains(&rooms.len()));
    let names = listed.ok_or(NO_ROOMS)?.iter();
    let rooms: Option<Vec<String>> = names.map(|name| name.as_str().map(str::to_owned)).collect();
    #[allow(
        clippy::cast_possible_truncation,
        reason = "it saturates, and whole seconds suffice"
    )]
    let expires = claims.get("exp").and_then(Value::as_f64).ok_or(EXPIRED)? as i64;
    Ok(GuestClaims {
        rooms: rooms.ok_or(NO_ROOMS)?,
        ends: expires.saturating_add_unsigned(config.leeway_seconds),
        domain,
    })
}

/// Makes the checks that users and guests share, and returns the holder's domain.
fn holder(
    config: &JsonWebTokens,
    keys: &Known,
    header: &Header,
    token: &str,
    now: i64,
) -> Result<(Option<String>, Claims), Refusal> {
    let claims = signed_claims(keys, header, token)?;
    check(config, &claims, now)?;
    if let Some(claim) = missing_claim(&config.required_claims, &claims) {
        return Err(lacking(&claims, "required_claims", claim, LACKS_CLAIM));
    }
    let domain = match config.domain_claim.as_str() {
        "" => None,
        claim => {
            let domain = claim_text(&claims, claim);
            Some(domain.ok_or_else(|| lacking(&claims, "domain_claim", claim, NO_DOMAIN))?)
        }
    };
    Ok((domain, claims))
}

/// Explains why a token lacks a claim that a `key` of the JWT section needs.
fn lacking(claims: &Claims, key: &'static str, claim: &str, check: &'static str) -> Refusal {
    match claims.unverified(claim) {
        Some(unverified) => Refusal::Unverified(key, unverified),
        None => Refusal::Check(check),
    }
}

/// Returns the name in a valid token that is signed with a shared secret. It lets the fuzzer run both steps
/// without a key source.
pub fn name_in_token(config: &JsonWebTokens, secret: &[u8], token: &str, now: i64) -> Option<String> {
    let header = header(config, token).ok()?;
    let (identity, _) = identity(config, &Known::secret(secret), &header, token, now).ok()?;
    Some(identity.name)
}

/// Returns whether `iss` and `aud` match.
pub(super) fn is_addressed_to(config: &JsonWebTokens, claims: &Claims) -> bool {
    is_issuer(config, claims.get("iss")) && has_audience(config, claims.get("aud"))
}

fn is_issuer(config: &JsonWebTokens, issuer: Option<&Value>) -> bool {
    issuer.is_some_and(|issuer| *issuer == config.issuer)
}

fn has_audience(config: &JsonWebTokens, audience: Option<&Value>) -> bool {
    audience.is_some_and(|audience| match audience {
        Value::Array(all) => all.iter().any(|one| *one == config.audience),
        one => *one == config.audience,
    })
}

/// Checks `iss`, `aud`, `exp` and `nbf`, and refuses a logout token.
fn check(config: &JsonWebTokens, claims: &Claims, now: i64) -> Result<(), &'static str> {
    let issued = is_issuer(config, claims.get("iss"));
    let for_us = has_audience(config, claims.get("aud"));
    let leeway = i64::try_from(config.leeway_seconds).unwrap_or(0);
    let time = |claim: &str| claims.get(claim).map(|time| time.as_f64().unwrap_or(f64::NAN));
    // Whole seconds are exact in an `f64`. A claim that is not a number is NaN and fails its comparison.
    #[allow(clippy::cast_precision_loss, reason = "seconds since 1970 have 31 bits")]
    let seconds = |time: i64| time as f64;
    let latest = seconds(now - leeway);
    let earliest = seconds(now + leeway);
    let checks = [
        (issued, "iss does not match accounts.jwt.issuer"),
        (for_us, "aud does not include accounts.jwt.audience"),
        (time("exp").is_some_and(|end| end > latest), EXPIRED),
        (
            time("nbf").is_none_or(|begin| begin <= earliest),
            "nbf is in the future",
        ),
        (
            claims
                .get("events")
                .and_then(|events| events.get(super::LOGOUT_EVENT))
                .is_none(),
            "it is a logout token",
        ),
    ];
    let failed = checks.into_iter().find(|(is_right, _)| !is_right);
    failed.map_or(Ok(()), |(_, reason)| Err(reason))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jsonwebtoken::{EncodingKey, encode};
    use serde_json::json;

    const NOW: i64 = 1_700_000_000;

    fn config() -> JsonWebTokens {
        JsonWebTokens {
            issuer: "id".to_owned(),
            audience: "chat".to_owned(),
            algorithms: vec![JwtAlgorithm::HS256],
            domain_claim: "org".to_owned(),
            ..JsonWebTokens::default()
        }
    }

    fn claims() -> Value {
        json!({"iss": "id", "aud": ["mail", "chat"], "sub": "alice", "org": "d", "exp": NOW + 60})
    }

    fn token(algorithm: Algorithm, secret: &[u8], claims: &Value) -> String {
        let header = jsonwebtoken::Header::new(algorithm);
        encode(&header, claims, &EncodingKey::from_secret(secret)).unwrap()
    }

    fn looked_at(token: &str) -> Result<Identity, &'static str> {
        let config = config();
        let keys = Known::secret(b"secret");
        let header = header(&config, token)?;
        match identity(&config, &keys, &header, token, NOW) {
            Ok((identity, _)) => Ok(identity),
            Err(Refusal::Check(reason) | Refusal::Unverified(reason, _)) => Err(reason),
        }
    }

    #[test]
    fn valid_token_yields_its_identity() {
        let told = looked_at(&token(Algorithm::HS256, b"secret", &claims()));
        let alice = Identity {
            name: "alice".to_owned(),
            domain: Some("d".to_owned()),
        };
        assert_eq!(told, Ok(alice));
    }

    #[test]
    fn each_invalid_claim_is_rejected() {
        for (claim, value) in [
            ("iss", json!("other")),
            ("iss", Value::Null),
            ("aud", json!("mail")),
            ("aud", json!([])),
            ("exp", json!(NOW - 31)),
            ("exp", Value::Null),
            ("exp", json!("tomorrow")),
            ("nbf", json!(NOW + 31)),
            ("sub", Value::Null),
            ("sub", json!("")),
            ("sub", json!("a".repeat(257))),
            ("sub", json!(1.1e20)),
            ("sub_verified", json!(false)),
            ("org", Value::Null),
            ("org_verified", json!(false)),
            ("events", json!({(super::super::LOGOUT_EVENT): {}})),
        ] {
            let mut claims = claims();
            claims[claim] = value.clone();
            let reason = looked_at(&token(Algorithm::HS256, b"secret", &claims)).unwrap_err();
            let named = match claim {
                "sub" | "sub_verified" => "account_claim",
                "org" | "org_verified" => "domain_claim",
                "events" => "logout token",
                claim => claim,
            };
            assert!(reason.contains(named), "{claim} {value}: {reason}");
        }
        let mut late = claims();
        late["exp"] = json!(NOW - 29);
        assert!(
            looked_at(&token(Algorithm::HS256, b"secret", &late)).is_ok(),
            "within the leeway"
        );
    }

    #[test]
    fn wrong_key_algorithm_or_encoding_is_rejected() {
        let good = token(Algorithm::HS256, b"secret", &claims());
        let (head, signature) = good.rsplit_once('.').unwrap();
        let (_, body) = head.split_once('.').unwrap();
        // {"alg":"none"}
        let unsigned = format!("eyJhbGciOiJub25lIn0.{body}.");
        for wrong in [
            token(Algorithm::HS256, b"guess", &claims()),
            token(Algorithm::HS512, b"secret", &claims()),
            format!("{head}x.{signature}"),
            unsigned,
            "a.b.c".to_owned(),
            "x".repeat(8_193),
        ] {
            assert!(looked_at(&wrong).is_err(), "{wrong}");
        }
    }
}
