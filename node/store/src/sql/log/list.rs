//! Lists the entries in a range of one conversation's positions.

use tim_core::conversation::EntryKind;
use tim_core::id::{MessageKey, Seq};

use super::Content;
use crate::sql::admit::ConversationKey;
use crate::sql::dsn::Engine;
use crate::sql::entity::MESSAGE;
use crate::sql::entry::{SizedEntry, StoredEntry};
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::read::kinds;
use crate::sql::schema::LANE;
use crate::sql::statement::push_hex;
use crate::sql::transaction::Transaction;

/// Selects the entries with content that history does not reflect. It is the condition of an index, and so
/// cannot change.
pub(crate) const OUTSIDE_HISTORY: &str = "kind NOT IN (1, 4, 8, 9, 10, 11, 12, 19, 20, 21, 22)";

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
}

impl Reading {
    pub(super) fn is_backward(self) -> bool {
        matches!(self, Self::History | Self::Newest(_))
    }

    pub(super) fn kinds(self) -> fn(EntryKind) -> bool {
        match self {
            Self::Delivery => |_| true,
            Self::History | Self::Forward | Self::Imported => EntryKind::is_message,
            Self::InHistory => EntryKind::is_reflected_in_history,
            Self::OutsideHistory => |kind| kind.has_content() && !kind.is_reflected_in_history(),
            Self::Newest(kinds) => kinds,
        }
    }

    pub(super) fn order(self) -> &'static str {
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

/// Returns the first `limit` entries of a piece, in its order. The caller holds the fence.
#[tim_macros::boxed]
pub(crate) async fn list(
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
    fn condition_of_the_notice_index_matches_the_kinds() {
        let skipped = kinds(|kind| !Reading::OutsideHistory.kinds()(kind));
        assert_eq!(OUTSIDE_HISTORY, format!("kind NOT IN ({skipped})"));
    }
}
