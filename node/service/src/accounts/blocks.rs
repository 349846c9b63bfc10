//! Blocked accounts: they cannot log in, and their sessions end on every node at once.
//!
//! The database row is authoritative. Every node is also notified, so that it acts at once; a node that
//! misses the notification finds the row by polling. A login that was accepted just before the block is
//! caught when its session starts: either the session sees the notification, or the notification's handler
//! sees the session.
//!
//! A notification applies only to logins that were in progress when it arrived. Later logins query the
//! database, which also reflects unblocks that this node has missed.

use super::{deletion, revocation, users};
use crate::accounts::Accounts;
use crate::error::Error;
use crate::withdrawal;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::{AccountId, NodeName, SessionId};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::peers::Ending;
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::session::Input;
use tim_node_runtime::{Runtime, clock};
use tim_store::Block;
use tokio::time::Instant;

/// How many notifications are cached, and for how long: longer than any login takes.
const NOTICES_MAX: u64 = 100_000;
const NOTICE_LIFETIME: Duration = Duration::from_secs(120);
/// Timeout for another node to end an account's sessions.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(2);
/// Mean interval between polls for blocks whose notification was missed.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// A poll reads the blocks written within this time, which allows for clock skew and database outages.
const POLL_WINDOW_MS: i64 = 15 * 60 * 1_000;
/// Maximum blocks read from one database per poll or listing.
const LISTED_MAX: usize = 100_000;

/// Why blocking or unblocking an account failed.
#[derive(Debug, thiserror::Error)]
pub enum BlockError {
    /// Nothing was changed.
    #[error("there is no such account")]
    NoSuchAccount,
    /// The database is unavailable, or the outcome is unknown. Safe to retry.
    #[error("{0}")]
    Database(Report),
    /// The external user system is unavailable. Nothing was changed.
    #[error(transparent)]
    Users(Error),
    /// The block cannot be lifted. Nothing was changed.
    #[error("the account's name was created twice")]
    CreatedTwice,
}

/// Recent block notifications: when each block ends, and when this node was notified.
#[derive(Debug)]
pub struct BlockNotices(ExpiringCache<AccountId, (i64, Instant)>);

impl Default for BlockNotices {
    fn default() -> Self {
        Self(ExpiringCache::new(NOTICES_MAX, NOTICE_LIFETIME))
    }
}

impl BlockNotices {
    /// Records a stored block that ends at `until_ms`, in Unix milliseconds.
    fn record(&self, account: &AccountId, until_ms: i64) {
        self.0.insert(account.clone(), (until_ms, clock::ordered_now()));
    }

    /// Returns when an account's block ends, if this node was notified of it after a login had `begun`.
    pub fn until(&self, account: &AccountId, begun: Instant) -> Option<i64> {
        let (until_ms, notified) = self.0.get(account)?;
        (notified >= begun && until_ms > clock::wall_ms()).then_some(until_ms)
    }
}

/// Blocks an account until `until_ms`, in Unix milliseconds. Returns the nodes that could not be notified,
/// which find the block by polling.
#[crate::boxed]
pub async fn block(
    accounts: &Accounts,
    account: &AccountId,
    until_ms: i64,
) -> Result<Vec<NodeName>, BlockError> {
    if !is_known(accounts, account).await? {
        return Err(BlockError::NoSuchAccount);
    }
    if until_ms <= clock::wall_ms()
        && accounts
            .is_duplicate(account)
            .await
            .map_err(BlockError::Database)?
    {
        return Err(BlockError::CreatedTwice);
    }
    let block = Block {
        account: account.clone(),
        until_ms,
    };
    let written = accounts.runtime.databases.block_account(&block).await;
    written.map_err(BlockError::Database)?;
    // Login tokens must not become valid again when the block ends.
    let is_blocked = until_ms > clock::wall_ms();
    let revoked = if is_blocked {
        revocation::raise_stamp(&accounts.runtime, account).await
    } else {
        Ok(())
    };
    let unreached = notify_all(accounts, account, until_ms).await;
    if accounts.shows_deactivated() {
        accounts.profile_changed(account);
    }
    revoked.map_err(BlockError::Database)?;
    if is_blocked {
        let withdrawn = withdrawal::withdraw_all_by(&accounts.runtime, account).await;
        withdrawn.map_err(BlockError::Database)?;
    }
    Ok(unreached)
}

/// Returns whether the account exists. An external user has no row before its first login.
async fn is_known(accounts: &Accounts, account: &AccountId) -> Result<bool, BlockError> {
    if accounts
        .find(account)
        .await
        .map_err(BlockError::Database)?
        .is_some()
    {
        return Ok(true);
    }
    let is_elsewhere = accounts.is_external_user(account).await;
    let is_elsewhere = is_elsewhere.map_err(BlockError::Users)?;
    if is_elsewhere && accounts.replicates() {
        // A block is replicated with its account's row. Rows without a password cannot conflict, so a block
        // need not wait for other data centres.
        let row = users::without_password(account);
        let created = accounts.runtime.databases.create_account(&row).await;
        created.map_err(BlockError::Database)?;
    }
    Ok(is_elsewhere)
}

#[crate::boxed]
pub async fn unblock(accounts: &Accounts, account: &AccountId) -> Result<Vec<NodeName>, BlockError> {
    block(accounts, account, 0).await
}

/// Lists the active blocks in all databases. Those in a slot range that is being moved may be missing.
#[crate::boxed]
pub async fn list(runtime: &Runtime) -> Result<Vec<Block>, Report> {
    let mut all = Vec::new();
    for name in runtime.databases.map().databases() {
        let blocks = runtime.databases.list_blocks(name, 0, LISTED_MAX).await;
        all.extend(blocks?);
    }
    all.sort_by(|one, other| one.account.cmp(&other.account));
    all.dedup_by(|one, other| one.account == other.account);
    Ok(all)
}

#[crate::boxed]
pub(super) async fn notify_all(accounts: &Accounts, account: &AccountId, until_ms: i64) -> Vec<NodeName> {
    end_here(accounts, account, until_ms);
    let unreached = notify_peers(&accounts.runtime, account, Ending::Blocked { until_ms }).await;
    if until_ms > clock::wall_ms() {
        accounts.revoke_address(account).await;
    }
    unreached
}

/// Notifies every node that an account is deleted. Returns the nodes that could not be reached.
#[crate::boxed]
pub async fn notify_deleted(accounts: &Accounts, account: &AccountId) -> Vec<NodeName> {
    // Before the deletion task wakes, because it releases the address.
    accounts.revoke_address(account).await;
    deletion::end_here(accounts, account);
    notify_peers(&accounts.runtime, account, Ending::Deleted).await
}

async fn notify_peers(runtime: &Runtime, account: &AccountId, ending: Ending) -> Vec<NodeName> {
    // Includes leaving nodes, which have sessions until they have left.
    let others: Vec<NodeName> = runtime.members.borrow().nodes().keys().cloned().collect();
    let notified = others
        .into_iter()
        .filter(|name| *name != runtime.name)
        .map(|name| async move {
            let request = runtime.peers.end_account(&name, account, ending);
            match tokio::time::timeout(NOTIFY_TIMEOUT, request).await {
                Ok(Some(_)) => None,
                _ => Some(name),
            }
        });
    let notified = futures::future::join_all(notified).await;
    notified.into_iter().flatten().collect()
}

/// Handles a block notification by logging out the account's sessions on this node. Returns their number.
pub fn end_here(accounts: &Accounts, account: &AccountId, until_ms: i64) -> usize {
    accounts.block_notices.record(account, until_ms);
    if until_ms <= clock::wall_ms() {
        return 0;
    }
    let sessions = accounts.runtime.local_accounts.sessions_of(account);
    log_out(&accounts.runtime, &sessions);
    sessions.len()
}

fn log_out(runtime: &Runtime, sessions: &[SessionId]) {
    for session in sessions {
        // The session may have closed already.
        let _ = runtime.sessions.post(*session, Input::LogOut);
    }
}

/// Logs out the local sessions of an account that a poll found blocked. It queries the database again after
/// listing the sessions, because the block may have been lifted and the account may have logged in since.
async fn end_if_blocked(runtime: &Runtime, account: &AccountId) {
    let sessions = runtime.local_accounts.sessions_of(account);
    if sessions.is_empty() {
        return;
    }
    if let Ok(Some(_)) = runtime.databases.blocked_until(account).await {
        log_out(runtime, &sessions);
    }
}

/// Polls for blocks whose notification this node missed, until the process ends.
#[crate::boxed]
pub(crate) async fn follow(runtime: &Runtime) {
    Periodic::new(&runtime.health, "blocks", POLL_INTERVAL)
        .delayed()
        .jittered()
        .pause_max(revocation::DEADLINE)
        .run(|| poll(runtime))
        .await;
}

async fn poll(runtime: &Runtime) -> Result<(), Report> {
    let databases = &runtime.databases;
    let written_after_ms = clock::wall_ms() - POLL_WINDOW_MS;
    let mut result = Ok(());
    for name in databases.migrated() {
        if let Some(report) = databases.error_at(&name) {
            result = Err(report);
            continue;
        }
        match databases.list_blocks(&name, written_after_ms, LISTED_MAX).await {
            Ok(blocks) => {
                for block in blocks {
                    end_if_blocked(runtime, &block.account).await;
                }
            }
            Err(report) => result = Err(report),
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_notice_applies_only_to_logins_in_progress() {
        let notices = BlockNotices::default();
        let account = AccountId::new("bob").unwrap();
        let until_ms = clock::wall_ms() + 3_600_000;
        let before = clock::ordered_now();
        notices.record(&account, until_ms);
        assert_eq!(notices.until(&account, before), Some(until_ms));
        let after = clock::ordered_now();
        assert_eq!(
            notices.until(&account, after),
            None,
            "a later login reads the database"
        );
        notices.record(&account, 0);
        assert_eq!(notices.until(&account, before), None, "lifted");
    }
}
