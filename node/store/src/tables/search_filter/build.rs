//! Builds the filters of complete segments, and rebuilds the stale ones.

use std::collections::BTreeSet;

use tim_core::conversation::Entry;
use tim_core::id::{Seq, Slot};
use tim_core::placement::SLOT_COUNT;

use super::LEVEL;
use crate::sql::admit::ConversationKey;
use crate::sql::decode::result_columns;
use crate::sql::entity::{self, CONVERSATION, MESSAGE};
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::filter::{self, Filter, WORDS_BYTES_MAX, segment_end};
use crate::sql::log::{self, BLOCK_ENTRIES, Content, Piece, Position, Reading};
use crate::sql::param::params;
use crate::sql::rows::{Behind, SlotRange, condition};
use crate::sql::schema::{ENCRYPTED, LANE, REPLICATED};
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::job::KeyCursor;
use crate::tables::annotation;

const PAGE_CONVERSATIONS: usize = 200;
/// The most bytes of messages and edits that are read under a conversation's lock. A larger segment is always
/// scanned.
const SEGMENT_BYTES_MAX: usize = 2 << 20;

/// The columns of a [`Log`] for the conversation `page`. Stale filters count only after the position that is
/// its parameter.
const LOG_COLUMNS: &str = "page.slot, page.conversation, page.head, page.relations, \
    (SELECT t.up_to FROM tim_trimmed t WHERE t.slot = page.slot AND t.conversation = page.conversation), \
    (SELECT f.first_seq FROM tim_search_filter f WHERE f.slot = page.slot \
    AND f.conversation = page.conversation ORDER BY f.first_seq DESC LIMIT 1), \
    (SELECT f.first_seq FROM tim_search_filter f WHERE f.conversation = page.conversation \
    AND f.stale = 1 AND f.first_seq > ? ORDER BY f.first_seq LIMIT 1)";

/// Returns the texts of a message or an edit as a search compares them. The store does not know the format of
/// bodies.
pub type FoldedText = fn(&Entry) -> String;

result_columns! {
    /// A conversation, and the first positions of its newest and of its next stale filter.
    struct Log {
        key: ConversationKey,
        head: Seq,
        relations: i16,
        trimmed: Option<Seq>,
        newest: Option<Seq>,
        stale: Option<Seq>,
    }
}

impl Log {
    /// Returns the first position of the next segment that needs a filter.
    fn next_segment(&self) -> Option<Seq> {
        if self.relations & (REPLICATED | ENCRYPTED) != 0 {
            return None;
        }
        // Retention would soon delete the filter of a segment that it has begun to trim.
        let trimmed = self.trimmed.unwrap_or(Seq(0)).0.next_multiple_of(BLOCK_ENTRIES);
        let filtered = self.newest.map_or(Seq(0), segment_end);
        let first = self.stale.unwrap_or(filtered.max(Seq(trimmed)).next());
        (segment_end(first) <= self.head).then_some(first)
    }
}

/// Returns the conversations of the next page that need filters, and the cursor for the page after it.
pub async fn unfiltered_logs(
    database: &Database,
    after: Option<KeyCursor>,
) -> Result<(Vec<KeyCursor>, Option<KeyCursor>), StoreError> {
    let all = SlotRange {
        from: Slot(0),
        until: Slot(SLOT_COUNT),
    };
    let behind = &Behind::key::<entity::Conversation>(after.map(|cursor| cursor.0));
    let logs = database.transact(Access::Read, async |transaction| {
        let (condition, range) = condition(database.engine(), &CONVERSATION, all, behind);
        let text = format!(
            "SELECT {LOG_COLUMNS} FROM (SELECT slot, conversation, head, relations FROM tim_conversation \
             WHERE {condition} ORDER BY slot, conversation LIMIT {PAGE_CONVERSATIONS}) page \
             ORDER BY page.slot, page.conversation"
        );
        let mut values = params![Seq(0)];
        values.extend(range);
        transaction
            .query::<Log>(CONVERSATION.select(), &text, values)
            .await
    });
    let logs = logs.await?;
    let unfiltered = logs.iter().filter(|log| log.next_segment().is_some());
    let cursor = |log: &Log| KeyCursor(log.key);
    Ok((
        unfiltered.map(cursor).collect(),
        logs.get(PAGE_CONVERSATIONS - 1).map(cursor),
    ))
}

/// Builds a conversation's next filter, and returns the position to pass as `after` for the one after it.
/// Returns `None` if there was none, or if its range accepts no writes here. Safe to repeat.
pub async fn build_next(
    database: &Database,
    KeyCursor(key): KeyCursor,
    after: Seq,
    folded: FoldedText,
) -> Result<Option<Seq>, StoreError> {
    if database.features().level() < LEVEL {
        return Ok(None);
    }
    database
        .transact(Access::Write, async |transaction| {
            transaction.take(&[key.0]).await?;
            if transaction.writable_fence(key.0).is_none() {
                return Ok(None);
            }
            build_in(transaction, key, after, folded).await
        })
        .await
}

#[tim_macros::boxed]
async fn build_in(
    transaction: &mut Transaction,
    key: ConversationKey,
    after: Seq,
    folded: FoldedText,
) -> Result<Option<Seq>, StoreError> {
    // An edit or an erasure either commits before the reads below, or finds the filter and empties it.
    transaction.lock::<entity::Conversation>(key).await?;
    let text = format!(
        "SELECT {LOG_COLUMNS} FROM tim_conversation page WHERE page.slot = ? AND page.conversation = ?"
    );
    let log: Option<Log> = transaction
        .first(CONVERSATION.select(), &text, params![after, key.0, key.1])
        .await?;
    let Some(first) = log.and_then(|log| log.next_segment()) else {
        return Ok(None);
    };
    let mut built = None;
    if hold_back_retention(transaction, key, first).await? {
        built = match read_filter(transaction, key, first, folded).await {
            // A search must meet such a row itself. It may be readable by then.
            Err(StoreError::DamagedRow { .. } | StoreError::RowTooNew { .. }) => None,
            read => read?,
        };
    }
    let filter_key = (key.0, key.1, signed(first.0));
    let stored = transaction.lock::<entity::SearchFilter>(filter_key).await?;
    let version = stored.map_or(0, |row| row.version);
    let row = filter::encode(&transaction.database, filter_key, built.as_ref(), version)?;
    transaction.update(vec![row]).await?;
    Ok(Some(first))
}

/// Retention deletes rows without the conversation's lock, oldest first. Locking a segment's first row makes
/// it wait, and then find the filter. Returns `false` if it has reached the segment already.
async fn hold_back_retention(
    transaction: &Transaction,
    key: ConversationKey,
    first: Seq,
) -> Result<bool, StoreError> {
    let text = format!(
        "SELECT seq FROM tim_message WHERE slot = ? AND conversation = ? AND lane = {LANE} AND seq = ?{}",
        transaction.row_lock()
    );
    transaction
        .first::<Seq>(MESSAGE.select(), &text, params![key.0, key.1, first])
        .await?;
    let trimmed = transaction.find::<entity::Trimmed>(key).await?;
    Ok(trimmed.is_none_or(|row| row.up_to < signed(first.0)))
}

/// Returns the words of the segment that begins at `first`, unless it exceeds a limit or has a message for
/// one member.
#[tim_macros::boxed]
async fn read_filter(
    transaction: &Transaction,
    key: ConversationKey,
    first: Seq,
    folded: FoldedText,
) -> Result<Option<Filter>, StoreError> {
    let piece = Piece {
        reading: Reading::Forward,
        after: Seq(first.0 - 1),
        until: segment_end(first),
    };
    let mut entries = log::list(transaction, key, piece, BLOCK_ENTRIES as u32, Content::Small).await?;
    let first_ns = entries.first().map(|entry| entry.timestamp_ns);
    // An edit normally replaces the stored text of its message, but history does not depend on that.
    let edits = latest_edits(transaction, key, piece).await?;
    let edits: Vec<Option<SizedEntry>> = log::at(transaction, &edits, Content::Small).await?;
    entries.extend(edits.into_iter().flatten());
    if entries.iter().map(|entry| entry.bytes).sum::<usize>() > SEGMENT_BYTES_MAX {
        return Ok(None);
    }
    let mut texts = Vec::with_capacity(entries.len());
    for sized in entries {
        if let Some(stored) = log::whole(transaction, key, sized).await? {
            let (entry, _) = transaction.database.hashed_entry(&key.1, stored)?;
            // All members share a filter, and the progress of a search would show which words it has.
            if entry.kind.is_message() && !entry.is_for_all() {
                return Ok(None);
            }
            texts.push(folded(&entry));
        }
    }
    let words = distinct_words(&texts);
    Ok((words.len() <= WORDS_BYTES_MAX).then_some(Filter { first_ns, words }))
}

/// A word of a search has no ASCII whitespace, so it is in a text exactly if it is in one of these.
fn distinct_words(texts: &[String]) -> String {
    let words = BTreeSet::from_iter(texts.iter().flat_map(|text| text.split_ascii_whitespace()));
    Vec::from_iter(words).join(" ")
}

/// Returns the position of the latest edit of each edited message in a piece.
async fn latest_edits(
    transaction: &Transaction,
    key: ConversationKey,
    piece: Piece,
) -> Result<Vec<Position>, StoreError> {
    let within = "slot = ? AND conversation = ? AND seq > ? AND seq <= ?";
    let mut after = piece.after;
    let mut edits = Vec::new();
    loop {
        let values = params![key.0, key.1, after, piece.until];
        let found = transaction
            .find_piece::<entity::Annotation>(within, "seq", values)
            .await?;
        for row in found.rows {
            let row = annotation::decode_row(&transaction.database, row)?;
            after = row.seq;
            edits.extend(row.annotations.latest_edit().map(|edit| (key, edit)));
        }
        if found.last {
            return Ok(edits);
        }
    }
}
