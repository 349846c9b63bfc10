//! Refuses the JWTs that are older than their account's last withdrawal of access.
//!
//! A token's times are whole seconds, so a withdrawal revokes its whole second, and its request returns only
//! after that second. `docs/design/accounts.md#revoking-jwts` has the reasons.

use super::jwt::{Claims, Issuers, Tokens, claim_time, refused};
use super::sign_on::Providers;
use super::stamps::UNDATED_LEVEL;
use crate::error::Error;
use crate::tenants::settings::tenant_of;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::TOKENS_UNDATED;
use tim_core::device::DeviceList;
use tim_core::device::sign_on::SignOns;
use tim_core::id::{AccountId, DeviceClass};
use tim_core::tenant::Tenant;
use tim_node_runtime::{Runtime, clock};
use tim_store::SecurityStamp;
use tokio::time::Instant;

/// How far the issuer's clock may be behind before it dates a new token into the revoked second.
const SKEW_MS: i64 = 250;
/// A refusal becomes final this long before the withdrawal's response, because the nodes' clocks differ.
const NODE_SKEW_MS: i64 = 50;
/// A token that is further ahead is not recorded, because its account would stay locked out for that long.
const AHEAD_SECONDS_MAX: i64 = 24 * 3_600;
/// How long after the last token without a time the status reports it.
const ADVICE_LIFETIME: Duration = Duration::from_secs(24 * 3_600);

pub(super) const UNDATED: &str = "iat is missing or in the future, so the token could not be revoked; \
    the issuer must set it to the current Unix time in seconds";
const OLDER: &str = "its auth_time, or else iat, is not after the account's last forced logout, ban, new \
    password or device removal; get a new token, and check the issuer's clock if that fails too";

/// The effect of an account's withdrawals on a token.
#[derive(Debug)]
pub(super) enum Standing {
    /// With the security stamp under which it was checked, and when that was read.
    Valid(Option<(SecurityStamp, Instant)>),
    /// It is refused, but so recent is the withdrawal that a new token could be too.
    Withdrawing,
    /// With the reason.
    Revoked(&'static str),
}

#[derive(Debug)]
pub(super) struct JwtRevocation {
    runtime: Arc<Runtime>,
    issuers: Arc<Issuers>,
    providers: Arc<Providers>,
    /// Whether the cluster has never accepted tokens without a time.
    is_strict: OnceLock<bool>,
    last_undated: Mutex<Option<Instant>>,
}

impl JwtRevocation {
    pub(super) fn new(runtime: &Arc<Runtime>, issuers: &Arc<Issuers>, providers: &Arc<Providers>) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            issuers: Arc::clone(issuers),
            providers: Arc::clone(providers),
            is_strict: OnceLock::new(),
            last_undated: Mutex::default(),
        }
    }

    fn is_revocable(&self, tokens: &Tokens) -> bool {
        tokens.config.revocable || self.is_of_provider(tokens)
    }

    /// A provider's tokens would be a way around its revoked sign-ons, so they are always revocable.
    fn is_of_provider(&self, tokens: &Tokens) -> bool {
        let providers = self
            .providers
            .configs_of(tokens.tenant.as_ref().map_or("", |tenant| tenant.as_str()));
        providers
            .iter()
            .any(|provider| provider.issuer == tokens.config.issuer)
    }

    /// Returns whether an account's withdrawals revoke a token without a valid time. Those below
    /// [`UNDATED_LEVEL`] count only if 0.8.0 has applied them too, so that an upgrade locks nobody out.
    fn revokes_undated(&self, tokens: &Tokens, claims: &Claims, sign_ons: &SignOns) -> bool {
        let domain = tokens.tenant.as_ref().map(Tenant::as_str);
        let was_revocable = self.runtime.config.states_revocable(domain) || self.is_of_provider(tokens);
        let has_time = claim_time(claims, "auth_time").is_some() || claim_time(claims, "iat").is_some();
        sign_ons.has_revoked_undated() || (was_revocable && !has_time)
    }

    /// Returns whether an account can log in with JWTs that the cluster can revoke.
    #[crate::boxed]
    pub(super) async fn applies_to(&self, account: &AccountId) -> Result<bool, Error> {
        let runtime = &self.runtime;
        if !runtime.config.revokes_authentications() {
            return Ok(false);
        }
        let tenant = tenant_of(runtime, account).await?.unwrap_or_default();
        let tokens = self.issuers.of(tenant.as_str());
        Ok(tokens.is_some_and(|tokens| self.is_revocable(tokens)))
    }

    /// Returns whether a verified token has the time that this cluster requires. A cluster that accepts it
    /// without one reports that in its status.
    #[crate::boxed]
    pub(super) async fn accepts_time_of(&self, tokens: &Tokens, claims: &Claims) -> bool {
        let decisions = &self.runtime.health.decisions;
        if !self.is_revocable(tokens) || authenticated_at(tokens, claims).is_some() {
            let is_over = |last: &mut Instant| last.elapsed() > ADVICE_LIFETIME;
            if self.last_undated.lock().take_if(is_over).is_some() {
                decisions.clear(&TOKENS_UNDATED);
            }
            return true;
        }
        if self.is_strict().await {
            refused(UNDATED);
            return false;
        }
        *self.last_undated.lock() = Some(Instant::now());
        let observed = format!(
            "tokens of the issuer {:?} have no valid iat",
            tokens.config.issuer
        );
        decisions.raise(Report::new(&TOKENS_UNDATED, observed));
        true
    }

    /// A data centre is never strict, because it may have joined older ones and serve their users.
    async fn is_strict(&self) -> bool {
        if let Some(known) = self.is_strict.get() {
            return *known;
        }
        if !self.runtime.config.data_center.name.is_empty() {
            return false;
        }
        let is_new = self.runtime.databases.has_founding_record().await;
        is_new.is_some_and(|is_new| *self.is_strict.get_or_init(|| is_new))
    }

    /// Compares a verified token with its account's last withdrawal.
    #[crate::boxed]
    pub(super) async fn standing(
        &self,
        tokens: &Tokens,
        claims: &Claims,
        account: &AccountId,
    ) -> Result<Standing, Error> {
        if !self.is_revocable(tokens) {
            return Ok(Standing::Valid(None));
        }
        let authenticated = authenticated_at(tokens, claims);
        if let Some(seconds) = authenticated.or_else(|| time_beyond_leeway(claims)) {
            self.record_if_ahead(account, seconds.saturating_mul(1_000))
                .await?;
        }
        // One read for both, so that a concurrent withdrawal either refuses the token or revokes its session.
        let read = clock::ordered_now();
        let Some(access) = self.runtime.databases.device_access(account).await? else {
            return Ok(Standing::Valid(None));
        };
        let sign_ons = &access.devices.sign_ons;
        let withdrawn_ms = sign_ons.not_before_ms;
        let is_spared = match authenticated {
            Some(seconds) => seconds > sign_ons.jwt_cut_off_ms() / 1_000,
            None => !self.revokes_undated(tokens, claims, sign_ons),
        };
        if withdrawn_ms == 0 || is_spared {
            return Ok(Standing::Valid(Some((access.stamp, read))));
        }
        let reason = authenticated.map_or(UNDATED, |_| OLDER);
        refused(reason);
        Ok(if clock::wall_ms() < settled_ms(withdrawn_ms) - NODE_SKEW_MS {
            Standing::Withdrawing
        } else {
            Standing::Revoked(reason)
        })
    }

    /// Records a token's time if it is in the future, so that the next withdrawal covers it.
    #[crate::boxed]
    async fn record_if_ahead(&self, account: &AccountId, token_ms: i64) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        if token_ms > clock::wall_ms() && databases.store().features().level() >= UNDATED_LEVEL {
            let record = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| {
                list.sign_ons.record_ahead(token_ms);
            };
            databases.change_devices(account, &record).await?;
        }
        Ok(())
    }

    /// Waits until a new token of the account would be valid, which takes at most a second and [`SKEW_MS`].
    /// Call it before answering a request that has withdrawn access.
    #[crate::boxed]
    pub(super) async fn settle(&self, account: &AccountId) {
        // The withdrawal is stored, so an error here must not fail it.
        if self.applies_to(account).await == Ok(true)
            && let Ok(devices) = self.runtime.databases.device_list(account).await
            && let Ok(left_ms) = u64::try_from(
                (settled_ms(devices.sign_ons.jwt_cut_off_ms()) - clock::wall_ms()).min(1_000 + SKEW_MS),
            )
        {
            tokio::time::sleep(Duration::from_millis(left_ms)).await;
        }
    }
}

/// Returns when the user of a token authenticated, in Unix seconds. A time in the future, such as one in
/// milliseconds, would outlast every withdrawal and counts as none.
fn authenticated_at(tokens: &Tokens, claims: &Claims) -> Option<i64> {
    let latest = (clock::wall_ms() / 1_000).saturating_add_unsigned(tokens.config.leeway_seconds);
    let time = |claim| claim_time(claims, claim).filter(|seconds| *seconds <= latest);
    time("auth_time").or_else(|| time("iat"))
}

/// Returns the time of a token that counts as undated now, but will count as dated within a day.
fn time_beyond_leeway(claims: &Claims) -> Option<i64> {
    let latest = clock::wall_ms() / 1_000 + AHEAD_SECONDS_MAX;
    let time = claim_time(claims, "auth_time").or_else(|| claim_time(claims, "iat"));
    time.filter(|seconds| *seconds <= latest)
}

/// Returns from when on an issuer dates its tokens after a withdrawal. Both are in Unix milliseconds.
fn settled_ms(withdrawn_ms: i64) -> i64 {
    (withdrawn_ms / 1_000 * 1_000).saturating_add(1_000 + SKEW_MS)
}
