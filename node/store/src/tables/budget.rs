//! The counters of storage budgets, and the sums for the cluster's ceilings. [`tim_core::budget`] has the
//! rules.
//!
//! A lost or damaged counter starts again at 0, and the next count corrects it.

mod count;

use tim_core::budget::{Charge, Lease, ROW_BYTES, Usage};
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement::{self, SLOT_COUNT};

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, ATTACHMENT, MAILBOX, MAILBOX_ENTRY, STORAGE_BUDGET};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::schema::Table;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::relocated;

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
            let row = relocated::find::<entity::StorageBudget>(transaction, key).await?;
            Ok(counter_of(database, row))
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
    let lease = |usage: &mut Usage| usage.lease(charge, limit);
    change_counter(database, epoch, account, &lease).await
}

/// See [`Usage::record_count`]. Safe to repeat.
pub async fn record_storage_count(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    before: Usage,
    bytes: u64,
) -> Result<(), StoreError> {
    let record = |usage: &mut Usage| usage.record_count(&before, bytes);
    change_counter(database, epoch, account, &record).await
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

fn counter_key(database: &Database, account: &AccountId) -> (Slot, RowKey) {
    (
        placement::slot(account.as_bytes()),
        database.keys().account(account),
    )
}

fn counter_of(database: &Database, row: Option<entity::StorageBudget>) -> Usage {
    let Some(row) = row else {
        return Usage::default();
    };
    let usage = database.decrypt(place(&STORAGE_BUDGET, &[&row.account.0]), row.sealed);
    usage.unwrap_or_default()
}

/// Deletes an account's counter. The caller has checked [`Transaction::may_remove`].
pub(crate) async fn delete_counter(transaction: &Transaction, account: &AccountId) -> Result<(), StoreError> {
    let key = counter_key(&transaction.database, account);
    relocated::delete::<entity::StorageBudget>(transaction, key).await
}

/// Applies `change` under the counter's lock, and writes the counter if it differs.
async fn change_counter<T: Send + 'static>(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    change: &(dyn Fn(&mut Usage) -> T + Send + Sync),
) -> Result<T, StoreError> {
    let (slot, key) = counter_key(database, account);
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            let (row, location) = relocated::lock::<entity::StorageBudget>(transaction, (slot, key)).await?;
            let version = row.as_ref().map_or(0, |row| row.version);
            let before = counter_of(database, row);
            let mut usage = before;
            let result = change(&mut usage);
            if usage != before {
                let sealed = database.encrypt(place(&STORAGE_BUDGET, &[&key]), &usage)?;
                let row = entity::StorageBudget {
                    slot: RowSlot(slot),
                    account: KeyedId(key),
                    sealed,
                    version,
                };
                relocated::update(transaction, slot, location, row).await?;
            }
            Ok(result)
        })
        .await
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
