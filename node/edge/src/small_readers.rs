//! Clients whose small frame limit showed only when they closed their connection over a large frame.
//!
//! atim is normally recognised by its handshake or by the padding of its login (see `Live::learn`). Both can
//! fail behind a proxy that rewrites headers. When such a client reconnects to this node, it gets small
//! frames until a request identifies it.

use std::time::Duration;
use tim_core::id::{AccountId, DeviceClass};
use tim_node_runtime::expiring::ExpiringCache;

/// Capacity and time to live of the cache. Clients reconnect within seconds.
const REMEMBERED_MAX: u64 = 10_000;
const REMEMBERED_FOR: Duration = Duration::from_mins(10);

/// The accounts and device classes whose clients have closed over a large frame.
#[derive(Debug)]
pub(crate) struct SmallReaders(ExpiringCache<(AccountId, DeviceClass), ()>);

impl Default for SmallReaders {
    fn default() -> Self {
        Self(ExpiringCache::new(REMEMBERED_MAX, REMEMBERED_FOR))
    }
}

impl SmallReaders {
    pub(super) fn remember(&self, account: &AccountId, class: DeviceClass) {
        self.0.insert((account.clone(), class), ());
    }

    pub(super) fn include(&self, account: &AccountId, class: DeviceClass) -> bool {
        self.0.contains_key(&(account.clone(), class))
    }
}
