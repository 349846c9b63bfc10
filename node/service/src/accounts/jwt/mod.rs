//! Verifies the JSON Web Tokens of an external issuer, whose claims name the user.

mod account;
mod claims;
mod issuers;
mod keys;
mod verify;

use crate::outgoing::Outgoing;
pub(super) use account::{Basis, IssuerAccounts, login_name};
pub(crate) use claims::{Claims, Unverified, claim_text, claim_time, missing_claim};
pub(super) use issuers::Issuers;
use keys::{KeySet, Known, Need, Store};
use parking_lot::Mutex;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::secrets::Grant;
use tim_config::{JsonWebTokens, RequiredClaims};
use tim_core::tenant::Tenant;
use tim_node_runtime::clock;
use tim_node_runtime::health::{Component, Effect, HealthRegistry};
pub(crate) use verify::Identity;
pub use verify::name_in_token;
pub(super) use verify::{EXPIRED, LACKS_CLAIM, claims_guest};
use verify::{GuestClaims, Header, Refusal};

/// The member of `events` that makes a token a logout token.
pub(crate) const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";
/// Timeout for fetching the issuer's keys.
const KEYS_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum size of a key set or secret.
const KEYS_BYTES_MAX: usize = 256 << 10;

/// Verifies a token with these keys, at a time in Unix seconds.
type Check<T> = fn(&JsonWebTokens, &Known, &Header, &str, i64) -> Result<T, Refusal>;

/// Why a token was not accepted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Denied {
    /// It is malformed, or not known to be signed by the issuer for this audience.
    Wrong,
    /// The issuer has signed it, but this check of its claims has failed.
    Claim(&'static str),
    /// The issuer has signed it, but it has expired.
    Expired,
    /// The issuer has signed it, but its user lacks a required claim.
    LacksClaim,
    /// The issuer has signed it, but has not verified the claim that this key of the JWT section needs.
    Unverified(&'static str, Unverified),
    /// The issuer's keys cannot be read.
    NoKeys,
}

/// Verifies the tokens of one issuer.
#[derive(Debug)]
pub(crate) struct Tokens {
    pub(super) config: JsonWebTokens,
    /// `None` for the cluster's issuer.
    pub(super) tenant: Option<Tenant>,
    store: Mutex<Store>,
    /// One task fetches the keys at a time, and the others wait for its result.
    reading: tokio::sync::Mutex<()>,
    outgoing: Outgoing,
    component: Component,
    /// The setting from which the URL of the keys comes.
    url_setting: String,
    health: Arc<HealthRegistry>,
}

impl Tokens {
    /// Returns `None` if no issuer is configured.
    fn new(config: &JsonWebTokens, tenant: Option<Tenant>, health: Arc<HealthRegistry>) -> Option<Self> {
        (!config.issuer.is_empty()).then(|| Self::with(config.clone(), tenant, health))
    }

    fn with(config: JsonWebTokens, tenant: Option<Tenant>, health: Arc<HealthRegistry>) -> Self {
        Self {
            store: Mutex::new(Store::new(&config)),
            reading: tokio::sync::Mutex::default(),
            outgoing: Outgoing::new(KEYS_TIMEOUT),
            component: Component::Issuer.of(tenant.as_ref()),
            url_setting: "accounts.jwt.jwks_url".to_owned(),
            config,
            tenant,
            health,
        }
    }

    /// Returns the verifier of a sign-on provider's tokens, which may use any public-key algorithm.
    pub(crate) fn of_provider(
        provider: &tim_config::Provider,
        jwks_url: &str,
        health: Arc<HealthRegistry>,
    ) -> Self {
        use tim_config::JwtAlgorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
        let config = JsonWebTokens {
            issuer: provider.issuer.clone(),
            audience: provider.client_id.clone(),
            algorithms: vec![RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384, EdDSA],
            jwks_url: jwks_url.to_owned(),
            ..JsonWebTokens::default()
        };
        Self {
            component: Component::Provider(provider.setting("issuer")),
            url_setting: provider.setting("issuer"),
            ..Self::with(config, None, health)
        }
    }

    /// Verifies a token's signature, issuer and audience, but not its times.
    pub(crate) async fn signed_claims(&self, token: &str) -> Result<Claims, Denied> {
        let header = verify::header(&self.config, token).map_err(wrong)?;
        let keys = self.keys(header.key_id.as_deref()).await?;
        let claims = verify::signed_claims(&keys, &header, token).map_err(wrong)?;
        verify::is_addressed_to(&self.config, &claims)
            .then_some(claims)
            .ok_or(Denied::Wrong)
    }

    /// Verifies a token and returns its user and its claims.
    #[crate::boxed]
    pub(crate) async fn identity(&self, token: &str) -> Result<(Identity, Claims), Denied> {
        let (mut identity, claims) = self.verified(token, verify::identity).await?;
        identity.domain = self.own_domain().or(identity.domain);
        Ok((identity, claims))
    }

    /// Verifies a guest's token.
    #[crate::boxed]
    pub(crate) async fn guest(&self, token: &str) -> Result<GuestClaims, Denied> {
        let mut guest = self.verified(token, verify::guest).await?;
        guest.domain = self.own_domain().or(guest.domain);
        Ok(guest)
    }

    /// Returns the domain of a tenant's issuer, which overrides what its tokens claim.
    fn own_domain(&self) -> Option<String> {
        let tenant = self.tenant.as_ref().filter(|tenant| !tenant.as_str().is_empty());
        tenant.map(|tenant| tenant.as_str().to_owned())
    }

    async fn verified<T>(&self, token: &str, check: Check<T>) -> Result<T, Denied> {
        let header = verify::header(&self.config, token).map_err(wrong)?;
        let keys = self.keys(header.key_id.as_deref()).await?;
        let now = clock::wall_ms() / 1_000;
        let config = JsonWebTokens {
            required_claims: self.required_claims()?,
            ..self.config.clone()
        };
        check(&config, &keys, &header, token, now).map_err(|refusal| match refusal {
            Refusal::Check(verify::UNSIGNED) => wrong(verify::UNSIGNED),
            Refusal::Check(reason) => wrong_claim(reason),
            Refusal::Unverified(key, claim) => Denied::Unverified(key, claim),
        })
    }

    fn grant(&self) -> Grant<'_> {
        Grant::Issuer(self.tenant.as_ref().map(Tenant::as_str))
    }

    /// Returns `required_claims`, as the newest configuration has it.
    fn required_claims(&self) -> Result<RequiredClaims, Denied> {
        let config = &self.config;
        let required = config
            .revocations
            .required_claims(self.grant(), &config.required_claims);
        required.map_err(|reason| {
            // The next successful read of the keys clears the report.
            self.store.lock().clear();
            let report = Report::new(&causes::ISSUER_KEYS_UNREADABLE, reason);
            self.health.raise(self.component.clone(), Effect::Told, report);
            Denied::NoKeys
        })
    }

    /// Returns the cached keys, after a fetch if one is due or `key_id` is unknown.
    async fn keys(&self, key_id: Option<&str>) -> Result<Arc<Known>, Denied> {
        let grant = self.grant();
        if self.config.revocations.contains(grant) {
            self.store.lock().clear();
            let report = Report::new(&causes::ISSUER_KEYS_UNREADABLE, grant.refusal());
            self.health.raise(self.component.clone(), Effect::Told, report);
            return Err(Denied::NoKeys);
        }
        let need = self.store.lock().need(key_id, clock::now());
        match need {
            Need::Nothing(keys) => return Ok(keys),
            Need::Unavailable => return Err(Denied::NoKeys),
            // Another task is refreshing, and the cached keys are still usable.
            Need::Soon(keys) if self.reading.try_lock().is_err() => return Ok(keys),
            Need::Soon(_) | Need::Now => {}
        }
        let _only = self.reading.lock().await;
        // The previous holder of the lock may have fetched them.
        let need = self.store.lock().need(key_id, clock::now());
        match need {
            Need::Nothing(keys) => return Ok(keys),
            Need::Unavailable => return Err(Denied::NoKeys),
            Need::Soon(_) | Need::Now => {}
        }
        let read = self.read().await;
        let now = clock::now();
        let component = self.component.clone();
        match read {
            Ok(keys) => {
                self.health.clear(&component);
                self.store.lock().read(keys, now);
            }
            Err(reason) => {
                // Cached keys bridge only an outage of the issuer. A file may have been removed to revoke
                // them.
                if self.config.jwks_url.is_empty() {
                    self.store.lock().clear();
                }
                let report = Report::new(&causes::ISSUER_KEYS_UNREADABLE, reason);
                self.health.raise(component, Effect::Told, report);
                self.store.lock().failed(now);
            }
        }
        self.store.lock().usable(now).ok_or(Denied::NoKeys)
    }

    /// Returns whether its keys come from a file.
    fn has_file(&self) -> bool {
        self.config.jwks_url.is_empty() || !self.config.secret_file.as_os_str().is_empty()
    }

    /// Reports whether the file of its keys is usable. It does not fill the cache.
    async fn check_file(&self) {
        if self.config.revocations.contains(self.grant()) || self.required_claims().is_err() {
            return;
        }
        let problem = self.read().await.err();
        let problem = problem.map(|reason| Report::new(&causes::ISSUER_KEYS_UNREADABLE, reason));
        self.health.observe(self.component.clone(), Effect::Told, problem);
    }

    async fn read(&self) -> Result<Known, String> {
        let config = &self.config;
        if !config.secret_file.as_os_str().is_empty() {
            let secret = file(&config.secret_file, "secret_file").await?;
            return match secret.trim_ascii_end() {
                [] => Err(format!(
                    "{} (accounts.jwt.secret_file): the file is empty",
                    config.secret_file.display()
                )),
                secret => Ok(Known::secret(secret)),
            };
        }
        let (place, text) = if config.jwks_url.is_empty() {
            let place = config.jwks_file.display().to_string();
            let text = tim_config::text::decode(&file(&config.jwks_file, "jwks_file").await?);
            let text = text.map_err(|error| format!("{place} (accounts.jwt.jwks_file): {error}"))?;
            (place, text.into())
        } else {
            let got = self.outgoing.get(&config.jwks_url, KEYS_BYTES_MAX).await;
            let place = tim_config::shown_address(&config.jwks_url);
            let got = got.map_err(|reason| format!("{place} ({}): {reason}", self.url_setting))?;
            (place, got)
        };
        let set: KeySet =
            serde_json::from_slice(&text).map_err(|error| format!("{place}: invalid key set: {error}"))?;
        let Some(keys) = Known::published(&set) else {
            // The issuer has withdrawn the cached keys.
            self.store.lock().clear();
            return Err(format!(
                "{place}: the key set has no usable verification key, or too many keys"
            ));
        };
        Ok(keys)
    }
}

/// Logs the failed check for the administrator. The client learns only that the token is invalid.
fn wrong(reason: &'static str) -> Denied {
    refused(reason);
    Denied::Wrong
}

/// Logs the failed check of a token that the issuer has signed.
fn wrong_claim(reason: &'static str) -> Denied {
    refused(reason);
    match reason {
        EXPIRED => Denied::Expired,
        LACKS_CLAIM => Denied::LacksClaim,
        _ => Denied::Claim(reason),
    }
}

pub(super) fn refused(reason: &'static str) {
    tracing::debug!(reason, "a JSON Web Token was refused");
}

async fn file(path: &Path, key: &str) -> Result<Vec<u8>, String> {
    let told = |reason: String| format!("{} (accounts.jwt.{key}): {reason}", path.display());
    let length = tokio::fs::metadata(path)
        .await
        .map_err(|error| told(error.to_string()))?
        .len();
    if length > KEYS_BYTES_MAX as u64 {
        return Err(told(format!("{length} bytes; at most {KEYS_BYTES_MAX}")));
    }
    tokio::fs::read(path)
        .await
        .map_err(|error| told(error.to_string()))
}
