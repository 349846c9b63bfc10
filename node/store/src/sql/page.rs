//! Reads a conversation's entries in pages with a byte limit.
//!
//! The sizes of entries are unknown in advance, and a page of the largest would exhaust the memory. So the first query
//! returns the small entries, which completes most pages, and only the lengths of the large ones. A second query reads
//! those that fit.

use sea_orm::{QueryResult, Value};
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{ConversationId, Seq};
use tim_core::placement;

use crate::error::StoreError;
use crate::read::{ENTRY_COLUMN_COUNT, ENTRY_COLUMNS, number};
use crate::schema::{LANE, MESSAGE};
use crate::transaction::{Transaction, summary};

/// The cap on the entries that one call returns.
pub(crate) const MAX_ENTRIES: u32 = 500;

/// Entries up to this encrypted length come with the first query. A page of [`MAX_ENTRIES`] of them takes 4 MiB.
pub(crate) const SMALL_BYTES: usize = 8 << 10;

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
        let text = format!(
            "SELECT m.seq, m.message, m.kind, m.timestamp_ns, \
             CASE WHEN LENGTH(m.sealed) <= {SMALL_BYTES} THEN m.sealed END, LENGTH(m.sealed) {}",
            piece.reading.rows_of_piece()
        );
        let values = self.piece_values(conversation, piece, allowance.entries);
        let rows = self.rows(summary("SELECT", MESSAGE.name), &text, values).await?;
        let lengths = rows.iter().map(|row| self.length(row, ENTRY_COLUMN_COUNT));
        let lengths: Vec<usize> = lengths
            .map(|length| length.map(|length| usize::try_from(length).unwrap_or(usize::MAX)))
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
            entries.extend(self.whole_entries(conversation, piece.reading, ends).await?);
        }
        Ok(Page {
            entries,
            bytes,
            is_full: count < rows.len(),
        })
    }

    /// Reads the entries between two positions, inclusive, whatever their size.
    async fn whole_entries(
        &self,
        conversation: &ConversationId,
        reading: Reading,
        [one, other]: [u64; 2],
    ) -> Result<Vec<Entry>, StoreError> {
        let key = self.database.keys().conversation(conversation);
        let piece = Piece {
            reading,
            after: Seq(one.min(other).saturating_sub(1)),
            until: Seq(one.max(other)),
        };
        let text = format!("SELECT {ENTRY_COLUMNS} {}", reading.rows_of_piece());
        let values = self.piece_values(conversation, piece, MAX_ENTRIES);
        let rows = self.rows(summary("SELECT", MESSAGE.name), &text, values).await?;
        rows.iter().map(|row| self.database.entry(&key, row, 0)).collect()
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
