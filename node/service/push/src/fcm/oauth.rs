//! OAuth 2.0 access tokens for a Google service account (RFC 7523).

use crate::credentials::{Cached, SetupError, read, sign};
use crate::http::Client;
use crate::outcome::Failure;
use hyper::{Request, Uri};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use tim_config::reloaded::{Reloaded, Trial};
use tim_config::secrets::Outbound;
use tokio::sync::Mutex;

const SCOPE: &str = "https://www.googleapis.com/auth/firebase.messaging";
const GRANT_TYPE: &str = "urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer";
const LIFETIME_SECONDS_MAX: i64 = 3_600;
/// A token is replaced this long before it expires.
const MARGIN_SECONDS: i64 = 120;
/// A failure is cached, so that a backlog of notifications does not flood the token endpoint.
const FAILURE_SECONDS: i64 = 5;

/// The contents of a service account's JSON key.
pub(super) struct ServiceAccount {
    pub(super) project_id: String,
    client_email: String,
    token_uri: String,
    header: Header,
    key: EncodingKey,
}

impl ServiceAccount {
    pub(super) fn read(file: &Path) -> Result<Self, SetupError> {
        read(file)
            .and_then(|bytes| Self::parse(&bytes))
            .map_err(|reason| SetupError::new("push.fcm.service_account_file", file, reason))
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let expected = "expected a service account's JSON key from the Firebase console";
        let json: Value = serde_json::from_slice(bytes).map_err(|_| format!("not JSON; {expected}"))?;
        let invalid = |name: &str| format!("{name} is missing or invalid; {expected}");
        let field = |name: &str, is_valid: fn(&str) -> bool| {
            let value = json[name]
                .as_str()
                .filter(|value| !value.is_empty() && is_valid(value));
            value.map(str::to_owned).ok_or_else(|| invalid(name))
        };
        let is_id = |id: &str| {
            id.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-.:".contains(&byte))
        };
        let is_url = |url: &str| {
            let uri = url.parse::<Uri>();
            uri.is_ok_and(|uri| matches!(uri.scheme_str(), Some("https" | "http")))
        };
        let mut header = Header::new(Algorithm::RS256);
        header.kid = json["private_key_id"].as_str().map(str::to_owned);
        // The key is fully parsed only when it signs.
        let key = EncodingKey::from_rsa_pem(field("private_key", |_| true)?.as_bytes()).ok();
        let key = key.filter(|key| sign(&header, &json!({}), key).is_ok());
        Ok(Self {
            project_id: field("project_id", is_id)?,
            client_email: field("client_email", |_| true)?,
            token_uri: field("token_uri", is_url)?,
            key: key.ok_or_else(|| invalid("private_key"))?,
            header,
        })
    }
}

/// Fetches and caches the access token. Concurrent callers share one request.
pub(super) struct AccessTokens {
    pub(super) key: Arc<Reloaded<Vec<u8>>>,
    cached: Mutex<Option<Cached<Result<String, Failure>>>>,
}

impl AccessTokens {
    pub(super) fn new(file: Outbound, project: String) -> Self {
        // Parsing makes a signature, which is too slow for every poll.
        let mut valid = None;
        let mut read_key = move |file: &Path| {
            let bytes = read(file)?;
            if valid.as_ref() != Some(&bytes) {
                if ServiceAccount::parse(&bytes)?.project_id != project {
                    return Err(format!(
                        "the key is not for project {project}; another project needs a restart"
                    ));
                }
                valid = Some(bytes.clone());
            }
            Ok(bytes)
        };
        let key = Reloaded::new(file.read_copy(&mut read_key), move || read_key(&file));
        Self {
            key: Arc::new(key),
            cached: Mutex::default(),
        }
    }

    pub(super) async fn get(&self, client: &Client, now: i64) -> Result<String, Failure> {
        let mut cached = self.cached.lock().await;
        if let Some(result) = cached.as_ref().and_then(|cached| cached.get(now)) {
            return result.clone();
        }
        let started = tokio::time::Instant::now();
        let (result, seconds) = match self.fetch(client, now).await {
            Ok((token, lifetime)) => (Ok(token), lifetime - MARGIN_SECONDS),
            // Includes the time spent, so that callers who waited for this request do not each repeat it.
            Err(failure) => (
                Err(failure.context("cannot get an access token")),
                started.elapsed().as_secs().cast_signed() + FAILURE_SECONDS,
            ),
        };
        *cached = Some(Cached::new(result.clone(), now, seconds));
        result
    }

    /// Evicts a token that FCM refused, unless it has been replaced already.
    pub(super) async fn discard(&self, token: &str) {
        let mut cached = self.cached.lock().await;
        cached.take_if(|cached| cached.value.as_deref() == Ok(token));
    }

    /// Returns a new token and its lifetime in seconds.
    async fn fetch(&self, client: &Client, now: i64) -> Result<(String, i64), Failure> {
        self.key.reload();
        let fetched = self
            .key
            .attempt(|key| Self::exchange(client, key, now), trial)
            .await;
        fetched.map_err(Failure::brief)?
    }

    /// Tries a changed key, without waiting for the token to expire.
    pub(super) async fn try_replacement(&self, client: &Client, now: i64) {
        if self.key.replacement().is_some() {
            drop(self.fetch(client, now).await);
        }
    }

    async fn exchange(client: &Client, key: Vec<u8>, now: i64) -> Result<(String, i64), Failure> {
        let account = ServiceAccount::parse(&key).map_err(Failure::brief)?;
        let claims = json!({
            "iss": account.client_email,
            "scope": SCOPE,
            "aud": account.token_uri,
            "iat": now,
            "exp": now + LIFETIME_SECONDS_MAX,
        });
        let assertion = sign(&account.header, &claims, &account.key)?;
        let request =
            Request::post(account.token_uri).header("content-type", "application/x-www-form-urlencoded");
        let form = format!("grant_type={GRANT_TYPE}&assertion={assertion}");
        let response = client.send(request, form.into()).await?;
        let reason = response.body["error"].as_str().unwrap_or_default();
        let lifetime = response.body["expires_in"]
            .as_i64()
            .unwrap_or(LIFETIME_SECONDS_MAX);
        match (response.status, response.body["access_token"].as_str()) {
            (200, Some(token)) => Ok((token.to_owned(), lifetime.clamp(0, LIFETIME_SECONDS_MAX))),
            (200, None) => Err(Failure::brief("the response has no access_token".to_owned())),
            (408 | 429 | 500..=599, _) => Err(response.transient(10, reason)),
            _ => Err(response.denied(reason)),
        }
    }
}

/// The key names its token endpoint, so it can cause any failure.
fn trial<T>(result: &Result<T, Failure>) -> Trial {
    match result {
        Ok(_) => Trial::Worked,
        Err(Failure::Transient { cause, .. } | Failure::Permanent(cause) | Failure::Denied(cause)) => {
            Trial::Failed(format!("cannot get an access token: {cause}"))
        }
        Err(Failure::Gone) => Trial::Inconclusive,
    }
}
