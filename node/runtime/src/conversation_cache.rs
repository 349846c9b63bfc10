//! Caches one value per conversation for accounts with a long list, so that their requests read only the
//! conversations that the [journals](tim_core::journal) show as changed.
//!
//! Nothing is stored. If a journal cannot be read or has been reset, its database's values are unknown, and
//! the request reads them as it does for a short list.

use crate::capacity::cache_bytes;
use crate::change_feed::Changes;
use crate::clock;
use crate::expiring::ExpiringCache;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, ConversationId};
use tim_core::journal::CacheVersion;
use tim_core::time::Moment;

/// A list with at least this many conversations is long. A shorter one takes only a few statements.
pub const LONG_LIST_MIN: usize = 256;
/// A long list is read whole at least this often, so that a change from outside the cluster shows eventually.
pub(crate) const LONG_LIST_CACHED_FOR: Duration = Duration::from_hours(6);

/// Each value, with the cache version since which it is known to be current.
type ByConversation<V> = HashMap<ConversationId, (CacheVersion, V)>;

/// The values of one account, which its concurrent requests share.
#[derive(Debug, Clone)]
struct Values<V> {
    expires: Moment,
    /// The most values. They count towards the cache's limit from the start.
    capacity: usize,
    by_conversation: Arc<Mutex<ByConversation<V>>>,
}

impl<V> Values<V> {
    /// A hash table is up to half empty.
    fn memory_bytes(&self) -> u32 {
        let bytes = 2 * self.capacity * size_of::<(ConversationId, CacheVersion, V)>();
        u32::try_from(bytes).unwrap_or(u32::MAX)
    }

    /// Only conversations that have left the list can exhaust the capacity.
    fn is_usable(&self) -> bool {
        clock::now() < self.expires && self.by_conversation.lock().len() < self.capacity
    }
}

/// A value must change only together with the conversation's activity; see [`Changes::has_same_activity`].
/// An account has separate values for each `K`.
#[derive(Debug)]
pub struct ConversationCache<V, K = ()>(ExpiringCache<(AccountId, K), Values<V>>);

impl<V: Clone + Send + Sync + 'static, K: Hash + Eq + Send + Sync + 'static> ConversationCache<V, K> {
    pub fn new(bytes_max: u64) -> Self {
        Self(ExpiringCache::weighted(
            cache_bytes(bytes_max),
            LONG_LIST_CACHED_FOR,
            Values::memory_bytes,
        ))
    }

    /// Returns an account's values for a request that needs `count` conversations. If those are few, the
    /// result has no values and keeps none.
    pub fn open<'a>(&self, changes: Changes<'a>, account: &AccountId, part: K, count: usize) -> Known<'a, V> {
        if count < LONG_LIST_MIN {
            return Known::default();
        }
        let Some(cache_version) = changes.cache_version() else {
            return Known::default();
        };
        let key = (account.clone(), part);
        let cached = self.0.get(&key).filter(Values::is_usable);
        let mut values = cached.unwrap_or_else(|| Values {
            expires: clock::now().plus_ms(LONG_LIST_CACHED_FOR.as_secs() * 1_000),
            capacity: 0,
            by_conversation: Arc::default(),
        });
        // Some room stays free, so that a growing list keeps its values.
        if values.capacity < count + count / 8 {
            values.capacity = count + count / 4;
            self.0.insert(key, values.clone());
        }
        Known(Some(Opened {
            changes,
            cache_version,
            account: account.clone(),
            values,
        }))
    }
}

#[derive(Debug)]
struct Opened<'a, V> {
    changes: Changes<'a>,
    cache_version: CacheVersion,
    account: AccountId,
    values: Values<V>,
}

/// One request's access to an account's values. The default has none and keeps none.
#[derive(Debug)]
pub struct Known<'a, V>(Option<Opened<'a, V>>);

impl<V> Default for Known<'_, V> {
    fn default() -> Self {
        Self(None)
    }
}

impl<V: Clone> Known<'_, V> {
    /// Returns a conversation's value, unless a commit before the request may have changed it.
    pub fn get(&self, conversation: &ConversationId) -> Option<V> {
        let opened = self.0.as_ref()?;
        let mut values = opened.values.by_conversation.lock();
        let (since, value) = values.get_mut(conversation)?;
        if !opened
            .changes
            .has_same_activity(conversation, &opened.account, *since)
        {
            return None;
        }
        // The value would otherwise become unknown once the node evicts the invalidations of its time.
        *since = opened.cache_version.max(*since);
        Some(value.clone())
    }

    /// Keeps a value whose read began after the request's [`Changes`] were returned.
    pub fn insert(&self, conversation: ConversationId, value: V) {
        if let Some(opened) = &self.0 {
            let mut values = opened.values.by_conversation.lock();
            if values.len() < opened.values.capacity {
                values.insert(conversation, (opened.cache_version, value));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::RwLock;
    use tim_core::id::DatabaseName;
    use tim_core::journal::{Index, Kind, Record, Update};
    use tim_core::map::{HomePlacement, PartitionMap};

    /// A node's knowledge of one database's journal.
    struct Node {
        database: DatabaseName,
        map: Arc<PartitionMap>,
        index: RwLock<Index>,
    }

    impl Node {
        /// Begins a request whose read of the journal returns `update`, or fails.
        fn request(&self, update: Option<Update>) -> Changes<'_> {
            let mut index = self.index.write();
            let request = index.cache_version(&self.map, 0);
            let began = index.begin_read();
            if let Some(update) = update {
                index.apply(&self.database, began, &update);
            }
            Changes(Some((&self.index, request, index.cache_version(&self.map, 0))))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn value_is_known_only_while_the_journal_shows_no_change() {
        let database = DatabaseName::new("d0").unwrap();
        let map = Arc::new(PartitionMap::even(&[(database.clone(), HomePlacement::PerDatabase)]).unwrap());
        let node = Node {
            database,
            index: RwLock::new(Index::new(Arc::clone(&map))),
            map,
        };
        let cache = ConversationCache::<u8>::new(1 << 20);
        let account = AccountId::new("shop").unwrap();
        let open = |update, count| cache.open(node.request(update), &account, (), count);
        let ids = [ConversationId([1; 16]), ConversationId([2; 16])];
        let found = |update, count| {
            let known = open(update, count);
            ids.map(|id| known.get(&id))
        };
        let unchanged = || Some(Update::Changed(Record::default()));

        let slow = open(unchanged(), LONG_LIST_MIN);
        slow.insert(ids[0], 1);
        slow.insert(ids[1], 2);
        assert_eq!(found(unchanged(), 2 * LONG_LIST_MIN), [Some(1), Some(2)]);
        assert_eq!(found(unchanged(), LONG_LIST_MIN - 1), [None, None]);
        assert_eq!(found(None, LONG_LIST_MIN), [None, None]);

        let mut record = Record::default();
        record.invalidate(Kind::Activity, &ids[0].0);
        let changed = Some(Update::Changed(record));
        assert_eq!(found(changed, LONG_LIST_MIN), [None, Some(2)]);
        // A request that began before the change overwrites what a later one has read.
        open(unchanged(), LONG_LIST_MIN).insert(ids[0], 3);
        slow.insert(ids[0], 1);
        assert_eq!(found(unchanged(), LONG_LIST_MIN), [None, Some(2)]);
        assert_eq!(found(Some(Update::Reset), LONG_LIST_MIN), [None, None]);

        open(unchanged(), LONG_LIST_MIN).insert(ids[0], 3);
        assert_eq!(found(unchanged(), LONG_LIST_MIN), [Some(3), None]);
        tokio::time::advance(LONG_LIST_CACHED_FOR).await;
        assert_eq!(found(unchanged(), LONG_LIST_MIN), [None, None]);
    }
}
