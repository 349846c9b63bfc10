//! Reads the newest messages of a page's conversations, for their previews and unread counts.
//!
//! Most scans end within a few batched lookups by primary key. A scan continues alone, with the queries of
//! history, if it meets a large message or a long run of other entries, or if the conversation is replicated.

use std::collections::BTreeMap;

use tim_core::conversation::import::Runs;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, Mid, Seq};
use tim_core::inbox::{LoggedEvent, MAX_UNREAD, Scan};

use super::details::{Preview, Target};
use super::events::{count_events, open_request};
use crate::operations::history;
use crate::sql::entry::StoredEntry;
use crate::sql::error::StoreError;
use crate::sql::log::{self, Allowance, Page, Piece, Reading};
use crate::sql::statement::KeyRows;
use crate::sql::transaction::Transaction;
use crate::tables::{message, room};

/// Positions per conversation in each batched round.
const ROUND_WIDTHS: [u64; 3] = [4, 16, 96];
/// Positions per batched statement, whose result is then at most 4 MiB.
const POSITIONS_PER_STATEMENT: u64 = 512;
/// An open friend request is looked for among this many newest entries.
pub(super) const REQUEST_WIDTH: u64 = 4;
/// Pages of a scan that continues alone.
pub(super) const PAGES_MAX: u32 = 16;
/// Positions per such page.
const PAGE_WIDTH: u64 = 1_000;
/// Bytes per such page, unless its only message is larger.
const PAGE_BYTES: usize = 1 << 20;
/// A scan stops after this many bytes, and so does a call after the scan that exceeds them.
pub(super) const BYTES_MAX: usize = 16 << 20;

/// The scan of one conversation.
pub(super) struct Recent<'a, P> {
    pub(super) target: &'a Target<'a>,
    pub(super) scan: Scan,
    pub(super) preview: Option<Preview<P>>,
    reduce: fn(&Entry) -> Option<P>,
    is_batched: bool,
    /// A friend request that was too large for the batch.
    large_request: Option<Seq>,
    /// The last entry that is older than replication.
    base: Seq,
    /// The result of [`newest_entries`].
    pub(super) newest: Option<Vec<Found>>,
}

impl<'a, P> Recent<'a, P> {
    pub(super) fn new(
        target: &'a Target<'a>,
        scan: Scan,
        base: Seq,
        reduce: fn(&Entry) -> Option<P>,
    ) -> Self {
        Self {
            target,
            scan,
            preview: None,
            reduce,
            is_batched: !target.query.summary.is_replicated,
            large_request: None,
            base,
            newest: None,
        }
    }

    /// Returns the last position that means the same entry in every data centre.
    pub(super) fn last_common(&self) -> Seq {
        let summary = &self.target.query.summary;
        if summary.is_replicated {
            self.base
        } else {
            summary.head
        }
    }

    fn visit(&mut self, entry: &Entry) {
        if self.scan.visit(entry) {
            self.offer(entry);
        }
    }

    pub(super) fn visit_event(&mut self, event: &LoggedEvent, message: Option<&Entry>) {
        if self.scan.visit_event(event, message)
            && let Some(entry) = message
        {
            self.offer(entry);
        }
    }

    /// Returns the prefetched entries if they include all that follow `after`.
    fn newest_after(&self, after: Seq) -> Option<&[Found]> {
        self.newest
            .as_deref()
            .filter(|_| after >= newest_range(self.target).0)
    }

    /// An edit is a later entry, unless it has overtaken its message on the way from another cluster.
    fn may_be_edited(&self, seq: Seq) -> bool {
        let summary = &self.target.query.summary;
        let may_edit = |found: &Found| found.seq > seq && found.kind.is_none_or(EntryKind::is_extension);
        summary.is_replicated
            || (seq != summary.head
                && self
                    .newest_after(seq)
                    .is_none_or(|newest| newest.iter().any(may_edit)))
    }

    /// Makes an entry the preview, unless that is a later one.
    fn offer(&mut self, entry: &Entry) {
        let seq = entry.seq;
        let timestamp_ns = entry.timestamp_ns;
        if self
            .preview
            .as_ref()
            .is_none_or(|preview| preview.timestamp_ns < timestamp_ns)
        {
            self.preview = (self.reduce)(entry).map(|content| Preview {
                seq,
                timestamp_ns,
                content,
                may_be_edited: self.may_be_edited(seq),
            });
        }
    }
}

/// The positions `(after, until]` of the conversation with an index.
type Range = (usize, (Seq, Seq));

/// An entry that a batched lookup has found.
#[derive(Clone)]
pub(super) struct Found {
    index: usize,
    kind: Option<EntryKind>,
    seq: Seq,
    /// `None` if it is large.
    row: Option<StoredEntry>,
}

fn newest_range(target: &Target<'_>) -> (Seq, Seq) {
    let head = target.query.summary.head;
    (Seq(head.0.saturating_sub(ROUND_WIDTHS[0])), head)
}

/// Prefetches the newest entries of the first targets, with which most scans end. The scans decide what is
/// visible.
pub(super) async fn newest_entries(
    transaction: &Transaction,
    targets: &[Target<'_>],
) -> Result<BTreeMap<usize, Vec<Found>>, StoreError> {
    let mut ranges: Vec<Range> = targets.iter().map(newest_range).enumerate().collect();
    ranges.retain(|(index, _)| !targets[*index].query.summary.is_replicated);
    ranges.truncate((POSITIONS_PER_STATEMENT / ROUND_WIDTHS[0]) as usize);
    let mut newest = BTreeMap::from_iter(ranges.iter().map(|(index, _)| (*index, Vec::new())));
    for found in query_ranges(transaction, &Vec::from_iter(targets), &ranges, &[]).await? {
        newest.entry(found.index).or_default().push(found);
    }
    Ok(newest)
}

/// Runs the scans in order, and drops those for which no bytes are left.
pub(super) async fn scan_recent<P: Send + Sync>(
    transaction: &Transaction,
    recents: &mut Vec<Recent<'_, P>>,
) -> Result<(), StoreError> {
    find_requests(transaction, recents).await?;
    for width in ROUND_WIDTHS {
        batched_round(transaction, recents, width).await?;
        skip_imported(transaction, recents).await?;
    }
    let mut bytes = 0;
    let mut finished = 0;
    while finished < recents.len() && bytes < BYTES_MAX {
        bytes += Box::pin(finish_alone(transaction, &mut recents[finished])).await?;
        finished += 1;
    }
    recents.truncate(finished);
    Ok(())
}

/// Loads the runs of imported messages for the scans that have met one. Without any, it runs no statement.
async fn skip_imported<P: Send + Sync>(
    transaction: &Transaction,
    recents: &mut [Recent<'_, P>],
) -> Result<(), StoreError> {
    let mut keys = KeyRows::new();
    let mut conversations = BTreeMap::new();
    for (index, recent) in recents.iter_mut().enumerate() {
        if recent.scan.needs_imported() {
            recent.scan.skip_imported(Runs::default());
            let system = transaction.database.keys().account(&AccountId::system());
            recent.target.key_row(&mut keys, index).bytes(&system);
            conversations.insert(index, recent.target.key);
        }
    }
    if !keys.is_empty() {
        for (index, row) in
            Box::pin(room::members_by(transaction, keys, |index| conversations[&index])).await?
        {
            recents[index].scan.skip_imported(Runs::of(Some(&row)));
        }
    }
    Ok(())
}

async fn find_requests<P: Send + Sync>(
    transaction: &Transaction,
    recents: &mut [Recent<'_, P>],
) -> Result<(), StoreError> {
    let mut ranges: Vec<Range> = Vec::new();
    for (index, recent) in recents.iter().enumerate() {
        let query = &recent.target.query;
        let head = recent.target.query.summary.head;
        if query.has_open_request {
            ranges.push((
                index,
                (Seq(head.0.saturating_sub(REQUEST_WIDTH)), recent.last_common()),
            ));
        }
    }
    let mut found = look_up(transaction, recents, &ranges, &[EntryKind::FriendRequest]).await?;
    found.dedup_by_key(|found| found.index);
    for Found { index, seq, row, .. } in found {
        let recent = &mut recents[index];
        match row {
            Some(row) => recent.offer(&transaction.database.decrypt_entry(&recent.target.key, row)?),
            None => recent.large_request = Some(seq),
        }
    }
    Ok(())
}

/// Returns the timestamps of single entries, each with the index of its conversation. Large entries are left
/// out.
pub(super) async fn timestamps_at<P: Send + Sync>(
    transaction: &Transaction,
    recents: &[Recent<'_, P>],
    places: &[(usize, Seq)],
) -> Result<Vec<(usize, i64)>, StoreError> {
    let ranges: Vec<Range> = places
        .iter()
        .map(|(index, seq)| (*index, (before(*seq), *seq)))
        .collect();
    let found = look_up(transaction, recents, &ranges, &[]).await?.into_iter();
    Ok(found
        .filter_map(|found| Some((found.index, found.row?.timestamp_ns)))
        .collect())
}

/// Returns at most one entry for the index of each conversation.
pub(super) async fn single_entries<P: Send + Sync>(
    transaction: &Transaction,
    recents: &[Recent<'_, P>],
    places: &[(usize, Seq)],
) -> Result<BTreeMap<usize, Entry>, StoreError> {
    let ranges: Vec<Range> = places
        .iter()
        .map(|(index, seq)| (*index, (before(*seq), *seq)))
        .collect();
    let mut entries = BTreeMap::new();
    for Found { index, seq, row, .. } in look_up(transaction, recents, &ranges, &[]).await? {
        let target = recents[index].target;
        let entry = match row {
            Some(row) => Some(transaction.database.decrypt_entry(&target.key, row)?),
            None => message::entry_at(transaction, &target.query.conversation, seq).await?,
        };
        entries.extend(entry.map(|entry| (index, entry)));
    }
    Ok(entries)
}

async fn batched_round<P: Send + Sync>(
    transaction: &Transaction,
    recents: &mut [Recent<'_, P>],
    width: u64,
) -> Result<(), StoreError> {
    let mut ranges: Vec<Range> = Vec::new();
    for (index, recent) in recents.iter_mut().enumerate() {
        if let Some(range) = recent.scan.range(width).filter(|_| recent.is_batched) {
            recent.scan.resume_at(range.0);
            ranges.push((index, range));
        }
    }
    for ranges in ranges.chunks((POSITIONS_PER_STATEMENT / width) as usize) {
        let kinds = [EntryKind::Message, EntryKind::RoomMessage];
        for Found { index, seq, row, .. } in look_up(transaction, recents, ranges, &kinds).await? {
            let recent = &mut recents[index];
            match row {
                _ if !recent.is_batched || recent.scan.is_finished() => {}
                Some(row) => recent.visit(&transaction.database.decrypt_entry(&recent.target.key, row)?),
                None => {
                    recent.scan.resume_at(seq);
                    recent.is_batched = false;
                }
            }
        }
    }
    Ok(())
}

/// Returns the entries of some kinds, or of all if `kinds` is empty, each range newest first.
async fn look_up<P: Send + Sync>(
    transaction: &Transaction,
    recents: &[Recent<'_, P>],
    ranges: &[Range],
    kinds: &[EntryKind],
) -> Result<Vec<Found>, StoreError> {
    let mut found = Vec::new();
    let mut missing = Vec::new();
    for &(index, (after, until)) in ranges {
        let is_wanted = |found: &&Found| {
            after < found.seq
                && found.seq <= until
                && (kinds.is_empty() || found.kind.is_some_and(|kind| kinds.contains(&kind)))
        };
        let recent = &recents[index];
        match recent
            .newest_after(after)
            .filter(|_| until <= recent.target.query.summary.head)
        {
            Some(newest) => found.extend(newest.iter().filter(is_wanted).cloned()),
            None => missing.push((index, (after, until))),
        }
    }
    let targets = Vec::from_iter(recents.iter().map(|recent| recent.target));
    found.extend(query_ranges(transaction, &targets, &missing, kinds).await?);
    found.sort_by_key(|found| (found.index, std::cmp::Reverse(found.seq)));
    Ok(found)
}

async fn query_ranges(
    transaction: &Transaction,
    targets: &[&Target<'_>],
    ranges: &[Range],
    kinds: &[EntryKind],
) -> Result<Vec<Found>, StoreError> {
    let of_log = |(index, range): &Range| ((targets[*index].slot, targets[*index].key), *range);
    let wanted: Vec<log::Range> = ranges.iter().map(of_log).collect();
    let found = log::within(transaction, &wanted, kinds).await?.into_iter();
    let found = found.map(|(range, entry)| Found {
        index: ranges[range].0,
        kind: entry.kind(),
        seq: entry.seq,
        row: entry.small,
    });
    Ok(found.collect())
}

/// Finishes one scan and returns the bytes that it has read.
async fn finish_alone<P: Send + Sync>(
    transaction: &Transaction,
    recent: &mut Recent<'_, P>,
) -> Result<usize, StoreError> {
    let query = &recent.target.query;
    let allowance = |entries| Allowance {
        entries,
        bytes: PAGE_BYTES,
        least: 1,
    };
    let mut bytes = 0;
    if let Some(until) = recent.large_request {
        let piece = Piece {
            reading: Reading::Delivery,
            after: before(until),
            until,
        };
        let page = transaction.page(&query.conversation, piece, allowance(1)).await?;
        page.entries.iter().for_each(|entry| recent.offer(entry));
        bytes += page.bytes;
    }
    let mut events_up_to = None;
    if query.summary.is_replicated {
        let (read, is_complete) = count_events(transaction, recent).await?;
        bytes += read;
        if let Some(request) = open_request(transaction, recent.target).await? {
            bytes += request.body.len();
            recent.offer(&request);
        }
        recent.scan.resume_at(recent.base);
        if !is_complete {
            recent.scan.seek_preview();
            events_up_to = Some(Mid::MAX);
        }
    }
    for round in 1..=PAGES_MAX {
        if recent.scan.is_finished() || bytes >= BYTES_MAX {
            break;
        }
        let allowance = allowance(4_u32.saturating_pow(round).min(MAX_UNREAD));
        bytes += match (events_up_to, recent.scan.range(PAGE_WIDTH)) {
            (Some(up_to), _) => {
                let page = history::event_page(transaction, &query.conversation, up_to, allowance).await?;
                page.entries.iter().for_each(|entry| recent.visit(entry));
                events_up_to = continued(&page, allowance).map(|last| Mid(last.mid().0 - 1));
                page.bytes
            }
            (None, Some((after, until))) => {
                let reading = Reading::History;
                let page = transaction
                    .page(
                        &query.conversation,
                        Piece {
                            reading,
                            after,
                            until,
                        },
                        allowance,
                    )
                    .await?;
                page.entries.iter().for_each(|entry| recent.visit(entry));
                recent
                    .scan
                    .resume_at(continued(&page, allowance).map_or(after, |last| before(last.seq)));
                page.bytes
            }
            (None, None) => break,
        };
        skip_imported(transaction, std::slice::from_mut(recent)).await?;
    }
    Ok(bytes)
}

/// Returns the last entry of a page that its allowance has ended.
fn continued(page: &Page, allowance: Allowance) -> Option<&Entry> {
    let is_cut = page.is_full || page.entries.len() == allowance.entries as usize;
    page.entries.last().filter(|_| is_cut)
}

fn before(seq: Seq) -> Seq {
    Seq(seq.0.saturating_sub(1))
}
