//! The limit on an account's open friend requests.
//!
//! Counting reads all of an account's contacts. So a node estimates while the account is far from the limit,
//! and otherwise counts once for all requests that are waiting. Only a fresh count refuses a request.

use crate::error::{Error, Limit};
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::{Relation, Relations, Side};
use tim_core::id::AccountId;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::{Runtime, clock};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The most accounts whose estimate is cached.
const ACCOUNTS_MAX: u64 = 1_024;
/// An estimate misses the requests through other nodes, so it is dropped after this time.
const ESTIMATE_LIFETIME: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
struct Estimate {
    /// When the last count began.
    counted: Option<Instant>,
    /// That count, and the requests that this node has admitted since.
    open: usize,
}

/// The estimates, by addressee.
#[derive(Debug)]
pub(super) struct OpenRequests(ExpiringCache<AccountId, Arc<Mutex<Estimate>>>);

impl Default for OpenRequests {
    fn default() -> Self {
        Self(ExpiringCache::new(ACCOUNTS_MAX, ESTIMATE_LIFETIME))
    }
}

impl OpenRequests {
    /// Checks that `addressee`, which must exist, has room for a friend request of `sender`. A blocked sender
    /// gets the same result as any other.
    #[crate::boxed]
    pub(super) async fn admit(
        &self,
        runtime: &Runtime,
        sender: &AccountId,
        addressee: &AccountId,
        relations: Relations,
    ) -> Result<(), Error> {
        let databases = &runtime.databases;
        let arrived = clock::ordered_now();
        let side = Side::of(sender, addressee);
        // An acceptance or a repeat opens no further request.
        if relations.get(side.other()) == Relation::Added || relations.waits(side) {
            return Ok(());
        }
        let key = "limits.friend_requests_max";
        let value = runtime.config.limits.friend_requests_max;
        let half = value as usize / 2;
        // Accounts with few contacts are not cached, so requests to them cannot evict the others.
        if !self.0.contains_key(addressee) && databases.is_list_below(addressee, half).await? {
            return Ok(());
        }
        let shared = self.0.get_with(addressee.clone(), Arc::default);
        let mut estimate = shared.lock().await;
        let is_near = estimate.open >= half;
        if estimate
            .counted
            .is_none_or(|counted| is_near && counted <= arrived)
        {
            let counted = Some(clock::ordered_now());
            let contacts = runtime.related_accounts(addressee).await?;
            let open = contacts.iter().filter(|contact| contact.awaits_answer()).count();
            *estimate = Estimate { counted, open };
        }
        if estimate.open < value as usize {
            estimate.open += usize::from(relations.get(side.other()) != Relation::Blocked);
            return Ok(());
        }
        runtime.metrics.limit_reached(key);
        Err(Error::TooManyFriendRequests(Limit { key, value }))
    }
}
