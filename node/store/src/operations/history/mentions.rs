//! Finds the messages of a conversation that mention an account, newest first.

use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, Epoch, Mid, Seq};
use tim_core::inbox::search::Position;
use tim_core::inbox::{Mention, Visibility};

use super::events::place_of_mid;
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{self, Content};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::{mention, message};

/// The index is in the order of the local log. In a replicated conversation, this many of its rows are
/// therefore read and sorted by `mid`.
const REPLICATED_ROWS: usize = 1_000;
/// A page ends once it has read this many bytes.
const PAGE_BYTES: usize = 4 << 20;

/// Which mentions to read.
#[derive(Debug, Clone, Copy)]
pub struct MentionQuery<'a> {
    pub account: &'a AccountId,
    pub visibility: &'a Visibility,
    pub is_replicated: bool,
    /// Only later positions are read.
    pub after: Mid,
    /// The highest position to read.
    pub up_to: Mid,
    /// The most entries to check.
    pub limit: usize,
}

/// Mentions, newest first.
#[derive(Debug, Default)]
pub struct MentionPage {
    pub mentions: Vec<Mention>,
    /// The last entry that was checked, if older ones may remain.
    pub last: Option<Position>,
    /// The bytes that were read.
    pub bytes: usize,
}

/// Returns the mentions of an account in the messages that it can read, except its own.
pub async fn mentions(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    query: MentionQuery<'_>,
) -> Result<MentionPage, StoreError> {
    let query = &query;
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            mentions_in(transaction, conversation, query, &|mid| mid > query.after).await
        })
        .await
}

/// `is_wanted` selects positions. In a replicated conversation it replaces [`MentionQuery::after`], because
/// an entry can arrive late.
#[tim_macros::boxed]
pub(crate) async fn mentions_in(
    transaction: &Transaction,
    conversation: &ConversationId,
    query: &MentionQuery<'_>,
    is_wanted: &(dyn Fn(Mid) -> bool + Sync),
) -> Result<MentionPage, StoreError> {
    let key = transaction.database.key_of(conversation);
    let (range, rows) = if query.is_replicated {
        ((Seq(0), Seq(Mid::MAX.0)), REPLICATED_ROWS)
    } else {
        ((Seq(query.after.0), Seq(query.up_to.0)), query.limit + 1)
    };
    let mut positions = mention::positions(transaction, key, query.account, range, rows).await?;
    positions.retain(|(mid, _)| *mid <= query.up_to && is_wanted(*mid));
    let wanted = Vec::from_iter(positions.iter().take(query.limit).map(|(_, seq)| (key, *seq)));
    let mut page = MentionPage::default();
    let mut last = Position {
        timestamp_ns: i64::MAX,
        mid: query.up_to,
    };
    let mut checked = 0;
    for sized in log::at(transaction, &wanted, Content::Small).await? {
        if page.bytes >= PAGE_BYTES {
            break;
        }
        last.mid = positions[checked].0;
        checked += 1;
        if let Some(sized) = sized {
            last.timestamp_ns = sized.timestamp_ns;
            check(transaction, conversation, query, sized, &mut page).await?;
        }
    }
    page.last = (checked < positions.len()).then_some(last);
    Ok(page)
}

/// Adds an indexed entry to the page if it still mentions the account.
async fn check(
    transaction: &Transaction,
    conversation: &ConversationId,
    query: &MentionQuery<'_>,
    sized: SizedEntry,
    page: &mut MentionPage,
) -> Result<(), StoreError> {
    let database = &transaction.database;
    let mentions = |entry: &Entry| {
        database
            .mentioned(entry)
            .filter(|names| names.includes(query.account))
    };
    page.bytes += sized.bytes;
    let Some(stored) = transaction.stored_entry(conversation, sized).await? else {
        return Ok(());
    };
    let entry = database.decrypt_entry(&database.keys().conversation(conversation), stored)?;
    let Some(mentioned) = mentions(&entry).filter(|_| entry.sender != *query.account) else {
        return Ok(());
    };
    let mut original = None;
    if let Some(mid) = mentioned.edited {
        if let Some(seq) = place_of_mid(transaction, conversation, mid).await? {
            original = message::entry_at(transaction, conversation, seq).await?;
        }
        page.bytes += original.as_ref().map_or(0, |original| original.body.len());
        if original
            .as_ref()
            .is_none_or(|original| mentions(original).is_some())
        {
            return Ok(());
        }
    }
    let message = original.as_ref().unwrap_or(&entry);
    if message.kind.is_message() && query.visibility.shows(message) {
        page.mentions.push(Mention::new(&entry, message.mid()));
    }
    Ok(())
}
