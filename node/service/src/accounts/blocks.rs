//! Blocked accounts: they cannot log in, and their sessions end on every node at once.
//!
//! The row in the database decides; every node is told so that it acts at once. A node that is not reached finds the row
//! by itself a little later. A login that was decided just before the block is caught where its session begins: either
//! that sees the news, or who brings the news sees the session. News count only for logins that were under way when
//! they came: later ones have asked the database, which also knows of blocks that were lifted without this node being
//! told.

use super::{deletion, revocation, users};
use crate::accounts::Accounts;
use crate::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::{AccountId, NodeName, SessionId};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::peers::Ending;
use tim_node_runtime::session::Input;
use tim_node_runtime::{Runtime, clock, random};
use tim_store::Block;
use tokio::time::Instant;

/// News that are kept, and for how long: longer than any login takes.
const NEWS_MAX: u64 = 100_000;
const NEWS_KEPT: Duration = Duration::from_secs(120);
/// How long another node may take to end the sessions of an account.
const TELL_LIMIT: Duration = Duration::from_secs(2);
/// How often a node looks for blocks that it was not told of.
const LOOK_INTERVAL_MS: u64 = 30_000;
/// It looks at those that were said within this time: clocks differ, and databases are away for a while.
const LOOK_BACK_MS: i64 = 15 * 60 * 1_000;
/// Most blocks of one database in one look, and in one list.
const LISTED_MAX: usize = 100_000;

/// Why an account was not blocked, or its block not lifted.
#[derive(Debug, thiserror::Error)]
pub enum BlockError {
    /// There is none of that name; nothing was changed.
    #[error("there is no such account")]
    NoSuchAccount,
    /// The database cannot do it now, or it is not known whether it did. It may be done again.
    #[error("{0}")]
    Database(Report),
    /// Who knows the users cannot be asked now; nothing was changed.
    #[error(transparent)]
    Users(Error),
    /// The block cannot be lifted; nothing was changed.
    #[error("the account's name was created twice")]
    CreatedTwice,
}

/// What this node has been told lately: until when accounts are blocked, and when it was told.
#[derive(Debug)]
pub struct BlockNews(ExpiringCache<AccountId, (i64, Instant)>);

impl Default for BlockNews {
    fn default() -> Self {
        Self(ExpiringCache::new(NEWS_MAX, NEWS_KEPT))
    }
}

impl BlockNews {
    /// An account is blocked until a time in Unix milliseconds, as the database says already.
    fn tell(&self, account: &AccountId, until_ms: i64) {
        self.0.insert(account.clone(), (until_ms, clock::ordered_now()));
    }

    /// Until when an account is blocked, as far as this node was told since a login began.
    pub fn until(&self, account: &AccountId, begun: Instant) -> Option<i64> {
        let (until_ms, told) = self.0.get(account)?;
        (told >= begun && until_ms > clock::wall_ms()).then_some(until_ms)
    }
}

/// Blocks an account until a time in Unix milliseconds; the nodes that could not be told, which find out by themselves.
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
    let revoked = match until_ms > clock::wall_ms() {
        true => revocation::raise_stamp(&accounts.runtime, account).await,
        false => Ok(()),
    };
    let untold = tell_all(accounts, account, until_ms).await;
    revoked.map(|()| untold).map_err(BlockError::Database)
}

/// Whether there is somebody to block. Users that are elsewhere have no row here before their first login.
async fn is_known(accounts: &Accounts, account: &AccountId) -> Result<bool, BlockError> {
    if accounts
        .find(account)
        .await
        .map_err(BlockError::Database)?
        .is_some()
    {
        return Ok(true);
    }
    let is_elsewhere = Box::pin(accounts.is_elsewhere(account)).await;
    let is_elsewhere = is_elsewhere.map_err(BlockError::Users)?;
    if is_elsewhere && accounts.replicates() {
        // A block is replicated with its account's row. Rows without a password cannot conflict, so a block need not wait for
        // the registrar.
        let row = users::without_password(account);
        let created = Box::pin(accounts.runtime.databases.create_account(&row)).await;
        created.map_err(BlockError::Database)?;
    }
    Ok(is_elsewhere)
}

/// Lifts a block.
#[crate::boxed]
pub async fn unblock(accounts: &Accounts, account: &AccountId) -> Result<Vec<NodeName>, BlockError> {
    block(accounts, account, 0).await
}

/// All blocks that are in force, of all databases of the map; those of a range that is just moving may be missing.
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

pub(super) async fn tell_all(accounts: &Accounts, account: &AccountId, until_ms: i64) -> Vec<NodeName> {
    end_here(accounts, account, until_ms);
    let untold = tell_others(&accounts.runtime, account, Ending::Blocked { until_ms }).await;
    if until_ms > clock::wall_ms() {
        accounts.revoke_address(account).await;
    }
    untold
}

/// Tells every node that an account is deleted; those that could not be told.
#[crate::boxed]
pub async fn tell_deleted(accounts: &Accounts, account: &AccountId) -> Vec<NodeName> {
    // Before the deletion task wakes, because it releases the address.
    accounts.revoke_address(account).await;
    deletion::end_here(accounts, account);
    tell_others(&accounts.runtime, account, Ending::Deleted).await
}

async fn tell_others(runtime: &Runtime, account: &AccountId, ending: Ending) -> Vec<NodeName> {
    // Also those that leave: they have sessions until they have left.
    let others: Vec<NodeName> = runtime.members.borrow().nodes().keys().cloned().collect();
    let told = others
        .into_iter()
        .filter(|name| *name != runtime.name)
        .map(|name| async move {
            let telling = runtime.peers.end_account(&name, account, ending);
            match tokio::time::timeout(TELL_LIMIT, telling).await {
                Ok(Some(_)) => None,
                _ => Some(name),
            }
        });
    let told = futures::future::join_all(told).await;
    told.into_iter().flatten().collect()
}

/// Takes the news: whoever of the account is here is told to stay away. How many sessions.
pub fn end_here(accounts: &Accounts, account: &AccountId, until_ms: i64) -> usize {
    accounts.block_news.tell(account, until_ms);
    if until_ms <= clock::wall_ms() {
        return 0;
    }
    let sessions = accounts.runtime.local_accounts.sessions_of(account);
    log_out(&accounts.runtime, &sessions);
    sessions.len()
}

fn log_out(runtime: &Runtime, sessions: &[SessionId]) {
    for session in sessions {
        // It may have ended by itself.
        let _ = runtime.sessions.post(*session, Input::LogOut);
    }
}

/// Ends the sessions here of an account that was blocked when a list was read. The database is asked once more, behind
/// the look at the sessions: the block may have been lifted since, and the account have logged in again.
async fn end_if_blocked(runtime: &Runtime, account: &AccountId) {
    let sessions = runtime.local_accounts.sessions_of(account);
    if sessions.is_empty() {
        return;
    }
    if let Ok(Some(_)) = runtime.databases.blocked_until(account).await {
        log_out(runtime, &sessions);
    }
}

/// Looks for blocks that this node was not told of, until the process ends.
#[crate::boxed]
pub async fn follow(runtime: Arc<Runtime>) {
    loop {
        let wait = random::jittered_ms(LOOK_INTERVAL_MS);
        tokio::time::sleep(Duration::from_millis(wait)).await;
        let said_after_ms = clock::wall_ms() - LOOK_BACK_MS;
        for name in runtime.databases.migrated() {
            if runtime.databases.trouble_at(&name).is_some() {
                continue;
            }
            match runtime
                .databases
                .list_blocks(&name, said_after_ms, LISTED_MAX)
                .await
            {
                Ok(blocks) => {
                    for block in blocks {
                        end_if_blocked(&runtime, &block.account).await;
                    }
                }
                Err(report) => tracing::debug!(database = %name, %report, "blocks are looked for later"),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_count_for_logins_that_were_under_way_when_they_came() {
        let news = BlockNews::default();
        let account = AccountId::new("bob").unwrap();
        let until_ms = clock::wall_ms() + 3_600_000;
        let before = clock::ordered_now();
        news.tell(&account, until_ms);
        assert_eq!(news.until(&account, before), Some(until_ms));
        let after = clock::ordered_now();
        assert_eq!(news.until(&account, after), None, "the database was asked since");
        news.tell(&account, 0);
        assert_eq!(news.until(&account, before), None, "lifted");
    }
}
