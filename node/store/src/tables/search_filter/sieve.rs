//! Finds the segments in which a search cannot match, from the newest to the oldest.

use std::collections::BTreeMap;

use tim_core::id::{ConversationId, Epoch, Seq};
use tim_core::inbox::Visibility;
use tim_core::inbox::search::Position;

use crate::sql::column::Sealed;
use crate::sql::entity::SEARCH_FILTER;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::BLOCK_ENTRIES;
use crate::sql::log::filter::{self, segment_end, segment_start};
use crate::sql::param::params;
use crate::sql::queue::Priority;
use crate::sql::store::Database;

/// The filters that one read returns. The first read is small, because a common word soon fills its page.
const SEGMENTS_MIN: u64 = 4;
const SEGMENTS_MAX: u64 = 64;
/// A read ends after this many bytes of words, because expanding them occupies a worker thread.
const EXPANDED_BYTES_MAX: usize = 1 << 20;

/// Which filters to read.
#[derive(Debug, Clone, Copy)]
pub struct FilterQuery<'a> {
    /// The folded words, all of which a match contains.
    words: &'a [String],
    visibility: &'a Visibility,
    /// The first position of the newest segment.
    newest: Seq,
    segments: u64,
}

/// The result of [`sift`].
#[derive(Debug)]
pub struct Sifted {
    /// The first position of the oldest segment that was checked.
    oldest: Seq,
    segments: u64,
    /// The segments without a match by their first positions, each with the time of its first message.
    excluded: BTreeMap<Seq, Option<i64>>,
    /// The bytes that were read.
    pub bytes: usize,
}

/// What one request knows of a conversation's filters. Its positions must not rise from call to call.
#[derive(Debug)]
pub struct Sieve {
    head: Seq,
    latest: Option<Sifted>,
}

impl Sieve {
    /// Begins in a conversation that is not replicated.
    #[must_use]
    pub fn new(head: Seq) -> Self {
        Self { head, latest: None }
    }

    /// Returns the filters to read before the search continues at `up_to`, if any.
    #[must_use]
    pub fn query<'a>(
        &self,
        words: &'a [String],
        visibility: &'a Visibility,
        up_to: Seq,
    ) -> Option<FilterQuery<'a>> {
        let newest = segment_start(up_to.min(self.head));
        let latest = self.latest.as_ref();
        let is_known = latest.is_some_and(|latest| latest.oldest <= newest);
        if is_known || words.is_empty() || segment_end(newest) > self.head {
            return None;
        }
        let segments = latest.map_or(0, |latest| 2 * latest.segments);
        visibility
            .shows_all(newest, segment_end(newest))
            .then(|| FilterQuery {
                words,
                visibility,
                newest,
                segments: segments.clamp(SEGMENTS_MIN, SEGMENTS_MAX),
            })
    }

    /// Completes a [`Self::query`].
    pub fn add(&mut self, sifted: Sifted) {
        self.latest = Some(sifted);
    }

    /// If nothing matches from `up_to` back to the start of a segment, returns the oldest such start.
    #[must_use]
    pub fn skip(&self, up_to: Seq) -> Option<Position> {
        let excluded = &self.latest.as_ref()?.excluded;
        let mut skipped = None;
        let mut timestamp_ns = i64::MAX;
        let mut place = up_to.min(self.head);
        while place > Seq(0)
            && let Some(first_ns) = excluded.get(&segment_start(place))
        {
            let first = segment_start(place);
            timestamp_ns = first_ns.unwrap_or(timestamp_ns);
            skipped = Some(Position {
                timestamp_ns,
                mid: first.into(),
            });
            place = Seq(first.0 - 1);
        }
        skipped
    }
}

/// Reads some filters, and checks them for the words of a search.
pub async fn sift(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    query: FilterQuery<'_>,
) -> Result<Sifted, StoreError> {
    let key = database.key_of(conversation);
    let oldest = segment_start(Seq(query
        .newest
        .0
        .saturating_sub((query.segments - 1) * BLOCK_ENTRIES)));
    let read = database.read(async |transaction| {
        transaction
            .admit_one(&conversation.0, epoch, Access::Read)
            .await?;
        let text = "SELECT first_seq, sealed FROM tim_search_filter WHERE slot = ? AND conversation = ? \
                    AND first_seq >= ? AND first_seq <= ? ORDER BY first_seq DESC";
        let values = params![key.0, key.1, oldest, query.newest];
        transaction
            .query::<(Seq, Sealed)>(SEARCH_FILTER.select(), text, values)
            .await
    });
    let rows = Priority::Interactive.at_most(read).await?;
    let mut sifted = Sifted {
        oldest,
        segments: query.segments,
        excluded: BTreeMap::new(),
        bytes: rows.iter().map(|(_, sealed)| sealed.len()).sum(),
    };
    let mut expanded = 0;
    for (first, sealed) in rows {
        // Otherwise the progress of a search would show which words are in hidden messages.
        if !query.visibility.shows_all(first, segment_end(first)) {
            continue;
        }
        let Some(found) = filter::decode(database, &key.1, first, sealed) else {
            continue;
        };
        if !query.words.iter().all(|word| found.words.contains(word.as_str())) {
            sifted.excluded.insert(first, found.first_ns);
        }
        expanded += found.words.len();
        if expanded > EXPANDED_BYTES_MAX {
            sifted.oldest = first;
            sifted.segments = (query.newest.0 - first.0) / BLOCK_ENTRIES + 1;
            break;
        }
    }
    Ok(sifted)
}
