//! The durable state of one data centre. A backup is a clone.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::border::shipping::{LogEvent, LogRange, Owed, Page, Scan, Settled};
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, ConversationId, Seq};

use super::log::Log;

/// A data centre's index: its number minus one.
pub(super) type SiteIndex = usize;

/// An account's cursor in a conversation.
pub(super) type CursorId = (ConversationId, AccountId);

/// The position of a scan over the owed rows.
pub(super) type ScanPosition = Option<(i64, ConversationId)>;

#[derive(Debug, Clone, Copy)]
pub(super) struct OwedRow {
    first: Seq,
    last: Seq,
    since_ns: i64,
}

/// The changes that one peer has not acknowledged.
#[derive(Debug, Clone, Default)]
pub(super) struct Debt {
    pub(super) conversations: BTreeMap<ConversationId, OwedRow>,
    /// Each cursor with its value when it was marked as owed.
    pub(super) cursors: BTreeMap<CursorId, Seq>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Database {
    pub(super) logs: BTreeMap<ConversationId, Log>,
    pub(super) debts: BTreeMap<SiteIndex, Debt>,
    pub(super) deleted: BTreeMap<AccountId, SentMessages>,
    /// The conversations that the deletion task has not finished.
    pub(super) deletion_steps: BTreeSet<(AccountId, ConversationId)>,
    /// The last ID of [`crate::Mutation::CountersAsIds`].
    pub(super) counter: u64,
}

impl Database {
    pub(super) fn owe(&mut self, peer: SiteIndex, conversation: ConversationId, seq: Seq, now_ns: i64) {
        let rows = &mut self.debts.entry(peer).or_default().conversations;
        let row = rows.entry(conversation).or_insert(OwedRow {
            first: seq,
            last: seq,
            since_ns: now_ns,
        });
        row.first = row.first.min(seq);
        row.last = row.last.max(seq);
    }

    /// Returns the last sequence number that retention may delete.
    pub(super) fn acknowledged(&self, conversation: ConversationId) -> Seq {
        let rows = self
            .debts
            .values()
            .filter_map(|debt| debt.conversations.get(&conversation));
        Seq(rows
            .map(|row| row.first.0.saturating_sub(1))
            .min()
            .unwrap_or(u64::MAX))
    }

    pub(super) fn list(
        &self,
        peer: SiteIndex,
        (scan, limit): (Scan, usize),
        position: &mut ScanPosition,
        now_ns: i64,
    ) -> Vec<Owed> {
        let rows = self
            .debts
            .get(&peer)
            .into_iter()
            .flat_map(|debt| &debt.conversations);
        let mut rows: Vec<_> = rows.map(|(id, row)| ((row.since_ns, *id), *row)).collect();
        rows.sort_by_key(|(key, _)| *key);
        match scan {
            Scan::Newest => rows.reverse(),
            Scan::Next => {
                rows.retain(|(key, _)| Some(*key) > *position);
                *position = rows.get(limit.saturating_sub(1)).map(|(key, _)| *key);
            }
        }
        let owed = rows.into_iter().take(limit).map(|((_, conversation), row)| Owed {
            conversation,
            first: row.first,
            last: row.last,
            age_ms: u64::try_from((now_ns - row.since_ns) / 1_000_000).unwrap_or(0),
        });
        owed.collect()
    }

    pub(super) fn read(&self, range: LogRange) -> Page {
        let Some(log) = self.logs.get(&range.conversation) else {
            return Page::End(Vec::new());
        };
        let count = usize::try_from(range.to.0.saturating_sub(range.from.0)).unwrap_or(usize::MAX);
        let records = log.records.range(range.from..).take(count.saturating_add(1));
        let events = records.map(|(seq, record)| {
            Some(LogEvent {
                seq: *seq,
                heads: record.heads.clone(),
                submission: log.submission(range.conversation, record)?,
            })
        });
        match events.collect::<Option<Vec<_>>>() {
            None => Page::Unreadable,
            Some(events) if events.is_empty() => Page::End(log.heads()),
            Some(events) => Page::Events(events),
        }
    }

    pub(super) fn settle(&mut self, peer: SiteIndex, settled: Settled, now_ns: i64) {
        let Some(rows) = self.debts.get_mut(&peer).map(|debt| &mut debt.conversations) else {
            return;
        };
        match rows.get_mut(&settled.conversation) {
            Some(row) if row.first < settled.from => {}
            Some(row) if row.last > settled.through => {
                row.first = row.first.max(settled.through.next());
                row.since_ns = row.since_ns.max(settled.timestamp_ns.min(now_ns));
            }
            _ => _ = rows.remove(&settled.conversation),
        }
    }
}
