//! The counters of storage budgets, and the sums for the cluster's ceilings. [`tim_core::budget`] has the
//! rules.
//!
//! A counter is a row of `tim_remote_usage` in its account's slot. Its `bytes` are 0, so the sums for other
//! clusters skip it. A lost or damaged one starts again at 0, and the next count corrects it.

mod count;

use tim_core::budget::{Charge, Lease, ROW_BYTES, Usage};
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement::{self, SLOT_COUNT};

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, ATTACHMENT, MAILBOX, MAILBOX_ENTRY, REMOTE_USAGE};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::schema::Table;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

pub use count::{CountPosition, count_storage};

/// A sum covers whole slots, up to about this many rows of each table.
const SUM_ROWS: usize = 20_000;

/// Data with a ceiling for the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// The sizes of files and of reservations for them.
    Attachments,
    /// The sizes of entries, plus [`ROW_BYTES`] for each entry and mailbox.
    Mailboxes,
}

/// Returns an account's counter.
pub async fn storage_usage(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
) -> Result<Usage, StoreError> {
    let key = counter_key(database, account);
    database
        .read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            Ok(counter_of(database, transaction.find(key).await?))
        })
        .await
}

/// See [`Usage::lease`]. Repeating it only overestimates the usage.
pub async fn lease_storage(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    charge: Charge,
    limit: u64,
) -> Result<Lease, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let (before, version) = lock_counter(transaction, epoch, account).await?;
            let mut usage = before;
            let lease = usage.lease(charge, limit);
            if usage != before {
                write_counter(transaction, account, usage, version).await?;
            }
            Ok(lease)
        })
        .await
}

/// See [`Usage::record_count`]. Safe to repeat.
pub async fn record_storage_count(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    before: Usage,
    bytes: u64,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let (stored, version) = lock_counter(transaction, epoch, account).await?;
            let mut usage = stored;
            usage.record_count(&before, bytes);
            if usage != stored {
                write_counter(transaction, account, usage, version).await?;
            }
            Ok(())
        })
        .await
}

/// Returns the size of a pool in some slots from `from` on, and the slot to continue at.
pub async fn pool_bytes(
    database: &Database,
    epoch: Epoch,
    pool: Pool,
    from: Slot,
) -> Result<(u64, Slot), StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            pool_bytes_in(transaction, epoch, pool, from).await
        })
        .await
}

fn counter_key(database: &Database, account: &AccountId) -> (Slot, RowKey, RowKey) {
    let subject = database.keys().account(account);
    let item = database.keys().usage_item(&subject, "budget", &[]);
    (placement::slot(account.as_bytes()), subject, item)
}

fn counter_of(database: &Database, row: Option<entity::RemoteUsage>) -> Usage {
    let Some(row) = row else {
        return Usage::default();
    };
    let usage = database.decrypt(place(&REMOTE_USAGE, &[&row.subject.0, &row.item.0]), row.sealed);
    usage.unwrap_or_default()
}

/// Deletes an account's counter. The caller has checked [`Transaction::may_remove`].
pub(crate) async fn delete_counter(transaction: &Transaction, account: &AccountId) -> Result<(), StoreError> {
    let key = counter_key(&transaction.database, account);
    transaction.delete_by_key::<entity::RemoteUsage>(key).await
}

/// Returns the counter, and the version of its row or 0.
async fn lock_counter(
    transaction: &mut Transaction,
    epoch: Epoch,
    account: &AccountId,
) -> Result<(Usage, i64), StoreError> {
    transaction
        .admit_one(account.as_bytes(), epoch, Access::Write)
        .await?;
    let key = counter_key(&transaction.database, account);
    let row = transaction.lock::<entity::RemoteUsage>(key).await?;
    let version = row.as_ref().map_or(0, |row| row.version);
    Ok((counter_of(&transaction.database, row), version))
}

async fn write_counter(
    transaction: &mut Transaction,
    account: &AccountId,
    usage: Usage,
    version: i64,
) -> Result<(), StoreError> {
    let (slot, subject, item) = counter_key(&transaction.database, account);
    let row = entity::RemoteUsage {
        slot: RowSlot(slot),
        subject: KeyedId(subject),
        item: KeyedId(item),
        bytes: 0,
        sealed: transaction
            .database
            .encrypt(place(&REMOTE_USAGE, &[&subject, &item]), &usage)?,
        version: version + 1,
    };
    match version {
        // An absent row cannot be locked. If another transaction has created it meanwhile, this one is
        // retried.
        0 => transaction.insert_new(vec![row]).await,
        _ => transaction.upsert(vec![row]).await,
    }
}

async fn pool_bytes_in(
    transaction: &mut Transaction,
    epoch: Epoch,
    pool: Pool,
    from: Slot,
) -> Result<(u64, Slot), StoreError> {
    let sizes = "COALESCE(SUM(size), 0)";
    let rows = format!("{ROW_BYTES} * COUNT(*)");
    let sums: Vec<(&'static Table, String)> = match pool {
        Pool::Attachments => vec![(&ATTACHMENT, sizes.to_owned())],
        Pool::Mailboxes => vec![(&MAILBOX_ENTRY, format!("{sizes} + {rows}")), (&MAILBOX, rows)],
    };
    let mut range = transaction.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
    for &(table, _) in &sums {
        range = transaction.first_slots(table, range, SUM_ROWS).await?;
    }
    let mut bytes = 0;
    for (table, sum) in sums {
        let sum = transaction.as_integer(&sum);
        let name = table.name;
        let text = format!("SELECT {sum} FROM {name} WHERE slot >= ? AND slot < ?");
        bytes += transaction.number(table, &text, range.values()).await?;
    }
    Ok((bytes, range.until))
}
