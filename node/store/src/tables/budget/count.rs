//! Counts what one account has stored in a conversation. Senders are encrypted, so it reads everybody's rows.
//! A damaged row is free.

use std::collections::BTreeSet;

use tim_core::budget::{ROW_BYTES, entry_bytes};
use tim_core::id::{AccountId, ConversationId, Epoch, Seq};
use tim_federation::{Address, Body};

use crate::sql::entity::{GRANT, ROOM};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::log::{self, Allowance, Content, Piece};
use crate::sql::param::{param, params};
use crate::sql::rows::{MAX_PIECE_BYTES, MAX_PIECE_ROWS};
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::signed_event;

/// Where the next page of a count begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CountPosition {
    /// After this entry.
    Entries(Seq),
    /// After this signed event. Only addresses have any.
    Events(Option<[u8; 16]>),
}

impl CountPosition {
    pub const START: Self = Self::Entries(Seq(0));
}

/// The bytes of a page, and the position of the next.
type Counted = (u64, Option<CountPosition>);

/// Returns the bytes that an account pays for in one page of a conversation, and the position of the next
/// page.
pub async fn count_storage(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    account: &AccountId,
    position: CountPosition,
) -> Result<(u64, Option<CountPosition>), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            transaction.order_by_index().await?;
            match position {
                CountPosition::Entries(after) => {
                    count_entries(transaction, conversation, account, after).await
                }
                CountPosition::Events(after) => count_signed(transaction, conversation, account, after).await,
            }
        })
        .await
}

const PAGE: Allowance = Allowance {
    entries: MAX_PIECE_ROWS as u32,
    bytes: MAX_PIECE_BYTES as usize,
    least: 1,
};

async fn count_entries(
    transaction: &Transaction,
    conversation: &ConversationId,
    account: &AccountId,
    after: Seq,
) -> Result<Counted, StoreError> {
    let key = transaction.database.key_of(conversation);
    let rest = Piece::all_after(after);
    let sizes = log::list(transaction, key, rest, PAGE.entries, Content::None).await?;
    let (count, _) = PAGE.take(sizes.iter().map(|entry| entry.bytes));
    let until = sizes[..count].last().map_or(after, |entry| entry.seq);
    let is_last = count == sizes.len() && count < MAX_PIECE_ROWS;
    let mut bytes = 0;
    let mut silent = BTreeSet::new();
    for sized in log::list(
        transaction,
        key,
        Piece { until, ..rest },
        PAGE.entries,
        Content::All,
    )
    .await?
    {
        let entry = sized
            .small
            .and_then(|stored| transaction.database.decrypt_entry(&key.1, stored).ok());
        if let Some(entry) = entry.filter(|entry| entry.sender == *account) {
            bytes += entry_bytes(entry.kind, sized.bytes as u64);
            if !entry.kind.has_content() {
                silent.insert(entry.seq.0);
            }
        }
    }
    // The first entry of a room creates it. Its founder does not pay, because a member can become that
    // without consent.
    if silent.contains(&1) {
        let length = transaction.as_integer("LENGTH(sealed)");
        let text = format!("SELECT {length} FROM tim_room WHERE slot = ? AND conversation = ?");
        bytes += transaction
            .number(&ROOM, &text, transaction.conversation_key(conversation))
            .await?;
    }
    bytes += count_key_material(transaction, &key.1, &silent).await?;
    let next = if is_last {
        Address::of(account).map(|_| CountPosition::Events(None))
    } else {
        Some(CountPosition::Entries(until))
    };
    Ok((bytes, next))
}

/// Counts the rows that these entries have brought. The sender in a row may be another account, whose session
/// was passed on.
async fn count_key_material(
    transaction: &Transaction,
    conversation: &RowKey,
    entries: &BTreeSet<u64>,
) -> Result<u64, StoreError> {
    let (Some(&first), Some(&last)) = (entries.first(), entries.last()) else {
        return Ok(0);
    };
    let sum = transaction.as_integer(&format!("SUM(LENGTH(sealed)) + {ROW_BYTES} * COUNT(*)"));
    let text = format!(
        "SELECT seq, {sum} FROM tim_grant WHERE conversation = ? AND seq >= ? AND seq <= ? GROUP BY seq"
    );
    let values = params![conversation, signed(first), signed(last)];
    let sums: Vec<(u64, u64)> = transaction.query(GRANT.select(), &text, values).await?;
    let brought = sums.iter().filter(|(seq, _)| entries.contains(seq));
    Ok(brought.map(|(_, bytes)| bytes).sum())
}

/// Counts the signed copies of an address's content. They include replaced edits.
async fn count_signed(
    transaction: &Transaction,
    conversation: &ConversationId,
    account: &AccountId,
    after: Option<RowKey>,
) -> Result<Counted, StoreError> {
    let mut values = transaction.conversation_key(conversation);
    values.push(param(after.map_or_else(Vec::new, |key| key.to_vec())));
    let condition = "slot = ? AND conversation = ? AND event > ?";
    let piece = transaction.find_piece(condition, "event", values).await?;
    let address = Address::of(account);
    let mut bytes = 0;
    for row in &piece.rows {
        if let Ok(event) = signed_event::decode(&transaction.database, row)
            && let Body::Present(body) = &event.transfer.body
            && let Ok(header) = event.transfer.stored_header()
            && Some(header.sender) == address
        {
            bytes += body.len() as u64;
        }
    }
    let last = piece.rows.last().filter(|_| !piece.last);
    let next = last.map(|row| CountPosition::Events(Some(row.event.0)));
    Ok((bytes, next))
}
