//! Reads and changes the logs of conversations. Callers name entries by their positions, and do not know how
//! they are stored.
//!
//! Other modules query `tim_message` only for entries that are certain to be rows: a conversation's newest
//! entry, the original of a retry, and the content of a replicated event.

mod change;
mod list;
mod lookup;
mod page;

use tim_core::id::Seq;

use crate::sql::admit::ConversationKey;

pub(crate) use change::{
    Form, Replacement, Rewritable, delete_through, replace, rewritable_at, rewritable_within,
};
pub(crate) use list::{OUTSIDE_HISTORY, Piece, Reading, list, whole};
pub(crate) use lookup::{Range, annotated_at, at, within};
pub(crate) use page::{Allowance, Page};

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
