//! Replaces the damaged and the missing entries of a log with tombstones, in either form.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use tim_core::conversation::{Entry, EntryKind};
use tim_core::id::{AccountId, ContentHash, DeviceClass, MessageKey, Mid, Seq};

use super::block::{fingerprints_place, open_row};
use super::{BLOCK_ENTRIES, Block, Form, Replacement, Rewritable, filter, repack, replace};
use crate::sql::admit::ConversationKey;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, EVENT};
use crate::sql::error::StoreError;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::schema::LANE;
use crate::sql::statement::signed;
use crate::sql::transaction::Transaction;

/// With its position, this is the key of a tombstone whose own key is lost.
const LOST_KEY_PREFIX: [u8; 8] = *b"tim.lost";

/// The repair of one conversation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Repair {
    pub(crate) key: ConversationKey,
    /// The log must reach this position.
    pub(crate) head: Seq,
    /// The conversation's version and newest timestamp.
    pub(crate) version: i64,
    pub(crate) timestamp_ns: i64,
    /// Whether an entry with an unknown key counts as damaged. Another key file might open it.
    pub(crate) unknown_keys: bool,
    /// Without it, the steps only count. With it, the caller has locked the conversation.
    pub(crate) writes: bool,
}

/// The result of one step.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Repaired {
    /// The entries that were damaged or missing.
    pub(crate) lost: u64,
    /// The blocks whose entries were intact, but not their fingerprints.
    pub(crate) rebuilt: u64,
    /// The rows and blocks that stay, because their key is unknown.
    pub(crate) left: u64,
    /// The position to continue at, or `None` at the end.
    pub(crate) next: Option<Seq>,
}

/// What has become of an encrypted value.
enum Condition<T> {
    Intact(T),
    Damaged,
    /// It is left as it is, and counted unless a newer version has written it.
    Unreadable {
        is_counted: bool,
    },
}

impl Repair {
    /// Repairs the next gap, block or piece of rows after `behind`.
    #[tim_macros::boxed]
    pub(crate) async fn step(
        self,
        transaction: &mut Transaction,
        behind: Seq,
    ) -> Result<Repaired, StoreError> {
        let (slot, conversation) = self.key;
        let clauses = "slot = ? AND conversation = ? AND last_seq > ? ORDER BY last_seq LIMIT 1";
        let blocks =
            transaction.find_where::<entity::MessageBlock>(clauses, params![slot, conversation, behind]);
        let block = blocks.await?.pop();
        let mut rows = Vec::new();
        if block.is_none() {
            let condition = format!("slot = ? AND conversation = ? AND lane = {LANE} AND seq > ?");
            let values = params![slot, conversation, behind];
            rows = transaction
                .find_piece::<entity::Message>(&condition, "seq", values)
                .await?
                .rows;
        }
        // Retention deletes rows without the lock. Whatever is absent above shows in this later read.
        let trimmed = transaction.find::<entity::Trimmed>(self.key).await?;
        let trimmed = trimmed.map_or(0, |row| row.up_to.unsigned_abs());
        if trimmed > behind.0 {
            return Ok(Repaired::until(trimmed, 0));
        }
        let gap = Gap {
            after: behind.0,
            is_oldest: trimmed == behind.0,
        };
        match block {
            Some(block) => self.block(transaction, gap, block).await,
            None => self.rows(transaction, gap, rows).await,
        }
    }

    fn condition<T>(self, opened: Result<T, StoreError>) -> Result<Condition<T>, StoreError> {
        match opened {
            Ok(value) => Ok(Condition::Intact(value)),
            Err(error @ StoreError::DamagedRow { .. })
                if self.unknown_keys || error.is_permanent_damage() =>
            {
                Ok(Condition::Damaged)
            }
            Err(StoreError::DamagedRow { .. }) => Ok(Condition::Unreadable { is_counted: true }),
            Err(StoreError::RowTooNew { .. }) => Ok(Condition::Unreadable { is_counted: false }),
            Err(error) => Err(error),
        }
    }

    async fn block(
        self,
        transaction: &mut Transaction,
        gap: Gap,
        row: entity::MessageBlock,
    ) -> Result<Repaired, StoreError> {
        let last = row.last_seq.unsigned_abs();
        // No block crosses a multiple of its largest size.
        let earliest = last
            .next_multiple_of(BLOCK_ENTRIES)
            .saturating_sub(BLOCK_ENTRIES - 1);
        let first = row.first_seq.unsigned_abs().max(earliest).min(last);
        let timestamp_ns = row.timestamp_ns;
        if first > gap.after + 1 {
            return self
                .close(transaction, gap, (first - 1, timestamp_ns), Form::Packed)
                .await;
        }
        let version = self.version.max(row.version + 1);
        let database = transaction.database.clone();
        let fingerprints = database.open_sealed(fingerprints_place(&[&self.key.1]), row.fingerprints.clone());
        let mut done = Repaired::until(last, 0);
        match self.condition(open_row(&database, row))? {
            Condition::Intact(block) if fingerprints.is_err() => {
                done.rebuilt = 1;
                if self.writes {
                    repack::write(transaction, self.key, block, version).await?;
                }
            }
            Condition::Intact(_) => {}
            Condition::Unreadable { is_counted } => done.left = is_counted.into(),
            Condition::Damaged => {
                done.lost = last - gap.after;
                let repair = Self { version, ..self };
                repair
                    .fill(transaction, gap.after + 1..=last, timestamp_ns, Form::Packed)
                    .await?;
            }
        }
        Ok(done)
    }

    async fn rows(
        self,
        transaction: &mut Transaction,
        gap: Gap,
        rows: Vec<entity::Message>,
    ) -> Result<Repaired, StoreError> {
        let form = Form::Row { client_key: None };
        let end = rows.first().map_or((self.head.0, self.timestamp_ns), |row| {
            (row.seq.unsigned_abs().saturating_sub(1), row.timestamp_ns)
        });
        if end.0 > gap.after {
            return self.close(transaction, gap, end, form).await;
        }
        let mut done = Repaired::default();
        let mut tombstones = Vec::new();
        for (seq, row) in (gap.after + 1..).zip(rows) {
            let Rewritable { stored, version, .. } = row.into();
            if stored.seq != Seq(seq) {
                break;
            }
            done.next = Some(stored.seq);
            let key = MessageKey(stored.key);
            let timestamp_ns = stored.timestamp_ns;
            match self.condition(transaction.database.hashed_entry(&self.key.1, stored))? {
                Condition::Intact(_) => {}
                Condition::Unreadable { is_counted } => done.left += u64::from(is_counted),
                Condition::Damaged => {
                    // With its key, the file of the message is found to belong to a tombstone.
                    let entry = self.tombstones(transaction, seq..=seq, timestamp_ns).await?.pop();
                    let version = self.version.max(version + 1);
                    tombstones.extend(entry.map(|entry| (Entry { key, ..entry }, version)));
                }
            }
        }
        done.lost = tombstones.len() as u64;
        if self.writes {
            self.write_rows(transaction, tombstones).await?;
        }
        Ok(done)
    }

    /// Closes a gap that ends at `last`, or the first block's worth of it.
    async fn close(
        self,
        transaction: &mut Transaction,
        gap: Gap,
        (mut last, timestamp_ns): (u64, i64),
        form: Form,
    ) -> Result<Repaired, StoreError> {
        if !gap.is_oldest {
            last = last.min((gap.after + 1).next_multiple_of(BLOCK_ENTRIES));
            self.fill(transaction, gap.after + 1..=last, timestamp_ns, form)
                .await?;
        } else if self.writes {
            // The oldest entries count as deleted by retention, which takes one row however many they are.
            let trimmed = entity::Trimmed {
                slot: RowSlot(self.key.0),
                conversation: KeyedId(self.key.1),
                up_to: signed(last),
                version: signed(last),
            };
            transaction.upsert(vec![trimmed]).await?;
            filter::delete_through(transaction, self.key, Seq(last)).await?;
        }
        Ok(Repaired::until(last, last - gap.after))
    }

    /// Writes tombstones at positions that fit in one block.
    async fn fill(
        self,
        transaction: &mut Transaction,
        positions: RangeInclusive<u64>,
        timestamp_ns: i64,
        form: Form,
    ) -> Result<(), StoreError> {
        if !self.writes {
            return Ok(());
        }
        let first_seq = *positions.start();
        let tombstones = self.tombstones(transaction, positions, timestamp_ns).await?;
        if let Form::Row { .. } = form {
            let rows = tombstones.into_iter().map(|entry| (entry, self.version));
            return self.write_rows(transaction, rows.collect()).await;
        }
        let mut entries = Vec::new();
        for entry in &tombstones {
            entries.push(transaction.database.block_entry(entry)?);
        }
        repack::write(transaction, self.key, Block { first_seq, entries }, self.version).await?;
        self.outdate_filters(transaction, vec![Seq(first_seq)]).await
    }

    async fn write_rows(
        self,
        transaction: &mut Transaction,
        rows: Vec<(Entry, i64)>,
    ) -> Result<(), StoreError> {
        let form = Form::Row { client_key: None };
        let mut replacements = Vec::new();
        for (entry, version) in &rows {
            let content = (entry, ContentHash::default());
            replacements.push(Replacement::new(
                &transaction.database,
                self.key,
                form,
                content,
                *version,
            )?);
        }
        replace(transaction, replacements).await?;
        let positions = rows.iter().map(|(entry, _)| entry.seq).collect();
        self.outdate_filters(transaction, positions).await
    }

    /// A filter may still have the words of a lost entry.
    async fn outdate_filters(self, transaction: &mut Transaction, lost: Vec<Seq>) -> Result<(), StoreError> {
        // `head` can be the end of a page, so any segment may be complete.
        let keys = lost
            .into_iter()
            .filter_map(|seq| filter::key_of(self.key, seq, Seq(u64::MAX)));
        filter::outdate(transaction, keys.collect()).await
    }

    /// Returns tombstones that name no account. That of a replicated event keeps its ID and its `mid`.
    async fn tombstones(
        self,
        transaction: &Transaction,
        positions: RangeInclusive<u64>,
        timestamp_ns: i64,
    ) -> Result<Vec<Entry>, StoreError> {
        let text = "SELECT seq, event, mid FROM tim_event WHERE slot = ? AND conversation = ? AND seq >= ? AND seq <= ?";
        let values = params![
            self.key.0,
            self.key.1,
            Seq(*positions.start()),
            Seq(*positions.end())
        ];
        let events: Vec<(u64, RowKey, Mid)> = transaction.query(EVENT.select(), text, values).await?;
        let events = BTreeMap::from_iter(events.into_iter().map(|(seq, id, mid)| (seq, (id, mid))));
        let tombstone = |seq: u64| {
            let event = events.get(&seq);
            let lost_key = (u128::from(u64::from_be_bytes(LOST_KEY_PREFIX)) << 64) | u128::from(seq);
            Entry {
                seq: Seq(seq),
                mid: event.map(|(_, mid)| *mid),
                kind: EntryKind::Tombstone,
                key: MessageKey(event.map_or(lost_key.to_be_bytes(), |(id, _)| *id)),
                sender: AccountId::system(),
                sender_class: DeviceClass(0),
                client_id: None,
                timestamp_ns,
                audience: Vec::new(),
                body: Bytes::new(),
            }
        };
        Ok(positions.map(tombstone).collect())
    }
}

/// Where a gap would begin.
#[derive(Clone, Copy)]
struct Gap {
    after: u64,
    /// No entry precedes it.
    is_oldest: bool,
}

impl Repaired {
    fn until(next: u64, lost: u64) -> Self {
        Self {
            lost,
            next: Some(Seq(next)),
            ..Self::default()
        }
    }
}
