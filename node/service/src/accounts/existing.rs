//! A short-lived cache of which accounts exist.

use super::users::Users;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::SentMessages;
use tim_core::id::AccountId;
use tim_node_runtime::Runtime;
use tim_node_runtime::expiring::ExpiringCache;

/// Capacity and lifetime of the cache. A node that misses a deletion's notification is stale for this long.
const EXISTING_MAX: u64 = 50_000;
const EXISTING_TTL: Duration = Duration::from_secs(60);
/// The longest time for which replicated events may treat a deleted account as existing.
const DELETIONS_TTL_MAX: Duration = Duration::from_secs(10);

/// Cached results about which accounts exist.
#[derive(Debug)]
pub struct Existing {
    runtime: Arc<Runtime>,
    users: Arc<Users>,
    /// Whether each is a bot account.
    there: ExpiringCache<AccountId, bool>,
    /// Recently deleted accounts. A read from before the deletion must not be cached after it.
    deleted: ExpiringCache<AccountId, ()>,
    /// The results of [`Self::deleted_among`].
    deletions: ExpiringCache<AccountId, Option<SentMessages>>,
}

impl Existing {
    pub(super) fn new(runtime: &Arc<Runtime>, users: &Arc<Users>) -> Self {
        let config = &runtime.config.accounts.deletion;
        // A stale result must expire before the deletion task erases what it let through.
        let ttl = DELETIONS_TTL_MAX.min(Duration::from_secs(config.settle_seconds) / 4);
        Self {
            runtime: Arc::clone(runtime),
            users: Arc::clone(users),
            there: ExpiringCache::new(EXISTING_MAX, EXISTING_TTL),
            deleted: ExpiringCache::new(EXISTING_MAX, 2 * EXISTING_TTL),
            deletions: ExpiringCache::new(EXISTING_MAX, ttl),
        }
    }

    /// Evicts a deleted account from the caches.
    pub fn forget(&self, account: &AccountId) {
        self.deleted.insert(account.clone(), ());
        self.there.invalidate(account);
        self.deletions.invalidate(account);
        self.users.evict_permissions();
    }

    /// Evicts all accounts from the caches.
    pub(super) fn forget_all(&self) {
        self.there.clear();
        self.deletions.clear();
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
            match self.deletions.get(account) {
                Some(Some(sent)) => deleted.push((account.clone(), sent)),
                Some(None) if !self.was_recently_deleted(account) => {}
                _ => unknown.push(account.clone()),
            }
        }
        let found = self.runtime.databases.deleted_accounts(&unknown).await?;
        for (account, sent) in unknown.into_iter().zip(found) {
            self.deletions.insert(account.clone(), sent);
            deleted.extend(sent.map(|sent| (account, sent)));
        }
        Ok(deleted)
    }

    /// Returns whether this node was recently notified of an account's deletion.
    pub(super) fn was_recently_deleted(&self, account: &AccountId) -> bool {
        self.deleted.contains_key(account)
    }

    pub(super) fn cache_existing(&self, account: &AccountId, is_bot: bool) {
        self.there.insert(account.clone(), is_bot);
        // Checked after the insert: either this sees a concurrent `forget`, or that sees the insert.
        if self.deleted.contains_key(account) {
            self.there.invalidate(account);
        }
    }

    /// Returns whether an account is a bot, if it is known to exist.
    pub(super) fn cached(&self, account: &AccountId) -> Option<bool> {
        self.there.get(account)
    }
}
