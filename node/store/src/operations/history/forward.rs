//! Reads history oldest first: the entries from before replication, and then the events.

use tim_core::conversation::{Entry, Replica, Window};
use tim_core::id::{Mid, Seq};
use tim_core::inbox::Visibility;

use super::HistoryQuery;
use super::events::{event_filter, filtered_event_page};
use super::walk::MOST_PLACES;
use super::withholding::Withholding;
use crate::sql::error::StoreError;
use crate::sql::log::{Allowance, Page, Piece, Reading};
use crate::sql::transaction::Transaction;
use crate::tables::message;

/// The messages that have been read so far.
struct Collected {
    query: HistoryQuery,
    least: usize,
    entries: Vec<Entry>,
    bytes: usize,
    is_cut: bool,
}

impl Collected {
    fn remaining(&self) -> Allowance {
        self.query.remaining(&self.entries, self.bytes, self.least)
    }

    /// Adds a page. Returns its last entry if the page is full, so that further ones may follow.
    fn add(&mut self, page: Page) -> Option<Entry> {
        let asked = self.remaining().entries as usize;
        let last = page
            .entries
            .last()
            .filter(|_| page.entries.len() == asked)
            .cloned();
        let messages = page.entries.into_iter().filter(|entry| entry.kind.is_message());
        self.entries.extend(messages);
        self.bytes += page.bytes;
        self.is_cut = page.is_full || self.remaining().entries == 0;
        last
    }
}

pub(super) async fn page_after(
    transaction: &Transaction,
    query: HistoryQuery,
    visibility: &Visibility,
    after: Mid,
    least: usize,
    (head, replica): (Seq, Option<Replica>),
) -> Result<(Vec<Entry>, bool), StoreError> {
    let conversation = &query.conversation;
    let base = replica.as_ref().map_or(head, |replica| replica.base);
    let mut found = Collected {
        query,
        least,
        entries: Vec::new(),
        bytes: 0,
        is_cut: query.limit == 0,
    };
    let everything = [Window {
        after: Seq(0),
        until: None,
    }];
    let windows = visibility.windows.as_ref();
    let mut position = Seq(after.0).max(visibility.cleared.last_seq());
    let mut has_skipped_expired = false;
    let mut withholding = Withholding::new(visibility);
    for window in windows.map_or(&everything[..], |windows| windows.as_slice()) {
        let end = window.until.map_or(base, |until| until.min(base));
        position = position.max(window.after);
        while position < end && !found.is_cut {
            let piece = Piece {
                reading: Reading::Forward,
                after: position,
                until: end.min(Seq(position.0 + MOST_PLACES)),
            };
            let allowance = found.remaining();
            let asked = withholding.widened(transaction.database.name(), allowance)?;
            let mut page = transaction.page(conversation, piece, asked).await?;
            let withheld_until = withholding.apply(&mut page, allowance);
            let last = found.add(page).map(|last| last.seq);
            position = withheld_until.or(last).unwrap_or(piece.until);
            // Only a page that begins without any message pays for this query.
            if found.entries.is_empty() && position < end && !has_skipped_expired {
                position = position.max(message::trimmed_up_to_in(transaction, conversation).await?);
                has_skipped_expired = true;
            }
        }
    }
    if let Some(replica) = replica.filter(|_| !found.is_cut) {
        let mut filter = event_filter(transaction, conversation, &replica, visibility).await?;
        let mut next = Some(after);
        while let Some(after) = next.filter(|_| !found.is_cut) {
            filter.start_after(after);
            let allowance = found.remaining();
            let page = filtered_event_page(transaction, conversation, Mid::MAX, allowance, &filter);
            next = found.add(page.await?).map(|last| last.mid());
        }
    }
    Ok((found.entries, found.is_cut))
}
