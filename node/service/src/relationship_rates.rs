//! The meters that limit how fast an account changes its relationships.

use parking_lot::Mutex;
use std::hash::RandomState;
use std::sync::Arc;
use std::time::Duration;
use tim_core::rate::Meter;
use tim_node_runtime::expiring::ExpiringCache;

/// The most pairs whose rate is tracked.
const PAIRS_MAX: u64 = 100_000;
/// A meter restarts after this time, which allows one more burst.
const METER_LIFETIME: Duration = Duration::from_mins(10);

/// The rates of relationship changes, by a hash of the sender and the account or room that it addresses.
#[derive(Debug)]
pub(crate) struct RelationshipRates {
    pub(crate) hasher: RandomState,
    pub(crate) meters: ExpiringCache<u64, Arc<Mutex<Meter>>>,
}

impl Default for RelationshipRates {
    fn default() -> Self {
        Self {
            hasher: RandomState::new(),
            meters: ExpiringCache::new(PAIRS_MAX, METER_LIFETIME),
        }
    }
}
