//! Deletes the oldest entries of several conversations in one transaction.

use std::collections::BTreeMap;

use tim_core::conversation::EntryKind;
use tim_core::id::{Mid, Seq, Slot};
use tim_federation::{Address, OWED_FOR_NS};

use super::Candidate;
use super::sql::{Bound, Header, delete_exactly, headers, listed_headers, ranges, shape};
use crate::operations::signed_content;
use crate::sql::admit::BY_CONVERSATION;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{
    self, ANNOTATION, EVENT, MEMBER, MESSAGE, REACTION, SEARCH_FILTER, SEGMENT_ACCOUNT,
};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, BLOCK_ENTRIES, Piece};
use crate::sql::param::params;
use crate::sql::queries::Query;
use crate::sql::schema::{LANE, Table};
use crate::sql::statement::{Cell, KeyRows, join, key_rows};
use crate::sql::transaction::Transaction;
use crate::tables::annotation::separate;
use crate::tables::segment::SEGMENT;
use crate::tables::{owed, replica};

/// The most conversations whose blocks one transaction trims. It locks them.
const PACKED_AT_ONCE: usize = 8;

impl Candidate {
    /// Returns the positions of the expired prefix of `headers`. Entries after `last` are owed to a peer.
    fn expired(
        &mut self,
        mut headers: Vec<Header>,
        last: u64,
        confirmed: Option<u64>,
        now_ns: i64,
    ) -> Vec<u64> {
        headers.sort_unstable_by_key(|header| header.seq);
        let mut expired = Vec::new();
        for Header {
            seq,
            kind,
            timestamp_ns,
        } in headers
        {
            // An import can have appended old messages, which must not displace a newer one. That does not
            // hold for events, which are stored as they arrive, with times that another cluster chooses.
            let is_newer = self.kept_since_ns.is_some_and(|kept_ns| timestamp_ns > kept_ns);
            if is_newer
                && !self.is_replicated
                && EntryKind::from_code(kind).is_some_and(EntryKind::is_message)
            {
                self.kept_from = self.kept_from.min(seq);
            }
            // Otherwise another cluster could suspend the policy by never acknowledging.
            let is_overdue = self.is_signed && timestamp_ns < now_ns.saturating_sub(OWED_FOR_NS);
            if (seq > last && !is_overdue) || !self.goes(seq, timestamp_ns, confirmed, now_ns) {
                break;
            }
            expired.push(seq);
            self.oldest = seq + 1;
        }
        expired
    }
}

/// Deletes some expired entries of each conversation. Returns the conversations that may have more, and the
/// number of entries.
pub(super) async fn trim(
    transaction: &mut Transaction,
    batch: &[Candidate],
    hosted: &[Address],
    now_ns: i64,
) -> Result<(Vec<Candidate>, u64), StoreError> {
    let slots = Vec::from_iter(batch.iter().map(|one| one.key.0));
    transaction.take(&slots).await?;
    // A range that is cutting over or has moved is trimmed later, by the database that serves it.
    let mut batch = batch.to_vec();
    batch.retain(|one| transaction.may_delete(one.key.0));
    let mut removable = Vec::new();
    for candidate in &batch {
        removable.push(last_removable(transaction, candidate).await?);
    }
    let bounds = Vec::from_iter(batch.iter().map(|one| (one.key, one.oldest)));
    let found = headers(transaction, "seq >= ? ORDER BY seq", &bounds).await?;
    let confirmed = confirmed_by_all(transaction, &batch, hosted).await?;
    let mut left = Vec::new();
    let mut floors = Vec::new();
    let mut keys = Vec::new();
    let mut removed = 0;
    let is_behind_rows =
        |(one, rows): &(&Candidate, &Vec<Header>)| rows.iter().all(|row| row.seq > one.oldest);
    let without_oldest = batch.iter().zip(&found).filter(is_behind_rows);
    let packed = log::with_blocks(
        transaction,
        &Vec::from_iter(without_oldest.map(|(one, _)| one.key)),
    )
    .await?;
    for (index, mut headers) in found.into_iter().enumerate() {
        let mut candidate = batch[index];
        let (slot, conversation) = candidate.key;
        let mut limit = shape(batch.len()).1;
        let rank = packed.iter().position(|key| *key == candidate.key);
        if rank.is_some_and(|rank| rank >= PACKED_AT_ONCE) {
            left.push(candidate);
            continue;
        }
        if rank.is_some() {
            transaction.lock::<entity::Conversation>(candidate.key).await?;
            // Up to the end of a block, so that only the last step rewrites one.
            let after = candidate.oldest.saturating_sub(1);
            limit = (BLOCK_ENTRIES - after % BLOCK_ENTRIES) as usize;
            headers = listed_headers(
                transaction,
                candidate.key,
                Piece::all_after(Seq(after)),
                limit as u32,
            )
            .await?;
        }
        let expired = candidate.expired(headers, removable[index], Some(confirmed[index]), now_ns);
        let (Some(&first), Some(&up_to)) = (expired.first(), expired.last()) else {
            continue;
        };
        if rank.is_some() {
            log::delete_through(transaction, candidate.key, Seq(up_to)).await?;
        } else {
            keys.extend(expired.iter().map(|seq| {
                vec![
                    Cell::Number(slot.0.into()),
                    Cell::bytes(&conversation),
                    Cell::Number(LANE.into()),
                    Cell::Number(seq.cast_signed()),
                ]
            }));
        }
        removed += expired.len() as u64;
        floors.push((candidate, first, up_to));
        left.extend((expired.len() == limit).then_some(candidate));
    }
    delete_exactly(transaction, &MESSAGE, keys).await?;
    raise_floors(
        transaction,
        Vec::from_iter(floors.iter().map(|(one, _, up_to)| (one.key, *up_to))),
    )
    .await?;
    for (candidate, first, up_to) in floors {
        trim_references(transaction, &candidate, first, up_to).await?;
    }
    Ok((left, removed))
}

/// Records the last deleted position of each conversation, and deletes the annotations and the search filters
/// up to it.
async fn raise_floors(transaction: &mut Transaction, floors: Vec<Bound>) -> Result<(), StoreError> {
    let row = |((slot, conversation), up_to): &Bound| entity::Trimmed {
        slot: RowSlot(*slot),
        conversation: KeyedId(*conversation),
        up_to: up_to.cast_signed(),
        // It works as a version because it only grows.
        version: up_to.cast_signed(),
    };
    let rows = floors.iter().map(row).collect();
    transaction.upsert(rows).await?;
    let annotated = delete_up_to(transaction, &ANNOTATION, "seq", floors.clone()).await?;
    if !annotated.is_empty() {
        trim_reactions(transaction, &annotated).await?;
    }
    delete_up_to(transaction, &SEARCH_FILTER, "first_seq", floors)
        .await
        .map(drop)
}

/// Deletes each conversation's rows up to a position, which is the last `column` of the table's key. Returns
/// the floors of the conversations that had any.
async fn delete_up_to(
    transaction: &Transaction,
    table: &'static Table,
    column: &str,
    mut floors: Vec<Bound>,
) -> Result<Vec<Bound>, StoreError> {
    let range = format!("{column} <= ? ORDER BY {column}");
    let mut affected = BTreeMap::new();
    while !floors.is_empty() {
        let found: Vec<Vec<i64>> = ranges(transaction, table, column, &range, &floors).await?;
        let mut keys = Vec::new();
        let (_, limit) = shape(floors.len());
        for (floor, positions) in std::mem::take(&mut floors).into_iter().zip(found) {
            let ((slot, conversation), up_to) = floor;
            if !positions.is_empty() {
                affected.insert((slot, conversation), up_to);
            }
            floors.extend((positions.len() == limit).then_some(floor));
            for seq in positions {
                keys.push(vec![
                    Cell::Number(slot.0.into()),
                    Cell::bytes(&conversation),
                    Cell::Number(seq),
                ]);
            }
        }
        delete_exactly(transaction, table, keys).await?;
    }
    Ok(Vec::from_iter(affected))
}

/// Deletes the reactions that have rows of their own. One query finds the few conversations that have any.
#[tim_macros::boxed]
async fn trim_reactions(transaction: &Transaction, floors: &[Bound]) -> Result<(), StoreError> {
    let found: Vec<Vec<i64>> = ranges(transaction, &REACTION, "seq", "seq <= ? ORDER BY seq", floors).await?;
    for ((key, up_to), positions) in floors.iter().zip(found) {
        if !positions.is_empty() {
            separate::delete_through(transaction, *key, up_to.cast_signed()).await?;
        }
    }
    Ok(())
}

/// Deletes the events and the segments of the deleted entries from `first` to `up_to`. Most conversations
/// have neither.
#[tim_macros::boxed]
async fn trim_references(
    transaction: &mut Transaction,
    candidate: &Candidate,
    first: u64,
    up_to: u64,
) -> Result<(), StoreError> {
    let slot = candidate.key.0;
    let conversation = &candidate.key.1;
    let ends_segment = first.next_multiple_of(SEGMENT) <= up_to;
    let first = first.cast_signed();
    let up_to = up_to.cast_signed();
    if ends_segment {
        let condition = "conversation = ? AND last_seq <= ? AND version > 0";
        transaction
            .delete_where(&SEGMENT_ACCOUNT, condition, params![conversation, up_to])
            .await?;
    }
    if candidate.is_signed {
        signed_content::expire(transaction, (slot, conversation), (first, up_to)).await?;
    } else if candidate.is_replicated {
        trim_events(transaction, slot, conversation, up_to).await?;
    }
    Ok(())
}

/// Returns the last entry that is not owed to a peer, and locks the conversation if it is replicated.
async fn last_removable(transaction: &Transaction, candidate: &Candidate) -> Result<u64, StoreError> {
    // Entries that were appended since the scan may be the conversation's first events.
    if !candidate.is_replicated {
        return Ok(candidate.head);
    }
    transaction.lock::<entity::Conversation>(candidate.key).await?;
    let first = owed::first_seq(transaction, candidate.key.0, &candidate.key.1).await?;
    Ok(first.map_or(u64::MAX, |first| first.unsigned_abs().saturating_sub(1)))
}

async fn trim_events(
    transaction: &mut Transaction,
    slot: Slot,
    conversation: &RowKey,
    up_to: i64,
) -> Result<(), StoreError> {
    let text = "SELECT mid FROM tim_event WHERE slot = ? AND conversation = ? AND seq <= ?";
    let values = params![slot, conversation, up_to];
    let mids: Vec<Mid> = transaction.query(EVENT.select(), text, values).await?;
    replica::delete_events(transaction, slot, conversation, up_to).await?;
    replica::update(transaction, slot, conversation, |replica| {
        mids.into_iter().for_each(|mid| replica.floor.raise(mid))
    })
    .await?;
    Ok(())
}

/// Returns the position that every device has confirmed, in each conversation whose policy waits for that.
async fn confirmed_by_all(
    transaction: &Transaction,
    batch: &[Candidate],
    hosted: &[Address],
) -> Result<Vec<u64>, StoreError> {
    let mut keys = KeyRows::new();
    for (index, one) in (0..)
        .zip(batch)
        .filter(|(_, one)| one.keep.undelivered_ns.is_some())
    {
        keys.row()
            .number(index)
            .number(one.key.0.0.into())
            .bytes(&one.key.1);
    }
    let query = Query::over(keys, MEMBER.select(), || {
        format!(
            "SELECT k.place, m.account, m.position FROM {} {} tim_member m \
             ON m.slot = k.slot AND m.conversation = k.conversation",
            key_rows(transaction.engine(), &BY_CONVERSATION),
            join(transaction.engine())
        )
    });
    let mut lowest = vec![BTreeMap::new(); batch.len()];
    for (index, account, position) in transaction.fetch::<(usize, RowKey, u64)>(query).await? {
        let known = lowest[index].entry(account).or_insert(position);
        *known = position.min(*known);
    }
    let confirmed = |(one, lowest)| lowest_of(transaction, one, lowest, hosted);
    Ok(batch.iter().zip(lowest).map(confirmed).collect())
}

/// `lowest` has each account's lowest cursor. An account that has confirmed nothing has none.
fn lowest_of(
    transaction: &Transaction,
    candidate: &Candidate,
    lowest: BTreeMap<RowKey, u64>,
    hosted: &[Address],
) -> u64 {
    let Some(addresses) = candidate.addresses else {
        let is_complete = lowest.len() >= if candidate.is_direct { 2 } else { 1 };
        return lowest.into_values().min().filter(|_| is_complete).unwrap_or(0);
    };
    let confirmed = |address: &Address| {
        let account = transaction.database.keys().account(&address.account());
        lowest.get(&account).copied().unwrap_or(0)
    };
    let awaited = addresses.iter().filter(|address| hosted.contains(address));
    awaited.map(confirmed).min().unwrap_or(u64::MAX)
}
