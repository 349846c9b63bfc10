//! Reads a conversation's entries in pages with a byte limit.
//!
//! The sizes of entries are unknown in advance, and a page of the largest would exhaust the memory. So the
//! first query returns the small entries, which completes most pages, and only the lengths of the large ones.
//! A second query reads those that fit, after reserving their size with [`Transaction::reserve`].

use sea_orm::Value;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Seq};

use super::{Content, MAX_ENTRIES, Piece, list, whole};
use crate::sql::entry::{SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::transaction::Transaction;

/// The limits of a page.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Allowance {
    pub(crate) entries: u32,
    /// The total encrypted size.
    pub(crate) bytes: usize,
    /// This many entries are returned whatever their size.
    pub(crate) least: usize,
}

/// Entries in the order of their [`Piece`].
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

impl Transaction {
    /// Reads the next entries of a piece within an allowance. The caller holds the fence.
    pub(crate) async fn page(
        &self,
        conversation: &ConversationId,
        piece: Piece,
        allowance: Allowance,
    ) -> Result<Page, StoreError> {
        let key = self.database.key_of(conversation);
        let mut rows = list(self, key, piece, allowance.entries, Content::Small).await?;
        let (count, bytes) = allowance.take(rows.iter().map(|row| row.bytes));
        let mut entries = Vec::with_capacity(count);
        for small in rows[..count].iter_mut().map_while(|row| row.small.take()) {
            entries.push(self.database.decrypt_entry(&key.1, small)?);
        }
        let rest = &rows[entries.len()..count];
        if let (Some(first), Some(last)) = (rest.first(), rest.last()) {
            self.reserve(rest.iter().map(|row| row.bytes).sum()).await?;
            let rest = Piece {
                after: Seq(first.seq.min(last.seq).0.saturating_sub(1)),
                until: first.seq.max(last.seq),
                ..piece
            };
            let large = list(self, key, rest, MAX_ENTRIES, Content::All).await?;
            for stored in large.into_iter().filter_map(|row| row.small) {
                entries.push(self.database.decrypt_entry(&key.1, stored)?);
            }
        }
        Ok(Page {
            entries,
            bytes,
            is_full: count < rows.len(),
        })
    }

    /// [`whole`] by the conversation's ID.
    pub(crate) async fn stored_entry(
        &self,
        conversation: &ConversationId,
        sized: SizedEntry,
    ) -> Result<Option<StoredEntry>, StoreError> {
        if sized.small.is_some() {
            return Ok(sized.small);
        }
        whole(self, self.database.key_of(conversation), sized).await
    }

    /// Returns the parameters of `slot = ? AND conversation = ?`.
    pub(crate) fn conversation_key(&self, conversation: &ConversationId) -> Vec<Value> {
        let (slot, key) = self.database.key_of(conversation);
        params![slot, key]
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
