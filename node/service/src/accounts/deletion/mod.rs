//! Deleted accounts: what is asked for is durable before it is answered, and done by whichever nodes live.
//!
//! 1. **Begin** ([`begin`]): one transaction in the account's partition empties its credential and profile and writes the
//!    task. From then on nobody logs in as it, nothing new begins with it, and every node ends its sessions.
//! 2. **Detach**, at once: no relation, no membership and no rank is left in any conversation of its list, so that messages
//!    to it and from it are refused.
//! 3. **Erase**, when nothing of it can be under way any more ([`tim_config::Deletion::settle_seconds`]): what it sent, its
//!    cursors, its lists, and at last the task.
//!
//! Each step may be done again, by any node, so nothing needs to know how far another one came: the task is done by the node
//! whose turn it is in the view ([`turn`]), and begins anew where that has died. What a repartition copies is erased
//! when it has been copied.

mod address;
mod steps;

use crate::accounts::{Accounts, blocks};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, NodeName};
use tim_node_runtime::{Runtime, clock, random};
use tim_store::Deletion;
use tokio::sync::Notify;

/// How often a node looks for deletions that it was not told of, or that are its turn now.
const LOOK_INTERVAL_MS: u64 = 10_000;
/// The block of an account that is deleted, as it is told: for ever.
const FOR_EVER_MS: i64 = i64::MAX;

/// Wakes those who delete.
#[derive(Debug, Default)]
pub struct DeletionNews {
    /// Rung when a deletion has begun.
    begun: Notify,
}

/// A deletion that has begun.
#[derive(Debug)]
pub struct Begun {
    /// The task.
    pub deletion: Deletion,
    /// Nodes that could not be told; they find out by themselves.
    pub untold: Vec<NodeName>,
}

/// Begins to delete an account; nothing when there is none of that id (any more).
#[crate::boxed]
pub async fn begin(
    accounts: &Accounts,
    account: &AccountId,
    sent: SentMessages,
) -> Result<Option<Begun>, Report> {
    let Some(deletion) = record(accounts, account, sent).await? else {
        return Ok(None);
    };
    let untold = blocks::tell_deleted(accounts, account).await;
    Ok(Some(Begun { deletion, untold }))
}

/// Writes the task without notifying the nodes.
pub(super) async fn record(
    accounts: &Accounts,
    account: &AccountId,
    sent: SentMessages,
) -> Result<Option<Deletion>, Report> {
    let wanted = Deletion {
        account: account.clone(),
        begun_ms: clock::wall_ms(),
        sent,
        foreign: false,
    };
    if accounts.replicates() {
        // The account may have been created in another data centre a moment ago.
        accounts.find(account).await?;
    }
    // Of those who were never here there may be something all the same: what others have said to them.
    let unknown_too = accounts.users.are_elsewhere();
    let databases = &accounts.runtime.databases;
    databases.begin_deletion(&wanted, unknown_too).await
}

/// Until when nobody logs in as a deleted account. One that belongs to another system may come back when nothing of it can
/// be under way any more; the database keeps it out until its deletion has ended.
fn out_until_ms(accounts: &Accounts) -> i64 {
    if !frees_ids(accounts) {
        return FOR_EVER_MS;
    }
    clock::wall_ms().saturating_add(settle_ms(&accounts.runtime))
}

/// Whether a deleted ID may be used again. With several data centres a deletion is final, so that late changes cannot undo it.
fn frees_ids(accounts: &Accounts) -> bool {
    accounts.users.are_elsewhere() && !accounts.replicates()
}

fn settle_ms(runtime: &Runtime) -> i64 {
    i64::try_from(runtime.config.accounts.deletion.settle_seconds * 1_000).unwrap_or(i64::MAX)
}

/// Takes the news: sessions end, and what is remembered of the account is forgotten. How many sessions.
pub fn end_here(accounts: &Accounts, account: &AccountId) -> usize {
    accounts.forget(account);
    accounts.deletion_news.begun.notify_one();
    blocks::end_here(accounts, account, out_until_ms(accounts))
}

/// The accounts that are being deleted, of all databases of the map; those of a range that is just moving may be missing.
#[crate::boxed]
pub async fn list(runtime: &Runtime) -> Result<Vec<Deletion>, Report> {
    let mut all = Vec::new();
    for name in runtime.databases.map().databases() {
        all.extend(runtime.databases.deletions(name).await?);
    }
    all.sort_by(|one, other| one.account.cmp(&other.account));
    all.dedup_by(|one, other| one.account == other.account);
    Ok(all)
}

/// Whose turn a deletion is, by rendezvous hashing: the others would do the same over again.
fn is_our_turn(runtime: &Runtime, account: &AccountId) -> bool {
    runtime.owns(&[b"deletion\0", account.as_bytes()].concat())
}

/// Deletes what is to be deleted, until the process ends.
#[crate::boxed]
pub async fn run(accounts: Arc<Accounts>) {
    // Before it serves no deletion is its turn.
    let mut members = accounts.runtime.members.clone();
    let _ = members
        .wait_for(|members| members.view().contains(&accounts.runtime.name))
        .await;
    let mut detached = HashSet::new();
    loop {
        let wait_ms = match Box::pin(look(&accounts, &mut detached)).await {
            Some(erasable_in_ms) => random::jittered_ms(LOOK_INTERVAL_MS).min(erasable_in_ms),
            None => random::jittered_ms(LOOK_INTERVAL_MS),
        };
        let news = accounts.deletion_news.begun.notified();
        let _ = tokio::time::timeout(Duration::from_millis(wait_ms.max(1)), news).await;
    }
}

/// One look over all databases; in how many milliseconds the next account may be erased, if one waits for that alone.
async fn look(accounts: &Arc<Accounts>, detached: &mut HashSet<AccountId>) -> Option<u64> {
    let mut found = Vec::new();
    for name in accounts.runtime.databases.migrated() {
        if accounts.runtime.databases.trouble_at(&name).is_some() {
            continue;
        }
        match accounts.runtime.databases.deletions(&name).await {
            Ok(deletions) => found.extend(deletions),
            Err(report) => tracing::debug!(database = %name, %report, "deletions are looked for later"),
        }
    }
    let known: HashSet<AccountId> = found.iter().map(|one| one.account.clone()).collect();
    detached.retain(|account| known.contains(account));
    for deletion in &found {
        // This node was not told: sessions may be here, and what is remembered of it may be wrong.
        if !accounts.was_told_deleted(&deletion.account) {
            // First of all: a login that begins after the news is not stopped by them, and must not find it remembered.
            accounts.forget(&deletion.account);
            blocks::end_here(accounts, &deletion.account, out_until_ms(accounts));
        }
    }
    found.retain(|deletion| is_our_turn(&accounts.runtime, &deletion.account));
    for deletion in &found {
        if !detached.contains(&deletion.account) {
            match Box::pin(steps::detach(&accounts.runtime, deletion)).await {
                Ok(()) => {
                    detached.insert(deletion.account.clone());
                }
                Err(stopped) => stopped.tell(),
            }
        }
    }
    erase(accounts, &found, detached).await
}

async fn erase(accounts: &Arc<Accounts>, found: &[Deletion], detached: &HashSet<AccountId>) -> Option<u64> {
    let settle_ms = settle_ms(&accounts.runtime);
    let mut next = None;
    for deletion in found.iter().filter(|one| detached.contains(&one.account)) {
        let left_ms = deletion
            .begun_ms
            .saturating_add(settle_ms)
            .saturating_sub(clock::wall_ms());
        if let Ok(left_ms @ 1..) = u64::try_from(left_ms) {
            next = Some(next.map_or(left_ms, |next: u64| next.min(left_ms)));
            continue;
        }
        match Box::pin(steps::erase(accounts, deletion)).await {
            Ok(()) => {
                accounts.runtime.metrics.account_deleted();
                tracing::info!("an account has been deleted");
            }
            Err(stopped) => stopped.tell(),
        }
    }
    next
}
