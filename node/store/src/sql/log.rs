//! Reads and changes the logs of conversations. Callers name entries by their positions, and do not know
//! whether they are rows or packed into blocks; see `docs/design/packed-history.md`.
//!
//! An entry has one form at a time, and the packed ones precede the rows. It never becomes a row again. A
//! reader without a snapshot therefore misses nothing if it looks for rows first, and for blocks afterwards.
//!
//! Other modules query `tim_message` only for entries that are certain to be rows: a conversation's newest
//! entry, the original of a retry, and the content of a replicated event.

mod block;
mod change;
pub(crate) mod filter;
mod format;
mod list;
mod lookup;
mod packed;
mod page;
mod repack;
mod repair;

use tim_core::id::Seq;

use crate::sql::admit::ConversationKey;
use crate::sql::schema::LANE;

pub(crate) use block::unpacked;
pub(crate) use change::{
    Form, Replacement, Rewritable, delete_through, replace, rewritable_at, rewritable_within,
};
pub use format::{BLOCK_BYTES, BLOCK_ENTRIES, Block, BlockEntry};
pub(crate) use list::{OUTSIDE_HISTORY, Piece, Reading, list, subquery, whole};
pub(crate) use lookup::{Range, annotated_at, at, small_rows_at, within};
pub(crate) use packed::{packed_by_key, with_blocks};
pub(crate) use page::{Allowance, Page};
pub use repack::Packed;
pub(crate) use repack::{Packable, pack};
pub(crate) use repair::{Repair, Repaired};

/// The cap on the entries that one call returns.
pub(crate) const MAX_ENTRIES: u32 = 500;

/// Entries up to this encrypted length come with the first query. A page of [`MAX_ENTRIES`] of them takes
/// 4 MiB.
pub(crate) const SMALL_BYTES: usize = 8 << 10;

/// The columns of an entry without the content of a large one, and its length. A query for many entries
/// selects these.
pub(crate) const SIZED_COLUMNS: &str = "m.seq, m.message, m.kind, m.timestamp_ns, \
     CASE WHEN LENGTH(m.sealed) <= 8192 THEN m.sealed END, LENGTH(m.sealed)";

const _: () = assert!(SMALL_BYTES == 8192);

/// The conversation and the position of an entry.
pub(crate) type Position = (ConversationKey, Seq);

/// Which entries a read returns with their content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    None,
    /// Those of at most [`SMALL_BYTES`].
    Small,
    /// The caller knows and bounds their total size.
    All,
}

impl Content {
    /// Returns the columns of a [`SizedEntry`](crate::sql::entry::SizedEntry).
    fn columns(self) -> &'static str {
        match self {
            Self::None => {
                "m.seq, m.message, m.kind, m.timestamp_ns, CASE WHEN 1 = 0 THEN m.message END, LENGTH(m.sealed)"
            }
            Self::Small => SIZED_COLUMNS,
            Self::All => "m.seq, m.message, m.kind, m.timestamp_ns, m.sealed, LENGTH(m.sealed)",
        }
    }
}

/// Joins the oldest row `m` and the oldest block `b` of each conversation in `page`, both by primary key.
pub(crate) fn oldest_joins() -> String {
    format!(
        "LEFT JOIN tim_message m ON m.slot = page.slot AND m.conversation = page.conversation AND m.lane = {LANE} \
         AND m.seq = (SELECT o.seq FROM tim_message o WHERE o.slot = page.slot \
         AND o.conversation = page.conversation AND o.lane = {LANE} ORDER BY o.seq LIMIT 1) \
         LEFT JOIN tim_message_block b ON b.slot = page.slot AND b.conversation = page.conversation \
         AND b.last_seq = (SELECT o.last_seq FROM tim_message_block o WHERE o.slot = page.slot \
         AND o.conversation = page.conversation ORDER BY o.last_seq LIMIT 1)"
    )
}
