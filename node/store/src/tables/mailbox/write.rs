//! Changes many mailboxes in one transaction, under their row locks.

use std::collections::BTreeMap;

use sea_orm::Value;
use tim_core::id::{DataCenterNumber, Epoch};
use tim_core::journal::Kind;
use tim_core::mailbox::{self, Context, Effects, Mailbox, MailboxId, Operation, Position, Refusal, Stamp};

use super::{Location, decode, locate};
use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, MAILBOX, MAILBOX_ENTRY};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::{param, params};
use crate::sql::seal::place;
use crate::sql::statement::signed;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;
use crate::tables::owed::{self, Subject};

const ONE_LOG: &str = "slot = ? AND mailbox = ? AND origin = ?";

type Change = ((MailboxId, Operation), Epoch);

/// A locked mailbox.
struct Held {
    id: MailboxId,
    row: Option<entity::Mailbox>,
    before: Option<Mailbox>,
    after: Option<Mailbox>,
    effects: Effects,
}

impl Held {
    fn apply(&mut self, operation: &Operation, context: &Context) -> Result<Position, Refusal> {
        if self.row.is_some() && self.before.is_none() {
            return Err(Refusal::Damaged);
        }
        mailbox::apply(&mut self.after, operation, context, &mut self.effects)?;
        Ok(self.after.as_ref().map(Mailbox::heads).unwrap_or_default())
    }
}

/// Applies operations in order, and returns each mailbox's heads after its operation. A changed mailbox
/// becomes owed to all other data centres but `from`. Safe to repeat.
pub async fn change(
    database: &Database,
    changes: &[Change],
    context: &Context,
    from: Option<DataCenterNumber>,
) -> Result<Vec<Admitted<Result<Position, Refusal>>>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            change_in(transaction, changes, context, from).await
        })
        .await
}

fn mailbox_entry_rows(
    database: &Database,
    at: &Location,
    effects: &Effects,
) -> Result<Vec<entity::MailboxEntry>, StoreError> {
    let rows = effects.appended.iter().map(|entry| {
        let (slot, mailbox, origin, seq) = at.entry_key(entry.stamp);
        Ok(entity::MailboxEntry {
            slot: RowSlot(slot),
            mailbox: KeyedId(mailbox),
            origin,
            seq,
            size: entry.data.len() as i32,
            sealed: database.seal(place(&MAILBOX_ENTRY, &[&mailbox]), &entry.data)?,
            version: 1,
        })
    });
    rows.collect()
}

async fn change_in(
    transaction: &mut Transaction,
    changes: &[Change],
    context: &Context,
    from: Option<DataCenterNumber>,
) -> Result<Vec<Admitted<Result<Position, Refusal>>>, StoreError> {
    // Readers may have passed the numbers of entries that a rewind has lost.
    let context = &Context {
        started_seconds: context.started_seconds.max(transaction.rewind_epoch()),
        ..*context
    };
    let mut locations = Vec::new();
    let mut uses = Vec::new();
    for ((id, _), epoch) in changes {
        let at = locate(&transaction.database, id);
        locations.push(at);
        uses.push((at.0, *epoch));
    }
    let admitted = transaction.admit(&uses, Access::Write).await?;
    let keys = locations.iter().zip(&admitted).filter(|(_, one)| one.is_ok());
    let keys: Vec<_> = keys.map(|(at, _)| at.key()).collect();
    let mut rows = transaction.lock_all::<entity::Mailbox>(&keys).await?;
    let mut held: BTreeMap<Location, Held> = BTreeMap::new();
    let mut outcomes = Vec::with_capacity(changes.len());
    for ((((id, operation), _), at), admitted) in changes.iter().zip(locations).zip(admitted) {
        let load = || {
            let row = rows.remove(&at.key());
            let before = row
                .as_ref()
                .and_then(|row| Some(decode(&transaction.database, row)?.1));
            Held {
                id: *id,
                row,
                after: before.clone(),
                before,
                effects: Effects::default(),
            }
        };
        outcomes.push(admitted.map(|()| held.entry(at).or_insert_with(load).apply(operation, context)));
    }
    let mut entries = Vec::new();
    for (at, held) in &held {
        entries.extend(mailbox_entry_rows(&transaction.database, at, &held.effects)?);
    }
    transaction.insert_new(entries).await?;
    let changed = write_mailboxes(transaction, held, context.today).await?;
    owed::mark_changed(transaction, &changed, from).await?;
    let record = transaction.written.report(&[Kind::Mailbox]);
    for (((id, operation), _), outcome) in changes.iter().zip(&outcomes) {
        if operation.wakes_readers() && matches!(outcome, Ok(Ok(_))) {
            record.invalidate(Kind::Mailbox, &id.0);
        }
    }
    Ok(outcomes)
}

/// Returns the mailboxes that have changed.
#[tim_macros::boxed]
async fn write_mailboxes(
    transaction: &mut Transaction,
    held: BTreeMap<Location, Held>,
    today: u32,
) -> Result<Vec<Subject>, StoreError> {
    let mut new = Vec::new();
    let mut existing = Vec::new();
    let mut removed = Vec::new();
    let mut changed = Vec::new();
    for (at, held) in held {
        let Some(mut after) = held.after else { continue };
        if after.is_deleted() && held.before.as_ref().is_some_and(|before| !before.is_deleted()) {
            transaction.withdrawals.push(Withdrawal::Mailbox(held.id));
        }
        if !held.effects.dropped.is_empty() || after.has_garbage {
            drop_mailbox_entries(transaction, &at, &mut after, &held.effects).await?;
        }
        if after.is_forgotten(today) && transaction.may_delete(at.0) {
            removed.extend(held.row);
        } else if Some(&after) != held.before.as_ref() {
            let sealed = transaction
                .database
                .encrypt(place(&MAILBOX, &[&at.1]), &(held.id, after))?;
            let version = held.row.map_or(0, |row| row.version);
            let rows = if version == 0 { &mut new } else { &mut existing };
            rows.push(entity::Mailbox {
                slot: RowSlot(at.0),
                mailbox: KeyedId(at.1),
                sealed,
                version: version + 1,
            });
            changed.push(Subject::Mailbox(held.id));
        }
    }
    // An absent row cannot be locked. If another transaction has created it meanwhile, this one is retried.
    transaction.insert_new(new).await?;
    transaction.upsert(existing).await?;
    transaction.delete_all(removed).await?;
    Ok(changed)
}

/// Where a repartition prevents deletions, the rows stay until a later change.
async fn drop_mailbox_entries(
    transaction: &Transaction,
    at: &Location,
    mailbox: &mut Mailbox,
    effects: &Effects,
) -> Result<(), StoreError> {
    let values = |origin: u8, bounds: &[u64]| {
        let mut values = params![at.0, at.1];
        values.push(param(i16::from(origin)));
        values.extend(bounds.iter().map(|seq| Value::from(signed(*seq))));
        values
    };
    let text = format!("SELECT seq, size FROM tim_mailbox_entry WHERE {ONE_LOG} AND seq > ? AND seq <= ?");
    for span in &effects.dropped {
        let origin = span.origin;
        let values = values(span.origin, &[span.after, span.through]);
        let sizes: Vec<(u64, i32)> = transaction.query(MAILBOX_ENTRY.select(), &text, values).await?;
        for (seq, size) in sizes {
            mailbox.note_deleted(Stamp { seq, origin }, size.unsigned_abs().into());
        }
    }
    mailbox.has_garbage = !transaction.may_delete(at.0);
    if !mailbox.has_garbage {
        let condition = format!("{ONE_LOG} AND seq <= ?");
        let cleared: Vec<Stamp> = mailbox.cleared().stamps().collect();
        for stamp in cleared {
            let values = values(stamp.origin, &[stamp.seq]);
            transaction
                .delete_where(&MAILBOX_ENTRY, &condition, values)
                .await?;
        }
    }
    Ok(())
}
