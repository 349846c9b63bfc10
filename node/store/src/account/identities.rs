//! The index from providers' identities to accounts.
//!
//! Each data centre derives its own from the accounts' links. An account is listed before its link is stored, so the index may list
//! too many accounts but never too few.

use serde::{Deserialize, Serialize};
use tim_core::device::sign_on::Key;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::column::{KeyedId, RowSlot};
use crate::entity::{self, LINKED_IDENTITY};
use crate::error::StoreError;
use crate::fence::Access;
use crate::replication::rows::place;
use crate::store::Database;
use crate::transaction::Transaction;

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

impl Database {
    /// Looks up an identity.
    pub async fn identity_accounts(
        &self,
        epoch: Epoch,
        identity: &Key,
    ) -> Result<IdentityAccounts, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction
                .admit_one(identity.as_slice(), epoch, Access::Read)
                .await?;
            Ok(transaction.read_identity(identity, "").await?.0)
        })
        .await
    }

    /// Lists an account under an identity. Safe to repeat.
    pub async fn index_identity(
        &self,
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
        self.change_identity(epoch, identity, &add).await
    }

    /// Erases a deleted account from an identity's row. Safe to repeat.
    pub async fn erase_from_identity(
        &self,
        epoch: Epoch,
        identity: &Key,
        account: &AccountId,
    ) -> Result<(), StoreError> {
        let erase = |found: &mut IdentityAccounts| {
            found.accounts.retain(|listed| listed != account);
            found.has_deleted = true;
        };
        self.change_identity(epoch, identity, &erase).await
    }

    async fn change_identity(
        &self,
        epoch: Epoch,
        identity: &Key,
        change: &(dyn Fn(&mut IdentityAccounts) + Send + Sync),
    ) -> Result<(), StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(identity.as_slice(), epoch, Access::Write)
                .await?;
            let (before, version) = transaction
                .read_identity(identity, transaction.row_lock())
                .await?;
            let mut after = before.clone();
            change(&mut after);
            if after == before {
                return Ok(());
            }
            let key = self.keys().sign_on_identity(identity);
            let row = entity::LinkedIdentity {
                slot: RowSlot(placement::slot(identity.as_slice())),
                subject: KeyedId(key),
                sealed: self.encrypt(place(&LINKED_IDENTITY, &[&key]), &after)?,
                version: version + 1,
            };
            match version {
                0 => transaction.insert_new(vec![row]).await,
                _ => transaction.upsert(vec![row]).await,
            }
        })
        .await
    }
}

impl Transaction {
    /// Returns the accounts and the row's version, which is 0 without a row.
    async fn read_identity(&self, identity: &Key, lock: &str) -> Result<(IdentityAccounts, i64), StoreError> {
        let slot = placement::slot(identity.as_slice());
        let key = self.database.keys().sign_on_identity(identity);
        let Some(row) = self
            .find_with::<entity::LinkedIdentity>((slot, key), lock)
            .await?
        else {
            return Ok((IdentityAccounts::default(), 0));
        };
        let found = self
            .database
            .decrypt(place(&LINKED_IDENTITY, &[&key]), row.sealed)?;
        Ok((found, row.version))
    }
}
