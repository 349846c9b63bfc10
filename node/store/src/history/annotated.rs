//! Reads messages together with their edits and reactions.
//!
//! Both are read in one transaction, so a request that waits for the database holds no message.

use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Epoch, Mid};
use tim_core::inbox::Visibility;

use super::HistoryQuery;
use crate::annotation::Annotated;
use crate::error::StoreError;
use crate::fence::Access;
use crate::page::{Allowance, MAX_ENTRIES};
use crate::store::Database;
use crate::transaction::Transaction;

/// A page ends once its edits and reactions exceed this size.
const ANNOTATION_BYTES_MAX: usize = 1 << 20;

/// The parts of a page that its reader uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageShape {
    /// This many messages are returned whatever their size.
    pub least: usize,
    pub with_reactions: bool,
}

impl PageShape {
    /// For a reader that continues after the last message of a page.
    pub const MESSENGER: Self = Self {
        least: 1,
        with_reactions: true,
    };

    /// For a reader that continues at the last message of a page.
    #[must_use]
    pub const fn overlapping(with_reactions: bool) -> Self {
        Self {
            least: super::LEAST_MESSAGES,
            with_reactions,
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

impl Database {
    /// [`Self::visible_history`] with the annotations of the messages.
    pub async fn annotated_history(
        &self,
        query: HistoryQuery,
        visibility: &Visibility,
        after: Option<Mid>,
        shape: PageShape,
    ) -> Result<AnnotatedPage, StoreError> {
        self.transact(Access::Read, async |transaction| {
            let page = transaction.visible_history(query, visibility, after, shape.least);
            let page = page.await?;
            transaction
                .annotate((query.conversation, query.epoch), page, shape)
                .await
        })
        .await
    }

    /// Returns the visible messages among `mids`, in order: the first, and further ones within `max_bytes`.
    pub async fn messages_by_mid(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        visibility: &Visibility,
        mids: &[Mid],
        max_bytes: usize,
    ) -> Result<AnnotatedPage, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            let page = transaction.messages_by_mid(conversation, visibility, mids, max_bytes);
            let page = page.await?;
            transaction
                .annotate((*conversation, epoch), page, PageShape::MESSENGER)
                .await
        })
        .await
    }

    /// Returns those of `mids` whose messages are visible and neither erased nor expired, without reading their content.
    pub async fn existing_messages(
        &self,
        epoch: Epoch,
        conversation: &ConversationId,
        visibility: &Visibility,
        mids: &[Mid],
    ) -> Result<Vec<Mid>, StoreError> {
        let sizes = self.transact(Access::Read, async |transaction| {
            transaction
                .admit_one(&conversation.0, epoch, Access::Read)
                .await?;
            transaction.message_sizes(conversation, visibility, mids).await
        });
        Ok(sizes.await?.into_iter().map(|(mid, _)| mid).collect())
    }
}

impl Transaction {
    /// Returns the visible messages among `mids`, each with its stored size.
    async fn message_sizes(
        &self,
        conversation: &ConversationId,
        visibility: &Visibility,
        mids: &[Mid],
    ) -> Result<Vec<(Mid, usize)>, StoreError> {
        let mut sizes = Vec::with_capacity(mids.len());
        for &mid in mids {
            if let Some(seq) = self.place_of_mid(conversation, mid).await?
                && visibility.shows_at(seq, mid)
                && let Some(bytes) = self.message_size(conversation, seq).await?
            {
                sizes.push((mid, bytes));
            }
        }
        Ok(sizes)
    }

    async fn messages_by_mid(
        &self,
        conversation: &ConversationId,
        visibility: &Visibility,
        mids: &[Mid],
        max_bytes: usize,
    ) -> Result<(Vec<Entry>, bool), StoreError> {
        let sizes = self.message_sizes(conversation, visibility, mids).await?;
        let allowance = Allowance {
            entries: MAX_ENTRIES,
            bytes: max_bytes,
            least: PageShape::MESSENGER.least,
        };
        let (count, _) = allowance.take(sizes.iter().map(|(_, bytes)| *bytes));
        let mut entries = Vec::with_capacity(count);
        for &(mid, _) in &sizes[..count] {
            let entry = self.entry_by_mid(conversation, mid).await?;
            entries.extend(entry.filter(|entry| entry.kind.is_message() && visibility.shows(entry)));
        }
        Ok((entries, count < sizes.len()))
    }

    /// Adds the annotations to a page, and shortens it if they are large.
    #[tim_macros::boxed]
    async fn annotate(
        &mut self,
        of: (ConversationId, Epoch),
        page: (Vec<Entry>, bool),
        shape: PageShape,
    ) -> Result<AnnotatedPage, StoreError> {
        let ((conversation, epoch), (entries, is_cut)) = (of, page);
        let keys = Vec::from_iter(entries.iter().map(|entry| ((conversation, entry.seq), epoch)));
        let (mut found, mut bytes) = (Vec::<Annotated>::new(), 0);
        while found.len() < keys.len() && bytes < ANNOTATION_BYTES_MAX {
            let done = found.len();
            let next = self.annotations(&keys[done..], ANNOTATION_BYTES_MAX, shape.least);
            let next = next.await?;
            for mut annotated in next.into_iter().map_while(|one| one.ok().flatten()) {
                if !shape.with_reactions {
                    annotated.annotations.reactions.clear();
                }
                bytes += annotated.bytes();
                found.push(annotated);
            }
            if found.len() == done {
                break;
            }
        }
        Ok(AnnotatedPage {
            is_cut: is_cut || found.len() < entries.len(),
            messages: entries.into_iter().zip(found).collect(),
        })
    }
}
