//! Web Push (RFC 8030) with VAPID (RFC 8292). The body is empty, so it needs no encryption.

use crate::credentials::{Cached, SetupError, p256_key, sign};
use crate::guard::{Forbidden, Policy, Resolver, Target};
use crate::http::{Client, Transport};
use crate::outcome::Failure;
use crate::{COLLAPSE_KEY, Refusal, TTL_SECONDS};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use hyper::Request;
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::{Connect, HttpConnector};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;

/// Half of the 24 hours that RFC 8292 allows, to tolerate clock skew.
const TOKEN_LIFETIME_SECONDS: i64 = 12 * 3_600;
const TOKEN_REUSE_SECONDS: i64 = 6 * 3_600;
/// Users choose the subdomain, and each origin needs its own token.
const TOKENS_MAX: usize = 1_024;

pub(crate) struct Web {
    policy: Policy,
    guarded: Client,
    exempt: Client,
    key: EncodingKey,
    public_key: String,
    subject: String,
    /// `Authorization` headers by origin.
    tokens: Mutex<HashMap<String, Cached<String>>>,
}

impl Web {
    pub(crate) fn new<R>(
        config: &tim_config::WebPush,
        transport: &Transport,
        resolver: Resolver<R>,
    ) -> Result<Self, SetupError>
    where
        HttpsConnector<HttpConnector<Resolver<R>>>: Connect + Clone + Send + Sync + 'static,
    {
        let (key, public_key) = p256_key("push.web.key_file", &config.key_file)?;
        Ok(Self {
            policy: Policy::new(&config.hosts, &config.exempt_origins),
            guarded: transport.client(resolver, false),
            exempt: transport.trusted(false),
            key,
            public_key: BASE64_URL_SAFE_NO_PAD.encode(public_key),
            subject: config.subject.clone(),
            tokens: Mutex::default(),
        })
    }

    pub(crate) fn public_key(&self) -> &str {
        &self.public_key
    }

    pub(crate) fn target(&self, endpoint: &str) -> Result<Target, Refusal> {
        self.policy.check(endpoint).map_err(|forbidden| match forbidden {
            Forbidden::Host => Refusal::Address(format!("{forbidden} (push.web.hosts)")),
            _ => Refusal::Address(forbidden.to_string()),
        })
    }

    pub(crate) async fn send(&self, endpoint: &str, now: i64) -> Result<(), Failure> {
        let target = self.target(endpoint)?;
        let request = Request::post(target.uri)
            .header("authorization", self.authorization(&target.origin, now)?)
            .header("ttl", TTL_SECONDS)
            .header("topic", COLLAPSE_KEY)
            .header("urgency", "high")
            .header("content-length", 0);
        let client = if target.is_exempt {
            &self.exempt
        } else {
            &self.guarded
        };
        let response = client.send(request, Bytes::new()).await?;
        let reason = response.body["reason"].as_str().unwrap_or_default();
        match response.status {
            200..=299 => Ok(()),
            404 | 410 => Err(Failure::Gone),
            408 | 429 | 500..=599 => Err(response.transient(10, reason)),
            _ => Err(response.permanent(reason)),
        }
    }

    fn authorization(&self, origin: &str, now: i64) -> Result<String, Failure> {
        let mut tokens = self.tokens.lock();
        if let Some(header) = tokens.get(origin).and_then(|cached| cached.get(now)) {
            return Ok(header.clone());
        }
        let claims = json!({"aud": origin, "sub": self.subject, "exp": now + TOKEN_LIFETIME_SECONDS});
        let token = sign(&Header::new(Algorithm::ES256), &claims, &self.key)?;
        let header = format!("vapid t={token},k={}", self.public_key);
        if tokens.len() >= TOKENS_MAX {
            tokens.clear();
        }
        tokens.insert(
            origin.to_owned(),
            Cached::new(header.clone(), now, TOKEN_REUSE_SECONDS),
        );
        Ok(header)
    }
}
