//! Changes single fields of an account's profile.

use tim_core::border::account::profile;
use tim_core::id::{AccountId, Epoch};

use super::Account;
use crate::error::StoreError;
use crate::fence::Access;
use crate::store::Database;
use crate::transaction::Transaction;

/// The result of [`Database::update_profile`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProfileUpdate {
    Changed,
    /// The fields already had these values.
    Unchanged,
    /// The profile would exceed [`profile::MAX_BYTES`]. Nothing was written.
    TooLarge,
    /// The account is missing or deleted.
    NoAccount,
}

impl Database {
    /// Sets the fields that the encoded profile `given` has, and keeps the others. Safe to repeat.
    pub async fn update_profile(
        &self,
        epoch: Epoch,
        account: &AccountId,
        given: &[u8],
    ) -> Result<ProfileUpdate, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(account.as_bytes(), epoch, Access::Write)
                .await?;
            transaction.update_profile(account, given).await
        })
        .await
    }
}

impl Transaction {
    async fn update_profile(&mut self, id: &AccountId, given: &[u8]) -> Result<ProfileUpdate, StoreError> {
        let Some(stored) = self.account(id, self.row_lock()).await? else {
            return Ok(ProfileUpdate::NoAccount);
        };
        let writer = self.writer_of(id).await?;
        let mut stamps = match writer {
            Some(_) => Some(self.stamps(&stored).await?),
            None => stored.stamps.clone(),
        };
        let Some(updated) = profile::update(&stored.account.profile, given, stamps.as_mut().zip(writer))
        else {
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
        self.write_account(&after, stamps.as_ref(), stored.version + 1)
            .await?;
        self.index_renaming(&stored.account.profile, &after).await?;
        if writer.is_some() {
            self.owe_account(id, None).await?;
        }
        Ok(outcome)
    }
}
