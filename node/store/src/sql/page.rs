//! Reading entries of a conversation a page at a time, within bytes.
//!
//! Nobody knows from the places of entries how large they are, and a page of the largest would fill the memory. So small ones come
//! at once, in the one query that most pages take, and of large ones only the lengths: those that fit are read then.

use sea_orm::{QueryResult, Value};
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{ConversationId, Seq};
use tim_core::placement;

use crate::error::StoreError;
use crate::read::{ENTRY_COLUMN_COUNT, ENTRY_COLUMNS, number};
use crate::schema::{LANE, MESSAGE};
use crate::transaction::{Transaction, summary};

/// Most entries one call returns, whatever is asked.
pub(crate) const MAX_ENTRIES: u32 = 500;

/// Sealed entries up to this length come with the first query: a page of [`MAX_ENTRIES`] of them takes 4 MiB.
pub(crate) const SMALL_BYTES: usize = 8 << 10;

/// What entries are read for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reading {
    /// All kinds, oldest first.
    Delivery,
    /// Messages, newest first.
    History,
    /// Messages, oldest first.
    Forward,
}

/// A part of a conversation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Piece {
    pub(crate) reading: Reading,
    /// It begins behind this place.
    pub(crate) after: Seq,
    /// Its last place.
    pub(crate) until: Seq,
}

/// How much may be read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Allowance {
    pub(crate) entries: u32,
    /// Of what is sealed.
    pub(crate) bytes: usize,
    /// So many entries come whatever their lengths.
    pub(crate) least: usize,
}

/// Entries in the order they were asked in.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) entries: Vec<Entry>,
    /// What is sealed of them.
    pub(crate) bytes: usize,
    /// One more was there, and did not fit.
    pub(crate) is_full: bool,
}

impl Allowance {
    /// How many of the entries with these lengths fit, and their bytes.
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
    /// What the rows of a piece are found by, and their order.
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
    /// The next entries of a piece, as far as they are allowed. The fence was taken.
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

    /// Entries that fit, both ends included, whatever their lengths.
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

    /// A length; the engines disagree about the width of its type.
    pub(crate) fn length(&self, row: &QueryResult, column: usize) -> Result<i64, StoreError> {
        let wide = row.try_get_by_index::<i64>(column);
        let length = wide.or_else(|_| row.try_get_by_index::<i32>(column).map(i64::from));
        length.map_err(|error| self.database.error(error))
    }

    /// The parameters of `slot = ? AND conversation = ?`.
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
    fn a_page_ends_before_the_entry_that_does_not_fit_and_has_the_least() {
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
