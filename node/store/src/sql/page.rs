//! Reads a conversation's entries in pages with a byte limit.
//!
//! The sizes of entries are unknown in advance, and a page of the largest would exhaust the memory. So the
//! first query returns the small entries, which completes most pages, and only the lengths of the large ones.
//! A second query reads those that fit, after reserving their size with [`Transaction::reserve`].

use sea_orm::Value;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{ConversationId, Seq};
use tim_core::placement;

use crate::sql::entity::MESSAGE;
use crate::sql::entry::{SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::read::ENTRY_COLUMNS;
use crate::sql::schema::LANE;
use crate::sql::transaction::Transaction;

/// The cap on the entries that one call returns.
pub(crate) const MAX_ENTRIES: u32 = 500;

/// Entries up to this encrypted length come with the first query. A page of [`MAX_ENTRIES`] of them takes
/// 4 MiB.
pub(crate) const SMALL_BYTES: usize = 8 << 10;

/// [`ENTRY_COLUMNS`] without the content of a large entry, and its length. A query for many entries selects
/// these.
pub(crate) const SIZED_COLUMNS: &str = "m.seq, m.message, m.kind, m.timestamp_ns, \
     CASE WHEN LENGTH(m.sealed) <= 8192 THEN m.sealed END, LENGTH(m.sealed)";

const _: () = assert!(SMALL_BYTES == 8192);

/// Selects the entries with [`EntryKind::is_reflected_in_history`].
const IN_HISTORY: &str = "kind IN (1, 9, 10, 11, 12, 19, 20, 21, 22)";
/// Selects the other entries with content. It is the condition of an index, and so cannot change.
pub(crate) const OUTSIDE_HISTORY: &str = "kind NOT IN (1, 4, 8, 9, 10, 11, 12, 19, 20, 21, 22)";

/// The filter and order of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
}

/// The positions `(after, until]` of a conversation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Piece {
    pub(crate) reading: Reading,
    pub(crate) after: Seq,
    pub(crate) until: Seq,
}

/// The limits of a page.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Allowance {
    pub(crate) entries: u32,
    /// The total encrypted size.
    pub(crate) bytes: usize,
    /// This many entries are returned whatever their size.
    pub(crate) least: usize,
}

/// Entries in the order of their [`Reading`].
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) entries: Vec<Entry>,
    /// Their total encrypted size.
    pub(crate) bytes: usize,
    /// A further entry did not fit.
    pub(crate) is_full: bool,
}

impl Allowance {
    /// Returns how many of the entries with these lengths fit, and their total size.
    pub(crate) fn take(&self, lengths: impl IntoIterator<Item = usize>) -> (usize, usize) {
        let mut count = 0;
        let mut bytes = 0;
        for length in lengths {
            let fits = bytes + length <= self.bytes || count < self.least;
            if !fits {
                break;
            }
            count += 1;
            bytes += length;
        }
        (count, bytes)
    }
}

impl Reading {
    /// Returns the query for a piece, from its `FROM` clause on.
    fn rows_of_piece(self) -> String {
        let within = format!(
            "FROM tim_message m WHERE m.slot = ? AND m.conversation = ? AND m.lane = {LANE} \
             AND m.seq > ? AND m.seq <= ?"
        );
        match self {
            Self::Delivery => format!("{within} ORDER BY m.seq LIMIT ?"),
            Self::InHistory => format!("{within} AND m.{IN_HISTORY} ORDER BY m.seq LIMIT ?"),
            Self::OutsideHistory => format!("{within} AND m.{OUTSIDE_HISTORY} ORDER BY m.seq LIMIT ?"),
            Self::History | Self::Forward => format!(
                "{within} AND m.kind IN ({}, {}) ORDER BY m.seq{} LIMIT ?",
                EntryKind::Message.to_code(),
                EntryKind::RoomMessage.to_code(),
                if self == Self::History { " DESC" } else { "" },
            ),
        }
    }
}

impl Transaction {
    /// Reads the next entries of a piece within an allowance. The caller holds the fence.
    pub(crate) async fn page(
        &self,
        conversation: &ConversationId,
        piece: Piece,
        allowance: Allowance,
    ) -> Result<Page, StoreError> {
        let key = self.database.keys().conversation(conversation);
        let text = format!("SELECT {SIZED_COLUMNS} {}", piece.reading.rows_of_piece());
        let values = self.piece_values(conversation, piece, allowance.entries);
        let mut rows: Vec<SizedEntry> = self.query(MESSAGE.select(), &text, values).await?;
        let (count, bytes) = allowance.take(rows.iter().map(|row| row.bytes));
        let mut entries = Vec::with_capacity(count);
        for small in rows[..count].iter_mut().map_while(|row| row.small.take()) {
            entries.push(self.database.decrypt_entry(&key, small)?);
        }
        let rest = &rows[entries.len()..count];
        if let (Some(first), Some(last)) = (rest.first(), rest.last()) {
            let rest_bytes = rest.iter().map(|row| row.bytes).sum();
            let large = self.whole_rows(conversation, piece.reading, [first.seq, last.seq], rest_bytes);
            for stored in large.await? {
                entries.push(self.database.decrypt_entry(&key, stored)?);
            }
        }
        Ok(Page {
            entries,
            bytes,
            is_full: count < rows.len(),
        })
    }

    /// Returns the entry in the [`SIZED_COLUMNS`] of a row. A large one takes a query, and may be gone by
    /// then.
    pub(crate) async fn stored_entry(
        &self,
        conversation: &ConversationId,
        sized: SizedEntry,
    ) -> Result<Option<StoredEntry>, StoreError> {
        if sized.small.is_some() {
            return Ok(sized.small);
        }
        let rows = self.whole_rows(conversation, Reading::Delivery, [sized.seq; 2], sized.bytes);
        Ok(rows.await?.pop())
    }

    /// Reads the entries between two positions, inclusive. `bytes` is their total size.
    async fn whole_rows(
        &self,
        conversation: &ConversationId,
        reading: Reading,
        [Seq(one), Seq(other)]: [Seq; 2],
        bytes: usize,
    ) -> Result<Vec<StoredEntry>, StoreError> {
        self.reserve(bytes).await?;
        let piece = Piece {
            reading,
            after: Seq(one.min(other).saturating_sub(1)),
            until: Seq(one.max(other)),
        };
        let text = format!("SELECT {ENTRY_COLUMNS} {}", reading.rows_of_piece());
        let values = self.piece_values(conversation, piece, MAX_ENTRIES);
        self.query(MESSAGE.select(), &text, values).await
    }

    /// Returns the parameters of `slot = ? AND conversation = ?`.
    pub(crate) fn conversation_key(&self, conversation: &ConversationId) -> Vec<Value> {
        let key = self.database.keys().conversation(conversation);
        params![placement::slot(&conversation.0), key]
    }

    fn piece_values(&self, conversation: &ConversationId, piece: Piece, limit: u32) -> Vec<Value> {
        let mut values = self.conversation_key(conversation);
        values.extend(params![
            piece.after.0 as i64,
            piece.until.0 as i64,
            i64::from(limit)
        ]);
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_of_a_gap_match_the_kinds() {
        let codes = |selects: fn(&EntryKind) -> bool| {
            let codes = EntryKind::all()
                .filter(selects)
                .map(|kind| kind.to_code().to_string());
            Vec::from_iter(codes).join(", ")
        };
        let reflected = codes(|kind| kind.is_reflected_in_history());
        let skipped = codes(|kind| kind.is_reflected_in_history() || !kind.has_content());
        assert_eq!(IN_HISTORY, format!("kind IN ({reflected})"));
        assert_eq!(OUTSIDE_HISTORY, format!("kind NOT IN ({skipped})"));
    }

    #[test]
    fn page_stops_at_the_byte_limit_but_keeps_its_minimum() {
        let take = |bytes, least, lengths: &[usize]| {
            let allowance = Allowance {
                entries: 10,
                bytes,
                least,
            };
            allowance.take(lengths.iter().copied())
        };
        assert_eq!(take(10, 1, &[4, 4, 4]), (2, 8));
        assert_eq!(take(12, 1, &[4, 4, 4]), (3, 12));
        assert_eq!(take(3, 1, &[4, 4, 4]), (1, 4));
        assert_eq!(take(3, 2, &[4, 4, 4]), (2, 8));
        assert_eq!(take(3, 0, &[4, 1]), (0, 0));
        assert_eq!(take(3, 1, &[]), (0, 0));
    }
}
