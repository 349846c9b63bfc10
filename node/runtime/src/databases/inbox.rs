//! The reads of the conversation list, sent to all databases at once.

use super::Databases;
use futures::future::try_join_all;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, DatabaseName, Epoch};
use tim_core::inbox::{Mentions, Summary};
use tim_store::{Admitted, Database, InboxDetails, InboxKey, InboxList, InboxQuery, StoreError};

/// Conversations per statement.
const CONVERSATIONS_PER_QUERY_MAX: usize = 2_500;
/// Connections per database for a list that needs several statements. More would leave too few for commits.
const CONNECTIONS_MAX: usize = 2;
/// Rows in all cached lists, which then take about 30 MB.
const CACHED_ROWS_MAX: u64 = 200_000;
/// The fixed size of a cached list, counted in rows.
const LIST_OVERHEAD: usize = 4;
/// A list that is not used for this long is evicted.
const CACHE_IDLE: Duration = Duration::from_secs(600);

/// The decrypted lists of recent accounts. They need no invalidation, because the database confirms each use.
pub(super) struct ListCache(Cache<AccountId, Arc<InboxList>>);

impl Default for ListCache {
    fn default() -> Self {
        let weight = |_: &AccountId, list: &Arc<InboxList>| {
            u32::try_from(list.row_count() + LIST_OVERHEAD).unwrap_or(u32::MAX)
        };
        let cache = Cache::builder()
            .max_capacity(CACHED_ROWS_MAX)
            .weigher(weight)
            // The default policy would reject a long list in favour of many short ones.
            .eviction_policy(EvictionPolicy::lru())
            .time_to_idle(CACHE_IDLE);
        Self(cache.build())
    }
}

impl fmt::Debug for ListCache {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ListCache({} accounts)", self.0.entry_count())
    }
}

impl Databases {
    /// Returns an account's current conversations. See [`Database::inbox_list`].
    #[crate::boxed]
    pub async fn inbox_list(&self, account: &AccountId) -> Result<Arc<InboxList>, Report> {
        let cached = self.lists.0.get(account);
        let known = cached.as_ref();
        let list = self
            .at(account.as_bytes(), false, |database, epoch| async move {
                database.inbox_list(epoch, account, known).await
            })
            .await?;
        if !known.is_some_and(|known| Arc::ptr_eq(known, &list)) {
            self.lists.0.insert(account.clone(), Arc::clone(&list));
        }
        Ok(list)
    }

    /// Returns a summary for each of [`InboxList::conversations`]. See [`Database::inbox_summaries`].
    #[crate::boxed]
    pub async fn inbox_summaries(
        &self,
        account: &AccountId,
        list: &InboxList,
    ) -> Result<Vec<Option<Summary>>, Report> {
        let keys: Vec<InboxKey> = list.conversations().iter().map(|(key, _)| *key).collect();
        self.of_each_concurrently(
            &keys,
            |key| &key.conversation.0[..],
            |database, asked| async move { database.inbox_summaries(account, &asked).await },
        )
        .await
    }

    /// See [`Database::inbox_details`]. Returns the details of a prefix of the queries, and at least of the first.
    pub async fn inbox_details<P: Send + Sync>(
        &self,
        account: &AccountId,
        queries: &[InboxQuery],
        reduce: fn(&Entry) -> Option<P>,
        is_mention: Mentions,
    ) -> Result<Vec<InboxDetails<P>>, Report> {
        let details = self.of_each_concurrently(
            queries,
            |query| &query.conversation.0[..],
            |database, asked| async move { database.inbox_details(account, &asked, reduce, is_mention).await },
        );
        Ok(details.await?.into_iter().map_while(|details| details).collect())
    }

    /// Like [`Self::of_each`], without waiting for one database before querying the next.
    async fn of_each_concurrently<K: Clone, T, F>(
        &self,
        keys: &[K],
        bytes: fn(&K) -> &[u8],
        query: impl Fn(Database, Vec<(K, Epoch)>) -> F,
    ) -> Result<Vec<T>, Report>
    where
        F: Future<Output = Result<Vec<Admitted<T>>, StoreError>>,
    {
        let groups = self.group_keys(keys, bytes);
        let mut reads = Vec::with_capacity(groups.len());
        for (_, keys) in &groups {
            let share = keys
                .len()
                .div_ceil(CONNECTIONS_MAX)
                .max(CONVERSATIONS_PER_QUERY_MAX);
            for keys in keys.chunks(share) {
                reads.push(self.in_chunks(keys, CONVERSATIONS_PER_QUERY_MAX, bytes, &query));
            }
        }
        let found = try_join_all(reads).await?;
        let mut results: Vec<Option<T>> = keys.iter().map(|_| None).collect();
        let indexes = groups.iter().flat_map(|(indexes, _)| indexes);
        for (index, result) in indexes.zip(found.into_iter().flatten()) {
            results[*index] = Some(result);
        }
        Ok(results.into_iter().flatten().collect())
    }

    /// Returns the keys of each database, and their indexes.
    fn group_keys<K: Clone>(&self, keys: &[K], bytes: fn(&K) -> &[u8]) -> Vec<(Vec<usize>, Vec<K>)> {
        let map = self.map.load();
        let mut groups: BTreeMap<&DatabaseName, (Vec<usize>, Vec<K>)> = BTreeMap::new();
        for (index, key) in keys.iter().enumerate() {
            let (indexes, keys) = groups.entry(&map.range_of_id(bytes(key)).database).or_default();
            indexes.push(index);
            keys.push(key.clone());
        }
        groups.into_values().collect()
    }
}
