//! Finds the messages that earlier deletions have kept in a conversation whose last reader is now erased.
//!
//! Nothing else leads to them afterwards, so they would outlast their tenant's erasure.

use crate::chat::{PAGE_MESSAGES_MAX, Visibility};
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, ConversationId, Mid};
use tim_core::inbox::HistoryRange;
use tim_node_runtime::Runtime;
use tim_store::{Deletion, Listed, ListedConversation};

const PAGE_BYTES: usize = 1 << 20;

fn applies(runtime: &Runtime, deletion: &Deletion) -> bool {
    runtime.config.tenants.enabled && deletion.sent != SentMessages::Kept && !deletion.is_lost
}

/// Keeps the conversations that someone else can still read, and that so have no [`deleted_senders`].
pub(super) async fn still_read(
    runtime: &Runtime,
    deletion: &Deletion,
    batch: Vec<ListedConversation>,
) -> Result<Vec<ListedConversation>, Report> {
    if !applies(runtime, deletion) {
        return Ok(batch);
    }
    let mut peers = Vec::new();
    let mut rooms = Vec::new();
    for listed in &batch {
        match &listed.what {
            Listed::Direct(peer) => peers.push(peer.clone()),
            Listed::Room(room) => rooms.push(room.clone()),
        }
    }
    let mut deleted = runtime.databases.deleted_accounts(&peers).await?.into_iter();
    let mut rooms = runtime.databases.rooms(&rooms).await?.into_iter();
    let mut kept = batch;
    kept.retain(|listed| match listed.what {
        Listed::Direct(_) => deleted.next().flatten().is_none(),
        Listed::Room(_) => rooms.next().flatten().is_none_or(|room| !room.cancelled),
    });
    Ok(kept)
}

/// Returns the conversation's deleted senders of the same tenant, or `None` if its other content must stay.
pub(super) async fn deleted_senders(
    runtime: &Runtime,
    deletion: &Deletion,
    listed: &ListedConversation,
) -> Result<Option<Vec<AccountId>>, Report> {
    let databases = &runtime.databases;
    if !applies(runtime, deletion) {
        return Ok(None);
    }
    let senders = match &listed.what {
        Listed::Direct(peer) => vec![peer.clone()],
        Listed::Room(room) => match databases.rooms(std::slice::from_ref(room)).await?.pop().flatten() {
            Some(room) if room.cancelled && room.founder().is_none() => {
                senders(runtime, &listed.conversation).await?
            }
            _ => return Ok(None),
        },
    };
    let tenant = databases
        .recorded_tenant(&deletion.account)
        .await?
        .unwrap_or_default();
    let senders = databases.accounts_in(&tenant, senders).await?;
    let deleted = databases.deleted_accounts(&senders).await?;
    Ok(Some(
        senders
            .into_iter()
            .zip(deleted)
            .filter_map(|(sender, deleted)| deleted.map(|_| sender))
            .collect(),
    ))
}

async fn senders(runtime: &Runtime, conversation: &ConversationId) -> Result<Vec<AccountId>, Report> {
    let mut senders = BTreeSet::new();
    let mut after = Mid(0);
    let all = Visibility::all();
    loop {
        let range = HistoryRange::After(after);
        let page =
            runtime
                .databases
                .visible_history(conversation, &all, range, PAGE_MESSAGES_MAX, PAGE_BYTES);
        let (entries, _) = page.await?;
        let Some(last) = entries.last() else {
            return Ok(Vec::from_iter(senders));
        };
        after = last.mid();
        senders.extend(entries.into_iter().map(|entry| entry.sender));
    }
}
