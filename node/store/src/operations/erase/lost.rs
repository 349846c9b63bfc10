//! Reserves the IDs of accounts that a rewind has lost, until the rewind is confirmed.
//!
//! A *reservation* is a deletion task that is at [`Stage::Reserved`]. It is in the database that
//! went back, so it vanishes if the newer one returns. The account has no tombstone, which other data centres
//! would take as final.

use sea_orm::QueryResult;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::operations::account;
use crate::sql::decode::Length;
use crate::sql::entity::{ACCOUNT, ACCOUNT_DELETION};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::deletion::{self, IS_RESERVED, Stage, Task};

/// An issuer or another data centre can bring a reserved account back.
/// A subquery with one result, because PostgreSQL may plan `NOT EXISTS` as a scan of all accounts.
const IS_ABSENT: &str = "COALESCE((SELECT LENGTH(a.credential) FROM tim_account a \
                         WHERE a.slot = tim_account_deletion.slot \
                         AND a.account = tim_account_deletion.account), 0) = 0";

/// Reserves an ID unless it has an account row. Safe to repeat.
pub async fn reserve_lost(database: &Database, epoch: Epoch, account: &AccountId) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            if is_alive(transaction, account).await?.is_some()
                || deletion::is_reserved(transaction, account).await?
            {
                return Ok(());
            }
            let stage = Stage::Reserved {
                rewind_epoch: transaction.rewind_epoch(),
            };
            let slot = placement::slot(account.as_bytes());
            let key = database.keys().account(account);
            deletion::write_task(transaction, (slot, &key), &Task::lost(account), stage, 1).await
        })
        .await
}

/// Turns a reservation into a deletion, and returns whether it did. That of an account which is back is only
/// removed.
///
/// # Errors
/// [`StoreError::RewindUnconfirmed`] while the newer database may return.
pub async fn delete_lost(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    now_ms: i64,
) -> Result<bool, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            let may_remove = transaction.may_remove(account.as_bytes(), epoch).await?;
            if !deletion::is_reserved(transaction, account).await? {
                return Ok(false);
            }
            let deletion = Task::lost(account).begun_at(now_ms);
            let is_alive = is_alive(transaction, account).await?;
            transaction.check_absence_trusted()?;
            match is_alive {
                Some(true) if may_remove => {
                    return deletion::unreserve(transaction, account).await.map(|()| false);
                }
                Some(true) => return Ok(false),
                Some(false) => {}
                // This conflicts with a concurrent creation, which `begin_deletion` alone could find and
                // delete.
                None => account::write_tombstone(transaction, &deletion, 1, None).await?,
            }
            Ok(account::begin_deletion_in(transaction, &deletion, true, None)
                .await?
                .is_some())
        })
        .await
}

/// Returns the number of reserved IDs that have no account.
pub async fn count_lost(database: &Database) -> Result<u64, StoreError> {
    let rows = reservations(database, "COUNT(*)", &format!("AND {IS_ABSENT}")).await?;
    rows.first().map_or(Ok(0), |row| database.decode(row))
}

/// Returns up to `limit` reserved IDs that have no account.
pub async fn lost_accounts(database: &Database, limit: usize) -> Result<Vec<AccountId>, StoreError> {
    reserved(database, IS_ABSENT, limit).await
}

/// Returns up to `limit` IDs that were reserved up to a rewind epoch. A later one was copied from another
/// data centre.
pub async fn reserved_accounts(
    database: &Database,
    rewind_epoch: u64,
    limit: usize,
) -> Result<Vec<AccountId>, StoreError> {
    reserved(database, &deletion::up_to_rewind(rewind_epoch), limit).await
}

async fn reserved(database: &Database, condition: &str, limit: usize) -> Result<Vec<AccountId>, StoreError> {
    let rest = format!("AND {condition} ORDER BY slot, account LIMIT {limit}");
    let rows = reservations(database, "account, sealed", &rest).await?;
    rows.iter()
        .map(|row| Ok(deletion::decode_task(database, database.decode(row)?)?.account))
        .collect()
}

async fn reservations(
    database: &Database,
    columns: &str,
    rest: &str,
) -> Result<Vec<QueryResult>, StoreError> {
    database
        .read(async |transaction| {
            let mut values = Vec::new();
            let served = transaction.and_served(&mut values).await?;
            let text =
                format!("SELECT {columns} FROM tim_account_deletion WHERE {IS_RESERVED}{served} {rest}");
            transaction.rows(ACCOUNT_DELETION.select(), &text, values).await
        })
        .await
}

/// Locks an account's row. Returns `None` if it has none, and `false` for a tombstone.
async fn is_alive(transaction: &Transaction, account: &AccountId) -> Result<Option<bool>, StoreError> {
    let lock = transaction.row_lock();
    let text = format!("SELECT LENGTH(credential) FROM tim_account WHERE slot = ? AND account = ?{lock}");
    let values = deletion::slot_and_key(transaction, account);
    let credential = transaction.first(ACCOUNT.select(), &text, values).await?;
    Ok(credential.map(|Length(bytes)| bytes > 0))
}
