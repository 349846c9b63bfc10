//! Reads a conversation's entries in pages with a byte limit.
//!
//! The sizes of entries are unknown in advance, and a page of the largest would exhaust the memory. So the first query
//! returns the small entries, which completes most pages, and only the lengths of the large ones. A second query reads
//! those that fit, after reserving their size with [`Transaction::reserve`].

use sea_orm::{QueryResult, Value};
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{ConversationId, Seq};
use tim_core::placement;

use crate::entry::StoredEntry;
use crate::error::StoreError;
use crate::read::{ENTRY_COLUMN_COUNT, ENTRY_COLUMNS, number};
use crate::schema::{LANE, MESSAGE};
use crate::transaction::{Transaction, summary};

/// The cap on the entries that one call returns.
pub(crate) const MAX_ENTRIES: u32 = 500;

/// Entries up to this encrypted length come with the first query. A page of [`MAX_ENTRIES`] of them takes 4 MiB.
pub(crate) const SMALL_BYTES: usize = 8 << 10;

/// [`ENTRY_COLUMNS`] without the content of a large entry, and its length. A query for many entries selects these.
pub(crate) const SIZED_COLUMNS: &str = "m.seq, m.message, m.kind, m.timestamp_ns, \
     CASE WHEN LENGTH(m.sealed) <= 8192 THEN m.sealed END, LENGTH(m.sealed)";
pub(crate) const SIZED_COLUMN_COUNT: usize = ENTRY_COLUMN_COUNT + 1;

const _: () = assert!(SMALL_BYTES == 8192);

/// The filter and order of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    /// All kinds, oldest first.
    Delivery,
    /// Messages, newest first.
    History,
    /// Messages, oldest first.
    Forward,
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
        let (mut count, mut bytes) = (0, 0);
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
        let rows = self.rows(summary("SELECT", MESSAGE.name), &text, values).await?;
        let lengths: Vec<usize> = rows
            .iter()
            .map(|row| self.size(row, ENTRY_COLUMN_COUNT))
            .collect::<Result<_, _>>()?;
        let (count, bytes) = allowance.take(lengths.iter().copied());
        let small = lengths[..count]
            .iter()
            .take_while(|length| **length <= SMALL_BYTES)
            .count();
        let mut entries = Vec::with_capacity(count);
        for row in &rows[..small] {
            entries.push(self.database.entry(&key, row, 0)?);
        }
        if small < count {
            let place = |row| number(row, 0).map_err(|error| self.database.error(error));
            let ends = [place(&rows[small])?, place(&rows[count - 1])?];
            let large_bytes: usize = lengths[small..count].iter().sum();
            let large = self.whole_rows(conversation, piece.reading, ends, large_bytes);
            for row in large.await? {
                entries.push(self.database.entry(&key, &row, 0)?);
            }
        }
        Ok(Page {
            entries,
            bytes,
            is_full: count < rows.len(),
        })
    }

    /// Returns the entry in the [`SIZED_COLUMNS`] of a row. A large one takes a query, and may be gone by then.
    pub(crate) async fn stored_entry(
        &self,
        conversation: &ConversationId,
        row: &QueryResult,
        column: usize,
    ) -> Result<Option<StoredEntry>, StoreError> {
        let bytes = self.size(row, column + ENTRY_COLUMN_COUNT)?;
        let stored = if bytes <= SMALL_BYTES {
            StoredEntry::read(row, column).map(Some)
        } else {
            let seq = number(row, column).map_err(|error| self.database.error(error))?;
            let rows = self.whole_rows(conversation, Reading::Delivery, [seq; 2], bytes);
            let row = rows.await?.pop();
            row.map(|row| StoredEntry::read(&row, 0)).transpose()
        };
        stored.map_err(|error| self.database.error(error))
    }

    /// Returns the stored size of the entry at a position, if it is a message.
    pub(crate) async fn message_size(
        &self,
        conversation: &ConversationId,
        seq: Seq,
    ) -> Result<Option<usize>, StoreError> {
        let piece = Piece {
            reading: Reading::Forward,
            after: Seq(seq.0.saturating_sub(1)),
            until: seq,
        };
        let text = format!("SELECT LENGTH(m.sealed) {}", piece.reading.rows_of_piece());
        let values = self.piece_values(conversation, piece, 1);
        let rows = self.rows(summary("SELECT", MESSAGE.name), &text, values).await?;
        rows.first().map(|row| self.size(row, 0)).transpose()
    }

    /// Reads the entries between two positions, inclusive. `bytes` is their total size.
    async fn whole_rows(
        &self,
        conversation: &ConversationId,
        reading: Reading,
        [one, other]: [u64; 2],
        bytes: usize,
    ) -> Result<Vec<QueryResult>, StoreError> {
        self.reserve(bytes).await?;
        let piece = Piece {
            reading,
            after: Seq(one.min(other).saturating_sub(1)),
            until: Seq(one.max(other)),
        };
        let text = format!("SELECT {ENTRY_COLUMNS} {}", reading.rows_of_piece());
        let values = self.piece_values(conversation, piece, MAX_ENTRIES);
        self.rows(summary("SELECT", MESSAGE.name), &text, values).await
    }

    /// [`Self::length`] as a size in memory.
    pub(crate) fn size(&self, row: &QueryResult, column: usize) -> Result<usize, StoreError> {
        Ok(usize::try_from(self.length(row, column)?).unwrap_or(usize::MAX))
    }

    /// Decodes a `LENGTH` column, whose integer width differs between engines.
    pub(crate) fn length(&self, row: &QueryResult, column: usize) -> Result<i64, StoreError> {
        let wide = row.try_get_by_index::<i64>(column);
        let length = wide.or_else(|_| row.try_get_by_index::<i32>(column).map(i64::from));
        length.map_err(|error| self.database.error(error))
    }

    /// Returns the parameters of `slot = ? AND conversation = ?`.
    pub(crate) fn conversation_key(&self, conversation: &ConversationId) -> Vec<Value> {
        let key = self.database.keys().conversation(conversation);
        vec![
            (placement::slot(&conversation.0).0 as i32).into(),
            key.to_vec().into(),
        ]
    }

    fn piece_values(&self, conversation: &ConversationId, piece: Piece, limit: u32) -> Vec<Value> {
        let mut values = self.conversation_key(conversation);
        values.extend([
            Value::from(piece.after.0 as i64),
            Value::from(piece.until.0 as i64),
            Value::from(i64::from(limit)),
        ]);
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
