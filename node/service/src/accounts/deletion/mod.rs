//! Account deletion. The request is durable before it is acknowledged, and any live node can complete it.
//!
//! 1. **Begin** ([`begin`]): one transaction in the account's partition clears its credential and profile and
//!    writes the task. From then on the account cannot log in or enter new conversations, and every node ends
//!    its sessions.
//! 2. **Detach**, at once: its relations, memberships and ranks are removed from every conversation in its
//!    list, so that messages to and from it are refused.
//! 3. **Erase**, once none of its requests can be in flight ([`tim_config::Deletion::settle_seconds`]): its
//!    messages, cursors and lists are removed, and finally the task.
//!
//! Every step is idempotent. The node that owns the task in the current view (`is_our_turn`) runs it, and the
//! next owner continues at the stored position.

mod abandoned;
mod address;
mod erasure;
mod repeat;
pub mod segments;
mod steps;

pub(crate) use erasure::own_conversations;
pub use repeat::repeat_erasure;

use super::Accounts;
use super::endings::settle_ms;
use super::features::replicates;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::SentMessages;
use tim_core::duty::Duty;
use tim_core::id::{AccountId, NodeName};
use tim_node_runtime::jobs::{Kind, Stopped};
use tim_node_runtime::periodic::Periodic;
use tim_node_runtime::{Runtime, clock, random};
use tim_store::{Deletion, RareRows};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet};

/// Mean interval between polls for deletions whose notification was missed or whose owner has changed.
const POLL_INTERVAL_MS: u64 = 10_000;
/// The accounts that a node erases at once, so that a large one does not hold up the others.
const ERASURES_MAX: usize = 4;

/// A deletion that has begun.
#[derive(Debug)]
pub struct Begun {
    pub deletion: Deletion,
    /// Nodes that could not be notified. They find the deletion by polling.
    pub untold: Vec<NodeName>,
}

/// Begins to delete an account. Returns `None` if it does not exist.
#[crate::boxed]
pub async fn begin(
    accounts: &Accounts,
    account: &AccountId,
    sent: SentMessages,
) -> Result<Option<Begun>, Report> {
    let Some(deletion) = record(accounts, account, sent).await? else {
        return Ok(None);
    };
    let untold = accounts.endings.notify_deleted(account).await;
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
        is_lost: false,
    };
    if replicates(&accounts.runtime) {
        // The account may have been created in another data centre a moment ago.
        accounts.replication.find(account).await?;
    }
    // An external user who has never logged in may still have received messages.
    let unknown_too = accounts.users.are_external();
    let databases = &accounts.runtime.databases;
    databases.begin_deletion(&wanted, unknown_too).await
}

/// Whether a deletion leaves its ID free.
fn frees_id(accounts: &Accounts, deletion: &Deletion) -> bool {
    accounts.endings.frees_ids() || (deletion.is_lost && !replicates(&accounts.runtime))
}

/// Lists the pending deletions in all databases. Those in a slot range that is being moved may be missing.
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

/// Returns whether this node owns a deletion, by rendezvous hashing. Other nodes would only repeat the work.
fn is_our_turn(runtime: &Runtime, account: &AccountId) -> bool {
    runtime.owns(Duty::AccountDeletion(account))
}

/// Runs the pending deletions until the process ends.
#[crate::boxed]
pub async fn run(accounts: Arc<Accounts>) {
    // A node owns no deletion until it is in the view.
    let mut members = accounts.runtime.members.clone();
    let _ = members
        .wait_for(|members| members.view().contains(&accounts.runtime.name))
        .await;
    let erasures = Erasures {
        tasks: JoinSet::new(),
        running: HashMap::new(),
        turns: Arc::new(Semaphore::new(ERASURES_MAX)),
    };
    let pending = Pending {
        detached: HashSet::new(),
        erasures,
        has_polled: false,
    };
    Periodic::new(
        &accounts.runtime.health,
        "pending deletions",
        Duration::from_millis(POLL_INTERVAL_MS),
    )
    .woken_by(&accounts.endings.deletion_begun)
    .run_with(pending, |pending, task| poll(&accounts, pending, task))
    .await;
}

/// This node's unfinished deletions.
struct Pending {
    detached: HashSet<AccountId>,
    erasures: Erasures,
    has_polled: bool,
}

/// Polls all databases once. Detaches the accounts of this node's deletions, and starts their erasures.
#[crate::boxed]
async fn poll(
    accounts: &Arc<Accounts>,
    pending: &mut Pending,
    task: &mut Periodic<'_>,
) -> Result<(), Report> {
    let is_signalled = !std::mem::replace(&mut pending.has_polled, true) || task.was_woken();
    let Pending {
        detached, erasures, ..
    } = pending;
    erasures.remove_finished();
    let mut result = Ok(());
    let mut found = Vec::new();
    for name in accounts.runtime.databases.migrated() {
        // The last probe may be older than a deletion that this node knows of.
        let may_have = is_signalled
            || !detached.is_empty()
            || accounts.runtime.databases.may_have(&name, RareRows::Deletions);
        let error = accounts.runtime.databases.error_at(&name);
        if !may_have || error.is_some_and(|error| Kind::AccountDeletion.waits_during(&error)) {
            continue;
        }
        match accounts.runtime.databases.readable_deletions(&name).await {
            Ok(deletions) => found.extend(deletions),
            Err(report) => result = Err(report),
        }
    }
    let known: HashSet<AccountId> = found.iter().map(|one| one.account.clone()).collect();
    detached.retain(|account| known.contains(account));
    for deletion in &found {
        // This node missed the notification, so it may have sessions and stale cache entries.
        if !accounts.existing.was_recently_deleted(&deletion.account) {
            // Evict first: the block notification does not stop a later login, which must not find the
            // account cached.
            accounts.existing.forget(&deletion.account);
            accounts
                .endings
                .end_blocked_here(&deletion.account, accounts.endings.out_until_ms());
        }
    }
    found.retain(|deletion| is_our_turn(&accounts.runtime, &deletion.account));
    for deletion in &found {
        // An erasure retries by itself, and may already have freed the ID.
        if !detached.contains(&deletion.account) && !erasures.running.contains_key(&deletion.account) {
            match steps::detach(&accounts.runtime, deletion).await {
                Ok(()) => {
                    detached.insert(deletion.account.clone());
                }
                Err(Stopped::Failed(report)) => result = Err(report),
                Err(stopped) => tracing::debug!(?stopped, "a deleted account is detached later"),
            }
        }
    }
    let erasable_in_ms = erasures.start(accounts, found).unwrap_or(u64::MAX);
    let wait_ms = random::jittered_ms(POLL_INTERVAL_MS).min(erasable_in_ms);
    task.set_interval(Duration::from_millis(wait_ms));
    result
}

/// This node's erasures. They are tasks, so that new deletions are detached meanwhile.
struct Erasures {
    tasks: JoinSet<()>,
    running: HashMap<AccountId, AbortHandle>,
    turns: Arc<Semaphore>,
}

impl Erasures {
    fn remove_finished(&mut self) {
        while self.tasks.try_join_next().is_some() {}
        self.running.retain(|_, task| !task.is_finished());
    }

    /// Starts those that have settled. Returns the milliseconds until the next one has, if there is one.
    fn start(&mut self, accounts: &Arc<Accounts>, deletions: Vec<Deletion>) -> Option<u64> {
        let mut waits_ms = Vec::new();
        for deletion in deletions {
            let due_ms = deletion.begun_ms.saturating_add(settle_ms(&accounts.runtime));
            if let Ok(wait_ms @ 1..) = u64::try_from(due_ms.saturating_sub(clock::wall_ms())) {
                waits_ms.push(wait_ms);
                continue;
            }
            self.running.entry(deletion.account.clone()).or_insert_with(|| {
                self.tasks.spawn(erasure::run(
                    Arc::clone(accounts),
                    Arc::clone(&self.turns),
                    deletion,
                ))
            });
        }
        waits_ms.into_iter().min()
    }
}
