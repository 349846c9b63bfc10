//! History: a conversation's messages, newest first, a page at a time.
//!
//! The cost of a page depends on its content, not on the length of the conversation. A timestamp is resolved
//! to a position by a search, and long runs of entries that are not messages are skipped.

mod annotated;
mod events;
mod forward;
mod mentions;
mod reactions;
mod reader;
mod search;
mod walk;
mod withholding;

use tim_core::conversation::{Entry, EntryKind, Replica, Windows};
use tim_core::id::{ConversationId, Epoch, Mid, Seq};
use tim_core::inbox::Visibility;
use tim_core::placement;

use crate::sql::entity::CONVERSATION;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{self, Allowance, Content, MAX_ENTRIES, Piece, Reading};
use crate::sql::schema::REPLICATED;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{message, replica, room};
use events::{entry_by_mid_in, event_filter, filtered_event_page};
use forward::page_after;
use search::MomentSearch;
use walk::Walk;
use withholding::Withholding;

pub use annotated::{AnnotatedPage, PageShape, annotated_page, existing_messages, messages_by_mid};
pub(crate) use events::event_page;
pub(crate) use mentions::mentions_in;
pub use mentions::{MentionPage, MentionQuery, mentions};
pub use reactions::{ReactionCursor, ReactionPage, reaction_page, unlisted_reactions};
pub use reader::{HistoryReader, OwnRows, own_rows, reader};

/// The minimum number of messages in a page, whatever their size. A client requests the page that starts with
/// its oldest message, so with only one it would make no progress.
const LEAST_MESSAGES: usize = 2;

/// Which messages of a conversation to read, newest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryQuery {
    pub conversation: ConversationId,
    /// The expected epoch of its range.
    pub epoch: Epoch,
    /// Only up to this `mid`, itself included.
    pub up_to: Option<Mid>,
    /// Only messages stored at or before this time, in Unix nanoseconds.
    pub not_after_ns: Option<i64>,
    /// The most messages to return. It is capped at 500.
    pub limit: u32,
    /// The limit on the messages' total encrypted size. The first two are returned regardless, unless a
    /// [`PageShape`] sets another number.
    pub max_bytes: usize,
}

impl HistoryQuery {
    /// Returns the allowance that remains after `entries`, whose total size is `bytes`.
    fn remaining(&self, entries: &[Entry], bytes: usize, least: usize) -> Allowance {
        let count = u32::try_from(entries.len()).unwrap_or(MAX_ENTRIES);
        Allowance {
            entries: self.limit.min(MAX_ENTRIES).saturating_sub(count),
            bytes: self.max_bytes.saturating_sub(bytes),
            least: least.saturating_sub(entries.len()),
        }
    }
}

/// Returns the entry that a client's `mid` names, unless a restored data centre has used that `mid` twice.
pub async fn entry_by_mid(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    mid: Mid,
) -> Result<Option<Entry>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            entry_by_mid_in(transaction, conversation, mid).await
        })
        .await
}

/// Returns messages, newest first. Notices, revoked messages and those from a newer version are left out.
/// Events come in the order of their `mid`s, and are newer than the entries from before replication.
pub async fn page(database: &Database, query: HistoryQuery) -> Result<Vec<Entry>, StoreError> {
    page_within(database, query, None).await
}

/// [`page`] with only the entries inside `windows`, if any are given. The others do not count towards the
/// limits.
pub async fn page_within(
    database: &Database,
    query: HistoryQuery,
    windows: Option<&Windows>,
) -> Result<Vec<Entry>, StoreError> {
    let visibility = Visibility::within(windows.cloned());
    Ok(visible_page(database, query, &visibility, None).await?.0)
}

/// [`page`] with only the visible messages, and whether a limit has ended the page. With `after`, it returns
/// the messages that follow it, oldest first, and ignores the query's `up_to` and `not_after_ns`.
pub async fn visible_page(
    database: &Database,
    query: HistoryQuery,
    visibility: &Visibility,
    after: Option<Mid>,
) -> Result<(Vec<Entry>, bool), StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&query.conversation.0, query.epoch, Access::Read)
                .await?;
            visible_page_in(
                transaction,
                query,
                visibility,
                after,
                PageShape::overlapping(false),
            )
            .await
        })
        .await
}

/// Reads a page. The caller holds the fence.
#[tim_macros::boxed]
async fn visible_page_in(
    transaction: &Transaction,
    query: HistoryQuery,
    visibility: &Visibility,
    after: Option<Mid>,
    shape: PageShape,
) -> Result<(Vec<Entry>, bool), StoreError> {
    let end = match shape.head {
        Some(head) => (head, None),
        None => head_and_replica(transaction, &query.conversation).await?,
    };
    match after {
        Some(after) => page_after(transaction, query, visibility, after, shape.least, end).await,
        None => page_in(transaction, query, visibility, shape.least, end).await,
    }
}

async fn page_in(
    transaction: &Transaction,
    query: HistoryQuery,
    visibility: &Visibility,
    least: usize,
    (head, replica): (Seq, Option<Replica>),
) -> Result<(Vec<Entry>, bool), StoreError> {
    let limit = query.limit.min(MAX_ENTRIES) as usize;
    let base = replica.as_ref().map(|replica| replica.base);
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut up_to = events::newest_mid(&query);
    let filter = match &replica {
        Some(replica) => event_filter(transaction, &query.conversation, replica, visibility).await?,
        None => events::Filter::default(),
    };
    while base.is_some() && up_to >= Mid::FIRST_EVENT && entries.len() < limit {
        let allowance = query.remaining(&entries, bytes, least);
        let page = filtered_event_page(transaction, &query.conversation, up_to, allowance, &filter).await?;
        let last = page.entries.get(allowance.entries as usize - 1);
        up_to = last.map_or(Mid(0), |last| Mid(last.mid().0 - 1));
        entries.extend(page.entries.into_iter().filter(|entry| entry.kind.is_message()));
        bytes += page.bytes;
        if page.is_full || entries.len() == limit {
            return Ok((entries, true));
        }
    }
    let mut walk = Walk::back_from(newest_place(transaction, &query, base.unwrap_or(head)).await?);
    walk.stop_at(visibility.cleared.last_seq());
    if let Some(windows) = &visibility.windows {
        walk.restrict_to(windows);
    }
    let mut withholding = Withholding::new(visibility);
    while entries.len() < limit
        && let Some((after, until)) = walk.next_piece()
    {
        let piece = Piece {
            reading: Reading::History,
            after,
            until,
        };
        let allowance = query.remaining(&entries, bytes, least);
        let asked = withholding.widened(transaction.database.name(), allowance)?;
        let mut page = transaction.page(&query.conversation, piece, asked).await?;
        let withheld_until = withholding.apply(&mut page, allowance);
        if let Some(last) = withheld_until {
            walk.resume_before(last);
        } else if let Some(last) = page.entries.last()
            && page.entries.iter().any(|entry| !entry.kind.is_message())
        {
            // Placeholders have used up part of the allowance, and clients take a short page for the last
            // one.
            walk.resume_before(last.seq);
        }
        entries.extend(page.entries.into_iter().filter(|entry| entry.kind.is_message()));
        bytes += page.bytes;
        if page.is_full {
            return Ok((entries, true));
        }
        if entries.len() < limit && walk.is_long() {
            let quiet = room::quiet_runs_in(transaction, &query.conversation, None).await?;
            walk.know(
                quiet,
                message::trimmed_up_to_in(transaction, &query.conversation).await?,
            );
        }
    }
    let is_cut = entries.len() == limit;
    Ok((entries, is_cut))
}

/// Returns a conversation's newest entry and, if it is replicated, its replica.
pub(crate) async fn head_and_replica(
    transaction: &Transaction,
    conversation: &ConversationId,
) -> Result<(Seq, Option<Replica>), StoreError> {
    let text = "SELECT head, relations FROM tim_conversation WHERE slot = ? AND conversation = ?";
    let values = transaction.conversation_key(conversation);
    let row: Option<(Seq, i16)> = transaction.first(CONVERSATION.select(), text, values).await?;
    let (head, relations) = row.unwrap_or_default();
    if relations & REPLICATED == 0 {
        return Ok((head, None));
    }
    let key = transaction.database.keys().conversation(conversation);
    let stored = replica::find(transaction, placement::slot(&conversation.0), &key).await?;
    Ok((head, stored.map(|stored| stored.replica)))
}

/// Returns the newest position up to `head` that the query selects, or 0 if there is none.
async fn newest_place(transaction: &Transaction, query: &HistoryQuery, head: Seq) -> Result<Seq, StoreError> {
    let newest = query
        .up_to
        .and_then(Mid::as_seq)
        .map_or(head, |up_to| up_to.min(head));
    match query.not_after_ns {
        None => Ok(newest),
        Some(moment_ns) => place_at(transaction, &query.conversation, newest, moment_ns).await,
    }
}

/// Returns the newest position up to `newest` that was stored at or before `moment_ns`.
async fn place_at(
    transaction: &Transaction,
    conversation: &ConversationId,
    newest: Seq,
    moment_ns: i64,
) -> Result<Seq, StoreError> {
    let search = MomentSearch::new(newest, moment_ns);
    let (found, met_notice) = search_moment(transaction, conversation, search.places(), search).await?;
    if !met_notice {
        return Ok(found);
    }
    // Imported messages may follow a newer notice. Times rise from the beginning of each of their runs to
    // that of the next.
    let mut beginnings = message::imported_runs(transaction, conversation)
        .await?
        .beginnings();
    beginnings.retain(|seq| found < *seq && *seq <= newest);
    if beginnings.is_empty() {
        return Ok(found);
    }
    let search = MomentSearch::new(newest, moment_ns);
    Ok(found.max(
        search_moment(transaction, conversation, beginnings, search)
            .await?
            .0,
    ))
}

/// Runs a search whose first round reads `places`. Also returns whether the entry after its result is no
/// message.
async fn search_moment(
    transaction: &Transaction,
    conversation: &ConversationId,
    mut places: Vec<Seq>,
    mut search: MomentSearch,
) -> Result<(Seq, bool), StoreError> {
    let key = transaction.database.key_of(conversation);
    let mut notices = Vec::new();
    while !places.is_empty() {
        let wanted = Vec::from_iter(places.iter().map(|place| (key, *place)));
        let mut times = Vec::new();
        for entry in log::at(transaction, &wanted, Content::None)
            .await?
            .into_iter()
            .flatten()
        {
            times.push((entry.seq, entry.timestamp_ns));
            notices.extend((!entry.kind().is_some_and(EntryKind::is_message)).then_some(entry.seq));
        }
        search.narrow(&places, &times);
        places = search.places();
    }
    Ok((search.found(), notices.contains(&search.found().next())))
}
