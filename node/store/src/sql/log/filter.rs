//! The stored form of a segment's search filter, and its removal when the segment's texts change.
//!
//! A filter is the sorted list of the distinct words in a segment's messages, compressed and then encrypted.
//! [`crate::search_filter`] builds and reads them.

use std::io::{Read as _, Write as _};

use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use tim_core::id::{Seq, Slot};

use super::BLOCK_ENTRIES;
use crate::sql::admit::ConversationKey;
use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, SEARCH_FILTER};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// The most bytes of words in a filter. A segment with more is always scanned.
pub(crate) const WORDS_BYTES_MAX: usize = 128 << 10;
/// A filter is padded to a multiple of this, so that its size hardly shows whether a word was new.
const PADDING_BYTES: usize = 256;

/// The primary key of a filter.
pub(crate) type FilterKey = (Slot, RowKey, i64);

/// The words of one segment.
#[derive(Debug)]
pub(crate) struct Filter {
    /// The time of the segment's first message, if it has one.
    pub(crate) first_ns: Option<i64>,
    /// Separated by spaces.
    pub(crate) words: String,
}

/// The first position, and the time and the compressed words unless the segment must be scanned. Encryption
/// binds a value only to its conversation, so the value repeats the position.
type Stored<'a> = (Seq, Option<(Option<i64>, &'a [u8])>);

/// Returns the first position of the segment that has `seq`.
pub(crate) fn segment_start(seq: Seq) -> Seq {
    Seq(seq.0.saturating_sub(1) / BLOCK_ENTRIES * BLOCK_ENTRIES + 1)
}

/// Returns the last position of the segment that has `seq`.
pub(crate) fn segment_end(seq: Seq) -> Seq {
    Seq(segment_start(seq).0.saturating_add(BLOCK_ENTRIES - 1))
}

/// Returns the key of the filter that covers `seq`, unless its segment is incomplete at `head`.
pub(crate) fn key_of(conversation: ConversationKey, seq: Seq, head: Seq) -> Option<FilterKey> {
    (segment_end(seq) <= head).then(|| (conversation.0, conversation.1, signed(segment_start(seq).0)))
}

/// Returns a row for [`Transaction::update`]. Without a filter, it rules nothing out.
pub(crate) fn encode(
    database: &Database,
    (slot, conversation, first_seq): FilterKey,
    filter: Option<&Filter>,
    version: i64,
) -> Result<entity::SearchFilter, StoreError> {
    let failed = || database.corrupt(&SEARCH_FILTER, "encoding failed");
    let mut compressed = Vec::new();
    if let Some(filter) = filter {
        let mut encoder = DeflateEncoder::new(compressed, Compression::default());
        encoder.write_all(filter.words.as_bytes()).map_err(|_| failed())?;
        compressed = encoder.finish().map_err(|_| failed())?;
    }
    let stored: Stored<'_> = (
        Seq(first_seq.unsigned_abs()),
        filter.map(|filter| (filter.first_ns, compressed.as_slice())),
    );
    let mut plain = postcard::to_stdvec(&stored).map_err(|_| failed())?;
    plain.resize(plain.len().next_multiple_of(PADDING_BYTES), 0);
    Ok(entity::SearchFilter {
        slot: RowSlot(slot),
        conversation: KeyedId(conversation),
        first_seq,
        stale: Flag(false),
        sealed: database.seal(place(&SEARCH_FILTER, &[&conversation]), &plain)?,
        version,
    })
}

/// Returns `None` if the segment must be scanned. A damaged filter therefore costs only time.
pub(crate) fn decode(
    database: &Database,
    conversation: &RowKey,
    first: Seq,
    sealed: Sealed,
) -> Option<Filter> {
    let plain = database
        .open_sealed(place(&SEARCH_FILTER, &[conversation]), sealed)
        .ok()?;
    let (stored_first, content): Stored<'_> = Fields(&plain).required().ok()?;
    let (first_ns, compressed) = content.filter(|_| stored_first == first)?;
    let mut words = String::with_capacity(3 * compressed.len());
    let mut decoder = DeflateDecoder::new(compressed).take(WORDS_BYTES_MAX as u64 + 1);
    decoder.read_to_string(&mut words).ok()?;
    (words.len() <= WORDS_BYTES_MAX).then_some(Filter { first_ns, words })
}

/// Empties the filters of segments in which a text has changed, and queues them for the job. The caller has
/// locked their conversations.
///
/// This does not depend on the feature level, which the job's node may learn earlier than this one.
#[tim_macros::boxed]
pub(crate) async fn outdate(
    transaction: &mut Transaction,
    mut keys: Vec<FilterKey>,
) -> Result<(), StoreError> {
    if keys.is_empty() {
        return Ok(());
    }
    keys.sort_unstable();
    keys.dedup();
    let stored = transaction.lock_all::<entity::SearchFilter>(&keys).await?;
    let mut emptied = Vec::new();
    for (key, row) in stored {
        if !row.stale.0 {
            emptied.push(entity::SearchFilter {
                stale: Flag(true),
                ..encode(&transaction.database, key, None, row.version)?
            });
        }
    }
    if emptied.is_empty() {
        return Ok(());
    }
    transaction.update(emptied).await
}

/// Deletes the filters that cover a position up to `last`.
pub(crate) async fn delete_through(
    transaction: &Transaction,
    key: ConversationKey,
    last: Seq,
) -> Result<(), StoreError> {
    let condition = "slot = ? AND conversation = ? AND first_seq <= ?";
    transaction
        .delete_where(&SEARCH_FILTER, condition, params![key.0, key.1, last])
        .await
        .map(drop)
}
