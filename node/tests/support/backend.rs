//! An application's backend, which signs its users' JWTs with a shared secret.

use super::TestCluster;
use super::administered::Administered;
use super::messenger::messenger_auth;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tim_wire::{TimAuth, Token};

pub const APP_PROFILE: &str = "[security]\nprofile = \"app\"\n";
const SECRET: &str = "the backend and the nodes know this secret";

/// Starts a cluster that accepts the backend's tokens. `more` has further sections.
pub async fn start(nodes: usize, more: &str) -> Administered {
    Box::pin(start_on(TestCluster::prepare(nodes, &["d0", "d1"]), more)).await
}

/// [`start`] for a prepared cluster.
pub async fn start_on(cluster: TestCluster, more: &str) -> Administered {
    let file = cluster.directory.path().join("jwt.secret");
    std::fs::write(&file, SECRET).unwrap();
    let jwt = format!(
        "[accounts.jwt]\nissuer = \"shop\"\naudience = \"chat\"\nalgorithms = [\"HS256\"]\nsecret_file = {file:?}\n"
    );
    Administered::start_on(cluster, &format!("{more}{jwt}")).await
}

/// Returns a login with a token that expires in `seconds`.
pub fn login(subject: &str, seconds: i64) -> TimAuth {
    login_signed_with(SECRET, subject, seconds)
}

pub fn login_signed_with(secret: &str, subject: &str, seconds: i64) -> TimAuth {
    let now = tim_environment::clock::unix_time().as_secs().cast_signed();
    signed(secret, json!({"sub": subject, "iat": now, "exp": now + seconds}))
}

/// Returns a login with a token that has these claims besides `iss` and `aud`.
pub fn login_with(claims: Value) -> TimAuth {
    signed(SECRET, claims)
}

fn signed(secret: &str, mut claims: Value) -> TimAuth {
    claims["iss"] = json!("shop");
    claims["aud"] = json!("chat");
    let key = EncodingKey::from_secret(secret.as_bytes());
    TimAuth {
        token: Some(Token::Text(
            jsonwebtoken::encode(&Header::default(), &claims, &key).unwrap(),
        )),
        extend: messenger_auth("", None).extend,
        ..TimAuth::default()
    }
}

/// Returns `name:NAME` as a segment of a path.
pub fn named(name: &str) -> String {
    let escaped: String = name.bytes().map(|byte| format!("%{byte:02X}")).collect();
    format!("name:{escaped}")
}

/// Calls the admin API with a token, and requires the status.
pub async fn call(it: &Administered, token: &str, what: (&str, &str), body: Value, status: u16) -> Value {
    let (found, response) = it.call(0, token, what, body).await;
    assert_eq!(found, status, "{what:?}: {response}");
    response
}

/// The same as the administrator.
pub async fn api(it: &Administered, method: &str, path: &str, body: Value, status: u16) -> Value {
    call(it, &it.admin, (method, path), body, status).await
}
