//! Checks whether accounts exist, here, in another data centre or in the external user source.

use super::{Records, is_bot};
use crate::accounts::addresses::is_address;
use crate::error::Error;
use tim_core::id::AccountId;
use tim_store::AccountRow;

impl Records {
    /// Fails unless the account exists.
    #[crate::boxed]
    pub async fn require(&self, account: &AccountId) -> Result<(), Error> {
        self.exists(account)
            .await?
            .then_some(())
            .ok_or(Error::NoSuchAccount)
    }

    #[crate::boxed]
    pub async fn exists(&self, account: &AccountId) -> Result<bool, Error> {
        Ok(self.is_bot_if_exists(account).await?.is_some())
    }

    /// Returns whether a bot account has this ID.
    #[crate::boxed]
    pub async fn is_bot(&self, account: &AccountId) -> Result<bool, Error> {
        Ok(!self.users.are_external() && self.is_bot_if_exists(account).await? == Some(true))
    }

    async fn is_bot_if_exists(&self, account: &AccountId) -> Result<Option<bool>, Error> {
        if let Some(is_bot) = self.existing.cached(account) {
            return Ok(Some(is_bot));
        }
        let found = if self.users.are_external() && !is_address(&self.runtime, account) {
            let deleted = self.runtime.databases.is_deleted(account).await;
            (!deleted? && self.users.exists(account).await?).then_some(false)
        } else {
            let row = self.runtime.databases.account_row(account).await?;
            match row.account() {
                Some(found) => Some(is_bot(found)),
                None => self.replication.fetch(account).await?.as_ref().map(is_bot),
            }
        };
        if let Some(is_bot) = found {
            self.existing.cache_existing(account, is_bot);
        }
        Ok(found)
    }

    /// Returns whether an account has a row, bypassing the cache.
    pub(in crate::accounts) async fn has_row(&self, account: &AccountId) -> Result<bool, Error> {
        let found = self.runtime.databases.find_account(account).await;
        Ok(found?.is_some())
    }

    /// Returns whether all of the accounts exist. Uncached ones are read in one batch.
    pub async fn all_exist(&self, mut accounts: Vec<AccountId>) -> Result<bool, Error> {
        accounts.retain(|account| self.existing.cached(account).is_none());
        if self.users.are_external() {
            for account in &accounts {
                if !self.exists(account).await? {
                    return Ok(false);
                }
            }
            return Ok(true);
        }
        let found = self.runtime.databases.find_accounts(&accounts).await?;
        let there: Vec<_> = found.iter().filter_map(AccountRow::account).collect();
        for account in &there {
            self.existing.cache_existing(&account.id, is_bot(account));
        }
        for (account, row) in accounts.iter().zip(&found) {
            let exists = match row {
                AccountRow::There(_) => true,
                AccountRow::Deleted => false,
                AccountRow::Missing => self.replication.fetch(account).await?.is_some(),
            };
            if !exists {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether an external user source has the account, even if it has never logged in.
    #[crate::boxed]
    pub async fn is_external_user(&self, account: &AccountId) -> Result<bool, Error> {
        let may_exist = self.users.are_external() && self.runtime.ids.is_valid(account.as_str());
        Ok(may_exist && self.exists(account).await?)
    }
}
