//! The reads of the conversation list, sent to all databases at once.

use super::Databases;
use super::shared_read::SharedRead;
use crate::change_feed::Changes;
use futures::future::try_join_all;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::change_log::{Mark, Stamp};
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, Epoch, Seq};
use tim_core::inbox::{Mentions, Summary};
use tim_store::{
    Admitted, Annotated, Database, InboxDetails, InboxKey, InboxList, InboxQuery, Priority, StoreError,
};
use tim_wire::TimMessage;

/// Conversations per statement.
const CONVERSATIONS_PER_QUERY_MAX: usize = 2_500;
/// Connections per database for a list that needs several statements. More would leave too few for commits.
const CONNECTIONS_MAX: usize = 2;
/// A request with more conversations in one database has statements of its own.
const SHARED_SUMMARIES_MAX: usize = 64;
const SHARED_DETAILS_MAX: usize = 16;
/// The pause between the shared syncs of a busy node.
const PAUSE_MS_PER_NODE: u64 = 50;
/// Bytes per read of edits.
const EDIT_BYTES_MAX: usize = 1 << 20;
/// Rows in all cached lists, which then take about 30 MB.
const CACHED_ROWS_MAX: u64 = 200_000;
/// The fixed size of a cached list, counted in rows.
const LIST_OVERHEAD: usize = 4;
/// A list that is not used for this long is evicted.
const CACHE_IDLE: Duration = Duration::from_secs(600);

/// The decrypted lists of recent accounts. The database confirms each use, unless the change logs do.
pub(super) struct ListCache(Cache<AccountId, CachedList>);

/// A list, and when the database last confirmed it.
type CachedList = (Arc<InboxList>, Option<Stamp>);

/// Turns entries into the content of a list. A node uses one value for all requests.
#[derive(Debug, Clone, Copy)]
pub struct Previews {
    pub reduce: fn(&Entry) -> Option<TimMessage>,
    pub is_mention: Mentions,
}

/// The shared reads of one database.
#[derive(Debug)]
pub(super) struct Reads {
    summaries: SharedRead<(AccountId, InboxKey), Option<Summary>>,
    details: SharedRead<InboxQuery, Option<InboxDetails<TimMessage>>>,
    edits: SharedRead<(ConversationId, Seq), Option<Annotated>>,
}

impl Default for Reads {
    fn default() -> Self {
        Self {
            summaries: SharedRead::new(SHARED_SUMMARIES_MAX, PAUSE_MS_PER_NODE),
            details: SharedRead::new(SHARED_DETAILS_MAX, 0),
            edits: SharedRead::new(SHARED_DETAILS_MAX, 0),
        }
    }
}

impl Default for ListCache {
    fn default() -> Self {
        let weight = |_: &AccountId, (list, _): &CachedList| {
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
    /// Returns an account's conversations if they are cached and unchanged.
    pub fn cached_inbox_list(&self, changes: Changes<'_>, account: &AccountId) -> Option<Arc<InboxList>> {
        let (list, stamp) = self.lists.0.get(account)?;
        changes
            .are_unchanged(&[Mark::membership_of(account.as_bytes())], stamp?)
            .then_some(list)
    }

    /// Reads an account's conversations, and caches them. See [`Database::inbox_list`].
    #[crate::boxed]
    pub async fn inbox_list(
        &self,
        changes: Changes<'_>,
        account: &AccountId,
    ) -> Result<Arc<InboxList>, Report> {
        let cached = self.lists.0.get(account);
        let known = cached.as_ref().map(|(list, _)| list);
        let list = self
            .at(account.as_bytes(), false, |database, epoch| async move {
                Priority::Interactive
                    .at_most(database.inbox_list(epoch, account, known))
                    .await
            })
            .await?;
        if changes.stamp().is_some() || !known.is_some_and(|known| Arc::ptr_eq(known, &list)) {
            self.lists
                .0
                .insert(account.clone(), (Arc::clone(&list), changes.stamp()));
        }
        Ok(list)
    }

    /// Returns a summary for each of an account's conversations. See [`Database::inbox_summaries`].
    #[crate::boxed]
    pub async fn inbox_summaries(
        &self,
        account: &AccountId,
        keys: &[InboxKey],
    ) -> Result<Vec<Option<Summary>>, Report> {
        let read = |database: Database, keys: Vec<(InboxKey, Epoch)>| async move {
            let shared = &self.queues(database.name()).inbox.summaries;
            if !shared.takes(keys.len()) {
                return Priority::Interactive
                    .at_most(database.inbox_summaries(account, &keys))
                    .await;
            }
            let keys = keys
                .into_iter()
                .map(|(key, epoch)| ((account.clone(), key), epoch));
            let read = shared.run(&self.request_load, database, keys.collect(), |database, keys| {
                Box::pin(async move {
                    Priority::Interactive
                        .at_most(database.mixed_summaries(&keys))
                        .await
                })
            });
            read.await
        };
        self.of_each_concurrently(keys, |key| &key.conversation.0[..], read)
            .await
    }

    /// See [`Database::inbox_details`]. Returns the details of a prefix of the queries, and at least of the first.
    #[crate::boxed]
    pub async fn inbox_details(
        &self,
        queries: &[InboxQuery],
        Previews { reduce, is_mention }: Previews,
    ) -> Result<Vec<InboxDetails<TimMessage>>, Report> {
        let details = self.of_each_concurrently(
            queries,
            |query| &query.conversation.0[..],
            |database, keys| async move {
                let shared = &self.queues(database.name()).inbox.details;
                shared
                    .run_limited(&self.request_load, database, keys, move |database, keys| {
                        Box::pin(async move {
                            Priority::Interactive
                                .at_most(database.inbox_details(&keys, reduce, is_mention))
                                .await
                        })
                    })
                    .await
            },
        );
        Ok(details.await?.into_iter().map_while(|details| details).collect())
    }

    /// [`Self::annotations`] for the previews of a page.
    #[crate::boxed]
    pub async fn inbox_edits(&self, messages: &[(ConversationId, Seq)]) -> Result<Vec<Annotated>, Report> {
        let edits = self.of_each_concurrently(
            messages,
            |(conversation, _)| &conversation.0[..],
            |database, keys| async move {
                let shared = &self.queues(database.name()).inbox.edits;
                shared
                    .run_limited(&self.request_load, database, keys, |database, keys| {
                        Box::pin(async move {
                            Priority::Interactive
                                .at_most(database.annotations(&keys, EDIT_BYTES_MAX))
                                .await
                        })
                    })
                    .await
            },
        );
        Ok(edits
            .await?
            .into_iter()
            .map_while(|annotated| annotated)
            .collect())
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
