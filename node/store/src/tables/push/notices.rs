//! The outbox rows that start wakes: one per conversation and sender.
//!
//! The first message creates the row with its [`Notice`]. Later ones only raise the version, which holds the
//! newest `seq`, so a commit need not read the row.

use std::collections::BTreeMap;

use tim_core::conversation::{ConversationBatch, ConversationState, Verdict};
use tim_core::id::{AccountId, Seq, Slot};
use tim_core::placement;
use tim_core::push::{Audience, MessageRef, Notice};

use crate::sql::column::{Flag, KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::dsn::Engine;
use crate::sql::entity::{self, OUTBOX};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::system::poll::{self, Poll, PollPosition};
use crate::tables::outbox::PUSH_NOTICE;

/// The low bits of a version count the changes that are not commits.
const SEQ_SHIFT: u32 = 20;

/// Keeps a waiting notice, and replaces one that was checked while its range was being copied.
const EXTEND: &str = "ON CONFLICT (slot, event) DO UPDATE SET \
    made_ns = CASE WHEN tim_outbox.sent = 0 THEN tim_outbox.made_ns ELSE excluded.made_ns END, \
    sealed = CASE WHEN tim_outbox.sent = 0 THEN tim_outbox.sealed ELSE excluded.sealed END, \
    sent = 0, version = excluded.version";

/// MySQL assigns from left to right, so `sent` follows the assignments that read it.
const EXTEND_MYSQL: &str = "ON DUPLICATE KEY UPDATE made_ns = IF(sent = 0, made_ns, VALUES(made_ns)), \
    sealed = IF(sent = 0, sealed, VALUES(sealed)), sent = 0, version = VALUES(version)";

fn newest_seq(version: i64) -> Seq {
    Seq(version.unsigned_abs() >> SEQ_SHIFT)
}

/// A notice that waits in the outbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuedNotice {
    /// `None` if the row is damaged.
    pub notice: Option<Notice>,
    /// Set if the notice continues a checked one: it also stands for the sender's messages between this
    /// position and its own.
    pub checked: Option<Seq>,
    slot: Slot,
    id: RowKey,
    /// The sender's newest message when the row was read, and that time.
    newest: Seq,
    read_ms: i64,
}

impl QueuedNotice {
    fn key(&self) -> (Slot, RowKey) {
        (self.slot, self.id)
    }
}

/// The result of checking a notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checked {
    /// Its wakes are scheduled. If the sender has sent more, the row stays for the newest message.
    Done,
    /// It is to be checked again.
    Postponed,
}

/// The rows that a commit writes.
#[derive(Debug, Default)]
pub(crate) struct NoticeWrites(Vec<entity::Outbox>);

impl NoticeWrites {
    /// Adds a row for each sender of a stored message, unless push is off.
    pub(crate) fn add(
        &mut self,
        database: &Database,
        batch: &ConversationBatch,
        (verdicts, state): (&[Verdict], &ConversationState),
        now_ns: i64,
    ) -> Result<(), StoreError> {
        let members_max = database.inner.shared.announce.push_room_members_max;
        let Some(members_max) = members_max else {
            return Ok(());
        };
        let conversation = batch.conversation;
        let room = state.room.as_deref();
        let mut senders: BTreeMap<&AccountId, (Audience, Seq, Seq)> = BTreeMap::new();
        for (verdict, submission) in verdicts.iter().zip(&batch.submissions) {
            if let Verdict::Store { entry, .. } = verdict
                && let Some(audience) = Audience::of(entry.kind, submission, room, members_max)
            {
                let first = (audience, entry.seq, entry.seq);
                senders.entry(&submission.sender).or_insert(first).2 = entry.seq;
            }
        }
        for (sender, (audience, seq, newest)) in senders {
            let id = database.keys().push_notice(&conversation, sender);
            let notice = Notice {
                message: MessageRef { conversation, seq },
                stored_ms: now_ns / 1_000_000,
                sender: sender.clone(),
                audience,
            };
            self.0.push(entity::Outbox {
                slot: RowSlot(placement::slot(&conversation.0)),
                event: KeyedId(id),
                target: PUSH_NOTICE,
                sent: Flag(false),
                made_ns: now_ns,
                sealed: database.encrypt(place(&OUTBOX, &[&id]), &notice)?,
                version: signed(newest.0 << SEQ_SHIFT),
            });
        }
        Ok(())
    }
}

/// Returns the oldest notices that were queued until `until_ms`.
#[tim_macros::boxed]
pub async fn notices(
    database: &Database,
    until_ms: i64,
    now_ms: i64,
    limit: usize,
    position: &PollPosition,
) -> Result<Vec<QueuedNotice>, StoreError> {
    let until_ns = until_ms.saturating_mul(1_000_000);
    let poll = Poll {
        table: &OUTBOX,
        queue: PUSH_NOTICE.into(),
        columns: "slot, event, sealed, version",
        condition: "target = ? AND sent = 0 AND made_ns <= ?",
        values: params![PUSH_NOTICE, until_ns],
        order: ["made_ns", "event"],
        units_per_ms: 1_000_000,
        since: i64::MIN,
        now: until_ns,
        limit,
    };
    let decode = |row: &sea_orm::QueryResult| queued_notice(database, row, now_ms);
    poll::next_rows(database, &poll, Some(position), &decode).await
}

/// Removes checked notices. Those that stay count as queued at `queued_ms`. Returns `false` if it has left
/// rows as they are, because their range accepts no writes. Safe to repeat.
pub async fn settle_notices(
    database: &Database,
    notices: &[(QueuedNotice, Checked)],
    queued_ms: i64,
    now_ms: i64,
) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            settle_notices_in(transaction, notices, queued_ms, now_ms).await?;
            let mut slots = notices.iter().map(|(queued, _)| queued.slot);
            let is_complete = slots.all(|slot| transaction.writable_fence(slot).is_some());
            Ok(is_complete)
        })
        .await
}

fn queued_notice(
    database: &Database,
    row: &sea_orm::QueryResult,
    read_ms: i64,
) -> Result<QueuedNotice, StoreError> {
    let (slot, id, sealed, version): (Slot, RowKey, Sealed, i64) = database.decode(row)?;
    let plain = database.open_sealed(place(&OUTBOX, &[&id]), sealed);
    let plain = plain.unwrap_or_default();
    let mut fields = Fields(&plain);
    Ok(QueuedNotice {
        notice: fields.required().ok(),
        checked: fields.added().unwrap_or_default(),
        slot,
        id,
        newest: newest_seq(version),
        read_ms,
    })
}

pub(crate) async fn write_notices(
    transaction: &mut Transaction,
    notices: NoticeWrites,
) -> Result<(), StoreError> {
    if notices.0.is_empty() {
        return Ok(());
    }
    let clause = match transaction.engine() {
        Engine::MySql => EXTEND_MYSQL,
        Engine::Sqlite | Engine::Postgres => EXTEND,
    };
    transaction.merge(notices.0, clause).await
}

async fn settle_notices_in(
    transaction: &mut Transaction,
    notices: &[(QueuedNotice, Checked)],
    queued_ms: i64,
    now_ms: i64,
) -> Result<(), StoreError> {
    let slots: Vec<Slot> = notices.iter().map(|(queued, _)| queued.slot).collect();
    transaction.take(&slots).await?;
    let mut keys = Vec::with_capacity(notices.len());
    for (queued, _) in notices {
        keys.extend(transaction.writable_fence(queued.slot).map(|_| queued.key()));
    }
    let mut rows = transaction.lock_all::<entity::Outbox>(&keys).await?;
    let mut deleted = Vec::new();
    let mut written = Vec::new();
    for (queued, checked) in notices {
        let Some(mut row) = rows.remove(&queued.key()).filter(|row| !row.sent.0) else {
            continue;
        };
        let newest = newest_seq(row.version);
        match (checked, &queued.notice) {
            (Checked::Postponed, _) => {}
            (Checked::Done, Some(notice)) if newest > notice.message.seq => {
                let mut next = notice.clone();
                next.message.seq = newest;
                // The wakes that the check has scheduled cover all earlier messages.
                next.stored_ms = if newest == queued.newest {
                    queued.read_ms
                } else {
                    now_ms
                };
                let fields = (next, Some(notice.message.seq));
                row.sealed = transaction
                    .database
                    .encrypt(place(&OUTBOX, &[&queued.id]), &fields)?;
            }
            (Checked::Done, _) if transaction.may_delete(queued.slot) => {
                deleted.push(row);
                continue;
            }
            (Checked::Done, _) => row.sent = Flag(true),
        }
        row.made_ns = queued_ms.saturating_mul(1_000_000);
        written.push(row);
    }
    transaction.delete_all(deleted).await?;
    transaction.update(written).await
}
