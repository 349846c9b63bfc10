//! The counters of storage budgets, and the sums for the cluster's ceilings. [`tim_core::budget`] has the rules.
//!
//! A counter is a row of `tim_remote_usage` in its account's slot. Its `bytes` are 0, so the sums for other clusters skip it. A lost
//! or damaged one starts again at 0, and the next count corrects it.

mod count;

use sea_orm::Value;
use tim_core::budget::{Charge, Lease, ROW_BYTES, Usage};
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement::{self, SLOT_COUNT};

use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::replication::rows::place;
use crate::schema::{ATTACHMENT, MAILBOX, MAILBOX_ENTRY, REMOTE_USAGE, Table};
use crate::statement::{Cell, Row};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

pub use count::CountPosition;

/// A sum covers whole slots, up to about this many rows of each table.
const SUM_ROWS: usize = 20_000;

// Indexes into the columns of `REMOTE_USAGE`.
const SEALED: usize = 4;
const VERSION: usize = 5;

/// Data with a ceiling for the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// The sizes of files and of reservations for them.
    Attachments,
    /// The sizes of entries, plus [`ROW_BYTES`] for each entry and mailbox.
    Mailboxes,
}

/// The primary key of a counter.
struct Key {
    slot: i32,
    subject: RowKey,
    item: RowKey,
}

impl Key {
    fn cells(&self) -> Row {
        vec![
            Cell::Number(self.slot.into()),
            Cell::bytes(&self.subject),
            Cell::bytes(&self.item),
        ]
    }
}

impl Database {
    /// Returns an account's counter.
    pub async fn storage_usage(&self, epoch: Epoch, account: &AccountId) -> Result<Usage, StoreError> {
        let key = &self.counter_key(account);
        self.transact(Access::Read, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let rows = transaction.rows_by_key(&REMOTE_USAGE, &[key.cells()]).await?;
            Ok(self.counter_of(key, rows.first()))
        })
        .await
    }

    /// See [`Usage::lease`]. Repeating it only overestimates the usage.
    pub async fn lease_storage(
        &self,
        epoch: Epoch,
        account: &AccountId,
        charge: Charge,
        limit: u64,
    ) -> Result<Lease, StoreError> {
        self.transact(Access::Write, async |transaction| {
            let (before, version) = transaction.lock_counter(epoch, account).await?;
            let mut usage = before;
            let lease = usage.lease(charge, limit);
            if usage != before {
                transaction.write_counter(account, usage, version).await?;
            }
            Ok(lease)
        })
        .await
    }

    /// See [`Usage::record_count`]. Safe to repeat.
    pub async fn record_storage_count(
        &self,
        epoch: Epoch,
        account: &AccountId,
        before: Usage,
        bytes: u64,
    ) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            let (stored, version) = transaction.lock_counter(epoch, account).await?;
            let mut usage = stored;
            usage.record_count(&before, bytes);
            if usage != stored {
                transaction.write_counter(account, usage, version).await?;
            }
            Ok(())
        })
        .await
    }

    /// Returns the size of a pool in some slots from `from` on, and the slot to continue at.
    pub async fn pool_bytes(&self, epoch: Epoch, pool: Pool, from: Slot) -> Result<(u64, Slot), StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.pool_bytes(epoch, pool, from).await
        })
        .await
    }

    fn counter_key(&self, account: &AccountId) -> Key {
        let subject = self.keys().account(account);
        Key {
            slot: placement::slot(account.as_bytes()).0 as i32,
            subject,
            item: self.keys().usage_item(&subject, "budget", &[]),
        }
    }

    fn counter_of(&self, key: &Key, row: Option<&Row>) -> Usage {
        let Some(row) = row else {
            return Usage::default();
        };
        let (keys, sealed) = ([&key.subject, &key.item], row[SEALED].as_bytes().to_vec());
        let usage: Result<Usage, StoreError> = self.decrypt(place(&REMOTE_USAGE, &keys), sealed);
        usage.unwrap_or_default()
    }
}

impl Transaction {
    /// Deletes an account's counter. The caller has checked [`Self::may_remove`].
    pub(crate) async fn delete_counter(&self, account: &AccountId) -> Result<(), StoreError> {
        let key = self.database.counter_key(account);
        let text = "DELETE FROM tim_remote_usage WHERE slot = ? AND subject = ? AND item = ?";
        let values: Vec<Value> = vec![
            key.slot.into(),
            key.subject.to_vec().into(),
            key.item.to_vec().into(),
        ];
        self.run(summary("DELETE", REMOTE_USAGE.name), text, values)
            .await?;
        Ok(())
    }

    /// Returns the counter, and the version of its row or 0.
    async fn lock_counter(&mut self, epoch: Epoch, account: &AccountId) -> Result<(Usage, i64), StoreError> {
        self.admit_one(account.as_bytes(), epoch, Access::Write).await?;
        let key = self.database.counter_key(account);
        let rows = self.lock_in_order(&REMOTE_USAGE, vec![key.cells()]).await?;
        let row = rows.values().next();
        let version = row.map_or(0, |row| row[VERSION].as_number());
        Ok((self.database.counter_of(&key, row), version))
    }

    async fn write_counter(
        &mut self,
        account: &AccountId,
        usage: Usage,
        version: i64,
    ) -> Result<(), StoreError> {
        let key = self.database.counter_key(account);
        let sealed = self
            .database
            .encrypt(place(&REMOTE_USAGE, &[&key.subject, &key.item]), &usage)?;
        let mut row = key.cells();
        row.extend([Cell::Number(0), Cell::Bytes(sealed), Cell::Number(version + 1)]);
        match version {
            // An absent row cannot be locked. If another transaction has created it meanwhile, this one is retried.
            0 => self.insert_new(&REMOTE_USAGE, vec![row]).await,
            _ => self.upsert(&REMOTE_USAGE, vec![row]).await,
        }
    }

    async fn pool_bytes(&mut self, epoch: Epoch, pool: Pool, from: Slot) -> Result<(u64, Slot), StoreError> {
        let (sizes, rows) = ("COALESCE(SUM(size), 0)", format!("{ROW_BYTES} * COUNT(*)"));
        let sums: Vec<(&'static Table, String)> = match pool {
            Pool::Attachments => vec![(&ATTACHMENT, sizes.to_owned())],
            Pool::Mailboxes => vec![(&MAILBOX_ENTRY, format!("{sizes} + {rows}")), (&MAILBOX, rows)],
        };
        let mut range = self.admit_range(from, Slot(SLOT_COUNT), epoch).await?;
        for &(table, _) in &sums {
            range = self.first_slots(table, range, SUM_ROWS).await?;
        }
        let mut bytes = 0;
        for (table, sum) in sums {
            let (sum, name) = (self.as_integer(&sum), table.name);
            let text = format!("SELECT {sum} FROM {name} WHERE slot >= ? AND slot < ?");
            bytes += self.number(table, &text, range.values()).await?;
        }
        Ok((bytes, range.until))
    }
}
