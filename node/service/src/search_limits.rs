//! Limits how often an account searches, and how many searches a node runs at once.

use crate::error::{Error, Limit};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_config::Search;
use tim_core::id::AccountId;
use tim_core::rate::{Meter, Rate};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::{Runtime, clock};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The most accounts whose rate is tracked.
const ACCOUNTS_MAX: u64 = 100_000;
/// A meter restarts after this time, which allows one more burst.
const METER_LIFETIME: Duration = Duration::from_mins(10);

#[derive(Debug)]
pub(crate) struct SearchLimits {
    meters: ExpiringCache<AccountId, Arc<Mutex<Meter>>>,
    running: Semaphore,
}

impl SearchLimits {
    pub(crate) fn new(config: &Search) -> Self {
        Self {
            meters: ExpiringCache::new(ACCOUNTS_MAX, METER_LIFETIME),
            running: Semaphore::new(config.concurrency_max as usize),
        }
    }

    /// Counts a request towards an account's rate.
    pub(crate) fn count(&self, runtime: &Runtime, account: &AccountId) -> Result<(), Error> {
        let (key, value) = (
            "search.requests_per_minute",
            runtime.config.search.requests_per_minute,
        );
        let Some(rate) = Rate::per_minute(value) else {
            return Ok(());
        };
        let meter = self.meters.get_with(account.clone(), Arc::default);
        let taken = meter.lock().take(&rate, clock::now());
        taken.map_err(|too_fast| {
            runtime.metrics.limit_reached(key);
            Error::RateLimited {
                limit: Limit { key, value },
                wait_ms: too_fast.wait_ms,
            }
        })
    }

    /// Waits for a turn to scan, for at most one time budget.
    pub(crate) async fn turn(&self, runtime: &Runtime) -> Result<SemaphorePermit<'_>, Error> {
        let timeout = Duration::from_millis(runtime.config.search.time_budget_millis);
        let permit = tokio::time::timeout(timeout, self.running.acquire()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            runtime.metrics.limit_reached("search.concurrency_max");
            Error::overloaded("the node runs too many searches (search.concurrency_max); retry in a second")
        })
    }
}
