//! Rate limits with one meter per key, in bounded memory.

use crate::error::{Error, Limit};
use parking_lot::Mutex;
use std::hash::Hash;
use std::sync::Arc;
use std::time::Duration;
use tim_core::rate::{Meter, Rate, RateLimited};
use tim_core::time::Moment;
use tim_node_runtime::clock;
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::metrics::Metrics;

/// The most keys that a limiter tracks by default.
pub(super) const KEYS_MAX: u64 = 100_000;
/// By default a meter restarts after this time, which allows one more burst.
const METER_LIFETIME: Duration = Duration::from_mins(10);

/// A meter for each key. A rate of `None` is unlimited, and tracks nothing.
#[derive(Debug)]
pub(crate) struct KeyedLimiter<K>(ExpiringCache<K, Arc<Mutex<Meter>>>);

impl<K: Hash + Eq + Send + Sync + 'static> Default for KeyedLimiter<K> {
    fn default() -> Self {
        Self(ExpiringCache::new(KEYS_MAX, METER_LIFETIME))
    }
}

impl<K: Hash + Eq + Send + Sync + 'static> KeyedLimiter<K> {
    /// Never restarts a meter in use, for limits on guessing. A meter must refill within `idle_timeout`.
    pub(crate) fn until_idle(keys_max: u64, idle_timeout: Duration) -> Self {
        Self(ExpiringCache::until_idle(keys_max, idle_timeout))
    }

    /// Returns a key's meter, for a request that counts towards several limits at once.
    pub(crate) fn meter(&self, key: K) -> Arc<Mutex<Meter>> {
        self.0.get_with(key, Arc::default)
    }

    /// Checks the rate without counting a request.
    pub(crate) fn look(&self, key: K, rate: Option<Rate>, now: Moment) -> Result<(), RateLimited> {
        rate.map_or(Ok(()), |rate| self.meter(key).lock().look(&rate, now))
    }

    /// Counts a request, or fails if it exceeds the rate.
    pub(crate) fn take(&self, key: K, rate: Option<Rate>, now: Moment) -> Result<(), RateLimited> {
        rate.map_or(Ok(()), |rate| self.meter(key).lock().take(&rate, now))
    }

    /// Counts a request towards a configured limit, of which 0 is unlimited, and reports a refusal.
    pub(crate) fn take_per_minute(&self, key: K, limit: Limit, metrics: &Metrics) -> Result<(), Error> {
        let taken = self.take(key, Rate::per_minute(limit.value), clock::now());
        taken.map_err(|too_fast| limit.exceeded(too_fast, metrics))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_default_limiter_restarts_an_old_meter() {
        let limiters = [
            KeyedLimiter::default(),
            KeyedLimiter::until_idle(10, METER_LIFETIME),
        ];
        // The meters' time stands still, so only a restart admits a second request.
        let take = |limiter: &KeyedLimiter<u64>| limiter.take(7, Rate::per_minute(1), Moment(0)).is_ok();
        for expected in [[true, true], [false, false], [true, false]] {
            assert_eq!(limiters.each_ref().map(take), expected);
            tokio::time::advance(METER_LIFETIME / 2).await;
        }
    }
}
