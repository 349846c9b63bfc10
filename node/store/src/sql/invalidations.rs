//! Derives a transaction's record for the [journal](tim_core::journal).
//!
//! No operation has to remember this. A transaction changes served rows only in slots whose fence it has
//! taken, and every statement belongs to an [entity](crate::sql::entity). By default, its invalidations are
//! all those slots, with the kinds of change that the written entities declare. Frequent operations are more
//! exact.

use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use tim_core::id::Slot;
use tim_core::journal::{Invalidation, Kind, Queue, Record, Target};
use tim_core::placement;

use crate::sql::entity::{OUTBOX, PUSH};
use crate::sql::fence::Fence;
use crate::sql::schema::Table;
use crate::sql::statement::{Cell, Row};
use crate::sql::transaction::Summary;

const KINDS: [Kind; 5] = [
    Kind::Activity,
    Kind::Membership,
    Kind::Entries,
    Kind::Account,
    Kind::Mailbox,
];

/// The kinds of change to a conversation.
pub(crate) const CONVERSATION_KINDS: &[Kind] = &[Kind::Activity, Kind::Membership, Kind::Entries];

/// What a write to a table means for the nodes' caches.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Invalidates {
    Nothing,
    /// Nothing either, but an insert or update counts for [`Written::has_user_data`]. Nodes delete such rows
    /// by themselves.
    UncachedUserData,
    /// These kinds after an insert or upsert.
    OnInsert(&'static [Kind]),
    Always(&'static [Kind]),
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Write {
    Insert,
    Update,
    Delete,
}

fn bits(kinds: &[Kind]) -> u8 {
    kinds.iter().fold(0, |bits, kind| bits | (1 << *kind as u8))
}

/// What a transaction has written so far.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// The slots that it has taken, each with the hash of its ID if that is known.
    taken: Vec<(Slot, Option<u64>)>,
    kinds: AtomicU8,
    has_uncached_data: AtomicBool,
    /// The kinds that `record` covers completely.
    reported: u8,
    record: Record,
    /// Set if the database stops serving a range. A node with the old map would otherwise keep trusting its
    /// caches.
    pub(crate) resets_readers: bool,
    /// Whether any statement may have changed a row.
    pub(crate) has_changes: AtomicBool,
    /// The high-water mark, or 0 until the transaction has checked it.
    pub(crate) checked_mark: AtomicU64,
    /// Set if the high-water mark shows the commit, or if its loss only repeats deliveries.
    pub(crate) needs_no_receipt: bool,
}

impl Written {
    pub(crate) fn take(&mut self, slots: &[Slot]) {
        self.taken.extend(slots.iter().map(|slot| (*slot, None)));
    }

    pub(crate) fn has_slots(&self) -> bool {
        !self.taken.is_empty()
    }

    /// Returns whether it has changed users' data. Lists, cursors and expiring tokens, which nodes write by
    /// themselves, do not count.
    pub(crate) fn has_user_data(&self) -> bool {
        self.kinds.load(Ordering::Relaxed) & !bits(&[Kind::Membership]) != 0
            || self.has_uncached_data.load(Ordering::Relaxed)
            || self
                .record
                .invalidations
                .iter()
                .any(|invalidation| invalidation.kind == Kind::Account)
    }

    /// Names the IDs whose slots were taken last, in the same order. No other ID in those slots is then
    /// invalidated.
    pub(crate) fn narrow<'a>(&mut self, ids: impl DoubleEndedIterator<Item = &'a [u8]>) {
        for ((slot, hash), id) in self.taken.iter_mut().rev().zip(ids.rev()) {
            if *slot == placement::slot(id) {
                *hash = Some(placement::hash(id));
            }
        }
    }

    /// Records a statement that may have changed rows.
    pub(crate) fn statement(&self, summary: Summary) {
        if summary.operation != "SELECT" {
            self.has_changes.store(true, Ordering::Relaxed);
        }
        let Some((table, write)) = summary.write else {
            #[cfg(feature = "explain")]
            assert!(
                summary.operation == "SELECT"
                    || crate::sql::entity::MOVING
                        .iter()
                        .all(|table| table.name != summary.table),
                "a write to an entity must take its summary from the `Table`: {summary:?}"
            );
            return;
        };
        match (table.invalidates, write) {
            (Invalidates::Always(kinds), _) | (Invalidates::OnInsert(kinds), Write::Insert) => {
                self.kinds.fetch_or(bits(kinds), Ordering::Relaxed);
            }
            (Invalidates::UncachedUserData, Write::Insert | Write::Update) => {
                self.has_uncached_data.store(true, Ordering::Relaxed);
            }
            _ => {}
        }
    }

    /// Records those of the written rows that wait in a queue, so that its reader finds them however old
    /// their times are.
    pub(crate) fn queue(&mut self, table: &Table, rows: &[Row]) {
        use Cell::Number;
        let table = table.code;
        for row in rows {
            let (number, time) = match row[..] {
                [_, _, Number(target), Number(0), Number(made_ns), ..] if table == OUTBOX.code => {
                    (target, made_ns)
                }
                [_, _, _, Number(queue @ 1..), Number(due_ms), ..] if table == PUSH.code => (queue, due_ms),
                _ => continue,
            };
            self.record.add_queued(Queue { table, number }, time);
        }
    }

    /// Stops deriving invalidations of some kinds. The caller adds all the transaction's changes of those
    /// kinds to the result.
    pub(crate) fn report(&mut self, kinds: &[Kind]) -> &mut Record {
        self.reported |= bits(kinds);
        &mut self.record
    }

    /// Derives no invalidations, for a transaction whose writes no read can notice.
    pub(crate) fn report_nothing(&mut self) {
        self.report(&KINDS);
    }

    /// Skips the ranges that `fences` do not serve, which a repartition is filling or emptying.
    pub(crate) fn into_record(self, fences: &[Fence]) -> Record {
        let derived = self.kinds.into_inner() & !self.reported;
        let mut record = self.record;
        for kind in KINDS.into_iter().filter(|kind| derived & bits(&[*kind]) != 0) {
            for (slot, hash) in &self.taken {
                if fences
                    .iter()
                    .any(|fence| fence.covers(*slot) && fence.is_serving())
                {
                    let target = hash.map_or(Target::Slot(*slot), Target::Key);
                    record.invalidations.push(Invalidation { kind, target });
                }
            }
        }
        record.invalidations.sort_unstable();
        record.invalidations.dedup();
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::entity::{ACCOUNT_CONVERSATION, ACCOUNT_KEYS, ATTACHMENT, GRANT};

    #[test]
    fn uploads_and_keys_are_user_data_but_housekeeping_is_not() {
        for (summary, expected) in [
            (ATTACHMENT.insert(), true),
            (ACCOUNT_KEYS.insert(), true),
            (GRANT.insert(), true),
            (PUSH.insert(), true),
            (ATTACHMENT.select(), false),
            (PUSH.unrecorded_delete(), false),
            (ACCOUNT_CONVERSATION.insert(), false),
        ] {
            let written = Written::default();
            written.statement(summary);
            assert_eq!(written.has_user_data(), expected, "{summary:?}");
        }
    }
}
