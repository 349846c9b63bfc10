//! The expiring rows of `tim_token` that are no login tokens. Their IDs are longer than a token, so no login
//! finds them.

use tim_core::id::Epoch;

use super::{TokenChange, TokenRow, find, lock_token, write_token};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;

/// A counter that is deleted at `expires_ms`, such as that of an account's mailbox tokens on one day.
#[derive(Debug, Clone, Copy)]
pub struct Counter<'a> {
    pub id: &'a [u8],
    pub limit: u32,
    pub expires_ms: i64,
}

/// An account's creation time, kept in another database than the account while a rewind is unconfirmed.
#[derive(Debug, Clone, Copy)]
pub struct CreationRecord {
    pub created_ns: i64,
    pub expires_ms: i64,
}

/// Adds `amount` to a counter, unless that exceeds its limit. Returns the earlier value.
pub async fn count_up(
    database: &Database,
    epoch: Epoch,
    counter: Counter<'_>,
    amount: u32,
) -> Result<u32, StoreError> {
    let row = |count: u32| TokenRow::unused(&count.to_be_bytes(), counter.expires_ms);
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(counter.id, epoch, Access::Write).await?;
            write_token(transaction, counter.id, row(0), 0).await?;
            let (stored, version) = lock_token(transaction, counter.id).await?.unwrap_or((row(0), 0));
            let earlier = stored.owner.try_into().map_or(counter.limit, u32::from_be_bytes);
            if let Some(sum) = earlier.checked_add(amount).filter(|sum| *sum <= counter.limit) {
                write_token(transaction, counter.id, row(sum), version).await?;
            }
            Ok(earlier)
        })
        .await
}

/// Changes a row under its lock, and returns it as it is afterwards. A missing row is created as an empty one
/// that has expired. `change` may run more than once.
pub async fn change_or_create(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    change: &TokenChange<'_>,
) -> Result<TokenRow, StoreError> {
    let empty = || TokenRow::unused(&[], 0);
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id, epoch, Access::Write).await?;
            write_token(transaction, id, empty(), 0).await?;
            let (mut row, version) = lock_token(transaction, id).await?.unwrap_or((empty(), 0));
            if change(&mut row) {
                write_token(transaction, id, row.clone(), version).await?;
            }
            Ok(row)
        })
        .await
}

/// Stores or replaces a creation record. [`crate::token::take`] dismisses it.
pub async fn put_creation_record(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    creation_record: CreationRecord,
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id, epoch, Access::Write).await?;
            let version = lock_token(transaction, id).await?.map_or(0, |(_, held)| held);
            let row = TokenRow::unused(
                &creation_record.created_ns.to_be_bytes(),
                creation_record.expires_ms,
            );
            write_token(transaction, id, row, version).await
        })
        .await
}

/// Returns [`CreationRecord::created_ns`], unless the creation record has expired or was dismissed.
pub async fn creation_record(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    now_ms: i64,
) -> Result<Option<i64>, StoreError> {
    let stored = find(database, epoch, id, now_ms).await?;
    Ok(stored.and_then(|bytes| bytes.try_into().ok().map(i64::from_be_bytes)))
}
