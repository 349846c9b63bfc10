//! Finds the accounts whose run of unread messages begins with a given message.
//!
//! Only a run's first message causes `message.unread`, so nothing records who has been reminded. What is
//! unread is decided by the scan of the conversation list, which this module runs over parts of the log.

use super::details::hosted;
use crate::lists::PREVIEWS;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::conversation::{Entry, EventRef, Standing};
use tim_core::id::{AccountId, ConversationId, RoomId, Seq};
use tim_core::inbox::MAX_UNREAD;
use tim_core::placement;
use tim_node_runtime::Runtime;
use tim_node_runtime::databases::{Databases, Urgency};
use tim_store::{EventBody, InboxQuery, MemberStateId};

/// Larger rooms cause no reminders.
pub(super) const ROOM_MEMBERS_MAX: u32 = 100;
/// The entries of the first, short scan.
const NEARBY_ENTRIES: u64 = 4;
/// How many scans look for a member's answer, each over [`MAX_UNREAD`] later messages.
const SCANS_MAX: usize = 100;

/// Returns the events for the content of a reminder.
#[crate::boxed]
pub(super) async fn events(runtime: &Runtime, message: &EventBody) -> Result<Vec<EventBody>, Report> {
    let databases: &Databases = &runtime.databases;
    let (conversation, room, entry, mut accounts) = match message {
        EventBody::Message {
            conversation,
            to,
            entry,
        } => (*conversation, None, entry, BTreeSet::from([to.clone()])),
        EventBody::RoomMessage { room, entry } => {
            let members = members_of(databases, room).await?;
            (placement::room_conversation(room), Some(room), entry, members)
        }
        _ => return Ok(Vec::new()),
    };
    // The scans would omit these accounts too, but at the cost of reads.
    accounts.retain(|account| *account != entry.sender && entry.notifies(account));
    let accounts = hosted(runtime, accounts).await?;
    let ids = Vec::from_iter(accounts.into_iter().map(|account| MemberStateId {
        conversation,
        account,
    }));
    let states = databases.member_states(&ids).await?;
    let mut checks = Vec::new();
    for (id, state) in ids.iter().zip(states) {
        if !state.is_some_and(|state| state.muted.is_set || state.has_read(entry.mid())) {
            checks.push(event_for(databases, id, room, entry));
        }
    }
    // Concurrent reads share their statements.
    Ok(try_join_all(checks).await?.into_iter().flatten().collect())
}

async fn members_of(databases: &Databases, room: &RoomId) -> Result<BTreeSet<AccountId>, Report> {
    let stored = databases.room(room).await?;
    if stored.is_none_or(|stored| stored.members > ROOM_MEMBERS_MAX) {
        return Ok(BTreeSet::new());
    }
    let members = databases.room_accounts(room, &[Standing::MEMBER]).await?;
    Ok(members.into_iter().collect())
}

/// Returns an account's event, if the message is its first unread one.
#[crate::boxed]
async fn event_for(
    databases: &Databases,
    id: &MemberStateId,
    room: Option<&RoomId>,
    entry: &Entry,
) -> Result<Option<EventBody>, Report> {
    let Some(query) = query_of(databases, &id.account, id.conversation).await? else {
        return Ok(None);
    };
    // For a member who has stopped reading, the short scan saves one over a hundred messages.
    for after in [Seq(entry.seq.0.saturating_sub(NEARBY_ENTRIES)), Seq(0)] {
        let (first, _) = scan(databases, &query, after, entry.seq).await?;
        if first.is_none_or(|first| first.id != entry.key) {
            return Ok(None);
        }
    }
    if is_answered(databases, &query, entry).await? {
        return Ok(None);
    }
    Ok(Some(EventBody::Unread {
        account: id.account.clone(),
        room: room.cloned(),
        entry: entry.clone(),
    }))
}

async fn query_of(
    databases: &Databases,
    account: &AccountId,
    conversation: ConversationId,
) -> Result<Option<InboxQuery>, Report> {
    let keys = [databases.inbox_key(conversation)?];
    let mut summaries = databases.inbox_summaries(account, &keys, Urgency::Now).await?;
    Ok(summaries.pop().flatten().map(|summary| InboxQuery {
        account: account.clone(),
        conversation,
        summary,
        peer: None,
        has_open_request: false,
        with_markers: false,
    }))
}

/// Returns whether a later message of the account has marked this one as read.
async fn is_answered(databases: &Databases, query: &InboxQuery, entry: &Entry) -> Result<bool, Report> {
    let after = Seq(entry.seq.0.saturating_sub(1));
    let mut until = query.summary.head;
    for _ in 0..SCANS_MAX {
        let (first, count) = scan(databases, query, after, until).await?;
        let Some(first) = first else {
            return Ok(true);
        };
        if first.mid <= entry.mid() {
            return Ok(false);
        }
        if count < MAX_UNREAD {
            return Ok(true);
        }
        // The count has stopped at its limit, so the run may begin earlier.
        let Some(reached) = databases.entry_by_mid(&query.conversation, first.mid).await? else {
            break;
        };
        until = reached.seq;
    }
    // A needless reminder is better than a missing one.
    Ok(false)
}

/// Returns the first unread message and their count, as if the log had only the positions `(after, until]`.
#[crate::boxed]
async fn scan(
    databases: &Databases,
    query: &InboxQuery,
    after: Seq,
    until: Seq,
) -> Result<(Option<EventRef>, u32), Report> {
    let mut query = query.clone();
    query.summary.head = query.summary.head.min(until);
    query.summary.trimmed = query.summary.trimmed.max(after);
    let details = databases.inbox_details(&[query], PREVIEWS).await?.pop();
    Ok(details.map_or((None, 0), |details| (details.first_unread, details.unread)))
}
