//! Creates, reads and changes accounts. A change also updates the account's index, devices and owed rows.

mod address;
mod bulk;
mod delete;
mod devices;
mod digest;
mod domains;
mod encryption_keys;
mod identities;
mod profile;
mod record;
mod votes;
mod withdrawn;

use tim_core::border::account::CredentialChange;
use tim_core::id::{AccountId, Epoch};
use tim_core::placement;

use crate::sql::admit::Admitted;
use crate::sql::entity::ACCOUNT;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::account_row::{self, ADDRESS_CREDENTIAL, Account, SecurityStamp};
use crate::tables::block::{self, Block};
use crate::tables::{account_index, deletion};
use record::{owe, replicate_block, write_change};
use votes::erase_vote;

pub use address::has_address_like_account;
pub use bulk::{block_new, create_deleted, create_many};
pub use delete::begin_deletion;
pub(crate) use delete::begin_deletion_in;
pub use devices::{DeviceAccess, DeviceChange, change_devices, device_access};
pub use digest::AccountDigest;
pub(crate) use digest::digests;
pub use domains::{ScannedAccount, scan, tenants};
pub use encryption_keys::{
    PutKeys, cache_key_record, finish_rekey, key_records, keys, pending_rekeys, put_keys,
};
pub use identities::{IdentityAccounts, erase_from_identity, identity_accounts, index_identity};
pub use profile::{ProfileUpdate, update_profile};
pub(crate) use record::write_tombstone;
pub use record::{Merged, deleted, kept_senders, merge, record, records};
pub use votes::{is_claimed, vote};
pub(crate) use withdrawn::{repeat_keys, repeat_revocation};

/// The result of looking up an account ID.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum AccountRow {
    #[default]
    Missing,
    Deleted,
    There(Account),
}

impl AccountRow {
    /// Returns the account unless it is missing or deleted.
    #[must_use]
    pub fn account(&self) -> Option<&Account> {
        match self {
            Self::There(account) => Some(account),
            Self::Missing | Self::Deleted => None,
        }
    }
}

/// The result of [`create`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Created {
    New,
    /// The ID belongs to an existing, deleted or lost account. Nothing was changed.
    Exists,
}

/// Creates an account. Of concurrent attempts, one succeeds.
///
/// # Errors
/// [`StoreError::RepairPending`] while the ID may be that of a lost account, whose conversations the new one
/// would inherit.
pub async fn create(database: &Database, epoch: Epoch, account: &Account) -> Result<Created, StoreError> {
    let row = &account_row::encode(database, account, None, 1)?;
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.id.as_bytes(), epoch, Access::Write)
                .await?;
            if transaction.rewind_epoch() > 0 && account.password_hash != ADDRESS_CREDENTIAL {
                transaction.check_repaired().await?;
                // An account without a password comes from an issuer, which gives an ID to the same person
                // again.
                if !account.password_hash.is_empty()
                    && deletion::is_reserved(transaction, &account.id).await?
                {
                    return Ok(Created::Exists);
                }
            }
            let made = transaction.insert_absent(vec![row.clone()]).await?;
            if made == 1 {
                account_index::write_subjects(
                    transaction,
                    Vec::from_iter(account_index::row_of(database, account, 1)),
                )
                .await?;
                erase_vote(transaction, &account.id).await?;
                owe(transaction, &account.id, None).await?;
            }
            Ok(if made == 1 { Created::New } else { Created::Exists })
        })
        .await
}

/// Returns an account unless it is missing or deleted.
pub async fn find(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
) -> Result<Option<Account>, StoreError> {
    database
        .read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let found = account_row::find(transaction, account, "").await?;
            Ok(found.map(|stored| stored.account))
        })
        .await
}

/// Returns whether an account has been deleted or is being deleted.
pub async fn is_deleted(database: &Database, epoch: Epoch, account: &AccountId) -> Result<bool, StoreError> {
    let key = database.keys().account(account);
    let slot = placement::slot(account.as_bytes());
    database
        .read(async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Read)
                .await?;
            let text = "SELECT 1 FROM tim_account WHERE slot = ? AND account = ? AND LENGTH(credential) = 0";
            let values = params![slot, key];
            let rows = transaction.rows(ACCOUNT.select(), text, values).await?;
            Ok(!rows.is_empty())
        })
        .await
}

/// Returns the row of each account, including deleted ones, in one query.
pub async fn find_many(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<AccountRow>>, StoreError> {
    database
        .read(async |transaction| find_many_in(transaction, accounts).await)
        .await
}

/// Returns the security stamps of accounts in one query, without reading their profiles. An account that is
/// missing or deleted has none.
pub async fn security_stamps(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Option<SecurityStamp>>>, StoreError> {
    database
        .read(async |transaction| security_stamps_in(transaction, accounts).await)
        .await
}

/// Changes an account under its row lock, so that no concurrent change is lost. `change` returns whether
/// there is anything to write. Returns the account afterwards, or `None` if it does not exist.
pub async fn change(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    change: &(dyn Fn(&mut Account) -> bool + Send + Sync),
) -> Result<Option<Account>, StoreError> {
    change_as(database, epoch, account, CredentialChange::Password, change).await
}

/// Like [`change`], but states what a different hash means. That decides between concurrent changes
/// in several data centres.
pub async fn change_as(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    kind: CredentialChange,
    change: &(dyn Fn(&mut Account) -> bool + Send + Sync),
) -> Result<Option<Account>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            let Some(before) = account_row::find(transaction, account, transaction.row_lock()).await? else {
                return Ok(None);
            };
            let mut after = before.account.clone();
            if change(&mut after) {
                write_change(transaction, &before, &after, kind).await?;
            }
            Ok(Some(after))
        })
        .await
}

async fn security_stamps_in(
    transaction: &mut Transaction,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Option<SecurityStamp>>>, StoreError> {
    let wanted = transaction.database.wanted_accounts(accounts);
    let (rows, mut found) = transaction
        .admit_rows(&wanted, &ACCOUNT, "t.credential", "")
        .await?;
    for (place, credential) in rows {
        let opened =
            account_row::decrypt_credential(&transaction.database, &wanted[place].keys[0], credential)?;
        found[place] =
            Ok(opened
                .map(|(credential, revoked_ms, ..)| SecurityStamp::of(credential.created_ns, revoked_ms)));
    }
    Ok(found)
}

async fn find_many_in(
    transaction: &mut Transaction,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<AccountRow>>, StoreError> {
    let wanted = transaction.database.wanted_accounts(accounts);
    let columns = "t.credential, t.profile, t.version";
    let (rows, mut found) = transaction.admit_rows(&wanted, &ACCOUNT, columns, "").await?;
    for (place, columns) in rows {
        let account = account_row::decode(&transaction.database, &wanted[place].keys[0], columns)?;
        found[place] = Ok(account.map_or(AccountRow::Deleted, |stored| AccountRow::There(stored.account)));
    }
    Ok(found)
}

/// Blocks an account until a time, replacing any earlier block. A time in the past lifts the block. Safe to
/// repeat.
pub async fn block(database: &Database, epoch: Epoch, block: &Block, now_ms: i64) -> Result<(), StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(block.account.as_bytes(), epoch, Access::Write)
                .await?;
            if !replicate_block(transaction, block, now_ms).await? {
                block::write(transaction, &block.account, block.until_ms, now_ms).await?;
            }
            Ok(())
        })
        .await
}
