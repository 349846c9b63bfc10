//! An OpenID Connect provider on virtual time, and a client's side of a sign-on. The browser tests use real
//! providers.
//!
//! It requires PKCE, rotates refresh tokens, and ends a session whose refresh token is used twice.

use super::http;
use axum::extract::{Query, Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use tim_wire::TimAuth;
use tim_wire::extension::login;

pub const PAGE: &str = "http://127.0.0.1/chat";

type Parameters = BTreeMap<String, String>;

/// A browser's session at the provider.
#[derive(Debug, Clone)]
pub struct Cookie {
    pub user: String,
    pub sid: String,
    auth_time: u64,
}

#[derive(Default)]
pub struct Records {
    pub disabled: BTreeSet<String>,
    pub without_group: BTreeSet<String>,
    /// Replace those of one user's tokens.
    pub users: BTreeMap<&'static str, Value>,
    /// Further claims in one user's user info.
    pub user_info: BTreeMap<&'static str, Value>,
    /// The description of a refused grant.
    pub description: Option<&'static str>,
    /// Whether a revocation ends all of the user's tokens, as at Google.
    pub revokes_all: bool,
    /// The status of the token endpoint, whose body then claims that the grant is invalid.
    pub outage: Option<u16>,
    /// Users whose refreshes fail as those of a deleted user do in Dex: with status 500, and without using up
    /// the token.
    pub failing: BTreeSet<String>,
    /// The path, status and body with which a firewall responds in place of the provider.
    pub firewall: Option<(&'static str, u16, &'static str)>,
    pub blocked_requests: usize,
    /// Whether only the user info has the groups.
    pub has_minimal_tokens: bool,
    /// Runs during the next token request.
    pub on_request: Option<Box<dyn FnOnce() + Send>>,
    pub secret: Option<&'static str>,
    /// Replace those of each token.
    pub claims: BTreeMap<&'static str, Value>,
    pub issues_no_refresh_token: bool,
    /// Whether a user has only the latest refresh token.
    pub has_single_token: bool,
    pub refreshes: usize,
    pub revocations: usize,
    counter: usize,
    codes: BTreeMap<String, (Cookie, Parameters)>,
    refresh_tokens: BTreeMap<String, Cookie>,
}

#[derive(Clone)]
pub struct Provider {
    pub issuer: String,
    key: Arc<EncodingKey>,
    records: Arc<Mutex<Records>>,
}

pub fn query(url: &str) -> Parameters {
    let uri = format!("/?{}", url.split_once('?').map_or(url, |(_, query)| query));
    Query::<Parameters>::try_from_uri(&uri.parse().unwrap())
        .unwrap()
        .0
}

fn now() -> u64 {
    tim_environment::clock::unix_time().as_secs()
}

/// Calls a route below `/sign-on`.
pub async fn step(port: u16, name: &str, body: Value) -> Value {
    let path = format!("/sign-on/{name}");
    let body = body.to_string();
    let (status, response) = http::request(port, "POST", &path, body.as_bytes()).await.unwrap();
    let response: Value = serde_json::from_slice(&response).unwrap();
    assert_eq!(status == 200, response["error"].is_null(), "{status} {response}");
    response
}

pub fn text(response: &Value, field: &str) -> String {
    response[field]
        .as_str()
        .unwrap_or_else(|| panic!("no {field} in {response}"))
        .to_owned()
}

pub fn with_credential(credential: &str, device: &str) -> TimAuth {
    let extend = [
        (login::CREDENTIAL, credential),
        (login::DEVICE, device),
        (login::EXTENSIONS, "1"),
    ];
    TimAuth {
        extend: Some(
            extend
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
        ),
        ..TimAuth::default()
    }
}

impl Records {
    fn group_of(&self, user: &str) -> &'static str {
        if self.without_group.contains(user) {
            "other"
        } else {
            "chat"
        }
    }

    fn unique(&mut self) -> String {
        self.counter += 1;
        format!("n{}", self.counter)
    }

    /// Returns the session and the nonce of a valid token request.
    fn redeem(&mut self, form: &Parameters) -> Option<(Cookie, Option<String>)> {
        if let Some(token) = form.get("refresh_token") {
            self.refreshes += 1;
            let found = self.refresh_tokens.remove(token);
            if found.is_none() {
                self.refresh_tokens
                    .retain(|_, cookie| !token.starts_with(&format!("{}-", cookie.sid)));
            }
            return Some((found?, None));
        }
        let (cookie, asked) = self.codes.remove(&form["code"])?;
        let challenge = URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
        let is_valid = asked["code_challenge"] == challenge && asked["redirect_uri"] == form["redirect_uri"];
        is_valid.then(|| (cookie, asked.get("nonce").cloned()))
    }
}

async fn token(
    State(provider): State<Provider>,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, Json<Value>) {
    let error = |status: u16, name: &str| {
        (
            StatusCode::from_u16(status).unwrap(),
            Json(json!({"error": name})),
        )
    };
    let mut records = provider.records();
    if let Some(status) = records.outage {
        return error(status, "invalid_grant");
    }
    let basic = records
        .secret
        .map(|secret| format!("Basic {}", STANDARD.encode(format!("chat:{secret}"))));
    if basic.as_deref() != headers.get("authorization").map(|value| value.to_str().unwrap()) {
        return error(401, "invalid_client");
    }
    if let Some(hook) = records.on_request.take() {
        hook();
    }
    let form = query(&body);
    let refreshed = form
        .get("refresh_token")
        .and_then(|token| records.refresh_tokens.get(token));
    if refreshed.is_some_and(|cookie| records.failing.contains(&cookie.user)) {
        return error(500, "invalid_request");
    }
    let redeemed = records.redeem(&form);
    let Some((cookie, nonce)) = redeemed.filter(|(cookie, _)| !records.disabled.contains(&cookie.user))
    else {
        let body = json!({"error": "invalid_grant", "error_description": records.description});
        return (StatusCode::BAD_REQUEST, Json(body));
    };
    if records.has_single_token {
        records
            .refresh_tokens
            .retain(|_, other| other.user != cookie.user);
    }
    let refresh_token = format!("{}-{}", cookie.sid, records.unique());
    records
        .refresh_tokens
        .insert(refresh_token.clone(), cookie.clone());
    let refresh_token = (!records.issues_no_refresh_token).then_some(refresh_token);
    drop(records);
    let id_token = provider.token(&cookie, json!({"nonce": nonce}));
    let tokens = json!({"token_type": "Bearer", "access_token": cookie.user, "refresh_token": refresh_token, "id_token": id_token});
    (StatusCode::OK, Json(tokens))
}

async fn user_info(State(provider): State<Provider>, headers: HeaderMap) -> Json<Value> {
    let user = headers["authorization"]
        .to_str()
        .unwrap()
        .trim_start_matches("Bearer ");
    let records = provider.records();
    let mut info = records.user_info.get(user).cloned().unwrap_or_default();
    info["sub"] = json!(user);
    info["groups"] = json!([records.group_of(user)]);
    Json(info)
}

async fn firewall(State(provider): State<Provider>, request: Request, next: Next) -> Response {
    let rule = provider.records().firewall;
    let Some((_, status, body)) = rule.filter(|(path, ..)| *path == request.uri().path()) else {
        return next.run(request).await;
    };
    provider.records().blocked_requests += 1;
    let media_type = if body.starts_with('{') {
        "application/json"
    } else {
        "text/html"
    };
    (
        StatusCode::from_u16(status).unwrap(),
        [("content-type", media_type)],
        body,
    )
        .into_response()
}

async fn revoke(State(provider): State<Provider>, body: String) {
    let mut records = provider.records();
    if let Some(revoked) = records.refresh_tokens.remove(&query(&body)["token"]) {
        records.revocations += 1;
        if records.revokes_all {
            records
                .refresh_tokens
                .retain(|_, other| other.user != revoked.user);
        }
    }
}

impl Provider {
    pub async fn start() -> Self {
        Self::supporting(&["auth_time"]).await
    }

    /// Starts one whose discovery document lists these claims.
    pub async fn supporting(claims: &[&str]) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let [x, y] = [1..33, 33..65].map(|part| URL_SAFE_NO_PAD.encode(&pair.public_key_raw()[part]));
        let keys = json!({"keys": [{"kty": "EC", "crv": "P-256", "x": x, "y": y}]});
        let mut metadata =
            json!({"issuer": issuer, "jwks_uri": format!("{issuer}/jwks"), "claims_supported": claims});
        for name in ["authorization", "token", "userinfo", "revocation", "end_session"] {
            metadata[format!("{name}_endpoint")] = json!(format!("{issuer}/{name}"));
        }
        let provider = Self {
            issuer,
            key: Arc::new(EncodingKey::from_ec_der(&pair.serialize_der())),
            records: Arc::default(),
        };
        let router: Router = Router::new()
            .route(
                "/.well-known/openid-configuration",
                get(move || async move { Json(metadata) }),
            )
            .route("/jwks", get(move || async move { Json(keys) }))
            .route("/token", post(token))
            .route("/revocation", post(revoke))
            .route("/userinfo", get(user_info))
            .layer(middleware::from_fn_with_state(provider.clone(), firewall))
            .with_state(provider.clone());
        tokio::spawn(async move { axum::serve(listener, router).await });
        provider
    }

    pub fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap()
    }

    /// Returns its entry of `accounts.providers`, with further keys. It admits all users unless those decide.
    pub fn entry(&self, id: &str, more: &str) -> String {
        let is_decided = more.contains("create_accounts") || more.contains("required_claims");
        let admission = if is_decided {
            ""
        } else {
            "create_accounts = true\n"
        };
        self.undecided_entry(id, &format!("{admission}{more}"))
    }

    /// Returns its entry of `accounts.providers` with only the required keys and `more`.
    pub fn undecided_entry(&self, id: &str, more: &str) -> String {
        format!(
            "[[accounts.providers]]\nid = '{id}'\nissuer = '{}'\nclient_id = 'chat'\nredirect_url = '{PAGE}?provider={id}'\n{more}\n",
            self.issuer
        )
    }

    pub fn jwt_section(&self, more: &str) -> String {
        format!(
            "[accounts.jwt]\nissuer = '{0}'\naudience = 'chat'\njwks_url = '{0}/jwks'\n{more}\n",
            self.issuer
        )
    }

    pub fn authenticate(&self, user: &str) -> Cookie {
        Cookie {
            user: user.to_owned(),
            sid: self.records().unique(),
            auth_time: now(),
        }
    }

    /// Returns an ID token with further claims.
    pub fn token(&self, cookie: &Cookie, more: Value) -> String {
        let records = self.records();
        let mut claims = json!({"iss": self.issuer, "aud": "chat", "sub": cookie.user, "oid": format!("oid-{}", cookie.user),
            "sid": cookie.sid, "auth_time": cookie.auth_time, "iat": now(), "exp": now() + 3_600,
            "name": cookie.user.to_uppercase()});
        if !records.has_minimal_tokens {
            claims["groups"] = json!([records.group_of(&cookie.user)]);
        }
        let own = records.users.get(cookie.user.as_str()).and_then(Value::as_object);
        for (name, value) in more.as_object().into_iter().chain(own).flatten() {
            claims[name] = value.clone();
        }
        for (name, value) in &records.claims {
            claims[*name] = value.clone();
        }
        jsonwebtoken::encode(&Header::new(Algorithm::ES256), &claims, &self.key).unwrap()
    }

    pub fn logout_token(&self, cookie: &Cookie, sid: Option<&str>) -> String {
        self.token(
            cookie,
            json!({"sid": sid, "events": {"http://schemas.openid.net/event/backchannel-logout": {}}}),
        )
    }

    /// Returns the redirect for a browser with this cookie. It ignores `prompt`, as if the user had removed
    /// it.
    pub fn redirect(&self, begun: &Value, cookie: &Cookie) -> String {
        let asked = query(&text(begun, "url"));
        let mut records = self.records();
        let code = records.unique();
        let separator = if asked["redirect_uri"].contains('?') {
            '&'
        } else {
            '?'
        };
        let url = format!(
            "{}{separator}code={code}&state={}",
            asked["redirect_uri"], asked["state"]
        );
        records.codes.insert(code, (cookie.clone(), asked));
        url
    }

    /// Runs a whole sign-on, and returns the last response.
    pub async fn sign_on(&self, port: u16, begin: Value, cookie: &Cookie, device: &str) -> Value {
        let begun = Box::pin(step(port, "begin", begin)).await;
        if begun["error"].is_string() {
            return begun;
        }
        let finish =
            json!({"flow": begun["flow"], "response": self.redirect(&begun, cookie), "device": device});
        Box::pin(step(port, "finish", finish)).await
    }
}

/// Posts a logout token for the first provider, and returns the status.
pub async fn back_channel(port: u16, token: &str) -> u16 {
    let form = format!("logout_token={token}");
    http::request(port, "POST", "/sign-on/back-channel-logout", form.as_bytes())
        .await
        .unwrap()
        .0
}
