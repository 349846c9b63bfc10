//! The sync tokens that this node has recently issued, so that the next sync reads only what has changed
//! since.

use std::sync::Arc;
use tim_core::id::AccountId;
use tim_core::inbox::{Key, Summary};
use tim_core::journal::{CacheVersion, Kind};
use tim_core::placement;
use tim_core::time::Moment;
use tim_node_runtime::capacity::cache_bytes;
use tim_node_runtime::change_feed::{CACHED_FOR, Changes};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::{clock, random};
use tim_store::{InboxKey, InboxList};

/// Enough for 60,000 accounts with 100 conversations each.
const CACHE_BYTES_MAX: u64 = 320 << 20;
/// The cache's own memory per owner.
const ENTRY_BYTES: usize = 384;
/// Tokens per account and salt. Devices without a local store mostly have the same one.
const TOKENS_MAX: usize = 4;
/// The whole list is read at least this often, so that a change from outside the cluster shows eventually.
const FULL_CHECK_MS: u64 = 24 * 60 * 60 * 1_000;

/// The state of the databases that a token is known to match.
#[derive(Debug, Clone)]
pub(super) struct SyncPoint {
    pub(super) cache_version: CacheVersion,
    pub(super) list: Arc<InboxList>,
    /// Whether `list` was current at `cache_version`. If its database failed, it is older.
    pub(super) is_list_current: bool,
    /// The sorted conversations that were skipped, or left for the next page.
    pub(super) missing: Box<[Key]>,
    /// The summaries of those that were left for the next page, sorted by key.
    pub(super) pending: Arc<[Summary]>,
    /// Whether a next page follows.
    pub(super) is_paging: bool,
    /// When the whole list is read again anyway.
    pub(super) expires: Moment,
}

/// Returns [`SyncPoint::expires`] after a full sync. It varies, so that clients that logged in together do
/// not read together.
pub(super) fn next_full_check() -> Moment {
    clock::now().plus_ms(FULL_CHECK_MS - random::number() % (FULL_CHECK_MS / 4))
}

impl SyncPoint {
    /// Returns the IDs whose databases a sync depends on.
    pub(super) fn ids<'a>(&'a self, account: &'a AccountId) -> impl Iterator<Item = &'a [u8]> {
        self.list.placed_ids(account)
    }

    /// Returns whether the changes in an ID's database are known since this point.
    pub(super) fn is_tracked(&self, changes: Changes<'_>, id: &[u8]) -> bool {
        changes
            .has_changed(Kind::Activity, placement::hash(id), self.cache_version)
            .is_some()
    }

    /// Returns whether the token is current for a conversation of the account's present `list`.
    pub(super) fn covers(
        &self,
        changes: Changes<'_>,
        account: &AccountId,
        list: &Arc<InboxList>,
        key: &InboxKey,
    ) -> bool {
        (Arc::ptr_eq(list, &self.list) || self.list.contains(key))
            && self.missing.binary_search(&key.key()).is_err()
            && self.is_unchanged(changes, account, key)
    }

    /// Returns the summary that an earlier page has read, if it is still current.
    pub(super) fn summary(
        &self,
        changes: Changes<'_>,
        account: &AccountId,
        key: &InboxKey,
    ) -> Option<Summary> {
        let index = self
            .pending
            .binary_search_by_key(&key.key(), |summary| summary.key)
            .ok()?;
        self.is_unchanged(changes, account, key)
            .then_some(self.pending[index])
    }

    fn is_unchanged(&self, changes: Changes<'_>, account: &AccountId, key: &InboxKey) -> bool {
        changes.has_same_activity(&key.conversation, account, self.cache_version)
    }
}

/// An account, and the salt of its tokens' fingerprints.
pub(super) type Owner = (AccountId, u32);

/// By owner: the hashes of its tokens with their points, oldest first.
#[derive(Debug)]
pub(super) struct SyncPoints(ExpiringCache<Owner, Arc<[(u64, SyncPoint)]>>);

impl Default for SyncPoints {
    fn default() -> Self {
        Self(ExpiringCache::weighted(
            cache_bytes(CACHE_BYTES_MAX),
            CACHED_FOR,
            |points| u32::try_from(memory_bytes(points)).unwrap_or(u32::MAX),
        ))
    }
}

fn memory_bytes(points: &[(u64, SyncPoint)]) -> usize {
    let mut bytes = ENTRY_BYTES + size_of_val(points);
    for (index, (_, point)) in points.iter().enumerate() {
        bytes += size_of_val(&*point.missing) + size_of_val(&*point.pending);
        if !points[..index]
            .iter()
            .any(|(_, other)| Arc::ptr_eq(&other.list, &point.list))
        {
            bytes += point.list.memory_bytes();
        }
    }
    bytes
}

impl SyncPoints {
    pub(super) fn get(&self, owner: &Owner, token: &str) -> Option<SyncPoint> {
        let points = self.0.get(owner)?;
        let hash = placement::hash(token.as_bytes());
        let (_, point) = points.iter().find(|(known, _)| *known == hash)?;
        (clock::now() < point.expires).then(|| point.clone())
    }

    /// Adds the point of a response's token. That of the request goes if it was only a step towards the whole
    /// list.
    pub(super) fn insert(&self, owner: Owner, [request, response]: [&str; 2], point: SyncPoint) {
        let [request, response] = [request, response].map(|token| placement::hash(token.as_bytes()));
        let mut points = self.0.get(&owner).unwrap_or_default().to_vec();
        points.retain(|(hash, point)| *hash != response && (*hash != request || !point.is_paging));
        points.push((response, point));
        points.drain(..points.len().saturating_sub(TOKENS_MAX));
        self.0.insert(owner, points.into());
    }
}
