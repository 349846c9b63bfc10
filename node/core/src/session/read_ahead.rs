//! Entries that have been read from the database, but not sent yet.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::conversation::Entry;
use crate::id::{ConversationId, Seq};
use crate::time::Moment;

/// A range of one conversation. It ends with its last entry, and any `seq` that it lacks is skipped.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) conversation: ConversationId,
    pub(super) after: Seq,
    pub(super) entries: VecDeque<Arc<Entry>>,
    /// The place of its [gap notice](Entry::is_gap).
    pub(super) gap: Option<Seq>,
    pub(super) expires: Moment,
}

impl Page {
    /// Drops the entries up to a conversation's `position`. Returns whether the rest continues from there.
    /// Nothing may be skipped unless the page's notice is the one that was sent.
    pub(super) fn advance(&mut self, position: Seq, sent_gap: Option<Seq>) -> bool {
        let lacks_notice = self.gap.is_some_and(|gap| gap <= position) && self.gap != sent_gap;
        if position < self.after || lacks_notice {
            return false;
        }
        self.after = position;
        let sent = self.entries.partition_point(|entry| entry.seq <= position);
        self.entries.drain(..sent);
        !self.entries.is_empty()
    }
}

/// Returns the entries up to the first missing `seq`.
pub(super) fn first_run<'a>(entries: impl IntoIterator<Item = &'a Arc<Entry>>) -> Vec<Arc<Entry>> {
    let mut next = None;
    let follows = |entry: &&Arc<Entry>| next.replace(entry.seq.next()).is_none_or(|seq| seq == entry.seq);
    entries.into_iter().take_while(follows).cloned().collect()
}

/// A session's pages, oldest first, and at most one per conversation.
#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    pages: Vec<Page>,
    /// The mean body size in the last page.
    entry_bytes: usize,
}

impl ReadAhead {
    pub(super) fn insert(&mut self, page: Page) {
        let bytes: usize = page.entries.iter().map(|entry| entry.body.len()).sum();
        self.entry_bytes = bytes / page.entries.len().max(1);
        self.remove(page.conversation);
        self.pages.push(page);
    }

    pub(super) fn get(&self, conversation: ConversationId) -> Option<&Page> {
        self.pages.iter().find(|page| page.conversation == conversation)
    }

    pub(super) fn remove(&mut self, conversation: ConversationId) {
        self.retain(|page| page.conversation != conversation);
    }

    pub(super) fn retain(&mut self, keep: impl FnMut(&mut Page) -> bool) {
        self.pages.retain_mut(keep);
        if self.pages.is_empty() {
            // An idle session keeps no buffer.
            self.pages = Vec::new();
        }
    }

    /// Drops the entries beyond a count and a size.
    pub(super) fn truncate(&mut self, mut count: usize, mut bytes: usize) {
        self.retain(|page| {
            let fits = |entry: &&Arc<Entry>| {
                let fits = count > 0 && entry.body.len() <= bytes;
                if fits {
                    count -= 1;
                    bytes -= entry.body.len();
                }
                fits
            };
            let kept = page.entries.iter().take_while(fits).count();
            page.entries.truncate(kept);
            kept > 0
        });
    }

    /// Estimates how many more entries fit within a count and a size.
    pub(super) fn room(&self, count: usize, bytes: usize) -> usize {
        let by_size = bytes.saturating_sub(self.bytes()) / self.entry_bytes.max(1);
        count.saturating_sub(self.entries()).min(by_size)
    }

    pub(super) fn entries(&self) -> usize {
        self.pages.iter().map(|page| page.entries.len()).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        let entries = self.pages.iter().flat_map(|page| &page.entries);
        entries.map(|entry| entry.body.len()).sum()
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        self.pages.first().map(|page| page.expires)
    }
}
