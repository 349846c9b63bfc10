//! Web Push (RFC 8030) with VAPID (RFC 8292). The body is empty, so it needs no encryption.

use crate::credentials::{Cached, SetupError, p256_key, sign};
use crate::guard::{Forbidden, Policy, Resolver, Target};
use crate::http::{Client, Transport, failure};
use crate::outcome::Failure;
use crate::{COLLAPSE_KEY, Destination, Refusal, TTL_SECONDS};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use hyper::Request;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::HashMap;
use std::time::Duration;
use tim_http::{Proxies, Versions};

/// Half of the 24 hours that RFC 8292 allows, to tolerate clock skew.
const TOKEN_LIFETIME_SECONDS: i64 = 12 * 3_600;
const TOKEN_REUSE_SECONDS: i64 = 6 * 3_600;
/// Users choose the subdomain, and each origin needs its own token and lookup.
const ORIGINS_MAX: usize = 1_024;
/// Behind a proxy, the node may have no DNS server for public names, so it waits only briefly and caches the
/// result.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const LOOKUP_REUSE_SECONDS: i64 = 60;

/// A Web Push credential.
#[derive(Clone, Copy)]
pub struct Vapid<'a> {
    pub jwt: &'a str,
    /// The signer's public key, in base64url.
    pub key: &'a str,
}

impl Vapid<'_> {
    fn header(self) -> String {
        format!("vapid t={},k={}", self.jwt, self.key)
    }
}

/// Omits the token.
impl std::fmt::Debug for Vapid<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Vapid").field(&self.key).finish()
    }
}

pub(crate) struct Web {
    policy: Policy,
    guarded: Client,
    /// For exempt origins, and for requests through a proxy.
    trusted: Client,
    proxies: Proxies,
    resolver: Resolver,
    /// Whether a proxied host has a non-global address.
    lookups: Mutex<HashMap<String, Cached<bool>>>,
    key: EncodingKey,
    public_key: String,
    subject: String,
    /// `Authorization` headers by origin.
    tokens: Mutex<HashMap<String, Cached<String>>>,
}

impl Web {
    pub(crate) fn new(
        config: &tim_config::WebPush,
        transport: &Transport,
        resolver: Resolver,
    ) -> Result<Self, SetupError> {
        let (key, public_key) = config
            .key_file
            .read_or_copy(|file| p256_key("push.web.key_file", file))?;
        Ok(Self {
            policy: Policy::new(&config.hosts, &config.exempt_origins),
            guarded: transport.guarded(resolver.clone())?,
            trusted: transport.trusted(Versions::Any)?,
            proxies: transport.proxies().clone(),
            resolver,
            lookups: Mutex::default(),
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

    pub(crate) fn destination(&self, origin: &str) -> Option<Destination> {
        let target = self.target(origin).ok()?;
        let is_proxied = self.proxies.route(&target.uri).is_ok_and(|proxy| proxy.is_some());
        Some(Destination {
            url: target.origin,
            is_guarded: !target.is_exempt && !is_proxied,
        })
    }

    /// `delegated` replaces this cluster's own credential.
    pub(crate) async fn send(
        &self,
        endpoint: &str,
        delegated: Option<Vapid<'_>>,
        now: i64,
    ) -> Result<(), Failure> {
        let target = self.target(endpoint)?;
        let client = self.client(&target, now).await?;
        let authorization = match delegated {
            Some(vapid) => vapid.header(),
            None => self.authorization(&target.origin, now)?,
        };
        let request = Request::post(target.uri)
            .header("authorization", authorization)
            .header("ttl", TTL_SECONDS)
            .header("topic", COLLAPSE_KEY)
            .header("urgency", "high")
            .header("content-length", 0);
        let response = client.send(request, Bytes::new()).await?;
        let reason = response.body["reason"].as_str().unwrap_or_default();
        match response.status {
            200..=299 => Ok(()),
            404 | 410 => Err(Failure::Gone),
            // 406 is how Edge's service throttles.
            406 | 408 | 429 | 500..=599 => Err(response.transient(10, reason)),
            403 if reason == "BadJwtToken" => Err(response.denied(reason)),
            _ => Err(response.permanent(reason)),
        }
    }

    /// A proxy resolves the host itself, so the guarded client's check would apply to the proxy. It runs here
    /// instead.
    async fn client(&self, target: &Target, now: i64) -> Result<&Client, Failure> {
        if target.is_exempt {
            return Ok(&self.trusted);
        }
        if self
            .proxies
            .route(&target.uri)
            .map_err(|error| failure(&error))?
            .is_none()
        {
            return Ok(&self.guarded);
        }
        let host = target.uri.host().unwrap_or_default();
        let cached = self
            .lookups
            .lock()
            .get(host)
            .and_then(|cached| cached.get(now).copied());
        let is_forbidden = match cached {
            Some(is_forbidden) => is_forbidden,
            None => {
                let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, self.resolver.forbids(host));
                let is_forbidden = lookup.await.unwrap_or(false);
                let cached = Cached::new(is_forbidden, now, LOOKUP_REUSE_SECONDS);
                insert(&mut self.lookups.lock(), host, cached);
                is_forbidden
            }
        };
        if is_forbidden {
            Err(Failure::Permanent(Forbidden::NonGlobalAddress.to_string()))
        } else {
            Ok(&self.trusted)
        }
    }

    pub(crate) fn token(&self, origin: &str, expires_at: i64) -> Result<String, Failure> {
        let claims = json!({"aud": origin, "sub": self.subject, "exp": expires_at});
        sign(&Header::new(Algorithm::ES256), &claims, &self.key)
    }

    fn authorization(&self, origin: &str, now: i64) -> Result<String, Failure> {
        let mut tokens = self.tokens.lock();
        if let Some(header) = tokens.get(origin).and_then(|cached| cached.get(now)) {
            return Ok(header.clone());
        }
        let jwt = &self.token(origin, now + TOKEN_LIFETIME_SECONDS)?;
        let key = &self.public_key;
        let header = Vapid { jwt, key }.header();
        insert(
            &mut tokens,
            origin,
            Cached::new(header.clone(), now, TOKEN_REUSE_SECONDS),
        );
        Ok(header)
    }
}

fn insert<T>(cache: &mut HashMap<String, Cached<T>>, key: &str, value: Cached<T>) {
    if cache.len() >= ORIGINS_MAX {
        cache.clear();
    }
    cache.insert(key.to_owned(), value);
}
