//! JSON Web Tokens. A changed token is refused, and signed claims are accepted only for this issuer and
//! audience before they expire.

use super::mutation::{bounded, mutated_text};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tim_config::{JsonWebTokens, JwtAlgorithm};
use tim_node_service::accounts::name_in_token;

const SECRET: &[u8] = b"only the issuer and the cluster know";
const NOW: i64 = 1_000;
const CLAIMS: &str = r#"{"iss":"id","aud":["mail","chat"],"sub":"alice","exp":2000,"nbf":500}"#;

pub(super) fn check(input: &[u8]) {
    let config = JsonWebTokens {
        issuer: "id".to_owned(),
        audience: "chat".to_owned(),
        algorithms: vec![JwtAlgorithm::HS256],
        leeway_seconds: 0,
        ..JsonWebTokens::default()
    };
    let name = |token: &str| bounded(token.len(), || name_in_token(&config, SECRET, token, NOW));
    let valid = signed(&serde_json::from_str(CLAIMS).expect("JSON"));
    assert_eq!(name(&valid).as_deref(), Some("alice"));
    for token in [
        mutated_text(&valid, input),
        String::from_utf8_lossy(input).into_owned(),
    ] {
        assert!(token == valid || name(&token).is_none(), "accepted {token}");
    }
    if let Ok(claims) = serde_json::from_str::<Value>(&mutated_text(CLAIMS, input))
        && let Some(name) = name(&signed(&claims))
    {
        let audience = &claims["aud"];
        let chat = json!("chat");
        assert!(*audience == chat || audience.as_array().is_some_and(|all| all.contains(&chat)));
        assert_eq!(claims["iss"], "id");
        assert!(claims["exp"].as_f64().is_some_and(|end| end > NOW as f64));
        assert!(!name.is_empty());
    }
}

fn signed(claims: &Value) -> String {
    jsonwebtoken::encode(&Header::default(), claims, &EncodingKey::from_secret(SECRET)).expect("a token")
}
