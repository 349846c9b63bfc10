//! Resumption of sessions that logged in with a token.
//!
//! Client libraries reconnect by repeating their login, used token included. The first login therefore makes
//! its session the token's *holder* and turns the row's expiry into a lease, which the holder's node renews.
//! While the lease lasts, the same device can take the token over from a holder that is gone. A logout ends
//! the lease.

use super::Requester;
use super::grants::{Grant, Grants, TokenUse};
use super::named_devices::LoginDevice;
use crate::error::Error;
use crate::limits::address_rate::AddressRate;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_core::id::SessionId;
use tim_node_runtime::databases::token_record::{DeviceDigest, Holder, TokenRecord};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::session::Input;
use tim_node_runtime::{Runtime, clock};
use tim_store::{SecurityStamp, TokenRow};
use tim_wire::{LoginToken, TimAuth};
use tokio::time::Instant;

/// A holder's node that does not respond within this time counts as failed.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a login waits for the holder's connection to end, and how often it checks.
const HOLDER_WAIT: Duration = Duration::from_millis(1_500);
const HOLDER_POLL: Duration = Duration::from_millis(100);
/// A younger holder is not probed unless its device is named: a second login so soon is a replay, not a
/// change of network.
const PROBE_AGE_MIN_MS: i64 = 10_000;
/// Renewals per lease period.
const RENEWALS_PER_LEASE: u32 = 3;
/// Tokens per transaction.
const LEASE_BATCH: usize = 64;
/// Pause before retrying logouts that could not be stored.
const RELEASE_RETRY: Backoff = Backoff::from_millis(1_000, 1_000);

/// A known token in a login that is not decided yet.
#[derive(Debug)]
pub(super) struct Presented {
    pub(super) token: LoginToken,
    /// The account's stamp has risen since the token was issued.
    pub(super) is_revoked: bool,
    /// The session to resume; `None` for an unused token.
    pub(super) previous: Option<Holder>,
}

/// The login tokens that this node's sessions hold or resume.
#[derive(Debug)]
pub(crate) struct TokenSessions {
    pub(super) runtime: Arc<Runtime>,
    pub(super) grants: Arc<Grants>,
    /// Unknown login tokens per client address. Separate from wrong passwords, so that stale tokens lock out
    /// no password login.
    pub(super) token_guesses: AddressRate,
}

impl TokenSessions {
    /// Returns the record of a used token if this device may resume its session.
    ///
    /// Used tokens live too long for 52 bits to stop unlimited guessing. An address over its limit gets the
    /// response for an unknown token, so that it learns nothing.
    #[crate::boxed]
    pub(super) async fn find_resumable(
        &self,
        (auth, token): (&TimAuth, LoginToken),
        requester: Requester,
    ) -> Result<Option<TokenRecord>, Error> {
        let Requester::Client(network) = requester else {
            return Ok(None);
        };
        if lease(&self.runtime).is_zero() || self.token_guesses.look(network, &self.runtime.metrics).is_err()
        {
            return Ok(None);
        }
        let found = self.runtime.databases.find_used_token(token).await;
        let device = DeviceDigest::of(auth);
        let found = found?.filter(|record| {
            let holder = record.state.holder.as_ref();
            holder.is_some_and(|holder| holder.device == device)
        });
        if found.is_none() {
            // Concurrent guesses may have reached the limit already.
            let _ = self.token_guesses.take(network, &self.runtime.metrics);
        }
        Ok(found)
    }
}

impl Presented {
    /// Returns when a resumed token first opened a session, in Unix milliseconds.
    pub(super) fn first_used_ms(&self) -> Option<i64> {
        self.previous.as_ref().map(|holder| holder.first_used_ms)
    }

    /// Fails if the token is revoked, its device was removed, or another session still uses it.
    #[crate::boxed]
    pub(super) async fn check(
        &self,
        token_sessions: &TokenSessions,
        device: &LoginDevice,
    ) -> Result<(), Error> {
        let first_used_ms = self.first_used_ms();
        if self.is_revoked || first_used_ms.is_some_and(|time_ms| device.was_removed_since(time_ms)) {
            return Err(Error::WrongToken);
        }
        let Some(holder) = &self.previous else {
            return Ok(());
        };
        // After a change of network the old connection looks open until its client fails to respond to a
        // ping.
        let mut probe_ms = match clock::wall_ms() - holder.since_ms {
            ..PROBE_AGE_MIN_MS if !device.is_explicit() => 0,
            _ => token_sessions.runtime.config.sessions.login_probe_timeout_millis,
        };
        let deadline = Instant::now() + HOLDER_WAIT;
        while is_open(token_sessions, holder, std::mem::take(&mut probe_ms)).await {
            if Instant::now() >= deadline {
                return Err(Error::WrongToken);
            }
            tokio::time::sleep(HOLDER_POLL).await;
        }
        Ok(())
    }

    /// Makes the session of `grant` the token's holder. Of concurrent logins, one succeeds.
    #[crate::boxed]
    pub(super) async fn claim(
        &self,
        runtime: &Runtime,
        auth: &TimAuth,
        grant: &Grant,
        stamp: SecurityStamp,
    ) -> Result<(), Error> {
        if lease(runtime).is_zero() {
            let taken = runtime.databases.take_token(self.token).await?;
            return taken.then_some(()).ok_or(Error::WrongToken);
        }
        let now_ms = clock::wall_ms();
        let previous = self.previous.as_ref();
        let holder = Holder {
            node: runtime.name.clone(),
            session: grant.session(),
            device: DeviceDigest::of(auth),
            since_ms: now_ms,
            first_used_ms: previous.map_or(now_ms, |previous| previous.first_used_ms),
        };
        let take_over = |row: &mut TokenRow| {
            let is_available = row.used == previous.is_some() && row.expires_ms > now_ms;
            let unchanged =
                TokenRecord::decode(&row.owner).filter(|record| record.state.holder.as_ref() == previous);
            let Some(mut record) = unchanged.filter(|_| is_available) else {
                return false;
            };
            record.state.stamp = Some(stamp);
            record.state.holder = Some(holder.clone());
            *row = TokenRow {
                owner: record.encode(),
                expires_ms: lease_end_ms(runtime, &holder),
                used: true,
            };
            true
        };
        // Before the write, so that a login that reads the new holder finds it open.
        grant.set_token(TokenUse::Claiming);
        let tokens = [self.token];
        let rows = runtime.databases.change_tokens(&tokens, &take_over).await;
        let row = rows?.pop().flatten();
        if row.as_ref().and_then(holder_session) != Some(grant.session()) {
            return Err(Error::WrongToken);
        }
        grant.set_token(TokenUse::Held(self.token));
        Ok(())
    }
}

/// Returns whether the holder's node reports it as open. With `probe_ms`, its client must respond in that
/// time or is disconnected.
#[crate::boxed]
async fn is_open(token_sessions: &TokenSessions, holder: &Holder, probe_ms: u32) -> bool {
    let session = holder.session;
    if holder.node == token_sessions.runtime.name {
        return token_sessions
            .runtime
            .sessions
            .is_there(session, u64::from(probe_ms))
            || token_sessions.grants.holds_token(session);
    }
    let sessions = [session];
    let query = token_sessions
        .runtime
        .peers
        .gone_sessions(&holder.node, &sessions, probe_ms);
    matches!(tokio::time::timeout(NODE_TIMEOUT, query).await, Ok(Some(gone)) if gone.is_empty())
}

fn holder_session(row: &TokenRow) -> Option<SessionId> {
    TokenRecord::decode(&row.owner)?.session()
}

fn lease(runtime: &Runtime) -> Duration {
    Duration::from_secs(runtime.config.sessions.token_resume_seconds)
}

/// Returns when a lease that starts now ends, in Unix milliseconds.
fn lease_end_ms(runtime: &Runtime, holder: &Holder) -> i64 {
    let after = |start_ms: i64, seconds: u64| start_ms.saturating_add_unsigned(seconds * 1_000);
    let sessions = &runtime.config.sessions;
    after(clock::wall_ms(), sessions.token_resume_seconds)
        .min(after(holder.first_used_ms, sessions.token_resume_max_age_seconds))
}

pub(crate) fn has_leases(runtime: &Runtime) -> bool {
    !lease(runtime).is_zero()
}

/// Renews the leases of open sessions, until the process ends.
#[crate::boxed]
pub(crate) async fn renew_leases(token_sessions: &TokenSessions) {
    let interval = lease(&token_sessions.runtime) / RENEWALS_PER_LEASE;
    Periodic::new(&token_sessions.runtime.health, "lease renewal", interval)
        .fixed_rate()
        .run(|| renew_held(token_sessions))
        .await;
}

#[crate::boxed]
async fn renew_held(token_sessions: &TokenSessions) -> Result<(), Report> {
    let renew = |record: TokenRecord, row: &mut TokenRow| {
        let end_ms = record
            .state
            .holder
            .map_or(0, |holder| lease_end_ms(&token_sessions.runtime, &holder));
        std::mem::replace(&mut row.expires_ms, end_ms) != end_ms
    };
    let mut result = Ok(());
    for batch in batches(token_sessions.grants.held_tokens()) {
        let rows = match change_leases(&token_sessions.runtime, &batch, &renew).await {
            Ok(rows) => rows,
            Err(report) => {
                result = Err(report);
                continue;
            }
        };
        for ((_, session), row) in batch.iter().zip(rows) {
            // Another session took the token over while this node was unreachable.
            if row.is_some_and(|row| holder_session(&row) != Some(*session)) {
                let _ = token_sessions.runtime.sessions.post(*session, Input::LogOut);
            }
        }
    }
    result
}

/// Ends the leases of logged-out sessions, until the process ends.
#[crate::boxed]
pub(crate) async fn release_leases(token_sessions: &TokenSessions) {
    Periodic::new(
        &token_sessions.runtime.health,
        "lease release",
        lease(&token_sessions.runtime),
    )
    .woken_by(&token_sessions.grants.released)
    .backoff(RELEASE_RETRY)
    .run(|| release_pending(token_sessions))
    .await;
}

#[crate::boxed]
async fn release_pending(token_sessions: &TokenSessions) -> Result<(), Report> {
    let grants = &token_sessions.grants;
    // Without a holder, a renewal that is in progress cannot revive the lease.
    let release = |mut record: TokenRecord, row: &mut TokenRow| {
        record.state.holder = None;
        row.owner = record.encode();
        row.expires_ms = 0;
        true
    };
    let mut result = Ok(());
    for batch in batches(grants.pending_releases(lease(&token_sessions.runtime))) {
        match change_leases(&token_sessions.runtime, &batch, &release).await {
            Ok(_) => batch
                .iter()
                .for_each(|(_, session)| grants.finish_release(*session)),
            Err(report) => result = Err(report),
        }
    }
    result
}

/// Splits leases into batches in slot order, so that a batch rarely spans databases.
fn batches(mut leases: Vec<(LoginToken, SessionId)>) -> Vec<Vec<(LoginToken, SessionId)>> {
    leases.sort_by_cached_key(|(token, _)| tim_core::placement::slot(&token.number().to_be_bytes()));
    leases.chunks(LEASE_BATCH).map(<[_]>::to_vec).collect()
}

/// Applies `change` to each token whose holder is still the session listed with it. Returns the rows
/// afterwards.
#[crate::boxed]
async fn change_leases(
    runtime: &Runtime,
    leases: &[(LoginToken, SessionId)],
    change: &(dyn Fn(TokenRecord, &mut TokenRow) -> bool + Send + Sync),
) -> Result<Vec<Option<TokenRow>>, Report> {
    let tokens: Vec<LoginToken> = leases.iter().map(|(token, _)| *token).collect();
    let if_held = |row: &mut TokenRow| {
        let is_held = |record: &TokenRecord| {
            leases
                .iter()
                .any(|(_, session)| record.session() == Some(*session))
        };
        TokenRecord::decode(&row.owner)
            .filter(is_held)
            .is_some_and(|record| change(record, row))
    };
    runtime.databases.change_tokens(&tokens, &if_held).await
}
