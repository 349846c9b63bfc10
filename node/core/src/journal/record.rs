//! Builds and encodes records.

use std::collections::BTreeMap;

use super::{DeliveryRecord, Invalidation, Kind, Queue, Recipients, Record, Target};
use crate::conversation::{ConversationBatch, Operation, RoomMove, Verdict};
use crate::id::{AccountId, ConversationId, Seq};
use crate::placement::{self, SLOT_COUNT};

/// The most invalidations, delivery records, recipients and queues in one row, which then has less than
/// 32 KiB.
const ROW_ITEMS_MAX: usize = 1_024;

impl DeliveryRecord {
    fn items(&self) -> usize {
        match &self.recipients {
            Recipients::Members => 1,
            Recipients::Accounts(accounts) => 1 + accounts.len(),
        }
    }
}

impl Record {
    /// Adds an invalidation for one ID.
    pub fn invalidate(&mut self, kind: Kind, id: &[u8]) {
        let target = Target::Key(placement::hash(id));
        self.invalidations.push(Invalidation { kind, target });
    }

    /// Adds a delivery record for some accounts, if there are any.
    pub fn add_delivery<'a>(
        &mut self,
        conversation: ConversationId,
        seq: Seq,
        accounts: impl IntoIterator<Item = &'a AccountId>,
    ) {
        let hashes = accounts
            .into_iter()
            .map(|account| placement::hash(account.as_bytes()));
        let mut hashes: smallvec::SmallVec<[u64; 2]> = hashes.collect();
        hashes.sort_unstable();
        hashes.dedup();
        self.deliveries
            .extend(hashes.chunks(ROW_ITEMS_MAX - 1).map(|hashes| DeliveryRecord {
                conversation,
                seq,
                recipients: Recipients::Accounts(hashes.into()),
            }));
    }

    /// Adds the delivery records of a stored batch: for the accounts that receive an entry, and for each
    /// account that joins or leaves. A batch without recipients gets an invalidation instead.
    pub fn add_entries(&mut self, batch: &ConversationBatch, verdicts: &[Verdict]) {
        let conversation = batch.conversation;
        let deliveries_before = self.deliveries.len();
        let direct = batch
            .submissions
            .first()
            .filter(|first| !matches!(first.operation, Operation::Room(_)));
        let mut newest_for_all = None;
        for verdict in verdicts {
            let Verdict::Store { entry, moves, .. } = verdict else {
                continue;
            };
            let is_quiet = direct.is_none() && entry.kind.is_quiet_in_room();
            if !is_quiet {
                newest_for_all = newest_for_all.max(Some(entry.seq));
            }
            if moves.is_some() {
                self.invalidate(Kind::Membership, &conversation.0);
            }
            let moved = moves
                .iter()
                .map(|(RoomMove::Joined(account) | RoomMove::Left(account))| account);
            let audience = entry.audience.iter().filter(|_| is_quiet);
            self.add_delivery(conversation, entry.seq, audience.chain(moved));
        }
        match (newest_for_all, direct) {
            (Some(seq), Some(first)) => {
                // Otherwise the sender of every friend request would read it back.
                let receives_any = |account: &&AccountId| {
                    verdicts.iter().any(
                        |verdict| matches!(verdict, Verdict::Store { entry, .. } if entry.shown_to(account)),
                    )
                };
                self.add_delivery(conversation, seq, first.recipients().iter().filter(receives_any));
            }
            (Some(seq), None) => self.deliveries.push(DeliveryRecord {
                conversation,
                seq,
                recipients: Recipients::Members,
            }),
            (None, _) => {}
        }
        if self.deliveries.len() == deliveries_before {
            self.invalidate(Kind::Activity, &conversation.0);
        }
    }

    /// Adds a row of a queue.
    pub fn add_queued(&mut self, queue: Queue, time: i64) {
        let earliest = self.queued.entry(queue).or_insert(time);
        *earliest = time.min(*earliest);
    }

    pub fn append(&mut self, mut other: Self) {
        self.invalidations.append(&mut other.invalidations);
        self.deliveries.append(&mut other.deliveries);
        for (queue, time) in other.queued {
            self.add_queued(queue, time);
        }
    }

    pub(super) fn items(&self) -> usize {
        self.invalidations.len()
            + self.queued.len()
            + self.deliveries.iter().map(DeliveryRecord::items).sum::<usize>()
    }

    /// Encodes it as rows of limited size: usually one, and none if it is empty.
    #[must_use]
    pub fn encode(&self) -> Vec<Vec<u8>> {
        let mut invalidations = &self.invalidations[..];
        let mut deliveries = &self.deliveries[..];
        let mut rows = Vec::new();
        let mut queued = self.queued.iter();
        while !invalidations.is_empty() || !deliveries.is_empty() || queued.len() > 0 {
            let n_invalidations = invalidations.len().min(ROW_ITEMS_MAX);
            let mut items = n_invalidations;
            let fitting = deliveries.iter().take_while(|delivery| {
                let is_first = items == 0;
                items += delivery.items();
                is_first || items <= ROW_ITEMS_MAX
            });
            let n_deliveries = fitting.count();
            // These types always serialise, and an empty row would reset its readers.
            let mut row =
                postcard::to_stdvec(&(&invalidations[..n_invalidations], &deliveries[..n_deliveries]))
                    .unwrap_or_default();
            let queues = BTreeMap::from_iter(queued.by_ref().take(ROW_ITEMS_MAX.saturating_sub(items)));
            if !queues.is_empty() {
                row.extend(postcard::to_stdvec(&queues).unwrap_or_default());
            }
            rows.push(row);
            invalidations = &invalidations[n_invalidations..];
            deliveries = &deliveries[n_deliveries..];
        }
        rows
    }

    /// Returns a row that reports no change.
    #[must_use]
    pub fn empty_row() -> Vec<u8> {
        postcard::to_stdvec(&(Vec::<Invalidation>::new(), Vec::<DeliveryRecord>::new())).unwrap_or_default()
    }

    /// Decodes one row. A later feature level may append fields.
    #[must_use]
    pub fn decode(row: &[u8]) -> Option<Self> {
        let ((invalidations, deliveries), rest) = postcard::take_from_bytes(row).ok()?;
        let queued = if rest.is_empty() {
            BTreeMap::new()
        } else {
            postcard::from_bytes(rest).ok()?
        };
        let record = Self {
            invalidations,
            deliveries,
            queued,
        };
        let is_valid = |invalidation: &Invalidation| !matches!(invalidation.target, Target::Slot(slot) if slot.0 >= SLOT_COUNT);
        (record.items() <= ROW_ITEMS_MAX && record.invalidations.iter().all(is_valid)).then_some(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Slot;

    #[test]
    fn format_of_level_4_is_stable() {
        let kinds = [
            Kind::Activity,
            Kind::Membership,
            Kind::Entries,
            Kind::Account,
            Kind::Mailbox,
        ];
        let target = Target::Key(9);
        let delivery = |recipients| DeliveryRecord {
            conversation: ConversationId([7; 16]),
            seq: Seq(3),
            recipients,
        };
        let mut record = Record {
            invalidations: kinds.map(|kind| Invalidation { kind, target }).into(),
            deliveries: vec![
                delivery(Recipients::Members),
                delivery(Recipients::Accounts([5, 6].into())),
            ],
            ..Record::default()
        };
        record.invalidations[4].target = Target::Slot(Slot(8));
        let invalidations = [5, 0, 0, 9, 1, 0, 9, 2, 0, 9, 3, 0, 9, 4, 1, 8];
        let row = [
            &invalidations[..],
            &[2],
            &[7; 16],
            &[3, 0],
            &[7; 16],
            &[3, 1, 2, 5, 6],
        ]
        .concat();
        assert_eq!(Record::decode(&row).as_ref(), Some(&record));
        assert_eq!(record.encode(), std::slice::from_ref(&row));
        // Old rows end after the delivery records.
        for time in [4, 3, 5] {
            record.add_queued(Queue { table: 40, number: 1 }, time);
        }
        assert_eq!(record.encode(), [[row, vec![1, 80, 2, 6]].concat()]);
        record.invalidations[4].target = Target::Slot(Slot(SLOT_COUNT));
        assert_eq!(Record::decode(&record.encode()[0]), None);
    }

    #[test]
    fn large_record_is_split_without_loss() {
        let accounts = Vec::from_iter((0..2_500).map(|number| AccountId::new(format!("a{number}")).unwrap()));
        let mut record = Record::default();
        let mut decoded = Record::default();
        assert!(record.encode().is_empty());
        record.add_delivery(ConversationId([1; 16]), Seq(1), &accounts);
        for (number, account) in (0..).zip(&accounts) {
            record.add_queued(Queue { table: 40, number }, i64::MAX);
            record.invalidate(Kind::Account, account.as_bytes());
            record.add_delivery(ConversationId([2; 16]), Seq(u64::MAX), [account]);
        }
        for row in record.encode() {
            assert!(row.len() < 32 << 10);
            decoded.append(Record::decode(&row).unwrap());
        }
        assert_eq!(decoded, record);
    }
}
