//! One provider: its cached endpoints and keys, its limits and its health.

use super::discovery::Metadata;
use super::inquiry::Inquiries;
use super::{Failure, Kind};
use crate::accounts::jwt::{Claims, Denied, Tokens};
use crate::outgoing::{Outgoing, signing};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::PROVIDER_FAILS;
use tim_config::secrets::{Grant, Revocations};
use tim_config::{JsonWebTokens, RequiredClaims};
use tim_core::device::sign_on::{self, Identity, Key, Person};
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub(super) const RESPONSE_BYTES_MAX: usize = 256 << 10;
const TIMEOUT: Duration = Duration::from_secs(8);
/// Concurrent checks per node, and as many requests of clients.
const REQUESTS_MAX: usize = 64;
/// Verified back-channel logouts in progress per node.
const LOGOUTS_MAX: usize = 1_024;
/// The most by which a check precedes the end of `recheck_seconds`.
const LEAD_SECONDS_MAX: u64 = 5;
const DISCOVERY_TTL: Duration = Duration::from_secs(600);
const DISCOVERY_BACKOFF: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Discovered {
    pub(super) metadata: Metadata,
    tokens: Arc<Tokens>,
}

type Discovery = Result<Arc<Discovered>, Failure>;

#[derive(Debug)]
pub(super) struct Provider {
    pub(super) config: tim_config::Provider,
    /// Sign-ons are stored under this and not under the ID, so that a refresh token never goes to another
    /// issuer.
    pub(super) key: Key,
    /// The JWT section with the same issuer, whose accounts it shares.
    pub(super) jwt: Option<JsonWebTokens>,
    pub(super) secret: Option<signing::Secret>,
    pub(super) outgoing: Outgoing,
    /// Separate from `checks`, so that unauthenticated clients cannot delay those.
    pub(super) requests: Semaphore,
    pub(super) checks: Arc<Semaphore>,
    pub(super) logouts: Arc<Semaphore>,
    pub(super) inquiries: Inquiries,
    /// When a request last got no response.
    pub(super) silent_at: Mutex<Option<Instant>>,
    /// The last result, and when it is due again.
    discovery: tokio::sync::Mutex<Option<(Discovery, Instant)>>,
    revocations: Revocations,
    health: Arc<HealthRegistry>,
}

impl Provider {
    pub(super) fn new(runtime: &Runtime, config: tim_config::Provider) -> Self {
        let file = &config.client_secret_file;
        let secret = (!file.as_os_str().is_empty())
            .then(|| signing::watch_text(&runtime.health, &config.setting("client_secret_file"), file));
        Self {
            key: sign_on::key(&[&config.tenant, &config.issuer, &config.client_id]),
            jwt: runtime.config.issuer_behind(&config).cloned(),
            secret,
            outgoing: Outgoing::new(TIMEOUT),
            requests: Semaphore::new(REQUESTS_MAX),
            logouts: Arc::new(Semaphore::new(LOGOUTS_MAX)),
            checks: Arc::new(Semaphore::new(REQUESTS_MAX)),
            inquiries: Inquiries::default(),
            silent_at: Mutex::default(),
            discovery: tokio::sync::Mutex::default(),
            revocations: runtime.config.accounts.jwt.revocations.clone(),
            health: Arc::clone(&runtime.health),
            config,
        }
    }

    /// Returns whether a newer configuration, which this node cannot get yet, has removed or changed it.
    pub(super) fn is_revoked(&self) -> bool {
        self.revocations.contains(self.grant())
    }

    /// Returns `required_claims`, as the newest configuration has it.
    pub(super) fn required_claims(&self) -> Result<RequiredClaims, Failure> {
        self.revocations
            .required_claims(self.grant(), &self.config.required_claims)
            .map_err(|reason| Failure::new(Kind::Unavailable, reason))
    }

    fn grant(&self) -> Grant<'_> {
        Grant::Provider(&self.config.tenant, &self.config.id)
    }

    pub(super) fn has_domain_claim(&self) -> bool {
        self.jwt.as_ref().is_some_and(|jwt| !jwt.domain_claim.is_empty())
    }

    /// Returns the tenant of its users, unless each user's claim decides that.
    pub(super) fn tenant(&self) -> Option<Tenant> {
        (!self.has_domain_claim()).then(|| Tenant::new(self.config.tenant.as_str()))
    }

    pub(super) fn interval(&self) -> Duration {
        Duration::from_secs(self.config.recheck_seconds)
    }

    pub(super) fn interval_ms(&self) -> i64 {
        self.config.recheck_seconds.cast_signed() * 1_000
    }

    /// Returns how long after a confirmation the next check is due.
    pub(super) fn due_after_ms(&self) -> i64 {
        // A refused user's session must have ended when the interval has passed. Before that, the check waits
        // for the watch's tick, the provider and two writes.
        let lead_seconds = (self.config.recheck_seconds / 3).min(LEAD_SECONDS_MAX);
        self.interval_ms() - lead_seconds.cast_signed() * 1_000
    }

    pub(super) fn identity(&self, subject: &str, domain: &str) -> Identity {
        Identity {
            issuer: self.config.issuer.clone(),
            claim: self.config.account_claim.clone(),
            subject: subject.to_owned(),
            domain: domain.to_owned(),
        }
    }

    pub(super) fn person(&self, sub: &str) -> Person {
        Person {
            sub: Some(sub.to_owned()),
            client: self.config.client_id.clone(),
            tenant: self.config.tenant.clone(),
        }
    }

    /// Returns the key under which a logout token finds the user's account.
    pub(super) fn subject_key(&self, sub: &str) -> Key {
        let by_sub = Identity {
            claim: "sub".to_owned(),
            ..self.identity(sub, &self.config.tenant)
        };
        by_sub.key()
    }

    pub(super) fn misconfigured(&self, key: &str, detail: &str) -> Failure {
        Failure::of_setting(Kind::Misconfigured, &self.config, key, detail)
    }

    /// Shows the result of a request to the provider in the status.
    pub(super) fn observe(&self, failure: Option<&Failure>) {
        let component = Component::Provider(self.config.section());
        match failure.filter(|failure| !failure.is_refusal()) {
            Some(failure) => {
                let report = Report::new(&PROVIDER_FAILS, failure.detail.clone());
                self.health.raise(component, Effect::Told, report);
            }
            None => self.health.clear(&component),
        }
    }

    /// Returns the endpoints. The last valid ones outlast an outage.
    #[crate::boxed]
    pub(super) async fn discover(&self) -> Discovery {
        let mut cached = self.discovery.lock().await;
        let known = match cached.clone() {
            Some((last, due)) if Instant::now() < due => return last,
            last => last.and_then(|(last, _)| last.ok()),
        };
        let fetched = self.fetch_metadata().await;
        if known.is_none() {
            self.observe(fetched.as_ref().err());
        }
        let result = match fetched {
            Ok(metadata) => Ok(Arc::new(self.with_keys(metadata, known))),
            Err(failure) => known.ok_or(failure),
        };
        let wait = if result.is_ok() {
            DISCOVERY_TTL
        } else {
            DISCOVERY_BACKOFF
        };
        *cached = Some((result.clone(), Instant::now() + wait));
        result
    }

    async fn fetch_metadata(&self) -> Result<Metadata, Failure> {
        let issuer = &self.config.issuer;
        let url = format!(
            "{}/.well-known/openid-configuration",
            issuer.trim_end_matches('/')
        );
        let json = self
            .outgoing
            .get(&url, RESPONSE_BYTES_MAX)
            .await
            .map_err(|reason| {
                let detail = format!("no OpenID provider responds at {issuer} ({reason})");
                Failure::of_setting(Kind::Unavailable, &self.config, "issuer", &detail)
            })?;
        Metadata::parse(issuer, &json).map_err(|reason| self.misconfigured("issuer", &reason))
    }

    fn with_keys(&self, metadata: Metadata, known: Option<Arc<Discovered>>) -> Discovered {
        let tokens = match known.filter(|known| known.metadata.jwks_uri == metadata.jwks_uri) {
            Some(known) => Arc::clone(&known.tokens),
            None => Arc::new(Tokens::of_provider(
                &self.config,
                metadata.jwks_uri.as_str(),
                Arc::clone(&self.health),
            )),
        };
        Discovered { metadata, tokens }
    }

    /// Checks the signature, issuer and audience of an ID token or a logout token.
    #[crate::boxed]
    pub(super) async fn verify(&self, token: &str) -> Result<Claims, Failure> {
        let discovered = self.discover().await?;
        match discovered.tokens.signed_claims(token).await {
            Ok(claims) => Ok(claims),
            Err(Denied::NoKeys) => Err(Failure::new(
                Kind::Unavailable,
                "the provider's keys are unavailable; try again later",
            )),
            Err(_) => Err(Failure::of_setting(
                Kind::Invalid,
                &self.config,
                "client_id",
                "the token is for another client or issuer, or is not signed with one of the provider's public keys",
            )),
        }
    }
}
