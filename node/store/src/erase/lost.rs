//! Reserves the IDs of accounts that a rewind has lost, until the rewind is confirmed.
//!
//! A *reservation* is a deletion task that is at [`Stage::Reserved`]. It is in the database that
//! went back, so it vanishes if the newer one returns. The account has no tombstone, which other data centres would take as final.

use sea_orm::{QueryResult, Value};
use tim_core::conversation::SentMessages;
use tim_core::feature::Feature;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use super::Task;
use super::stage::{IS_RESERVED, Stage, up_to_rewind};
use crate::decode::Length;
use crate::entity::{ACCOUNT, ACCOUNT_DELETION};
use crate::error::StoreError;
use crate::fence::Access;
use crate::store::Database;
use crate::transaction::Transaction;

/// An issuer or another data centre can bring a reserved account back.
/// A subquery with one result, because PostgreSQL may plan `NOT EXISTS` as a scan of all accounts.
const IS_ABSENT: &str = "COALESCE((SELECT LENGTH(a.credential) FROM tim_account a \
                         WHERE a.slot = tim_account_deletion.slot \
                         AND a.account = tim_account_deletion.account), 0) = 0";

impl Task {
    fn lost(account: &AccountId) -> Self {
        Self {
            account: account.clone(),
            sent: SentMessages::Kept,
            foreign: false,
            is_lost: true,
        }
    }
}

impl Database {
    /// Reserves an ID unless it has an account row. Safe to repeat.
    pub async fn reserve_lost(&self, epoch: Epoch, account: &AccountId) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            if transaction.is_alive(account).await?.is_some() || transaction.is_reserved(account).await? {
                return Ok(());
            }
            let stage = Stage::Reserved {
                rewind_epoch: transaction.rewind_epoch(),
            };
            if !self.features().enables(Feature::RewindRecords) {
                // Only a tombstone stops an older node from giving the ID away.
                let deletion = Task::lost(account).begun_at(0);
                transaction.write_tombstone(&deletion, 1, None).await?;
            }
            let (slot, key) = (
                placement::slot(account.as_bytes()).0.cast_signed(),
                self.keys().account(account),
            );
            transaction
                .write_deletion_task((slot, &key), &Task::lost(account), stage, 1)
                .await
        })
        .await
    }

    /// Turns a reservation into a deletion, and returns whether it did. That of an account which is back is only removed.
    ///
    /// # Errors
    /// [`StoreError::RewindUnconfirmed`] while the newer database may return.
    pub async fn delete_lost(
        &self,
        epoch: Epoch,
        account: &AccountId,
        now_ms: i64,
    ) -> Result<bool, StoreError> {
        self.transact(Access::Write, async |transaction| {
            let may_remove = transaction.may_remove(account.as_bytes(), epoch).await?;
            if !transaction.is_reserved(account).await? {
                return Ok(false);
            }
            let deletion = Task::lost(account).begun_at(now_ms);
            let is_alive = transaction.is_alive(account).await?;
            transaction.check_absence_trusted()?;
            match is_alive {
                Some(true) if may_remove => return transaction.unreserve(account).await.map(|()| false),
                Some(true) => return Ok(false),
                Some(false) => {}
                // This conflicts with a concurrent creation, which `begin_deletion` alone could find and delete.
                None => transaction.write_tombstone(&deletion, 1, None).await?,
            }
            Ok(transaction.begin_deletion(&deletion, true, None).await?.is_some())
        })
        .await
    }

    /// Returns the number of reserved IDs that have no account.
    pub async fn count_lost(&self) -> Result<u64, StoreError> {
        let rows = self.reservations("COUNT(*)", &format!("AND {IS_ABSENT}")).await?;
        rows.first().map_or(Ok(0), |row| self.decode(row))
    }

    /// Returns up to `limit` reserved IDs that have no account.
    pub async fn lost_accounts(&self, limit: usize) -> Result<Vec<AccountId>, StoreError> {
        self.reserved(IS_ABSENT, limit).await
    }

    /// Returns up to `limit` IDs that were reserved up to a rewind epoch. A later one was copied from another data centre.
    pub async fn reserved_accounts(
        &self,
        rewind_epoch: u64,
        limit: usize,
    ) -> Result<Vec<AccountId>, StoreError> {
        self.reserved(&up_to_rewind(rewind_epoch), limit).await
    }

    async fn reserved(&self, condition: &str, limit: usize) -> Result<Vec<AccountId>, StoreError> {
        let rest = format!("AND {condition} ORDER BY slot, account LIMIT {limit}");
        let rows = self.reservations("account, sealed", &rest).await?;
        rows.iter()
            .map(|row| Ok(self.deletion_task(self.decode(row)?)?.account))
            .collect()
    }

    async fn reservations(&self, columns: &str, rest: &str) -> Result<Vec<QueryResult>, StoreError> {
        self.read(async |transaction| {
            let mut values = Vec::new();
            let served = transaction.and_served(&mut values).await?;
            let text =
                format!("SELECT {columns} FROM tim_account_deletion WHERE {IS_RESERVED}{served} {rest}");
            transaction.rows(ACCOUNT_DELETION.select(), &text, values).await
        })
        .await
    }
}

impl Transaction {
    pub(crate) async fn is_reserved(&self, account: &AccountId) -> Result<bool, StoreError> {
        let text =
            &format!("SELECT 1 FROM tim_account_deletion WHERE slot = ? AND account = ? AND {IS_RESERVED}");
        let rows = self.rows(ACCOUNT_DELETION.select(), text, self.slot_and_key(account));
        Ok(!rows.await?.is_empty())
    }

    async fn unreserve(&self, account: &AccountId) -> Result<(), StoreError> {
        let text =
            &format!("DELETE FROM tim_account_deletion WHERE slot = ? AND account = ? AND {IS_RESERVED}");
        let deleted = self.run(ACCOUNT_DELETION.delete(), text, self.slot_and_key(account));
        deleted.await.map(drop)
    }

    /// Locks an account's row. Returns `None` if it has none, and `false` for a tombstone.
    async fn is_alive(&self, account: &AccountId) -> Result<Option<bool>, StoreError> {
        let lock = self.row_lock();
        let text = format!("SELECT LENGTH(credential) FROM tim_account WHERE slot = ? AND account = ?{lock}");
        let values = self.slot_and_key(account);
        let credential = self.first(ACCOUNT.select(), &text, values).await?;
        Ok(credential.map(|Length(bytes)| bytes > 0))
    }

    fn slot_and_key(&self, account: &AccountId) -> Vec<Value> {
        let slot = placement::slot(account.as_bytes()).0.cast_signed();
        vec![slot.into(), self.database.keys().account(account).to_vec().into()]
    }
}
