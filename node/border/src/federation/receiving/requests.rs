//! Counts the conversations that non-friends have opened with a local address.
//!
//! A request is open while it awaits an answer. For a minute it also counts if it is withdrawn, declined or
//! not committed yet, so that neither concurrent nor short-lived requests can flood a user's conversation
//! list.

use moka::sync::Cache;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::AccountId;
use tim_core::time::Moment;
use tim_federation::{Address, MAX_OPEN_REQUESTS};
use tim_node_runtime::clock;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::expiring::ExpiringCache;

const RECENT_FOR_MS: u64 = 60_000;
/// For this long, further requests to an address that is at the limit cost no query.
const FULL_FOR: Duration = Duration::from_secs(1);
const ADDRESSES_MAX: u64 = 10_000;

/// The requesters that this node has let through, and until when each counts.
type Recent = BTreeMap<AccountId, Moment>;

pub(super) struct OpenRequests {
    recent: Cache<Address, Arc<Mutex<Recent>>>,
    full: ExpiringCache<Address, ()>,
}

impl Default for OpenRequests {
    fn default() -> Self {
        Self {
            recent: Cache::builder()
                .max_capacity(ADDRESSES_MAX)
                .time_to_idle(Duration::from_millis(RECENT_FOR_MS))
                .build(),
            full: ExpiringCache::new(ADDRESSES_MAX, FULL_FOR),
        }
    }
}

impl OpenRequests {
    /// Returns the number of the recipient's other open requests. Below the limit, the new one counts from
    /// now on.
    pub(super) async fn add(
        &self,
        databases: &Databases,
        recipient: Address,
        requester: Address,
    ) -> Result<usize, Report> {
        if self.full.contains_key(&recipient) {
            return Ok(MAX_OPEN_REQUESTS);
        }
        let mut waiting = BTreeSet::new();
        let mut answered = BTreeSet::new();
        for known in databases.acquaintances(&recipient.account()).await? {
            if known.awaits_answer() {
                waiting.insert(known.account);
            } else if known.is_friend() || known.is_blocked() {
                answered.insert(known.account);
            }
        }
        let recent = self.recent.get_with(recipient, Arc::default);
        let count = add(
            &mut recent.lock(),
            waiting,
            &answered,
            requester.account(),
            clock::now(),
        );
        if count >= MAX_OPEN_REQUESTS {
            self.full.insert(recipient, ());
        }
        Ok(count)
    }
}

fn add(
    recent: &mut Recent,
    mut open: BTreeSet<AccountId>,
    answered: &BTreeSet<AccountId>,
    requester: AccountId,
    now: Moment,
) -> usize {
    recent.retain(|account, until| now < *until && !answered.contains(account));
    open.extend(recent.keys().cloned());
    open.remove(&requester);
    if open.len() < MAX_OPEN_REQUESTS {
        recent.insert(requester, now.plus_ms(RECENT_FOR_MS));
    }
    open.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uncommitted_requests_count_until_they_are_answered_or_expire() {
        let account = |number: u8| Address([number; 32]).account();
        let mut recent = Recent::new();
        let mut add = |answered: &[u8], requester: u8, now_ms: u64| {
            let answered = answered.iter().copied().map(account).collect();
            let waiting = BTreeSet::from([account(0)]);
            add(
                &mut recent,
                waiting,
                &answered,
                account(requester),
                Moment(now_ms),
            )
        };
        assert!((1..20).all(|requester| add(&[], requester, 0) == usize::from(requester)));
        assert_eq!([add(&[], 20, 1), add(&[], 21, 1)], [20, 20]);
        assert_eq!(add(&[], 19, 1), 19, "a retry does not count twice");
        assert_eq!(add(&[5], 20, 1), 19);
        assert_eq!(add(&[], 21, RECENT_FOR_MS + 1), 1);
    }
}
