//! History: the messages of a conversation, newest first, a page at a time.
//!
//! A page costs what it holds, not what lies around it: a moment is found by its place, and what is no message is passed over
//! where it stands in long runs.

mod search;
mod walk;

use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Epoch, Seq};
use tim_core::placement;

use crate::admit::BY_CONVERSATION;
use crate::error::StoreError;
use crate::fence::Access;
use crate::page::{Allowance, MAX_ENTRIES, Piece, Reading};
use crate::read;
use crate::schema::{CONVERSATION, LANE, MESSAGE};
use crate::statement::{KeyRows, join, key_rows};
use crate::store::Database;
use crate::transaction::{Transaction, summary};
use search::MomentSearch;
use walk::Walk;

/// Messages that a page has whatever their lengths. Clients ask for what is up to the oldest that they have, and that one comes
/// first: with one alone they would not get on.
const LEAST_MESSAGES: usize = 2;

/// Which messages of a conversation to read, newest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryQuery {
    /// The conversation.
    pub conversation: ConversationId,
    /// Epoch of its range, as the caller believes.
    pub epoch: Epoch,
    /// Only up to this place, itself included.
    pub up_to: Option<Seq>,
    /// Only what was stored at this time or before, in Unix nanoseconds.
    pub not_after_ns: Option<i64>,
    /// Most messages wanted; 500 is the limit.
    pub limit: u32,
    /// The answer ends before the message that would take what is sealed of them over so many bytes; two always come.
    pub max_bytes: usize,
}

impl Database {
    /// Messages newest first; notices, revoked messages and those from a newer version are left out.
    ///
    /// # Errors
    /// [`StoreError::FenceRefused`], or any of the database.
    pub async fn history(&self, query: HistoryQuery) -> Result<Vec<Entry>, StoreError> {
        self.transact(Access::Read, &move |mut transaction| {
            Box::pin(async move {
                let entries = transaction.history(query).await?;
                Ok((transaction, entries))
            })
        })
        .await
    }
}

impl Transaction {
    async fn history(&mut self, query: HistoryQuery) -> Result<Vec<Entry>, StoreError> {
        self.admit_one(&query.conversation.0, query.epoch, Access::Read)
            .await?;
        let limit = query.limit.min(MAX_ENTRIES) as usize;
        let mut walk = Walk::back_from(self.newest_place(&query).await?);
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while entries.len() < limit
            && let Some((after, until)) = walk.next_piece()
        {
            let piece = Piece {
                reading: Reading::History,
                after,
                until,
            };
            let allowance = Allowance {
                entries: u32::try_from(limit - entries.len()).unwrap_or(MAX_ENTRIES),
                bytes: query.max_bytes.saturating_sub(bytes),
                least: LEAST_MESSAGES.saturating_sub(entries.len()),
            };
            let page = self.page(&query.conversation, piece, allowance).await?;
            if let Some(last) = page.entries.last()
                && page.entries.iter().any(|entry| !entry.kind.is_message())
            {
                // Placeholders have used up part of the allowance, and clients take a short page for the last one.
                walk.resume_before(last.seq);
            }
            entries.extend(page.entries.into_iter().filter(|entry| entry.kind.is_message()));
            bytes += page.bytes;
            if page.is_full {
                break;
            }
            if entries.len() < limit && walk.is_long() {
                let quiet = self.quiet_runs(&query.conversation, None).await?;
                walk.know(quiet, self.trimmed_up_to(&query.conversation).await?);
            }
        }
        Ok(entries)
    }

    /// The newest place that is asked for; 0 where there is none.
    async fn newest_place(&self, query: &HistoryQuery) -> Result<Seq, StoreError> {
        let text = "SELECT head FROM tim_conversation WHERE slot = ? AND conversation = ?";
        let values = self.conversation_key(&query.conversation);
        let rows = self
            .rows(summary("SELECT", CONVERSATION.name), text, values)
            .await?;
        let head = rows.first().map(|row| read::number(row, 0)).transpose();
        let head = Seq(head.map_err(|error| self.database.error(error))?.unwrap_or(0));
        let newest = query.up_to.map_or(head, |up_to| up_to.min(head));
        match query.not_after_ns {
            None => Ok(newest),
            Some(moment_ns) => self.place_at(&query.conversation, newest, moment_ns).await,
        }
    }

    /// The newest place up to `newest` that was taken at a moment or before.
    async fn place_at(
        &self,
        conversation: &ConversationId,
        newest: Seq,
        moment_ns: i64,
    ) -> Result<Seq, StoreError> {
        let mut search = MomentSearch::new(newest, moment_ns);
        let key = self.database.keys().conversation(conversation);
        let slot = i64::from(placement::slot(&conversation.0).0);
        let text = format!(
            "SELECT k.place, m.timestamp_ns FROM {keys} {join} tim_message m ON m.slot = k.slot \
             AND m.conversation = k.conversation AND m.lane = {LANE} AND m.seq = k.place",
            keys = key_rows(self.engine(), &BY_CONVERSATION),
            join = join(self.engine()),
        );
        loop {
            let places = search.places();
            if places.is_empty() {
                return Ok(search.found());
            }
            let mut keys = KeyRows::new();
            for place in &places {
                keys.row().number(place.0 as i64).number(slot).bytes(&key);
            }
            let what = summary("SELECT", MESSAGE.name);
            let rows = self.rows(what, &text, vec![keys.finish()]).await?;
            let times = rows
                .iter()
                .map(|row| Ok((Seq(read::number(row, 0)?), row.try_get_by_index::<i64>(1)?)))
                .collect::<Result<Vec<_>, _>>();
            search.narrow(&places, &times.map_err(|error| self.database.error(error))?);
        }
    }
}
