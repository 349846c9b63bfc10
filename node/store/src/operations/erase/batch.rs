//! The steps of a deletion for many conversations in one transaction, with the statements that one needs.
//!
//! They take only the usual case, and return for each conversation whether they have. The caller runs the
//! other steps of this module for the rest.

use std::collections::{HashMap, HashSet};

use tim_core::conversation::{ConversationState, Entry, EntryKind, Relations, SentMessages};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_core::placement;

use super::entries::{next_version, replace_entries, replacement};
use super::removal::remove_traces_in;
use super::room::{Detachments, Leaving, remaining};
use crate::sql::admit::{Admitted, ConversationKey, admit_rows_text};
use crate::sql::entity::{ANNOTATION, SEGMENT_ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Rewritable};
use crate::sql::queries::Query;
use crate::sql::statement::KeyRows;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::deletion::Deletion;
use crate::tables::segment::SEGMENT;
use crate::tables::{conversation, erasure_marker, room};

/// The most conversations of one call. Their entries then take at most 16 MiB.
pub const BATCH_MAX: usize = 32;
/// The longest log that a batch erases. It has no complete segment, and so no search filter.
const ENTRIES_MAX: u64 = 64;

const _: () = assert!(ENTRIES_MAX < SEGMENT);

/// A locked conversation that is neither replicated nor encrypted.
struct Locked {
    /// Its position in the call.
    index: usize,
    id: ConversationId,
    key: ConversationKey,
    state: ConversationState,
    is_room: bool,
}

/// [`super::detach_from_chat`] and [`super::detach_from_room`], except for the rooms that the account has
/// founded. With `announce_ns`, the wall clock, it stores the webhook events. Safe to repeat.
pub async fn detach_all(
    database: &Database,
    conversations: &[(ConversationId, Epoch)],
    account: &AccountId,
    announce_ns: Option<i64>,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            detach_all_in(transaction, conversations, account, announce_ns).await
        })
        .await
}

/// [`super::entries()`] and [`super::remove_traces`] for short logs of small entries without edits, reactions
/// and mentions. Safe to repeat.
pub async fn erase_all(
    database: &Database,
    conversations: &[(ConversationId, Epoch)],
    deletion: &Deletion,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            erase_all_in(transaction, conversations, deletion).await
        })
        .await
}

/// Also returns the result of each conversation, for the caller to set.
async fn lock(
    transaction: &mut Transaction,
    conversations: &[(ConversationId, Epoch)],
) -> Result<(Vec<Locked>, Vec<Admitted<bool>>), StoreError> {
    let uses = Vec::from_iter(
        conversations
            .iter()
            .map(|(id, epoch)| (placement::slot(&id.0), *epoch)),
    );
    let admitted = transaction.admit(&uses, Access::Write).await?;
    transaction
        .written
        .narrow(conversations.iter().map(|(id, _)| &id.0[..]));
    let indexes = Vec::from_iter((0..admitted.len()).filter(|index| admitted[*index].is_ok()));
    let ids = Vec::from_iter(indexes.iter().map(|index| conversations[*index].0));
    let states = conversation::lock_plain(transaction, &ids).await?;
    let mut locked = Vec::new();
    for ((index, id), state) in indexes.into_iter().zip(ids).zip(states) {
        if let Some((state, is_room)) = state {
            let key = transaction.database.key_of(&id);
            locked.push(Locked {
                index,
                id,
                key,
                state,
                is_room,
            });
        }
    }
    let results = admitted.into_iter().map(|admitted| admitted.map(|()| false));
    Ok((locked, results.collect()))
}

/// Returns key rows for the conversations, or for an account's rows in them. A place is a position in
/// `locked`.
fn keys_of(locked: &[Locked], account: Option<&RowKey>) -> KeyRows {
    let mut keys = KeyRows::new();
    for (place, one) in (0..).zip(locked) {
        keys.row()
            .number(place)
            .number(one.key.0.0.into())
            .bytes(&one.key.1);
        if let Some(account) = account {
            keys.bytes(account);
        }
    }
    keys
}

#[tim_macros::boxed]
async fn detach_all_in(
    transaction: &mut Transaction,
    conversations: &[(ConversationId, Epoch)],
    account: &AccountId,
    announce_ns: Option<i64>,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let (locked, mut results) = lock(transaction, conversations).await?;
    let mut rows = Detachments::default();
    let mut rooms = Vec::new();
    for one in locked {
        if one.is_room {
            rooms.push(one);
            continue;
        }
        if one.state.relations != Relations::default() {
            rows.conversations
                .push(conversation::row(transaction, &one.id, &one.state, 0));
        }
        results[one.index] = Ok(true);
    }
    let own = transaction.database.keys().account(account);
    let found = room::find_by(transaction, keys_of(&rooms, None), |place| rooms[place].key.1).await?;
    let members = room::members_by(transaction, keys_of(&rooms, Some(&own)), |place| {
        rooms[place].key.1
    })
    .await?;
    let members: HashMap<_, _> = members.into_iter().collect();
    for (place, before) in found {
        // The choice of a successor needs rows of other databases.
        if before.founder == *account {
            continue;
        }
        let Locked { index, id, state, .. } = &rooms[place];
        let row = members.get(&place);
        let after = remaining(&before, state, (account, row), None);
        let leaving = Leaving {
            id,
            state,
            before: &before,
            after: &after,
            account,
            row,
            heir: None,
        };
        rows.add(transaction, &leaving, announce_ns)?;
        results[*index] = Ok(true);
    }
    rows.write(transaction).await?;
    Ok(results)
}

#[tim_macros::boxed]
async fn erase_all_in(
    transaction: &mut Transaction,
    conversations: &[(ConversationId, Epoch)],
    deletion: &Deletion,
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let (mut locked, mut results) = lock(transaction, conversations).await?;
    locked.retain(|one| one.state.head.0 <= ENTRIES_MAX && transaction.may_delete(one.key.0));
    let mut changed = Vec::new();
    let mut markers = Vec::new();
    let mut versions = Vec::new();
    let mut finished = Vec::new();
    for (one, log) in simple_logs(transaction, locked).await? {
        let mut erases_content = false;
        for old in log {
            let kind = EntryKind::from_code(old.stored.code);
            let change = |entry: &Entry| entry.without_account(&deletion.account, deletion.sent, one.is_room);
            if let Some(new) = replacement(transaction, one.key, old, one.state.version, change)? {
                erases_content |= kind.is_some_and(EntryKind::is_by_participant);
                changed.push(new);
            }
        }
        if erases_content {
            markers.push((one.id, one.state.head));
        }
        if deletion.sent == SentMessages::Erased {
            versions.push(next_version(transaction, &one.id, &one.state, one.is_room));
        }
        finished.push(one.id);
        results[one.index] = Ok(true);
    }
    if !markers.is_empty() {
        erasure_marker::change(transaction, &deletion.account, &markers).await?;
    }
    if !changed.is_empty() {
        replace_entries(transaction, changed).await?;
    }
    transaction.upsert(versions).await?;
    remove_traces_in(transaction, &finished, &deletion.account).await?;
    Ok(results)
}

/// Returns the conversations whose entries are all small rows to which nothing else refers, with those
/// entries.
async fn simple_logs(
    transaction: &Transaction,
    locked: Vec<Locked>,
) -> Result<Vec<(Locked, Vec<Rewritable>)>, StoreError> {
    let mut referred_to = HashSet::new();
    for table in [&ANNOTATION, &SEGMENT_ACCOUNT] {
        let text = admit_rows_text(transaction.engine(), table, 1, "COUNT(*)") + " GROUP BY k.place";
        let query = Query::over(keys_of(&locked, None), table.select(), || text);
        referred_to.extend(transaction.fetch::<usize>(query).await?);
    }
    let mut candidates = Vec::new();
    let mut wanted = Vec::new();
    for (place, one) in locked.into_iter().enumerate() {
        if !referred_to.contains(&place) {
            wanted.extend((1..=one.state.head.0).map(|seq| (one.key, Seq(seq))));
            candidates.push(one);
        }
    }
    let mut found = log::small_rows_at(transaction, &wanted).await?.into_iter();
    let reactions = [EntryKind::Reaction, EntryKind::RoomReaction].map(EntryKind::to_code);
    let mut simple = Vec::new();
    for one in candidates {
        let length = one.state.head.0 as usize;
        let log = Vec::from_iter(found.by_ref().take(length).flatten());
        if log.len() == length && log.iter().all(|old| !reactions.contains(&old.stored.code)) {
            simple.push((one, log));
        }
    }
    Ok(simple)
}
