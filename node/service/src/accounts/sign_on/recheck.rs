//! Asks the provider whether a user may stay, by refreshing the sign-on's token.

use super::client::{self, TokenRequest};
use super::provider::Provider;
use super::{Failure, Kind, SignedOn, observed};
use crate::accounts::credentials::Holder;
use crate::accounts::{Accounts, Requester};
use crate::error::Error;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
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
        self.grant.turn(self.provider.interval_ms(), clock::wall_ms())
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

impl Accounts {
    /// Reads a credential's sign-on. This is the one place that decides whether it has ended.
    #[crate::boxed]
    pub(super) async fn sign_on_state(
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
        let Some(provider) = self.sign_on.provider(&login.provider) else {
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
        let is_removed =
            self.users.are_external() && !provider.config.create_accounts && !self.exists(account).await?;
        Ok((!is_removed && state.expires_ms > clock::wall_ms()).then_some(state))
    }

    /// Verifies a sign-on's credential without asking the provider.
    #[crate::boxed]
    pub(super) async fn stored_sign_on(
        &self,
        token: &str,
        requester: Requester,
    ) -> Result<(Holder, State), Error> {
        let (holder, ..) = self.verify_credential(Purpose::SignOn, token, requester).await?;
        let digest: TokenDigest = Sha256::digest(token).into();
        let state = self.sign_on_state(&holder.account, &digest).await?;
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

    /// Asks the provider if that is due, and returns the sign-on afterwards. Cancelling it could lose a rotated refresh token.
    #[crate::boxed]
    pub(super) async fn recheck(&self, signed_on: &SignedOn) -> Result<Option<State>, Error> {
        let SignedOn {
            account,
            digest,
            provider,
        } = signed_on;
        let is_silent = provider.silent_at.lock().is_some_and(|at| at.elapsed() < SILENCE);
        let state = match self.sign_on_state(account, digest).await? {
            Some(state) if state.turn() == Turn::Now && !is_silent => state,
            other => return Ok(other),
        };
        // A database that takes no writes counts like an outage of the provider.
        if let Ok(Some(token)) = self.take_lease(signed_on, &state.login.grant).await {
            let asked = self.ask_provider(signed_on, &state.login.grant, &token);
            if observed(&self.runtime, "recheck", asked)
                .await
                .is_err_and(|failure| failure.is_refusal())
            {
                self.end_grant(account, &state.login.grant, &token).await?;
            }
        }
        self.sign_on_state(account, digest).await
    }

    /// Returns the refresh token if this node may use it.
    #[crate::boxed]
    async fn take_lease(&self, signed_on: &SignedOn, key: &Key) -> Result<Option<String>, Error> {
        let (account, holder) = (&signed_on.account, random::number());
        let take = |grant: &mut Grant| grant.take(holder, signed_on.provider.interval_ms(), clock::wall_ms());
        let mut grant = self.change_grant(account, key, &take).await?;
        if self.replicates() && grant.as_ref().is_some_and(|grant| grant.is_held_by(holder)) {
            // Waiting for an unreachable data centre would let a disabled user stay.
            _ = self.refresh(account).await;
            grant = self
                .sign_on_state(account, &signed_on.digest)
                .await?
                .map(|state| state.grant);
        }
        Ok(grant
            .filter(|grant| grant.is_held_by(holder))
            .and_then(|grant| grant.refresh_token))
    }

    /// Refreshes the token, and stores any result but a refusal.
    #[crate::boxed]
    async fn ask_provider(&self, signed_on: &SignedOn, key: &Key, token: &str) -> Result<(), Failure> {
        let provider = &signed_on.provider;
        let granted = client::request_tokens(provider, TokenRequest::Refresh(token.to_owned())).await;
        let result = match &granted {
            Ok(granted) => tokio::time::timeout(CLAIMS_TIMEOUT, self.admit_again(provider, granted))
                .await
                .unwrap_or_else(|_| {
                    Err(Failure::new(
                        Kind::Unavailable,
                        "the user's claims cannot be checked in time",
                    ))
                }),
            Err(failure) => Err(failure.clone()),
        };
        provider.observe(result.as_ref().err());
        if result.as_ref().is_err_and(Failure::is_refusal) {
            return result;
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
        for _ in 0..WRITE_ATTEMPTS {
            if self.change_grant(&signed_on.account, key, &store).await.is_ok() {
                break;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        result
    }

    /// Ends the sign-ons of a grant, unless another device's sign-on has replaced the refused token.
    #[crate::boxed]
    async fn end_grant(&self, account: &AccountId, key: &Key, refused: &str) -> Result<(), Error> {
        let remove = |list: &mut DeviceList| {
            let grant = list.sign_ons.grant_mut(key);
            let is_current = grant.is_some_and(|grant| grant.refresh_token.as_deref() == Some(refused));
            list.end_sign_ons(|login| is_current && login.grant == *key, clock::wall_ms())
        };
        self.remove_signed_on(account, &remove).await?;
        self.revoke_address(account).await;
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
