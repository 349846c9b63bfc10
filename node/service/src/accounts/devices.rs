//! Enforces the session limits at login, using the presence registry.
//!
//! The registry lags: it may list sessions that have ended, or whose node has died but is not yet marked as
//! failed. So before a login is refused, the nodes of the conflicting sessions are queried, and a client that
//! reconnects at once gets a moment for its old session to end. A client that has changed networks leaves a
//! half-open session behind, which is pinged.

use crate::error::{Error, Limit};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_core::id::{AccountId, DeviceClass, NodeName, SessionId};
use tim_core::presence::{DeviceLimit, DeviceLimits, Registration, SessionEntry, TooManyDevices};
use tim_core::time::Moment;
use tim_node_runtime::{Runtime, clock};

/// How long a login over the limit waits for another session to end.
const ENDING_LIMIT_MS: u64 = 1_500;
/// How often a waiting login checks again.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Lower bound of [`peer_timeout`].
const PEER_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// A node that does not respond within this time cannot block a login.
fn peer_timeout(runtime: &Runtime) -> Duration {
    let probe_timeout = Duration::from_millis(runtime.config.sessions.login_probe_timeout_millis.into());
    PEER_TIMEOUT_MIN.max(probe_timeout / 2)
}

/// Returns the configured session limits.
pub fn limits(config: &tim_config::Sessions) -> DeviceLimits {
    DeviceLimits {
        per_account: config.per_account_max as usize,
        per_class: config.per_device_class_max as usize,
        login_interval_ms: config.login_interval_seconds * 1_000,
    }
}

/// Checks the session limits, waiting briefly for sessions that are ending. Returns the login time in Unix
/// milliseconds, which orders the account's sessions. A new device has no `known_class`, and with
/// `is_explicit` the client has chosen the device's ID. `sessions_max` is that of [`SessionEntry`].
#[crate::boxed]
pub(super) async fn admit(
    runtime: &Runtime,
    account: &AccountId,
    known_class: Option<DeviceClass>,
    is_explicit: bool,
    sessions_max: u8,
) -> Result<u64, Error> {
    let mut limits = limits(&runtime.config.sessions).with_sessions_max(sessions_max);
    let class = known_class.unwrap_or_else(|| {
        // A new device gets a class that has no session.
        limits.per_class = usize::MAX;
        DeviceClass(0)
    });
    let replaced = known_class.filter(|_| is_explicit);
    let until = clock::now().plus_ms(ENDING_LIMIT_MS);
    let mut has_asked = false;
    loop {
        let now_ms = u64::try_from(clock::wall_ms()).unwrap_or(0);
        let mut known = known(runtime, account).await;
        // A device that takes the place of its own session evicts no other.
        if known.iter().any(|entry| Some(entry.class) == replaced) {
            let newest = known.iter().map(|entry| entry.logged_in_ms).max();
            return Ok(now_ms.max(newest.unwrap_or_default().saturating_add(1)));
        }
        if limits.reached(&known, class).is_some() {
            // A dead session must not cause a refusal or an eviction.
            let gone = gone(runtime, account, &known, 0).await;
            known.retain(|entry| !gone.contains(&entry.session));
        }
        let too_many = match limits.admit(&known, class, now_ms) {
            Ok(logged_in_ms) => return Ok(logged_in_ms),
            Err(too_many) => too_many,
        };
        if is_over(until) {
            return Err(refusal(runtime, &limits, too_many));
        }
        if !std::mem::replace(&mut has_asked, true) {
            // Only recent sessions can refuse a login, so the clients of older ones are not woken by a ping.
            known.retain(|entry| limits.is_recent(entry.logged_in_ms, now_ms));
            gone(
                runtime,
                account,
                &known,
                runtime.config.sessions.login_probe_timeout_millis,
            )
            .await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// What the client of a session that ends is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Notice {
    LoggedOut,
    /// Another device or an administrator has removed the device, which then erases its data.
    DeviceRemoved,
}

/// Logs out an account's sessions of the given classes in this data centre.
#[crate::boxed]
pub(super) async fn log_out_classes(
    runtime: &Runtime,
    account: &AccountId,
    classes: &[DeviceClass],
    notice: Notice,
) {
    if !classes.is_empty() {
        log_out_among(runtime, account, known(runtime, account).await, classes, notice).await;
    }
}

/// Logs out those of an account's `sessions` that have one of the classes.
#[crate::boxed]
pub(super) async fn log_out_among(
    runtime: &Runtime,
    account: &AccountId,
    sessions: Vec<SessionEntry>,
    classes: &[DeviceClass],
    notice: Notice,
) {
    let mut ended = Vec::new();
    for entry in sessions {
        if classes.contains(&entry.class) {
            match notice {
                Notice::LoggedOut => runtime.log_out_session(&entry),
                Notice::DeviceRemoved => runtime.log_out_removed_device(&entry),
            }
            let account = account.clone();
            ended.push(Registration { account, entry });
        }
    }
    if !ended.is_empty() {
        // Otherwise they could still count when the next session registers, and another device would be
        // evicted.
        let forget = runtime.forget_sessions(account, ended);
        let _ = tokio::time::timeout(peer_timeout(runtime), forget).await;
    }
}

fn is_over(until: Moment) -> bool {
    clock::now() >= until
}

fn refusal(runtime: &Runtime, limits: &DeviceLimits, too_many: TooManyDevices) -> Error {
    let sessions = &runtime.config.sessions;
    let limit = match too_many.limit {
        DeviceLimit::Account => Limit {
            key: "sessions.per_account_max",
            value: limits.per_account.try_into().unwrap_or(u32::MAX),
        },
        DeviceLimit::Class => Limit {
            key: "sessions.per_device_class_max",
            value: sessions.per_device_class_max,
        },
    };
    runtime.metrics.limit_reached(limit.key);
    Error::TooManyDevices {
        limit,
        wait_ms: too_many.wait_ms,
    }
}

/// The account's sessions in this data centre, according to the registry.
#[crate::boxed]
pub(super) async fn known(runtime: &Runtime, account: &AccountId) -> Vec<SessionEntry> {
    let found = tokio::time::timeout(peer_timeout(runtime), runtime.look_up(account)).await;
    found
        .into_iter()
        .flatten()
        .filter(SessionEntry::is_local)
        .collect()
}

/// Returns the sessions that their nodes do not know or whose nodes do not respond, and removes them from the
/// registry. A node registers a live one again. With a nonzero `answer_limit_ms`, the other sessions are
/// pinged and closed unless their clients respond in time.
async fn gone(
    runtime: &Runtime,
    account: &AccountId,
    known: &[SessionEntry],
    answer_limit_ms: u32,
) -> BTreeSet<SessionId> {
    let mut by_node: BTreeMap<&NodeName, Vec<SessionId>> = BTreeMap::new();
    for entry in known {
        by_node.entry(&entry.node).or_default().push(entry.session);
    }
    let asked = by_node.into_iter().map(|(name, mut sessions)| async move {
        if *name == runtime.name {
            sessions.retain(|session| !runtime.sessions.is_there(*session, u64::from(answer_limit_ms)));
            return sessions;
        }
        let asking = runtime.peers.gone_sessions(name, &sessions, answer_limit_ms);
        let gone = tokio::time::timeout(peer_timeout(runtime), asking).await;
        gone.ok().flatten().unwrap_or(sessions)
    });
    let gone = futures::future::join_all(asked).await;
    let gone: BTreeSet<SessionId> = gone.into_iter().flatten().collect();
    let forgotten = known.iter().filter(|entry| gone.contains(&entry.session));
    let forgotten: Vec<Registration> = forgotten
        .map(|entry| Registration {
            account: account.clone(),
            entry: entry.clone(),
        })
        .collect();
    if !forgotten.is_empty() {
        // Best effort: entries that are not renewed expire.
        let _ =
            tokio::time::timeout(peer_timeout(runtime), runtime.forget_sessions(account, forgotten)).await;
    }
    gone
}
