//! Replaces and deletes entries. The caller has locked their conversations.

use std::collections::BTreeMap;

use tim_core::conversation::Entry;
use tim_core::id::{ContentHash, Seq};

use super::list::{Piece, list};
use super::{BlockEntry, Content, Position, packed, repack};
use crate::sql::admit::ConversationKey;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, MESSAGE};
use crate::sql::entry::{SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::schema::LANE;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// How an entry is stored. A caller passes it from the read to the [`Replacement`].
#[derive(Debug, Clone, Copy)]
pub(crate) enum Form {
    Row { client_key: Option<RowKey> },
    Packed,
}

/// An entry that was read in order to replace it.
pub(crate) struct Rewritable {
    pub(crate) stored: StoredEntry,
    pub(crate) form: Form,
    /// A replacement needs a higher one.
    pub(crate) version: i64,
}

impl From<entity::Message> for Rewritable {
    fn from(row: entity::Message) -> Self {
        let header = (
            Seq(row.seq.unsigned_abs()),
            row.message.0,
            row.kind,
            row.timestamp_ns,
        );
        Self {
            stored: StoredEntry::of_row(header, row.sealed),
            form: Form::Row {
                client_key: row.client_key.map(|key| key.0),
            },
            version: row.version,
        }
    }
}

impl Rewritable {
    /// A block raises its own version.
    fn packed(entry: SizedEntry) -> Option<Self> {
        Some(Self {
            stored: entry.small?,
            form: Form::Packed,
            version: 0,
        })
    }
}

/// The new state of a stored entry.
pub(crate) enum Replacement {
    Row(entity::Message),
    Packed(Position, BlockEntry, i64),
}

impl Replacement {
    pub(crate) fn new(
        database: &Database,
        (slot, conversation): ConversationKey,
        form: Form,
        (entry, content_hash): (&Entry, ContentHash),
        version: i64,
    ) -> Result<Self, StoreError> {
        let Form::Row { client_key } = form else {
            let position = ((slot, conversation), entry.seq);
            return Ok(Self::Packed(position, database.block_entry(entry)?, version));
        };
        Ok(Self::Row(entity::Message {
            slot: RowSlot(slot),
            conversation: KeyedId(conversation),
            lane: LANE,
            seq: signed(entry.seq.0),
            message: KeyedId(entry.key.0),
            // It derives from the sender and the client ID, and is removed with them.
            client_key: entry.client_id.and(client_key).map(KeyedId),
            kind: entry.kind.to_code(),
            timestamp_ns: entry.timestamp_ns,
            sealed: database.seal_decided(&conversation, entry, content_hash)?,
            version,
        }))
    }
}

/// Each row or block is rewritten whole, so that a repartition records the change. A caller that changes the
/// text of a message also [outdates](super::filter::outdate) its search filter.
#[tim_macros::boxed]
pub(crate) async fn replace(
    transaction: &mut Transaction,
    replacements: Vec<Replacement>,
) -> Result<(), StoreError> {
    let mut rows = Vec::new();
    let mut packed: BTreeMap<ConversationKey, (BTreeMap<u64, BlockEntry>, i64)> = BTreeMap::new();
    for replacement in replacements {
        match replacement {
            Replacement::Row(row) => rows.push(row),
            Replacement::Packed((key, seq), entry, version) => {
                let (entries, highest) = packed.entry(key).or_default();
                entries.insert(seq.0, entry);
                *highest = version.max(*highest);
            }
        }
    }
    for (key, (entries, version)) in packed {
        repack::replace(transaction, key, entries, version).await?;
    }
    transaction.upsert(rows).await
}

/// Returns the entries in `(after, until]`, oldest first. The caller bounds their total size.
#[tim_macros::boxed]
pub(crate) async fn rewritable_within(
    transaction: &Transaction,
    key: ConversationKey,
    (after, until): (Seq, Seq),
) -> Result<Vec<Rewritable>, StoreError> {
    let clauses =
        format!("slot = ? AND conversation = ? AND lane = {LANE} AND seq > ? AND seq <= ? ORDER BY seq");
    let values = params![key.0, key.1, after, until];
    let rows = transaction
        .find_where::<entity::Message>(&clauses, values)
        .await?;
    let until = rows
        .first()
        .map_or(until, |row| Seq(row.seq.unsigned_abs().saturating_sub(1)));
    let mut found = Vec::new();
    if after < until {
        let piece = Piece {
            until,
            ..Piece::all_after(after)
        };
        let older = list(transaction, key, piece, u32::MAX, Content::All).await?;
        found.extend(older.into_iter().filter_map(Rewritable::packed));
    }
    found.extend(rows.into_iter().map(Rewritable::from));
    Ok(found)
}

/// Returns the entries at some positions, in no order. The caller bounds their total size.
#[tim_macros::boxed]
pub(crate) async fn rewritable_at(
    transaction: &Transaction,
    key: ConversationKey,
    places: &[Seq],
) -> Result<Vec<Rewritable>, StoreError> {
    let keys = Vec::from_iter(places.iter().map(|seq| (key.0, key.1, LANE, signed(seq.0))));
    let rows = transaction.find_all::<entity::Message>(&keys).await?;
    let missing = places
        .iter()
        .zip(&keys)
        .filter(|(_, key)| !rows.contains_key(*key));
    let missing = Vec::from_iter(missing.map(|(seq, _)| (key, *seq)));
    let mut older = vec![None; missing.len()];
    packed::fill(transaction, &missing, &mut older, Content::All).await?;
    let older = older.into_iter().flatten().filter_map(Rewritable::packed);
    Ok(older.chain(rows.into_values().map(Rewritable::from)).collect())
}

/// Deletes the entries up to a position. The caller bounds their number.
#[tim_macros::boxed]
pub(crate) async fn delete_through(
    transaction: &mut Transaction,
    key: ConversationKey,
    last: Seq,
) -> Result<(), StoreError> {
    repack::delete_through(transaction, key, last).await?;
    let condition = format!("slot = ? AND conversation = ? AND lane = {LANE} AND seq <= ?");
    let values = params![key.0, key.1, last];
    transaction
        .delete_where(&MESSAGE, &condition, values)
        .await
        .map(drop)
}
