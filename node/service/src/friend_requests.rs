//! The limit on an account's open friend requests.

use crate::error::{Error, Limit};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::{Relation, Side};
use tim_core::id::AccountId;
use tim_core::placement;
use tim_node_runtime::Runtime;
use tim_node_runtime::expiring::ExpiringCache;

/// The most accounts whose open requests are cached.
const ACCOUNTS_MAX: u64 = 1_024;
/// Counting reads all of an account's contacts, so a node repeats it at most this often.
const COUNT_LIFETIME: Duration = Duration::from_mins(1);

/// By addressee: hashes of the senders of its open requests, and of those that this node has admitted since it counted them.
#[derive(Debug)]
pub(crate) struct OpenRequests {
    hasher: RandomState,
    senders: ExpiringCache<AccountId, Arc<Mutex<HashSet<u64>>>>,
}

impl Default for OpenRequests {
    fn default() -> Self {
        Self {
            hasher: RandomState::new(),
            senders: ExpiringCache::new(ACCOUNTS_MAX, COUNT_LIFETIME),
        }
    }
}

impl OpenRequests {
    /// Checks that `addressee`, which must exist, has room for a friend request of `sender`. A blocked sender gets the same result as any other.
    pub(crate) async fn admit(
        &self,
        runtime: &Runtime,
        sender: &AccountId,
        addressee: &AccountId,
    ) -> Result<(), Error> {
        let databases = &runtime.databases;
        let conversation = placement::direct_conversation(sender, addressee);
        let relations = databases.conversation_state(&conversation).await?.relations;
        let is_acceptance = relations.get(Side::of(addressee, sender)) == Relation::Added;
        if is_acceptance {
            return Ok(());
        }
        let (key, value) = (
            "limits.friend_requests_max",
            runtime.config.limits.friend_requests_max,
        );
        let Self { hasher, senders } = self;
        let open = if let Some(open) = senders.get(addressee) {
            open
        } else {
            // Accounts far from the limit are not cached, so requests to them cannot evict the others.
            if databases.listed(addressee).await?.len() < value as usize / 2 {
                return Ok(());
            }
            let contacts = databases.acquaintances(addressee).await?;
            let waiting = contacts.iter().filter(|contact| contact.awaits_answer());
            let counted = waiting.map(|contact| hasher.hash_one(&contact.account)).collect();
            senders.get_with(addressee.clone(), || Arc::new(Mutex::new(counted)))
        };
        let (mut open, sender) = (open.lock(), hasher.hash_one(sender));
        if open.len() < value as usize || open.contains(&sender) {
            open.insert(sender);
            return Ok(());
        }
        runtime.metrics.limit_reached(key);
        Err(Error::TooManyFriendRequests(Limit { key, value }))
    }
}
