//! Reads and caches accounts' lists of conversations. A login's search shares its list with the session's
//! first sync.

use crate::capacity::cache_bytes;
use crate::change_feed::Changes;
use crate::conversation_cache::{LONG_LIST_CACHED_FOR, LONG_LIST_MIN};
use crate::databases::Databases;
use crate::expiring::ExpiringCache;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_core::journal::CacheVersion;
use tim_store::{AccountList, InboxList, Priority, inbox};
use tokio_util::sync::CancellationToken;

/// Sync points keep the lists of connected clients, so this only has to cover logins and searches.
const CACHE_BYTES_MAX: u64 = 32 << 20;
/// For long lists, with 700,000 conversations in all.
const LONG_CACHE_BYTES_MAX: u64 = 32 << 20;
/// The cache's own memory per list.
const ENTRY_BYTES: usize = 384;
/// A list that is not used for this long is evicted.
const CACHE_IDLE: Duration = Duration::from_secs(600);
/// A login does not cache a shorter list, which costs no more to read than the journal.
const SHARED_CONVERSATIONS_MIN: usize = 8;
/// A sync waits this long for the list of a login's search.
const LOAD_WAIT_MAX: Duration = Duration::from_secs(1);

/// A list, and when the database last confirmed it.
type CachedList = (Arc<InboxList>, Option<CacheVersion>);

/// The decrypted lists of recent accounts. The database confirms each use, unless its journal does.
pub(crate) struct ListCache {
    short: Cache<AccountId, CachedList>,
    /// These are kept for longer, and short ones do not evict them.
    long: ExpiringCache<AccountId, CachedList>,
    /// Each is cancelled at the end of its [`ListLoad`].
    loading: Mutex<HashMap<AccountId, CancellationToken>>,
}

fn memory_bytes((list, _): &CachedList) -> u32 {
    u32::try_from(ENTRY_BYTES + list.memory_bytes()).unwrap_or(u32::MAX)
}

impl Default for ListCache {
    fn default() -> Self {
        let short = Cache::builder()
            .max_capacity(cache_bytes(CACHE_BYTES_MAX))
            .weigher(|_: &AccountId, cached: &CachedList| memory_bytes(cached))
            // The default policy would reject a new list, which its login's sync is about to use.
            .eviction_policy(EvictionPolicy::lru())
            .time_to_idle(CACHE_IDLE);
        Self {
            short: short.build(),
            long: ExpiringCache::weighted(
                cache_bytes(LONG_CACHE_BYTES_MAX),
                LONG_LIST_CACHED_FOR,
                memory_bytes,
            ),
            loading: Mutex::default(),
        }
    }
}

impl ListCache {
    fn get(&self, account: &AccountId) -> Option<CachedList> {
        self.long.get(account).or_else(|| self.short.get(account))
    }

    fn insert(&self, account: &AccountId, cached: CachedList) {
        if cached.0.ids().len() >= LONG_LIST_MIN {
            self.long.insert(account.clone(), cached);
        } else {
            self.long.invalidate(account);
            self.short.insert(account.clone(), cached);
        }
    }
}

impl fmt::Debug for ListCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ListCache({} accounts)", self.short.entry_count())
    }
}

/// A login's pending read of its account's list.
#[derive(Debug)]
pub(crate) struct ListLoad {
    databases: Weak<Databases>,
    account: AccountId,
    cache_version: CacheVersion,
}

impl ListLoad {
    /// Caches the list, which must include its suspended conversations.
    pub(crate) fn finish(self, list: &AccountList) {
        if list.conversations.len() >= SHARED_CONVERSATIONS_MIN
            && let Some(databases) = self.databases.upgrade()
            && let Ok(database) = databases.database(&databases.place(self.account.as_bytes()).0)
        {
            let list = Arc::new(inbox::to_list(&database, list));
            databases
                .lists
                .insert(&self.account, (list, Some(self.cache_version)));
        }
    }
}

impl Drop for ListLoad {
    fn drop(&mut self) {
        if let Some(databases) = self.databases.upgrade()
            && let Some(loading) = databases.lists.loading.lock().remove(&self.account)
        {
            loading.cancel();
        }
    }
}

impl Databases {
    /// Announces a read of an account's list. Returns `None` if one is pending.
    pub(crate) fn begin_list_load(self: &Arc<Self>, account: &AccountId) -> Option<ListLoad> {
        let cache_version = self.cache_version();
        match self.lists.loading.lock().entry(account.clone()) {
            Entry::Occupied(_) => return None,
            Entry::Vacant(entry) => entry.insert(CancellationToken::new()),
        };
        Some(ListLoad {
            databases: Arc::downgrade(self),
            account: account.clone(),
            cache_version,
        })
    }

    /// Returns an account's cached list, unless it is short. It may have changed since its cache version.
    /// Waits for a login that is about to read it.
    #[crate::boxed]
    pub async fn recent_inbox_list(&self, account: &AccountId) -> Option<(Arc<InboxList>, CacheVersion)> {
        let loading = self.lists.loading.lock().get(account).cloned();
        if let Some(loading) = loading {
            let _ = tokio::time::timeout(LOAD_WAIT_MAX, loading.cancelled()).await;
        }
        let (list, cache_version) = self.lists.get(account)?;
        let is_long = list.ids().len() >= SHARED_CONVERSATIONS_MIN;
        is_long.then_some((list, cache_version?))
    }

    /// Returns an account's cached list if that is long. It may have changed since its cache version.
    pub(crate) fn long_list(&self, account: &AccountId) -> Option<CachedList> {
        self.lists.long.get(account)
    }

    /// Reads an account's conversations, and caches them. See [`tim_store::inbox::list`].
    #[crate::boxed]
    pub async fn inbox_list(
        &self,
        changes: Changes<'_>,
        account: &AccountId,
    ) -> Result<Arc<InboxList>, Report> {
        let cached = self.lists.get(account);
        let known = cached.as_ref().map(|(list, _)| list);
        let list = self
            .at(account.as_bytes(), false, |database, epoch| async move {
                Priority::Interactive
                    .at_most(inbox::list(&database, epoch, account, known))
                    .await
            })
            .await?;
        if changes.cache_version().is_some() || !known.is_some_and(|known| Arc::ptr_eq(known, &list)) {
            self.lists
                .insert(account, (Arc::clone(&list), changes.cache_version()));
        }
        Ok(list)
    }
}
