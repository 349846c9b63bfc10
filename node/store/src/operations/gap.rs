//! Reads the entries of a long backlog that a client with gaps still receives.

use tim_core::conversation::Entry;
use tim_core::id::Seq;

use crate::operations::load::EntriesAfter;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{Allowance, MAX_ENTRIES, Piece, Reading};
use crate::sql::store::Database;

/// The result of [`entries_around`].
#[derive(Debug)]
pub struct AroundGap {
    /// The gap's first entry that history reflects.
    pub first_skipped: Option<Entry>,
    /// The gap's notices and application messages, which history lacks.
    pub kept: Vec<Entry>,
    /// The entries after the gap. `None` if a limit has ended `kept` early.
    pub following: Option<Vec<Entry>>,
}

/// Reads around the gap from `query.after` to `end`. The query's limits apply to each list.
#[tim_macros::boxed]
pub async fn entries_around(
    database: &Database,
    query: EntriesAfter,
    end: Seq,
) -> Result<AroundGap, StoreError> {
    let limit = query.limit.min(MAX_ENTRIES);
    let within = |reading| Piece {
        reading,
        after: query.after,
        until: end,
    };
    let skipped = within(Reading::InHistory);
    let kept = within(Reading::OutsideHistory);
    let following = Piece {
        reading: Reading::Delivery,
        after: end,
        until: Seq(end.0 + u64::from(limit)),
    };
    let all = Allowance {
        entries: limit,
        bytes: query.max_bytes,
        least: 1,
    };
    let one = Allowance { entries: 1, ..all };
    database
        .read(async |transaction| {
            let id = &query.conversation;
            transaction.admit_one(&id.0, query.epoch, Access::Read).await?;
            let gap = transaction.together(
                transaction.page(id, skipped, one),
                transaction.page(id, kept, all),
            );
            let pages = transaction.together(gap, transaction.page(id, following, all));
            let ((mut skipped, kept), following) = pages.await?;
            let is_whole = !kept.is_full && kept.entries.len() < limit as usize;
            Ok(AroundGap {
                first_skipped: skipped.entries.pop(),
                kept: kept.entries,
                following: is_whole.then_some(following.entries),
            })
        })
        .await
}
