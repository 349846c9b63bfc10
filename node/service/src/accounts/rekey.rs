//! Gives an account's encrypted conversations new key epochs after its keys have begun a new generation.
//!
//! The transaction that stores the keys also marks the account as pending, and the mark is cleared only after
//! every conversation has its new epoch. Any node may repeat a pass: an extra epoch only makes the senders
//! start new sessions.

use crate::draft::Draft;
use crate::error::Error;
use crate::principal::Principal;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt};
use std::time::Duration;
use tim_catalogue::protocol::ADDRESS_MOVING;
use tim_catalogue::storage::DISK_FULL;
use tim_core::account_keys::KeyGeneration;
use tim_core::conversation::{Operation, Refusal, RoomOperation};
use tim_core::duty::Duty;
use tim_core::id::{AccountId, ContentHash, DatabaseName};
use tim_core::inbox::{Relationship, Summary};
use tim_core::submit::Outcome;
use tim_federation::Address;
use tim_node_runtime::Runtime;
use tim_node_runtime::change_feed::Changes;
use tim_node_runtime::databases::Urgency;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::{Hosting, HostingState, Listed, ListedConversation, RareRows};

/// Submissions in flight: enough for a group commit.
const REKEYS_AT_ONCE: usize = 32;
/// The time limit for one conversation.
const REKEY_TIMEOUT: Duration = Duration::from_secs(10);
const SCAN_INTERVAL: Duration = Duration::from_secs(5);
/// An account that has been pending for less time is probably being handled by its request.
const GRACE: Duration = Duration::from_secs(5);

/// Adds what the commit needs to sign a draft of an address.
pub(crate) trait Originate: Sync {
    fn originate(&self, draft: Draft) -> BoxFuture<'_, Result<Draft, Error>>;
}

/// Changes the epochs and clears the account's mark. After an error the account stays pending.
///
/// An address needs a `signer`. Without that, or while this cluster is handing the address over, it stays
/// pending and the result is `false`.
#[crate::boxed]
pub(crate) async fn rekey(
    runtime: &Runtime,
    signer: Option<&dyn Originate>,
    account: &AccountId,
    generation: KeyGeneration,
) -> Result<bool, Error> {
    let databases = &runtime.databases;
    if let Some(address) = Address::of(account).filter(|_| runtime.ids.has_addresses()) {
        let hosting = databases.host(&address).await?.and_then(|host| host.hosting);
        let has_left =
            |hosting: Hosting| matches!(hosting.state, HostingState::Leaving | HostingState::Erasing);
        if signer.is_none() || hosting.is_none_or(has_left) {
            return Ok(false);
        }
    }
    // A conversation that is listed, joined or encrypted after these reads gets its epoch after the keys were
    // stored.
    let list = databases
        .inbox_list(Changes::default(), account)
        .await?
        .conversations();
    let keys = Vec::from_iter(list.iter().map(|(key, _)| *key));
    let summaries = databases.inbox_summaries(account, &keys, Urgency::Now).await?;
    let principal = Principal::administered(account.clone(), None);
    let mut drafts = Vec::new();
    for ((_, listed), summary) in list.iter().zip(summaries) {
        if summary.is_some_and(|summary| needs_rekey(&summary)) {
            drafts.push(draft(&principal, listed.clone()));
        }
    }
    futures::stream::iter(drafts)
        .map(Ok)
        .try_for_each_concurrent(REKEYS_AT_ONCE, |draft| submit(runtime, signer, draft))
        .await?;
    databases.finish_rekey(account, generation).await?;
    Ok(true)
}

fn needs_rekey(summary: &Summary) -> bool {
    let is_member = match summary.relationship {
        Relationship::Direct(_) => true,
        // An invited account gets grants too.
        Relationship::Room(standing) => standing.is_member() || standing.is_invited(),
    };
    summary.is_encrypted && is_member
}

fn draft(principal: &Principal, listed: ListedConversation) -> Draft {
    let empty = (Bytes::new(), ContentHash::default());
    match listed.what {
        Listed::Direct(peer) => Draft::new(principal, (listed.conversation, peer), Operation::Rekey, empty),
        Listed::Room(room) => {
            let target = (room, principal.account.clone());
            Draft::in_room(principal, target, RoomOperation::Rekey, empty)
        }
    }
}

async fn submit(runtime: &Runtime, signer: Option<&dyn Originate>, mut draft: Draft) -> Result<(), Error> {
    if let Some(signer) = signer {
        draft = match signer.originate(draft).await {
            // The conversation is being copied. The other host gives it a new epoch, or else the end of the
            // copy does.
            Err(Error::Unavailable(cause, _)) if cause.code == ADDRESS_MOVING.code => return Ok(()),
            finished => finished?,
        };
    }
    match tokio::time::timeout(REKEY_TIMEOUT, runtime.engine.tell(draft.submission)).await {
        Ok(Some(Outcome::Refused(Refusal::DiskFull))) => Err(Error::Database(&DISK_FULL)),
        // Any other refusal means that the conversation is gone.
        Ok(Some(Outcome::Stored { .. } | Outcome::Refused(_))) => Ok(()),
        Ok(Some(Outcome::Busy) | None) | Err(_) => Err(Error::overloaded(
            "the keys are stored, but a conversation has no new key epoch yet; repeat the request",
        )),
    }
}

/// Finishes interrupted passes. It stores no position, because a finished account leaves the list.
struct Resumption<'a> {
    runtime: &'a Runtime,
    signer: &'a dyn Originate,
}

/// Never returns.
pub(crate) async fn resume(runtime: &Runtime, signer: &dyn Originate) {
    let schedule = Schedule::per_database(SCAN_INTERVAL).after(SCAN_INTERVAL);
    jobs::repeat(runtime, &Resumption { runtime, signer }, schedule).await;
}

impl Job for Resumption<'_> {
    fn kind(&self) -> Kind {
        Kind::KeyEpochs
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.runtime.databases.may_have(database, RareRows::PendingRekeys)
            && self.runtime.owns(Duty::KeyEpochs(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.scan(run)
    }
}

impl Resumption<'_> {
    #[crate::boxed]
    async fn scan(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        let databases = &self.runtime.databases;
        let name = run.database();
        let mut after = None;
        loop {
            let earlier = databases.pending_rekeys(&name, after).await?;
            if earlier.is_empty() {
                return Ok(());
            }
            let earlier = Vec::from_iter(earlier.into_iter().filter_map(|row| row.item.ok()));
            run.pace_for(GRACE).await?;
            for row in databases.pending_rekeys(&name, after).await? {
                after = Some(row.cursor);
                let slot = row.cursor.slot();
                let pending = run.item("an account", slot, row.item)?;
                let Some((account, generation)) = pending.filter(|pending| earlier.contains(pending)) else {
                    continue;
                };
                match rekey(self.runtime, Some(self.signer), &account, generation).await {
                    Ok(false) => {}
                    Ok(true) => tracing::info!("finished an interrupted change of key epochs"),
                    // Even in an outage: the next account's conversations may be in other databases.
                    Err(error) => run.skip("an account", slot, &error.into_report()),
                }
                run.pace().await?;
            }
        }
    }
}
