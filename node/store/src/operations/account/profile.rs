//! Changes single fields of an account's profile.

use tim_core::border::account::profile;
use tim_core::id::{AccountId, Epoch};

use super::record::{owe, read_stamps, write_row, writer_of};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::account_index;
use crate::tables::account_row::{self, Account};

/// The result of [`update_profile`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProfileUpdate {
    Changed,
    /// The fields already had these values.
    Unchanged,
    /// The profile would exceed [`profile::MAX_BYTES`]. Nothing was written.
    TooLarge,
    /// A sign-on provider decides the name. Nothing was written.
    NameLocked,
    /// The account is missing or deleted.
    NoAccount,
}

/// Sets the fields that the encoded profile `given` has, and keeps the others. Safe to repeat.
pub async fn update_profile(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
    given: &[u8],
) -> Result<ProfileUpdate, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            update_profile_in(transaction, account, given).await
        })
        .await
}

async fn update_profile_in(
    transaction: &mut Transaction,
    id: &AccountId,
    given: &[u8],
) -> Result<ProfileUpdate, StoreError> {
    let Some(stored) = account_row::find(transaction, id, transaction.row_lock()).await? else {
        return Ok(ProfileUpdate::NoAccount);
    };
    if profile::changes_locked_name(&stored.account.profile, given) {
        return Ok(ProfileUpdate::NameLocked);
    }
    let writer = writer_of(transaction, id).await?;
    let mut stamps = match writer {
        Some(_) => Some(read_stamps(transaction, &stored).await?),
        None => stored.stamps.clone(),
    };
    let Some(updated) = profile::update(&stored.account.profile, given, stamps.as_mut().zip(writer)) else {
        return Ok(ProfileUpdate::TooLarge);
    };
    let outcome = if profile::differ(&stored.account.profile, &updated) {
        ProfileUpdate::Changed
    } else {
        ProfileUpdate::Unchanged
    };
    let after = Account {
        profile: updated,
        ..stored.account
    };
    write_row(transaction, &after, stamps.as_ref(), stored.version + 1).await?;
    account_index::note_renaming(transaction, &stored.account.profile, &after).await?;
    if writer.is_some() {
        owe(transaction, id, None).await?;
    }
    Ok(outcome)
}
