//! Writes blocks. The caller has locked their conversation, which excludes every other writer of them.

use std::collections::BTreeMap;

use tim_core::conversation::EntryKind;
use tim_core::id::Seq;

use super::block::{open_row, row};
use super::format::{BLOCK_BYTES, BLOCK_ENTRIES, Block, BlockEntry};
use super::list::list_rows;
use super::{Content, Piece};
use crate::sql::admit::ConversationKey;
use crate::sql::contents::unless_damaged;
use crate::sql::entity::{self, MESSAGE, MESSAGE_BLOCK};
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::schema::LANE;
use crate::sql::statement::signed;
use crate::sql::transaction::Transaction;

/// The rows that may be packed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Packable {
    pub(crate) until: Seq,
    pub(crate) before_ns: i64,
    /// Blocks end at its multiples.
    pub(crate) block_entries: u64,
    /// The version of the conversation.
    pub(crate) version: i64,
}

/// The result of packing one block.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Packed {
    /// The number of rows that it has replaced.
    pub entries: u64,
    /// Whether the conversation's next row is due too.
    pub has_more: bool,
}

impl Packable {
    fn ends_block(&self, seq: u64) -> bool {
        seq.is_multiple_of(self.block_entries) || seq.is_multiple_of(BLOCK_ENTRIES)
    }

    /// Returns the first of the oldest rows that fit in one block.
    fn run<'a>(&self, rows: &'a [SizedEntry]) -> &'a [SizedEntry] {
        let mut bytes = 0;
        for (index, row) in rows.iter().enumerate() {
            bytes += row.bytes;
            let follows = index.checked_sub(1).is_none_or(|previous| {
                let Seq(previous) = rows[previous].seq;
                previous + 1 == row.seq.0 && !self.ends_block(previous) && bytes <= BLOCK_BYTES
            });
            if !follows || row.timestamp_ns >= self.before_ns {
                return &rows[..index];
            }
        }
        rows
    }
}

/// Moves a conversation's oldest rows into a block. It extends the last block if that has room.
#[tim_macros::boxed]
pub(crate) async fn pack(
    transaction: &mut Transaction,
    key: ConversationKey,
    packable: Packable,
) -> Result<Packed, StoreError> {
    let piece = Piece {
        until: packable.until,
        ..Piece::all_after(Seq(0))
    };
    let limit = packable.block_entries.min(BLOCK_ENTRIES) as u32;
    let oldest = list_rows(transaction, key, piece, limit + 1, Content::None).await?;
    let run = packable.run(&oldest);
    let (Some(first), Some(last)) = (run.first(), run.last()) else {
        return Ok(Packed::default());
    };
    let mut block = Block {
        first_seq: first.seq.0,
        entries: Vec::with_capacity(run.len()),
    };
    let piece = Piece {
        until: last.seq,
        ..piece
    };
    for entry in list_rows(transaction, key, piece, limit, Content::All).await? {
        if let Some(stored) = entry.small {
            block
                .entries
                .push(transaction.database.packed_entry(&key.1, stored)?);
        }
    }
    let condition = format!("slot = ? AND conversation = ? AND lane = {LANE} AND seq >= ? AND seq <= ?");
    let values = params![key.0, key.1, first.seq, last.seq];
    let deleted = transaction.delete_where(&MESSAGE, &condition, values).await?;
    // Retention deletes rows without the lock.
    if block.entries.len() != run.len() || deleted != run.len() as u64 {
        return Err(StoreError::Contention {
            database: transaction.database.name().clone(),
            attempts: 1,
        });
    }
    let mut version = packable.version;
    if !packable.ends_block(block.first_seq - 1) {
        version = version.max(absorb_previous(transaction, key, &mut block).await?);
    }
    write(transaction, key, block, version).await?;
    Ok(Packed {
        entries: deleted,
        has_more: !packable.run(&oldest[run.len()..]).is_empty(),
    })
}

/// Deletes the block that ends just before `block`, and prepends its entries, if it has room. Returns the
/// lowest version for the result.
async fn absorb_previous(
    transaction: &Transaction,
    key: ConversationKey,
    block: &mut Block,
) -> Result<i64, StoreError> {
    let last_seq = signed(block.first_seq - 1);
    let room = BLOCK_BYTES.saturating_sub(block.entries.first().map_or(0, BlockEntry::bytes));
    let clauses = "slot = ? AND conversation = ? AND last_seq = ? AND bytes <= ?";
    let values = params![key.0, key.1, last_seq, room as i32];
    let Some(previous) = transaction
        .find_where::<entity::MessageBlock>(clauses, values)
        .await?
        .pop()
    else {
        return Ok(0);
    };
    let version = previous.version + 1;
    let Some(mut previous) = unless_damaged(open_row(&transaction.database, previous))? else {
        return Ok(0);
    };
    transaction
        .delete_by_key::<entity::MessageBlock>((key.0, key.1, last_seq))
        .await?;
    previous.entries.append(&mut block.entries);
    *block = previous;
    Ok(version)
}

/// Writes a block, as several if it is too large. The last keeps its primary key.
pub(super) async fn write(
    transaction: &mut Transaction,
    key: ConversationKey,
    block: Block,
    version: i64,
) -> Result<(), StoreError> {
    let mut rows = Vec::new();
    for block in block.divided() {
        rows.push(row(&transaction.database, key, &block, version)?);
    }
    transaction.upsert(rows).await
}

/// Reads the block that has the entry at `seq`.
async fn block_at(
    transaction: &Transaction,
    key: ConversationKey,
    seq: u64,
) -> Result<Option<entity::MessageBlock>, StoreError> {
    let clauses = "slot = ? AND conversation = ? AND last_seq >= ? AND last_seq < ? AND first_seq <= ? \
                   ORDER BY last_seq LIMIT 1";
    let values = params![
        key.0,
        key.1,
        Seq(seq),
        Seq(seq.saturating_add(BLOCK_ENTRIES)),
        Seq(seq)
    ];
    Ok(transaction.find_where(clauses, values).await?.pop())
}

/// Replaces packed entries by their positions, and rewrites each block once.
#[tim_macros::boxed]
pub(super) async fn replace(
    transaction: &mut Transaction,
    key: ConversationKey,
    mut entries: BTreeMap<u64, BlockEntry>,
    version: i64,
) -> Result<(), StoreError> {
    while let Some(&seq) = entries.keys().next() {
        let Some(stored) = block_at(transaction, key, seq).await? else {
            return Err(transaction.database.damaged(MESSAGE_BLOCK.name));
        };
        let version = version.max(stored.version + 1);
        let mut block = open_row(&transaction.database, stored)?;
        for (seq, old) in (block.first_seq..).zip(&mut block.entries) {
            // One commit can both edit and erase a message.
            let is_erased = |entry: &BlockEntry| entry.code == EntryKind::Tombstone.to_code();
            if let Some(new) = entries
                .remove(&seq)
                .filter(|new| is_erased(new) || !is_erased(old))
            {
                *old = new;
            }
        }
        write(transaction, key, block, version).await?;
    }
    Ok(())
}

/// Deletes the packed entries up to a position. A damaged block stays until all its entries go.
#[tim_macros::boxed]
pub(super) async fn delete_through(
    transaction: &mut Transaction,
    key: ConversationKey,
    last: Seq,
) -> Result<(), StoreError> {
    let condition = "slot = ? AND conversation = ? AND last_seq <= ?";
    transaction
        .delete_where(&MESSAGE_BLOCK, condition, params![key.0, key.1, last])
        .await?;
    let Some(stored) = block_at(transaction, key, last.0).await? else {
        return Ok(());
    };
    let version = stored.version + 1;
    let Some(mut block) = unless_damaged(open_row(&transaction.database, stored))? else {
        return Ok(());
    };
    block.entries.drain(..=(last.0 - block.first_seq) as usize);
    block.first_seq = last.0 + 1;
    write(transaction, key, block, version).await
}
