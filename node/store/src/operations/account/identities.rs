//! The index from providers' identities to accounts.
//!
//! Each data centre derives its own from the accounts' links. An account is listed before its link is stored,
//! so the index may list too many accounts but never too few.

use serde::{Deserialize, Serialize};
use tim_core::device::sign_on::Key;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, LINKED_IDENTITY};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

/// An identity has one account at a time, so the others are its former ones.
const ACCOUNTS_MAX: usize = 64;

/// The accounts that may have an identity.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityAccounts {
    /// Oldest first.
    pub accounts: Vec<AccountId>,
    /// Whether another one has been deleted.
    pub has_deleted: bool,
}

/// Looks up an identity.
pub async fn identity_accounts(
    database: &Database,
    epoch: Epoch,
    identity: &Key,
) -> Result<IdentityAccounts, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction
                .admit_one(identity.as_slice(), epoch, Access::Read)
                .await?;
            Ok(read_identity(transaction, identity, "").await?.0)
        })
        .await
}

/// Lists an account under an identity. Safe to repeat.
pub async fn index_identity(
    database: &Database,
    epoch: Epoch,
    identity: &Key,
    account: &AccountId,
) -> Result<(), StoreError> {
    let add = |found: &mut IdentityAccounts| {
        if !found.accounts.contains(account) {
            found.accounts.push(account.clone());
        }
        if found.accounts.len() > ACCOUNTS_MAX {
            found.accounts.remove(0);
        }
    };
    change_identity(database, epoch, identity, &add).await
}

/// Erases a deleted account from an identity's row. Safe to repeat.
pub async fn erase_from_identity(
    database: &Database,
    epoch: Epoch,
    identity: &Key,
    account: &AccountId,
) -> Result<(), StoreError> {
    let erase = |found: &mut IdentityAccounts| {
        found.accounts.retain(|listed| listed != account);
        found.has_deleted = true;
    };
    change_identity(database, epoch, identity, &erase).await
}

async fn change_identity(
    database: &Database,
    epoch: Epoch,
    identity: &Key,
    change: &(dyn Fn(&mut IdentityAccounts) + Send + Sync),
) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(identity.as_slice(), epoch, Access::Write)
                .await?;
            let (before, version) = read_identity(transaction, identity, transaction.row_lock()).await?;
            let mut after = before.clone();
            change(&mut after);
            if after == before {
                return Ok(());
            }
            let key = database.keys().sign_on_identity(identity);
            let row = entity::LinkedIdentity {
                slot: RowSlot(placement::slot(identity.as_slice())),
                subject: KeyedId(key),
                sealed: database.encrypt(place(&LINKED_IDENTITY, &[&key]), &after)?,
                version: version + 1,
            };
            match version {
                0 => transaction.insert_new(vec![row]).await,
                _ => transaction.upsert(vec![row]).await,
            }
        })
        .await
}

/// Returns the accounts and the row's version, which is 0 without a row.
async fn read_identity(
    transaction: &Transaction,
    identity: &Key,
    lock: &str,
) -> Result<(IdentityAccounts, i64), StoreError> {
    let slot = placement::slot(identity.as_slice());
    let key = transaction.database.keys().sign_on_identity(identity);
    let Some(row) = transaction
        .find_with::<entity::LinkedIdentity>((slot, key), lock)
        .await?
    else {
        return Ok((IdentityAccounts::default(), 0));
    };
    let found = transaction
        .database
        .decrypt(place(&LINKED_IDENTITY, &[&key]), row.sealed)?;
    Ok((found, row.version))
}
