//! Blocked accounts: they cannot log in, and their sessions end on every node at once.
//!
//! The database row is authoritative. Every node is also notified, so that it acts at once; a node that
//! misses the notification finds the row by polling. A login that was accepted just before the block is
//! caught when its session starts: either the session sees the notification, or the notification's handler
//! sees the session.
//!
//! A notification applies only to logins that were in progress when it arrived. Later logins query the
//! database, which also reflects unblocks that this node has missed.

use super::device_lists::reconfirm_guest;
use super::endings::log_out_sessions;
use super::features::replicates;
use super::{Accounts, contested, records, revocation, stamps};
use crate::error::Error;
use crate::withdrawal;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::border::account::Provenance;
use tim_core::id::{AccountId, NodeName};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, clock};
use tim_store::Block;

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
            .replication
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
        stamps::raise_stamp(&accounts.runtime, account).await
    } else {
        Ok(())
    };
    let unreached = accounts.endings.notify_blocked(account, until_ms).await;
    if accounts.providers.shows_deactivated() {
        accounts.profiles.profile_changed(account);
    }
    revoked.map_err(BlockError::Database)?;
    if is_blocked {
        let withdrawn = withdrawal::withdraw_all_by(&accounts.runtime, account).await;
        withdrawn.map_err(BlockError::Database)?;
    } else {
        let queued = reconfirm_guest(&accounts.runtime, account).await;
        queued.map_err(BlockError::Database)?;
        accounts.jwt_logins.revocation.settle(account).await;
    }
    Ok(unreached)
}

/// Returns whether the account exists. An external user has no row before its first login.
async fn is_known(accounts: &Accounts, account: &AccountId) -> Result<bool, BlockError> {
    if accounts
        .replication
        .find(account)
        .await
        .map_err(BlockError::Database)?
        .is_some()
    {
        return Ok(true);
    }
    let is_elsewhere = accounts.records.is_external_user(account).await;
    let is_elsewhere = is_elsewhere.map_err(BlockError::Users)?;
    if is_elsewhere && replicates(&accounts.runtime) {
        // A block is replicated with its account's row. Rows without a password cannot conflict, so a block
        // need not wait for other data centres.
        let row = records::without_password(&accounts.runtime, account, Provenance::Issuer);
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

/// Logs out the local sessions of an account that a poll found blocked. It queries the database again after
/// listing the sessions, because the block may have been lifted and the account may have logged in since.
async fn end_if_blocked(runtime: &Runtime, account: &AccountId) {
    let sessions = runtime.local_accounts.sessions_of(account);
    if sessions.is_empty() {
        return;
    }
    if let Ok(Some(_)) = runtime.databases.blocked_until(account).await {
        log_out_sessions(runtime, &sessions);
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

/// Returns the contested accounts that are still blocked, sorted by ID.
#[crate::boxed]
pub async fn list_contested(runtime: &Runtime) -> Result<Vec<AccountId>, Report> {
    let mut all = list(runtime).await?;
    all.retain(|block| block.until_ms == contested::BLOCKED_UNTIL_MS);
    Ok(all.into_iter().map(|block| block.account).collect())
}
