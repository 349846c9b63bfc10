//! Lists the entries in a range of one conversation's positions.

use sea_orm::Value;
use tim_core::conversation::EntryKind;
use tim_core::id::{MessageKey, Seq};

use super::block::{IMPORTED_BIT, Listed, kind_bits};
use super::{BLOCK_ENTRIES, Content};
use crate::sql::admit::ConversationKey;
use crate::sql::dsn::Engine;
use crate::sql::entity::{MESSAGE, MESSAGE_BLOCK};
use crate::sql::entry::{SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::read::kinds;
use crate::sql::schema::LANE;
use crate::sql::statement::push_hex;
use crate::sql::transaction::Transaction;

/// Selects the entries with content that history does not reflect. It is the condition of an index, and so
/// cannot change.
pub(crate) const OUTSIDE_HISTORY: &str = "kind NOT IN (1, 4, 8, 9, 10, 11, 12, 19, 20, 21, 22)";

/// The most blocks that one statement returns. A page of history needs at most three.
const BLOCKS_AT_ONCE: usize = 4;
/// The first statement expects a page within this many positions per entry.
const POSITIONS_PER_ENTRY: u64 = 2;

/// The filter and order of a read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reading {
    /// All kinds, oldest first.
    Delivery,
    /// Messages, newest first.
    History,
    /// Messages, oldest first.
    Forward,
    /// Messages and their changes, oldest first.
    InHistory,
    /// Notices and application messages, oldest first.
    OutsideHistory,
    /// Imported messages, oldest first.
    Imported,
    /// Some kinds, newest first.
    Newest(fn(EntryKind) -> bool),
}

/// The positions `(after, until]` of a conversation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Piece {
    pub(crate) reading: Reading,
    pub(crate) after: Seq,
    pub(crate) until: Seq,
}

impl Piece {
    /// Returns the whole log after a position.
    pub(crate) fn all_after(after: Seq) -> Self {
        Self {
            reading: Reading::Delivery,
            after,
            until: Seq(u64::MAX),
        }
    }

    /// Returns the query for its first blocks and the parameters. Those within `width` positions of its
    /// beginning come with their content.
    fn blocks(self, key: ConversationKey, content: Content, width: u64) -> (String, Vec<Value>) {
        let (is_near, bound) = if self.reading.is_backward() {
            ("b.last_seq > ?", self.until.0.saturating_sub(width))
        } else {
            ("b.first_seq <= ?", self.after.0.saturating_add(width))
        };
        let text = format!(
            "SELECT {} FROM tim_message_block b WHERE b.slot = ? AND b.conversation = ? \
             AND b.last_seq > ? AND b.last_seq < ? AND b.first_seq <= ? AND (b.kinds & ?) <> 0 \
             ORDER BY b.last_seq{} LIMIT {BLOCKS_AT_ONCE}",
            Listed::columns(content, is_near),
            self.reading.order()
        );
        let end = Seq(self.until.0.saturating_add(BLOCK_ENTRIES));
        let bits = self.reading.kind_bits();
        (
            text,
            params![Seq(bound), key.0, key.1, self.after, end, self.until, bits],
        )
    }
}

impl Reading {
    fn is_backward(self) -> bool {
        matches!(self, Self::History | Self::Newest(_))
    }

    fn kinds(self) -> fn(EntryKind) -> bool {
        match self {
            Self::Delivery => |_| true,
            Self::History | Self::Forward | Self::Imported => EntryKind::is_message,
            Self::InHistory => EntryKind::is_reflected_in_history,
            Self::OutsideHistory => |kind| kind.has_content() && !kind.is_reflected_in_history(),
            Self::Newest(kinds) => kinds,
        }
    }

    /// Returns the [`kind_bits`] of which an entry needs one.
    fn kind_bits(self) -> i64 {
        if let Self::Imported = self {
            return IMPORTED_BIT;
        }
        let kinds = EntryKind::all().filter(|kind| self.kinds()(*kind));
        kinds.fold(0, |bits, kind| {
            bits | kind_bits(kind.to_code(), &RowKey::default())
        })
    }

    fn order(self) -> &'static str {
        if self.is_backward() { " DESC" } else { "" }
    }

    /// Returns the query for a piece's rows, from its `FROM` clause on.
    fn rows_of_piece(self, engine: Engine) -> String {
        let mut filter = match self {
            Self::Delivery => String::new(),
            Self::OutsideHistory => format!(" AND m.{OUTSIDE_HISTORY}"),
            _ => format!(" AND m.kind IN ({})", kinds(self.kinds())),
        };
        if let Self::Imported = self {
            filter.push_str(" AND SUBSTR(m.message, 1, 4) = ");
            filter.push_str(if engine == Engine::Postgres { r"'\x" } else { "X'" });
            push_hex(&mut filter, &MessageKey::IMPORTED_PREFIX);
            filter.push('\'');
        }
        format!(
            "FROM tim_message m WHERE m.slot = ? AND m.conversation = ? AND m.lane = {LANE} \
             AND m.seq > ? AND m.seq <= ?{filter} ORDER BY m.seq{} LIMIT ?",
            self.order()
        )
    }
}

/// Wraps a query with its own order and limit for a `UNION ALL`. MySQL would copy a derived table's large
/// values to disk.
pub(crate) fn subquery(engine: Engine, text: &str) -> String {
    match engine {
        Engine::Sqlite => format!("SELECT * FROM ({text}) page"),
        Engine::Postgres | Engine::MySql => format!("({text})"),
    }
}

/// Returns the first `limit` entries of a piece, in its order. The caller holds the fence.
///
/// One statement reads the rows and the nearest blocks, which completes most pages.
#[tim_macros::boxed]
pub(crate) async fn list(
    transaction: &Transaction,
    key: ConversationKey,
    piece: Piece,
    limit: u32,
    content: Content,
) -> Result<Vec<SizedEntry>, StoreError> {
    let engine = transaction.engine();
    let of_rows = format!(
        "SELECT {}, 0 {}",
        content.columns(),
        piece.reading.rows_of_piece(engine)
    );
    let (of_blocks, block_values) = piece.blocks(key, content, POSITIONS_PER_ENTRY * u64::from(limit));
    let text = [of_rows, of_blocks]
        .map(|text| subquery(engine, &text))
        .join(" UNION ALL ");
    let mut values = params![key.0, key.1, piece.after, piece.until, i64::from(limit)];
    values.extend(block_values);
    let mut rows = Vec::new();
    let mut blocks = Vec::new();
    for found in transaction
        .query::<Listed>(MESSAGE.select(), &text, values)
        .await?
    {
        if found.first_seq == 0 {
            let header = (Seq(found.last_seq), found.key, found.code, found.timestamp_ns);
            rows.push(SizedEntry::of_row(header, found.sealed, found.bytes.0));
        } else {
            blocks.push(found);
        }
    }
    rows.sort_unstable_by_key(|row| row.seq);
    // A later statement may find these rows packed.
    let until = rows
        .first()
        .map_or(piece.until, |row| Seq(row.seq.0.saturating_sub(1)));
    let older = Piece { until, ..piece };
    let limit = limit as usize;
    if piece.reading.is_backward() {
        rows.reverse();
        let missing = limit.saturating_sub(rows.len());
        rows.extend(list_packed(transaction, key, older, (missing, content), blocks).await?);
        return Ok(rows);
    }
    let mut found = list_packed(transaction, key, older, (limit, content), blocks).await?;
    rows.truncate(limit - found.len());
    found.append(&mut rows);
    Ok(found)
}

/// Returns the first `limit` packed entries of a piece, given its first blocks.
async fn list_packed(
    transaction: &Transaction,
    key: ConversationKey,
    mut piece: Piece,
    (limit, content): (usize, Content),
    mut blocks: Vec<Listed>,
) -> Result<Vec<SizedEntry>, StoreError> {
    let is_backward = piece.reading.is_backward();
    let mut found = Vec::new();
    while !blocks.is_empty() {
        let wanted_bits = piece.reading.kind_bits();
        let mut has_more = blocks.len() == BLOCKS_AT_ONCE;
        blocks.sort_unstable_by_key(|block| {
            if is_backward {
                !block.last_seq
            } else {
                block.last_seq
            }
        });
        for block in blocks {
            if found.len() >= limit || !block.is_complete(content) {
                has_more = true;
                break;
            }
            let Piece { after, until, .. } = piece;
            if is_backward {
                piece.until = until.min(Seq(block.first_seq.saturating_sub(1)));
            } else {
                piece.after = after.max(Seq(block.last_seq));
            }
            let is_wanted = |seq, bits: i64| after < seq && seq <= until && bits & wanted_bits != 0;
            let mut entries = block.entries(&transaction.database, content, &is_wanted)?;
            if is_backward {
                entries.reverse();
            }
            found.append(&mut entries);
        }
        if !has_more || found.len() >= limit || piece.after >= piece.until {
            break;
        }
        let (text, values) = piece.blocks(key, content, u64::MAX);
        blocks = transaction.query(MESSAGE_BLOCK.select(), &text, values).await?;
    }
    found.truncate(limit);
    Ok(found)
}

/// [`list`] without the packed entries.
pub(super) async fn list_rows(
    transaction: &Transaction,
    key: ConversationKey,
    piece: Piece,
    limit: u32,
    content: Content,
) -> Result<Vec<SizedEntry>, StoreError> {
    let rows = piece.reading.rows_of_piece(transaction.engine());
    let text = format!("SELECT {} {rows}", content.columns());
    let values = params![key.0, key.1, piece.after, piece.until, i64::from(limit)];
    transaction.query(MESSAGE.select(), &text, values).await
}

/// Returns an entry with its content. One that was listed without it takes a query, and may be gone by then.
pub(crate) async fn whole(
    transaction: &Transaction,
    key: ConversationKey,
    sized: SizedEntry,
) -> Result<Option<StoredEntry>, StoreError> {
    if sized.small.is_some() {
        return Ok(sized.small);
    }
    transaction.reserve(sized.bytes).await?;
    let piece = Piece {
        reading: Reading::Delivery,
        after: Seq(sized.seq.0.saturating_sub(1)),
        until: sized.seq,
    };
    let found = list(transaction, key, piece, 1, Content::All).await?.pop();
    Ok(found.and_then(|found| found.small))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_has_a_bit_of_its_own() {
        let bits = Reading::Delivery.kind_bits();
        assert_eq!(bits.count_ones() as usize, EntryKind::all().count());
        assert_eq!(bits & IMPORTED_BIT, 0);
    }

    #[test]
    fn condition_of_the_notice_index_matches_the_kinds() {
        let skipped = kinds(|kind| !Reading::OutsideHistory.kinds()(kind));
        assert_eq!(OUTSIDE_HISTORY, format!("kind NOT IN ({skipped})"));
    }
}
