//! Asks the provider whether a user may stay, by refreshing the sign-on's token.

use super::client::{self, Granted, TokenRequest};
use super::inquiry::Inquiry;
use super::provider::Provider;
use super::{Failure, Kind, SignOn, SignedOn, observed, remove_signed_on};
use crate::accounts::Requester;
use crate::accounts::credentials::Holder;
use crate::accounts::features::replicates;
use crate::accounts::jwt::Claims;
use crate::error::Error;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::REFRESH_TOKEN_LOST;
use tim_core::device::DeviceList;
use tim_core::device::credential::{Lookup, Purpose, TokenDigest};
use tim_core::device::sign_on::{Grant, Key, Login, Turn};
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::{clock, random};

/// The longest wait after a check without a result.
pub(super) const RETRY_MS: i64 = 30_000;
/// How long an authentication confirms a deletion or a link.
const RECENT_MS: i64 = 5 * 60_000;
/// After a request without a response, checks are skipped for this long, so that they do not queue up.
const SILENCE: Duration = Duration::from_secs(5);
/// Keeps a check within its lease.
const CLAIMS_TIMEOUT: Duration = Duration::from_secs(10);
/// Attempts to store a rotated refresh token, a second apart.
const WRITE_ATTEMPTS: u32 = 15;

#[derive(Clone, Copy)]
pub(super) enum Timing {
    WhenDue,
    Early,
}

/// The result of one check.
pub(super) enum Checked {
    /// The provider was not asked.
    Skipped,
    Confirmed,
    Ended,
    Failed(Failure),
}

/// A sign-on that has not ended.
pub(super) struct State {
    pub(super) provider: Arc<Provider>,
    pub(super) grant: Grant,
    login: Login,
    issued_ms: i64,
    pub(super) expires_ms: i64,
}

impl State {
    pub(super) fn turn(&self) -> Turn {
        self.grant.turn(self.provider.due_after_ms(), clock::wall_ms())
    }

    /// Returns until when it works without a further confirmation.
    pub(super) fn trusted_until_ms(&self) -> i64 {
        match self.provider.interval_ms() {
            0 => i64::MAX,
            interval_ms => (self.grant.confirmed_ms + interval_ms)
                .saturating_add_unsigned(self.provider.config.outage_seconds * 1_000),
        }
    }
}

fn report_lost_token(provider: &Provider, error: &Error) {
    let cause = &REFRESH_TOKEN_LOST;
    let section = provider.config.section();
    let observed =
        format!("a new refresh token of {section} is lost after {WRITE_ATTEMPTS} failed writes: {error}");
    let report = Report::new(cause, observed);
    tracing::warn!(code = cause.code, error.type = cause.name, "{report}");
}

impl SignOn {
    /// Reads a credential's sign-on. This is the one place that decides whether it has ended.
    #[crate::boxed]
    pub(super) async fn state(
        &self,
        account: &AccountId,
        digest: &TokenDigest,
    ) -> Result<Option<State>, Error> {
        let Some(access) = self.runtime.databases.device_access(account).await? else {
            return Ok(None);
        };
        let Lookup::Found(_, credential) = access.devices.find_credential(digest, &access.version) else {
            return Ok(None);
        };
        let Some((login, grant)) = access.devices.sign_ons.login(digest) else {
            return Ok(None);
        };
        let Some(provider) = self.providers.by_key(&login.provider) else {
            return Ok(None);
        };
        let latest_ms = credential
            .issued_ms
            .saturating_add_unsigned(provider.config.lifetime_seconds * 1_000);
        let mut state = State {
            provider: Arc::clone(provider),
            grant: grant.clone(),
            login: login.clone(),
            issued_ms: credential.issued_ms,
            expires_ms: credential.expires_ms.min(latest_ms),
        };
        if grant.refresh_token.is_none() {
            state.expires_ms = state.expires_ms.min(state.trusted_until_ms());
        }
        let is_removed = self.users.are_external()
            && provider.config.create_accounts == Some(false)
            && !self.records.exists(account).await?;
        Ok((!is_removed && state.expires_ms > clock::wall_ms()).then_some(state))
    }

    /// Verifies a sign-on's credential without asking the provider.
    #[crate::boxed]
    pub(super) async fn stored_sign_on(
        &self,
        token: &str,
        requester: Requester,
    ) -> Result<(Holder, State), Error> {
        let (holder, ..) = self.credentials.verify(Purpose::SignOn, token, requester).await?;
        let digest: TokenDigest = Sha256::digest(token).into();
        let state = self.state(&holder.account, &digest).await?;
        Ok((holder, state.ok_or(Error::WrongToken)?))
    }

    /// Returns the account of a credential for which the user has just authenticated.
    #[crate::boxed]
    pub(in crate::accounts) async fn recently_signed_on(
        &self,
        token: &str,
        requester: Requester,
    ) -> Result<Option<AccountId>, Error> {
        let (holder, state) = match self.stored_sign_on(token, requester).await {
            Err(Error::WrongToken) => return Ok(None),
            found => found?,
        };
        Ok(
            (state.login.is_fresh && clock::wall_ms() - state.issued_ms < RECENT_MS)
                .then_some(holder.account),
        )
    }

    /// Asks the provider if that is due, and returns the sign-on afterwards. Cancelling it could lose a
    /// rotated refresh token.
    #[crate::boxed]
    pub(super) async fn recheck(&self, signed_on: &SignedOn) -> Result<Option<State>, Error> {
        let SignedOn {
            account,
            digest,
            provider,
            ..
        } = signed_on;
        let state = match self.state(account, digest).await? {
            Some(state) if state.turn() == Turn::Now => state,
            other => return Ok(other),
        };
        if let Checked::Failed(failure) = self.check(signed_on, &state, Timing::WhenDue).await?
            && failure.is_ambiguous
        {
            provider.inquiries.add(Inquiry {
                signed_on: signed_on.clone(),
                grant: state.login.grant,
                confirmed_ms: state.grant.confirmed_ms,
                failure,
            });
        }
        self.state(account, digest).await
    }

    /// Asks the provider once, and ends the sign-on if it is refused.
    #[crate::boxed]
    pub(super) async fn check(
        &self,
        signed_on: &SignedOn,
        state: &State,
        timing: Timing,
    ) -> Result<Checked, Error> {
        if state
            .provider
            .silent_at
            .lock()
            .is_some_and(|at| at.elapsed() < SILENCE)
        {
            return Ok(Checked::Skipped);
        }
        // A database that takes no writes counts like an outage of the provider.
        let Ok(Some(token)) = self.take_lease(signed_on, &state.login.grant, timing).await else {
            return Ok(Checked::Skipped);
        };
        let asked = self.ask_provider(signed_on, &state.login, &token);
        match observed(&self.runtime, "recheck", asked).await {
            Ok(()) => Ok(Checked::Confirmed),
            Err(failure) if failure.is_refusal() => {
                let is_refused = |grant: &Grant| grant.refresh_token.as_ref() == Some(&token);
                self.end_grant(signed_on, &state.login.grant, &is_refused, &failure)
                    .await?;
                Ok(Checked::Ended)
            }
            Err(failure) => Ok(Checked::Failed(failure)),
        }
    }

    /// Returns the refresh token if this node may use it.
    #[crate::boxed]
    async fn take_lease(
        &self,
        signed_on: &SignedOn,
        key: &Key,
        timing: Timing,
    ) -> Result<Option<String>, Error> {
        let account = &signed_on.account;
        let holder = random::number();
        let take = |grant: &mut Grant| match timing {
            Timing::WhenDue => grant.take(holder, signed_on.provider.due_after_ms(), clock::wall_ms()),
            Timing::Early => grant.take_early(holder, clock::wall_ms()),
        };
        let mut grant = self.change_grant(account, key, &take).await?;
        if replicates(&self.runtime) && grant.as_ref().is_some_and(|grant| grant.is_held_by(holder)) {
            // Waiting for an unreachable data centre would let a disabled user stay.
            _ = self.replication.refresh(account).await;
            grant = self
                .state(account, &signed_on.digest)
                .await?
                .map(|state| state.grant);
        }
        Ok(grant
            .filter(|grant| grant.is_held_by(holder))
            .and_then(|grant| grant.refresh_token))
    }

    /// Refreshes the token, and stores any result but a refusal.
    #[crate::boxed]
    async fn ask_provider(&self, signed_on: &SignedOn, login: &Login, token: &str) -> Result<(), Failure> {
        let provider = &signed_on.provider;
        let granted = client::request_tokens(provider, TokenRequest::Refresh(token.to_owned())).await;
        let result = match &granted {
            Ok(granted) => tokio::time::timeout(CLAIMS_TIMEOUT, self.check_claims(signed_on, login, granted))
                .await
                .unwrap_or_else(|_| {
                    Err(Failure::new(
                        Kind::Unavailable,
                        "the user's claims cannot be checked in time",
                    ))
                }),
            Err(failure) => Err(failure.clone()),
        };
        // An inquiry reports an ambiguous failure, unless that concerns only this user.
        if !result.as_ref().is_err_and(|failure| failure.is_ambiguous) {
            provider.observe(result.as_ref().err());
        }
        if result.as_ref().is_err_and(Failure::is_refusal) {
            return result.map(drop);
        }
        let now_ms = clock::wall_ms();
        let store = |grant: &mut Grant| {
            match &granted {
                _ if grant.refresh_token.as_deref() != Some(token) => return,
                Ok(granted) if result.is_ok() => {
                    return grant.confirm(granted.refresh_token.as_deref(), now_ms);
                }
                Ok(granted) => grant.renew(granted.refresh_token.as_deref(), now_ms),
                Err(_) => {}
            }
            grant.postpone(now_ms + RETRY_MS.min(provider.interval_ms()));
        };
        let mut attempts = 1;
        while let Err(error) = self.change_grant(&signed_on.account, &login.grant, &store).await {
            if attempts == WRITE_ATTEMPTS {
                let new_token = granted
                    .as_ref()
                    .ok()
                    .and_then(|granted| granted.refresh_token.as_deref());
                if new_token.is_some_and(|new_token| new_token != token) {
                    report_lost_token(provider, &error);
                }
                return Err(Failure::new(Kind::Unavailable, error.to_string()));
            }
            attempts += 1;
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        // The next check repeats a failed write.
        _ = self.attest(provider, &signed_on.account, &result?).await;
        Ok(())
    }

    /// Applies every rule about access to a refreshed user, and returns the claims.
    #[crate::boxed]
    async fn check_claims(
        &self,
        signed_on: &SignedOn,
        login: &Login,
        granted: &Granted,
    ) -> Result<Claims, Failure> {
        let provider = &signed_on.provider;
        let claims = self.admit_again(provider, granted, &login.subject).await?;
        let ended = self
            .end_lost_roles(provider, &signed_on.account, &login.subject, &claims)
            .await;
        ended.map_err(|error| Failure::new(Kind::Unavailable, error.to_string()))?;
        Ok(claims)
    }

    /// Ends the sign-ons of a grant if the reason still `applies`: another device's sign-on may have replaced
    /// its token.
    #[crate::boxed]
    pub(super) async fn end_grant(
        &self,
        signed_on: &SignedOn,
        key: &Key,
        applies: &(dyn Fn(&Grant) -> bool + Send + Sync),
        refusal: &Failure,
    ) -> Result<(), Error> {
        let SignedOn {
            account, provider, ..
        } = signed_on;
        let remove = |list: &mut DeviceList| {
            let is_current = list.sign_ons.grant_mut(key).is_some_and(|grant| applies(grant));
            list.end_sign_ons(|login| is_current && login.grant == *key, clock::wall_ms())
        };
        let has_ended = remove_signed_on(&self.runtime, account, &remove).await?;
        self.endings.revoke_address(account).await;
        if has_ended {
            self.log_ended(provider, account, &refusal.to_string()).await;
            self.note_refusal(provider, account, refusal).await?;
        }
        Ok(())
    }

    #[crate::boxed]
    async fn change_grant(
        &self,
        account: &AccountId,
        key: &Key,
        change: &(dyn Fn(&mut Grant) + Send + Sync),
    ) -> Result<Option<Grant>, Error> {
        let change = |list: &mut DeviceList, _: &BTreeSet<DeviceClass>| -> Option<Grant> {
            let grant = list.sign_ons.grant_mut(key)?;
            change(grant);
            Some(grant.clone())
        };
        Ok(self
            .runtime
            .databases
            .change_devices(account, &change)
            .await?
            .flatten())
    }
}
