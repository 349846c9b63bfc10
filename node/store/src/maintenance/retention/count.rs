//! Finds the oldest entry that [`Keep::entries_max`](super::Keep::entries_max) keeps, by counting back from
//! the head in pages.

use std::cmp::Reverse;

use tim_core::conversation::EntryKind;
use tim_core::id::Seq;

use super::Candidate;
use super::sql::{Header, headers, listed_headers, shape};
use crate::sql::error::StoreError;
use crate::sql::log::{MAX_ENTRIES, Piece, Reading};
use crate::sql::transaction::Transaction;

/// Application messages, such as call signals, count only towards this multiple of the limit.
const TOTAL_FACTOR: u64 = 10;
/// The lowest value of that total.
const TOTAL_MIN: u64 = 10_000;

/// The entries by participants after `next`. Notices do not count, or any account could push a conversation's
/// messages out with them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Count {
    next: u64,
    total: u64,
    without_signals: u64,
}

impl Count {
    pub(super) fn back_from(head: u64) -> Self {
        Self {
            next: head,
            ..Self::default()
        }
    }
}

impl Candidate {
    /// Counts the next entries, which are the conversation's last if there are fewer than `limit`.
    fn add_to_count(&mut self, mut headers: Vec<Header>, limit: usize) {
        let (Some(mut count), Some(max)) = (self.count.take(), self.keep.entries_max) else {
            return;
        };
        headers.sort_unstable_by_key(|header| Reverse(header.seq));
        for header in &headers {
            count.next = header.seq.saturating_sub(1);
            let Some(kind) = EntryKind::from_code(header.kind) else {
                continue;
            };
            if kind.is_message() {
                self.kept_since_ns = Some(header.timestamp_ns.min(self.kept_since_ns.unwrap_or(i64::MAX)));
            }
            if kind.is_by_participant() {
                count.total += 1;
                count.without_signals += u64::from(!matches!(
                    kind,
                    EntryKind::Application | EntryKind::RoomApplication
                ));
            }
            if count.without_signals >= max || count.total >= max.saturating_mul(TOTAL_FACTOR).max(TOTAL_MIN)
            {
                self.kept_from = header.seq;
                return;
            }
        }
        if headers.len() < limit {
            self.kept_from = 0;
        } else {
            self.count = Some(count);
        }
    }
}

/// Continues each conversation's count. Returns those that may still have expired entries.
pub(super) async fn count_kept(
    transaction: &Transaction,
    batch: &[Candidate],
) -> Result<Vec<Candidate>, StoreError> {
    let bounds = Vec::from_iter(
        batch
            .iter()
            .map(|one| (one.key, one.count.unwrap_or_default().next)),
    );
    let found = headers(transaction, "seq <= ? ORDER BY seq DESC", &bounds).await?;
    let mut left = batch.to_vec();
    let (_, limit) = shape(batch.len());
    for ((candidate, mut headers), (key, next)) in left.iter_mut().zip(found).zip(bounds) {
        let older = headers
            .iter()
            .map(|header| header.seq.saturating_sub(1))
            .min()
            .unwrap_or(next);
        if headers.len() < limit && older >= candidate.oldest {
            let piece = Piece {
                reading: Reading::Newest(|_| true),
                after: Seq(0),
                until: Seq(older),
            };
            headers.extend(listed_headers(transaction, key, piece, MAX_ENTRIES).await?);
        }
        candidate.add_to_count(headers, limit);
    }
    left.retain(|one| one.oldest < one.kept_from || one.keep.age_ns.is_some());
    Ok(left)
}
