//! The job that erases a deleted account's data, and then its task.
//!
//! Each finished conversation leaves the account's list, so the stored position only has to cover the one in
//! progress. The peer of a direct conversation keeps it listed, because the peer's own deletion finds its
//! messages through that list.

use super::address::close_address_of;
use super::steps::{detach_one, detach_together, ids, keep, notify_others};
use super::{abandoned, frees_id, is_our_turn};
use crate::accounts::Accounts;
use crate::accounts::endings::settle_ms;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::DAMAGED_ROW;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Seq};
use tim_core::placement;
use tim_node_runtime::jobs::{Job, Kind, Pass, Run, Stopped};
use tim_store::erase::BATCH_MAX;
use tim_store::withdrawals::{self, Deleted, Withdrawal};
use tim_store::{DeletedId, Deletion, Listed, ListedConversation, Removal, job};
use tokio::sync::Semaphore;

/// The longest wait before skipped conversations are tried again.
const BACKOFF_MAX: Duration = Duration::from_secs(10);

struct Erasure {
    accounts: Arc<Accounts>,
    turns: Arc<Semaphore>,
    account: AccountId,
    begun_ms: i64,
    /// The position in each unfinished conversation, by [`Self::log_key`].
    positions: Mutex<HashMap<[u8; 16], Seq>>,
}

/// Returns once the account is erased, or another node has taken over. It holds one of `turns` while it
/// works.
#[crate::boxed]
pub(super) async fn run(accounts: Arc<Accounts>, turns: Arc<Semaphore>, deletion: Deletion) {
    let Deletion {
        account, begun_ms, ..
    } = deletion;
    let job = Erasure {
        accounts,
        turns,
        account,
        begun_ms,
        positions: Mutex::default(),
    };
    let runtime = &job.accounts.runtime;
    let id = job.account.as_bytes();
    let (database, _) = runtime.databases.place_slot(placement::slot(id));
    let run = Run::new(runtime, &job, database, &[id, &begun_ms.to_be_bytes()].concat());
    run.set_due(begun_ms.saturating_add(settle_ms(runtime)));
    run.finish(BACKOFF_MAX).await;
}

/// Returns the conversations that an account has besides those of its list. No other account can read them,
/// so they are removed even if sent messages are kept.
pub(crate) fn own_conversations(account: &AccountId) -> [ConversationId; 2] {
    [
        placement::system_conversation(account),
        placement::direct_conversation(account, account),
    ]
}

/// Returns whether a removal needs another call.
fn has_more(removal: Removal) -> Result<bool, Stopped> {
    match removal {
        Removal::Done => Ok(false),
        Removal::Some => Ok(true),
        Removal::Copying => Err(Stopped::COPYING),
    }
}

/// Checks the result of a removal that has a single page.
fn done(removal: Removal) -> Result<(), Stopped> {
    has_more(removal).map(drop)
}

impl Job for Erasure {
    fn kind(&self) -> Kind {
        Kind::AccountDeletion
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        is_our_turn(&self.accounts.runtime, &self.account)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.erase(run)
    }
}

impl Erasure {
    #[crate::boxed]
    async fn erase(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let runtime = &self.accounts.runtime;
        let _turn = self.turns.acquire().await;
        if let Some((log, seq)) = run.position().await?.split_first_chunk()
            && let Ok(seq) = seq.try_into()
        {
            self.positions.lock().insert(*log, Seq(u64::from_be_bytes(seq)));
        }
        // Meanwhile the policy may have changed, or another node may have finished and freed the ID.
        let pending = runtime.databases.pending_deletion(&self.account).await?;
        let Some(deletion) = &pending.filter(|pending| pending.begun_ms == self.begun_ms) else {
            return Ok(());
        };
        close_address_of(runtime, deletion).await?;
        let conversations = runtime.databases.listed(&self.account).await?;
        let mut is_complete = true;
        let mut rest = conversations.as_slice();
        // Batches begin small, so that the pace can adapt before one locks many conversations.
        let mut size = 1;
        while !rest.is_empty() {
            run.set_progress(conversations.len() - rest.len(), conversations.len());
            let (batch, later) = rest.split_at(rest.len().min(size));
            is_complete &= self.erase_batch(run, deletion, batch).await?;
            rest = later;
            size = BATCH_MAX.min(2 * size);
        }
        self.remove_own_conversations(run).await?;
        if is_complete {
            self.finish(deletion).await?;
            runtime.metrics.account_deleted();
            tracing::info!("an account has been deleted");
        }
        Ok(())
    }

    /// Returns whether it has skipped no conversation.
    async fn erase_batch(
        &self,
        run: &mut Run<'_>,
        deletion: &Deletion,
        batch: &[ListedConversation],
    ) -> Result<bool, Stopped> {
        // After an error, each conversation is tried alone, and only those that fail are skipped.
        let erased = self.erase_together(deletion, batch).await.unwrap_or_default();
        if let Some(first) = erased.first() {
            run.pace_at(placement::slot(&first.conversation.0)).await?;
        }
        let mut is_complete = true;
        for listed in batch {
            if erased.contains(listed) {
                continue;
            }
            let slot = placement::slot(&listed.conversation.0);
            match self.erase_from(run, deletion, listed).await {
                Ok(()) => run.pace_at(slot).await?,
                Err(Stopped::Failed(report)) => {
                    run.skip("a conversation", slot, &report);
                    is_complete = false;
                }
                Err(stopped) => return Err(stopped),
            }
        }
        Ok(is_complete)
    }

    /// [`Self::erase_from`] for the short, ordinary conversations of a batch, which it returns.
    #[crate::boxed]
    async fn erase_together(
        &self,
        deletion: &Deletion,
        batch: &[ListedConversation],
    ) -> Result<Vec<ListedConversation>, Stopped> {
        // The next owner of the ID needs a row in each direct conversation.
        if frees_id(&self.accounts, deletion) {
            return Ok(Vec::new());
        }
        let runtime = &self.accounts.runtime;
        let databases = &runtime.databases;
        let batch = detach_together(runtime, deletion, batch).await?;
        let batch = abandoned::still_read(runtime, deletion, batch).await?;
        let erased = databases.erase_from_all(&ids(&batch), deletion).await?;
        let batch = keep(batch, erased);
        if batch.is_empty() {
            return Ok(batch);
        }
        let mut traces = Vec::with_capacity(batch.len());
        for listed in &batch {
            notify_others(runtime, deletion, listed);
            let what = Some(listed.what.clone());
            traces.push(Withdrawal::Traces(
                Deleted::of(deletion),
                listed.conversation,
                what,
            ));
        }
        withdrawals::log_all(databases.store(), traces).await;
        done(databases.remove_listings(&self.account, &ids(&batch)).await?)?;
        Ok(batch)
    }

    async fn erase_from(
        &self,
        run: &mut Run<'_>,
        deletion: &Deletion,
        listed: &ListedConversation,
    ) -> Result<(), Stopped> {
        let runtime = &self.accounts.runtime;
        let databases = &runtime.databases;
        let account = &self.account;
        let conversation = &listed.conversation;
        // Repeated, because a request may have been in flight when the account was first detached.
        detach_one(runtime, deletion, listed).await?;
        let mut damage = self.erase_entries(run, deletion, conversation).await?;
        self.remove_grants(run, deletion, conversation).await?;
        if let Some(senders) = abandoned::deleted_senders(runtime, deletion, listed).await? {
            for account in senders {
                let earlier = Deletion {
                    account,
                    ..deletion.clone()
                };
                self.remove_grants(run, &earlier, conversation).await?;
                damage = damage.or(self.erase_entries(run, &earlier, conversation).await?);
            }
            let mut behind = matches!(listed.what, Listed::Room(_)).then_some(Seq(0));
            while let Some(seq) = behind {
                behind = databases.erase_room_details(conversation, seq).await?;
                run.pace_at(placement::slot(&conversation.0)).await?;
            }
        }
        // The conversation stays listed until its damaged rows have been put back or repaired.
        if let Some(report) = damage {
            return Err(report.into());
        }
        notify_others(runtime, deletion, listed);
        done(databases.remove_traces(conversation, account).await?)?;
        if frees_id(&self.accounts, deletion)
            && matches!(&listed.what, Listed::Direct(peer) if peer != account)
        {
            databases.hide_history(conversation, account).await?;
        }
        let traces = Withdrawal::Traces(Deleted::of(deletion), *conversation, Some(listed.what.clone()));
        withdrawals::log(databases.store(), traces).await;
        done(databases.remove_listing(account, conversation).await?)
    }

    /// A position is void under another policy, and after a rewind, which may have undone the work before it.
    fn log_key(&self, deletion: &Deletion, conversation: &ConversationId) -> [u8; 16] {
        let databases = &self.accounts.runtime.databases;
        let policy = [deletion.sent as u8];
        let epoch = databases.rewind_epoch().to_be_bytes();
        job::key(
            databases.store(),
            &[&conversation.0, deletion.account.as_bytes(), &policy, &epoch],
        )
    }

    /// Erases all intact entries, and returns the first damage. The position stays before that.
    async fn erase_entries(
        &self,
        run: &mut Run<'_>,
        deletion: &Deletion,
        conversation: &ConversationId,
    ) -> Result<Option<Report>, Stopped> {
        let databases = &self.accounts.runtime.databases;
        let mut damage = None;
        let mut past_damage = None;
        loop {
            let log = self.log_key(deletion, conversation);
            let stored = self.positions.lock().get(&log).copied();
            let behind = past_damage.or(stored).unwrap_or(Seq(0));
            let page = databases.erase_entries(conversation, deletion, behind).await?;
            damage = damage.or(page.damage);
            let Some(next) = page.next else {
                return Ok(damage);
            };
            if damage.is_some() {
                past_damage = Some(next);
            } else {
                self.positions.lock().insert(log, next);
                run.set_position([&log[..], &next.0.to_be_bytes()].concat());
            }
            run.pace_at(placement::slot(&conversation.0)).await?;
        }
    }

    async fn remove_grants(
        &self,
        run: &mut Run<'_>,
        deletion: &Deletion,
        conversation: &ConversationId,
    ) -> Result<(), Stopped> {
        let databases = &self.accounts.runtime.databases;
        while has_more(databases.remove_grants(conversation, deletion).await?)? {
            run.pace_at(placement::slot(&conversation.0)).await?;
        }
        Ok(())
    }

    async fn remove_own_conversations(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let databases = &self.accounts.runtime.databases;
        for conversation in own_conversations(&self.account) {
            while has_more(databases.remove_conversation(&conversation).await?)? {
                run.pace_at(placement::slot(&conversation.0)).await?;
            }
        }
        Ok(())
    }

    async fn finish(&self, deletion: &Deletion) -> Result<(), Stopped> {
        let databases = &self.accounts.runtime.databases;
        let account = &self.account;
        for conversation in own_conversations(&self.account) {
            let traces = Withdrawal::Traces(Deleted::of(deletion), conversation, None);
            withdrawals::log(databases.store(), traces).await;
        }
        done(databases.remove_reports_about(account).await?)?;
        // A damaged list must not hold up the deletion, and the user of a lost account may sign on again.
        let identities = match databases.device_list(account).await {
            Err(report) if *report.cause() == DAMAGED_ROW => BTreeSet::new(),
            _ if deletion.is_lost => BTreeSet::new(),
            list => list?.sign_ons.index_keys(),
        };
        for identity in identities {
            databases.erase_from_identity(&identity, account).await?;
        }
        if !databases.await_copied_deletions().await? {
            return Err(Stopped::Waiting("a repartition to delete its copy of the rows"));
        }
        let id = if frees_id(&self.accounts, deletion) {
            DeletedId::Free
        } else {
            DeletedId::Taken
        };
        done(databases.finish_deletion(account, id).await?)
    }
}
