//! Reads messages together with their edits and reactions.
//!
//! Both are read on one connection, so a request that waits for the database holds no message.

use tim_core::conversation::{Annotations, Entry, EntryKind, ReactionCounts};
use tim_core::id::{ConversationId, Epoch, Mid, Seq};
use tim_core::inbox::Visibility;

use super::events::place_of_mid;
use super::{HistoryQuery, LEAST_MESSAGES, visible_page_in};
use crate::sql::damage::Damage;
use crate::sql::entry::SizedEntry;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::log::{self, Allowance, Content, MAX_ENTRIES};
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::annotation::separate::{self, Whose};
use crate::tables::annotation::{self, Annotated, Prefetched};

/// A page ends once its edits and reactions exceed this size.
const ANNOTATION_BYTES_MAX: usize = 1 << 20;

/// The assumed size of a reaction whose row is not read yet.
const REACTION_BYTES: usize = 128;
const ENCRYPTED_REACTION_BYTES: usize = 1_280;

/// Edits, reactions and notices take positions too. Annotations are prefetched for this many positions per
/// message of a page.
const POSITIONS_PER_MESSAGE: u64 = 4;

/// The parts of a page that its reader uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageShape {
    /// This many messages are returned whatever their size.
    pub least: usize,
    pub with_reactions: bool,
    /// Whether the reader accepts counts for a message with many reactions. Otherwise all are listed.
    pub accepts_counts: bool,
    /// The page ends at this [`super::HistoryReader::head`], which saves reading it again.
    pub head: Option<Seq>,
}

impl PageShape {
    /// For a reader that continues after the last message of a page.
    pub const MESSENGER: Self = Self {
        least: 1,
        with_reactions: true,
        accepts_counts: false,
        head: None,
    };

    /// For a reader that continues at the last message of a page.
    #[must_use]
    pub const fn overlapping(with_reactions: bool) -> Self {
        Self {
            least: LEAST_MESSAGES,
            with_reactions,
            accepts_counts: false,
            head: None,
        }
    }

    #[must_use]
    pub const fn up_to(self, head: Option<Seq>) -> Self {
        Self { head, ..self }
    }

    /// Returns the assumed size of the reactions that have to be read from rows of their own.
    fn missing_bytes(self, annotations: &Annotations) -> usize {
        if self.accepts_counts && annotations.is_shown_as_counts() {
            0
        } else if annotations.unlisted.has_encrypted() {
            annotations.unlisted.total() * ENCRYPTED_REACTION_BYTES
        } else {
            annotations.unlisted.total() * REACTION_BYTES
        }
    }
}

/// Messages with their edits and reactions.
#[derive(Debug)]
pub struct AnnotatedPage {
    pub messages: Vec<(Entry, Annotated)>,
    /// Whether a limit has ended the page.
    pub is_cut: bool,
}

/// [`crate::history::visible_page`] with the annotations of the messages.
pub async fn annotated_page(
    database: &Database,
    query: HistoryQuery,
    visibility: &Visibility,
    after: Option<Mid>,
    shape: PageShape,
) -> Result<AnnotatedPage, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&query.conversation.0, query.epoch, Access::Read)
                .await?;
            let width = u64::from(query.limit) * POSITIONS_PER_MESSAGE;
            let expected = shape.head.filter(|_| query.not_after_ns.is_none()).map(|head| {
                let newest = query.up_to.map_or(head.0, |mid| mid.0.min(head.0));
                after.map_or((newest, newest.saturating_sub(width)), |after| {
                    (after.0, after.0.saturating_add(width))
                })
            });
            let page = visible_page_in(transaction, query, visibility, after, shape);
            let annotations = annotation::prefetch(transaction, &query.conversation, expected, query.limit);
            let (page, annotations) = transaction.together(page, annotations).await?;
            annotate(
                transaction,
                (query.conversation, query.epoch),
                page,
                shape,
                annotations,
            )
            .await
        })
        .await
}

/// Returns the visible messages among `mids`, in order: the first, and further ones within `max_bytes`.
pub async fn messages_by_mid(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    visibility: &Visibility,
    mids: &[Mid],
    max_bytes: usize,
) -> Result<AnnotatedPage, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let page = messages_by_mid_in(transaction, conversation, visibility, mids, max_bytes);
            let expected = mids
                .iter()
                .max()
                .zip(mids.iter().min())
                .map(|(newest, oldest)| (newest.0, oldest.0));
            let count = mids.len() as u64 * POSITIONS_PER_MESSAGE;
            let annotations = annotation::prefetch(transaction, conversation, expected, count as u32);
            let (page, annotations) = transaction.together(page, annotations).await?;
            annotate(
                transaction,
                (*conversation, epoch),
                page,
                PageShape::MESSENGER,
                annotations,
            )
            .await
        })
        .await
}

/// Returns those of `mids` whose messages are visible and neither erased nor expired, without reading their
/// content.
pub async fn existing_messages(
    database: &Database,
    epoch: Epoch,
    conversation: &ConversationId,
    visibility: &Visibility,
    mids: &[Mid],
) -> Result<Vec<Mid>, StoreError> {
    let sizes = database.read(async |transaction| {
        transaction
            .admit_one(&conversation.0, epoch, Access::Read)
            .await?;
        select_messages(transaction, conversation, visibility, mids, Content::None).await
    });
    Ok(sizes.await?.into_iter().map(|(mid, _)| mid).collect())
}

/// Returns the visible messages among `mids`, in order.
pub(super) async fn select_messages(
    transaction: &Transaction,
    conversation: &ConversationId,
    visibility: &Visibility,
    mids: &[Mid],
    content: Content,
) -> Result<Vec<(Mid, SizedEntry)>, StoreError> {
    let key = transaction.database.key_of(conversation);
    let mut visible = Vec::new();
    let mut wanted = Vec::new();
    for &mid in mids {
        if let Some(seq) = place_of_mid(transaction, conversation, mid).await?
            && visibility.shows_at(seq, mid)
        {
            visible.push(mid);
            wanted.push((key, seq));
        }
    }
    let found = visible
        .into_iter()
        .zip(log::at(transaction, &wanted, content).await?);
    let found = found.filter_map(|(mid, entry)| Some((mid, entry?)));
    Ok(found
        .filter(|(_, entry)| entry.kind().is_some_and(EntryKind::is_message))
        .collect())
}

async fn messages_by_mid_in(
    transaction: &Transaction,
    conversation: &ConversationId,
    visibility: &Visibility,
    mids: &[Mid],
    max_bytes: usize,
) -> Result<(Vec<Entry>, bool), StoreError> {
    let mut rows = select_messages(transaction, conversation, visibility, mids, Content::Small).await?;
    let allowance = Allowance {
        entries: MAX_ENTRIES,
        bytes: max_bytes,
        least: PageShape::MESSENGER.least,
    };
    let (count, _) = allowance.take(rows.iter().map(|(_, row)| row.bytes));
    let mut entries = Vec::with_capacity(count);
    let key = transaction.database.keys().conversation(conversation);
    for (mid, row) in rows.drain(..count) {
        if let Some(stored) = transaction.stored_entry(conversation, row).await? {
            let entry = transaction.database.decrypt_entry(&key, stored)?;
            let is_named = mid.as_seq().is_none() || entry.mid.is_none();
            if is_named && entry.kind.is_message() && visibility.shows(&entry) {
                entries.push(entry);
            }
        }
    }
    Ok((entries, !rows.is_empty()))
}

/// Adds the annotations to a page, and shortens it if they are large.
#[tim_macros::boxed]
async fn annotate(
    transaction: &mut Transaction,
    of: (ConversationId, Epoch),
    page: (Vec<Entry>, bool),
    shape: PageShape,
    mut prefetched: Prefetched,
) -> Result<AnnotatedPage, StoreError> {
    let (conversation, epoch) = of;
    let (entries, is_cut) = page;
    let keys = Vec::from_iter(entries.iter().map(|entry| ((conversation, entry.seq), epoch)));
    let mut found = Vec::<Annotated>::new();
    let mut bytes = 0;
    let mut unread_bytes = 0;
    while found.len() < keys.len() && bytes < ANNOTATION_BYTES_MAX {
        let done = found.len();
        let next = annotation::read_in(
            transaction,
            &keys[done..],
            ANNOTATION_BYTES_MAX,
            shape.least,
            std::mem::take(&mut prefetched),
        );
        let next = next.await?;
        for mut annotated in next.into_iter().map_while(|one| one.ok().flatten()) {
            if !shape.with_reactions {
                annotated.annotations.reactions.clear();
                annotated.annotations.unlisted = ReactionCounts::default();
            }
            let missing_bytes = shape.missing_bytes(&annotated.annotations);
            bytes += annotated.bytes() + missing_bytes;
            unread_bytes += missing_bytes;
            found.push(annotated);
            // The read above has limited only what it has read itself.
            if unread_bytes >= ANNOTATION_BYTES_MAX && found.len() >= shape.least {
                break;
            }
        }
        if found.len() == done {
            break;
        }
    }
    let mut page = AnnotatedPage {
        is_cut: is_cut || found.len() < entries.len(),
        messages: entries.into_iter().zip(found).collect(),
    };
    if unread_bytes > 0 {
        transaction.reserve(unread_bytes).await?;
        list_reactions(transaction, &conversation, &mut page.messages, shape).await?;
    }
    Ok(page)
}

/// Completes the lists of reactions that the reader needs, with one query.
#[tim_macros::boxed]
async fn list_reactions(
    transaction: &Transaction,
    conversation: &ConversationId,
    messages: &mut [(Entry, Annotated)],
    shape: PageShape,
) -> Result<(), StoreError> {
    let key = transaction.database.key_of(conversation);
    let mut incomplete = Vec::new();
    let mut wanted = Vec::new();
    for (entry, annotated) in messages {
        if shape.missing_bytes(&annotated.annotations) > 0 {
            wanted.push(((key, entry.seq), Whose::All));
            incomplete.push(&mut annotated.annotations);
        }
    }
    let fetched = separate::fetch(transaction, &wanted).await?;
    let mut damage = Damage::default();
    for (annotations, fetched) in incomplete.into_iter().zip(fetched) {
        fetched.list_in(&transaction.database, annotations, &mut damage)?;
    }
    damage.report(&transaction.database, key);
    Ok(())
}
