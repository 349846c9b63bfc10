//! The sync tokens that this node has recently issued for a complete list, so that the next sync reads only what has changed since.

use std::sync::Arc;
use tim_core::change_log::{Mark, Stamp};
use tim_core::id::AccountId;
use tim_core::placement;
use tim_core::time::Moment;
use tim_node_runtime::change_feed::{CACHED_FOR, Changes};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::{clock, random};

const CACHE_BYTES_MAX: u64 = 64 << 20;
/// The memory of a token without its marks, with its share of the cache's own.
const POINT_BYTES: usize = 256;
/// Tokens per account and salt. Devices without a local store mostly have the same one.
const TOKENS_MAX: usize = 4;

/// The state of the databases that a token is known to match.
#[derive(Debug, Clone)]
pub(super) struct SyncPoint {
    pub(super) stamp: Stamp,
    /// The activity marks of all conversations in the account's list.
    pub(super) marks: Arc<[Mark]>,
    /// When the whole list is read again anyway.
    expires: Moment,
}

impl SyncPoint {
    /// Returns the point of a sync that has read all these conversations. Points expire at different times, so that clients that logged
    /// in together do not keep reading together.
    pub(super) fn new(stamp: Stamp, marks: Arc<[Mark]>) -> Self {
        let lifetime_ms = CACHED_FOR.as_millis() as u64;
        let expires = clock::now().plus_ms(lifetime_ms - random::number() % (lifetime_ms / 4));
        Self {
            stamp,
            marks,
            expires,
        }
    }

    /// Returns the point of a sync that has read the conversations that changed since this one.
    pub(super) fn advanced_to(self, stamp: Stamp) -> Self {
        Self { stamp, ..self }
    }
}

/// An account, and the salt of its tokens' fingerprints.
pub(super) type Owner = (AccountId, u32);

/// By owner: the hashes of its tokens with their points, oldest first.
#[derive(Debug)]
pub(super) struct SyncPoints(ExpiringCache<Owner, Arc<[(u64, SyncPoint)]>>);

impl Default for SyncPoints {
    fn default() -> Self {
        Self(ExpiringCache::weighted(CACHE_BYTES_MAX, CACHED_FOR, |points| {
            let bytes = points
                .iter()
                .map(|(_, point)| POINT_BYTES + size_of_val(&*point.marks));
            u32::try_from(bytes.sum::<usize>()).unwrap_or(u32::MAX)
        }))
    }
}

impl SyncPoints {
    /// Returns a token's point, unless the account may have gained or lost a conversation since.
    pub(super) fn get(&self, changes: Changes<'_>, owner: &Owner, token: &str) -> Option<SyncPoint> {
        let (points, hash) = (self.0.get(owner)?, placement::hash(token.as_bytes()));
        let (_, point) = points.iter().find(|(known, _)| *known == hash)?;
        let list = [Mark::membership_of(owner.0.as_bytes())];
        (clock::now() < point.expires && changes.are_unchanged(&list, point.stamp)).then(|| point.clone())
    }

    pub(super) fn insert(&self, owner: Owner, token: &str, point: SyncPoint) {
        let (known, hash) = (
            self.0.get(&owner).unwrap_or_default(),
            placement::hash(token.as_bytes()),
        );
        let mut points = Vec::from_iter(known.iter().filter(|(known, _)| *known != hash).cloned());
        points.push((hash, point));
        points.drain(..points.len().saturating_sub(TOKENS_MAX));
        self.0.insert(owner, points.into());
    }
}
