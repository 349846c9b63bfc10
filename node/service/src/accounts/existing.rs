//! Checks whether accounts exist, with a short-lived cache.

use super::{Accounts, bots};
use crate::error::Error;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::SentMessages;
use tim_core::id::AccountId;
use tim_node_runtime::expiring::ExpiringCache;
use tim_store::AccountRow;

/// Capacity and lifetime of the cache. A node that misses a deletion's notification is stale for this long.
const EXISTING_MAX: u64 = 50_000;
const EXISTING_TTL: Duration = Duration::from_secs(60);
/// The longest time for which replicated events may treat a deleted account as existing.
const DELETIONS_TTL_MAX: Duration = Duration::from_secs(10);

/// Cached results about which accounts exist.
#[derive(Debug)]
pub(super) struct Existing {
    /// Whether each is a bot account.
    there: ExpiringCache<AccountId, bool>,
    /// Recently deleted accounts. A read from before the deletion must not be cached after it.
    deleted: ExpiringCache<AccountId, ()>,
    /// The results of [`Accounts::deleted_among`].
    deletions: ExpiringCache<AccountId, Option<SentMessages>>,
}

impl Existing {
    pub(super) fn new(config: &tim_config::Deletion) -> Self {
        // A stale result must expire before the deletion task erases what it let through.
        let ttl = DELETIONS_TTL_MAX.min(Duration::from_secs(config.settle_seconds) / 4);
        Self {
            there: ExpiringCache::new(EXISTING_MAX, EXISTING_TTL),
            deleted: ExpiringCache::new(EXISTING_MAX, 2 * EXISTING_TTL),
            deletions: ExpiringCache::new(EXISTING_MAX, ttl),
        }
    }
}

impl Accounts {
    /// Fails unless the account exists.
    #[crate::boxed]
    pub async fn require(&self, account: &AccountId) -> Result<(), Error> {
        self.exists(account)
            .await?
            .then_some(())
            .ok_or(Error::NoSuchAccount)
    }

    /// Evicts a deleted account from the caches.
    pub fn forget(&self, account: &AccountId) {
        self.existing.deleted.insert(account.clone(), ());
        self.existing.there.invalidate(account);
        self.existing.deletions.invalidate(account);
        self.users.evict_permissions();
    }

    /// Evicts all accounts from the caches.
    pub(super) fn forget_all(&self) {
        self.existing.there.clear();
        self.existing.deletions.clear();
        self.users.evict_permissions();
    }

    /// Returns the deleted ones among `accounts`, with what becomes of their messages. An account that has
    /// not arrived from another data centre yet is not deleted.
    #[crate::boxed]
    pub async fn deleted_among(
        &self,
        accounts: &[AccountId],
    ) -> Result<Vec<(AccountId, SentMessages)>, Report> {
        let mut deleted = Vec::new();
        let mut unknown = Vec::new();
        for account in accounts {
            match self.existing.deletions.get(account) {
                Some(Some(sent)) => deleted.push((account.clone(), sent)),
                Some(None) if !self.was_recently_deleted(account) => {}
                _ => unknown.push(account.clone()),
            }
        }
        let found = self.runtime.databases.deleted_accounts(&unknown).await?;
        for (account, sent) in unknown.into_iter().zip(found) {
            self.existing.deletions.insert(account.clone(), sent);
            deleted.extend(sent.map(|sent| (account, sent)));
        }
        Ok(deleted)
    }

    /// Returns whether this node was recently notified of an account's deletion.
    pub(super) fn was_recently_deleted(&self, account: &AccountId) -> bool {
        self.existing.deleted.contains_key(account)
    }

    pub(super) fn cache_existing(&self, account: &AccountId, is_bot: bool) {
        self.existing.there.insert(account.clone(), is_bot);
        // Checked after the insert: either this sees a concurrent `forget`, or that sees the insert.
        if self.existing.deleted.contains_key(account) {
            self.existing.there.invalidate(account);
        }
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
        if let Some(is_bot) = self.existing.there.get(account) {
            return Ok(Some(is_bot));
        }
        let found = if self.users.are_external() && !self.is_address(account) {
            let deleted = self.runtime.databases.is_deleted(account).await;
            (!deleted? && self.users.exists(account).await?).then_some(false)
        } else {
            let row = self.runtime.databases.account_row(account).await?;
            match row.account() {
                Some(found) => Some(bots::is_bot(found)),
                None => self.fetch(account).await?.as_ref().map(bots::is_bot),
            }
        };
        if let Some(is_bot) = found {
            self.cache_existing(account, is_bot);
        }
        Ok(found)
    }

    /// Returns whether an account has a row, bypassing the cache.
    pub(super) async fn has_row(&self, account: &AccountId) -> Result<bool, Error> {
        let found = self.runtime.databases.find_account(account).await;
        Ok(found?.is_some())
    }

    /// Returns whether all of the accounts exist. Uncached ones are read in one batch.
    pub async fn all_exist(&self, mut accounts: Vec<AccountId>) -> Result<bool, Error> {
        accounts.retain(|account| !self.existing.there.contains_key(account));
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
            self.cache_existing(&account.id, bots::is_bot(account));
        }
        for (account, row) in accounts.iter().zip(&found) {
            let exists = match row {
                AccountRow::There(_) => true,
                AccountRow::Deleted => false,
                AccountRow::Missing => self.fetch(account).await?.is_some(),
            };
            if !exists {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
