//! Logs the withdrawals that change an account's row, and repeats them.

use tim_core::account_keys::{AccountKeys, KeysUpdate};
use tim_core::border::account::Stamps;
use tim_core::id::AccountId;

use super::encryption_keys::{keys_in, write_merged_keys};
use super::record::{owe, read_stamps, write_row};
use crate::sql::error::StoreError;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::{AccountAccess, Withdrawal};
use crate::tables::account_row::{self, Account};
use crate::tables::{account_index, device, push};

/// Logs the account's state after a revocation, or after a block that has a stamp.
pub(super) fn log_access(transaction: &mut Transaction, account: &Account, stamps: Option<&Stamps>) {
    let access = AccountAccess {
        account: account.id.clone(),
        created_ns: account.created_ns,
        revoked_ms: account.revoked_ms,
        password_hash: account.password_hash.clone(),
        name: account.name,
        provenance: account.provenance,
        stamps: stamps.cloned(),
    };
    transaction.withdrawals.push(Withdrawal::Access(Box::new(access)));
}

/// The security stamp only rises, so an account that has reached the logged one has this password or a later
/// one. The logged stamps keep a later change in another data centre the winner.
#[tim_macros::boxed]
pub(crate) async fn repeat_revocation(
    transaction: &mut Transaction,
    access: &AccountAccess,
) -> Result<(), StoreError> {
    let id = &access.account;
    let stored = account_row::find(transaction, id, transaction.row_lock()).await?;
    let Some(stored) = stored.filter(|stored| stored.account.created_ns == access.created_ns) else {
        return Ok(());
    };
    let is_revoked = stored.account.security_stamp().as_millis() < access.revoked_ms;
    let mut stamps = stored.stamps.clone();
    if let Some(logged) = &access.stamps {
        let known = read_stamps(transaction, &stored).await?;
        stamps.insert(known).repeat_withdrawal(logged, is_revoked);
    }
    let mut account = stored.account.clone();
    let version = stored.version + 1;
    if is_revoked {
        account.password_hash.clone_from(&access.password_hash);
        account.revoked_ms = access.revoked_ms;
        account.name = access.name.or(account.name);
        account.provenance = access.provenance.max(account.provenance);
        account_index::note_change(transaction, Some(&stored.account), &account, version).await?;
        device::revoke_credentials(transaction, id).await?;
        push::remove_all(transaction, id).await?;
    } else if stamps == stored.stamps {
        return Ok(());
    }
    write_row(transaction, &account, stamps.as_ref(), version).await?;
    owe(transaction, id, None).await
}

/// Stores an account's keys, unless it has them or later ones.
#[tim_macros::boxed]
pub(crate) async fn repeat_keys(
    transaction: &mut Transaction,
    id: &AccountId,
    keys: &AccountKeys,
) -> Result<(), StoreError> {
    if account_row::find(transaction, id, transaction.row_lock())
        .await?
        .is_none()
    {
        return Ok(());
    }
    let stored = keys_in(transaction, id).await?;
    let Some(stored) = stored.filter(|stored| stored.version < keys.version) else {
        return Ok(());
    };
    // As a write, so that the replaced keys do not count as concurrent ones.
    let update = KeysUpdate {
        token: None,
        record: keys.record.clone(),
        vault: keys.vault.clone(),
        rekey: true,
        merged: Default::default(),
    };
    let keys = AccountKeys::updated(Some(stored), update, keys.version);
    write_merged_keys(transaction, id, &keys).await?;
    owe(transaction, id, None).await
}
