//! Limits how often an account searches, and how many searches an account and a node run at once.

use crate::error::{Error, Limit};
use crate::limits::KeyedLimiter;
use std::sync::Arc;
use std::time::Duration;
use tim_config::Search;
use tim_core::id::AccountId;
use tim_core::tenant::Tenant;
use tim_node_runtime::Runtime;
use tim_node_runtime::expiring::ExpiringCache;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, SemaphorePermit};

/// The most accounts whose place is tracked.
const ACCOUNTS_MAX: u64 = 100_000;
/// A place is replaced after this time.
const PLACE_LIFETIME: Duration = Duration::from_mins(10);
/// The longest wait for a turn, whatever the time budget.
const WAIT_MAX: Duration = Duration::from_secs(4);

/// Allows a scan until it is dropped.
pub(super) type Turn<'a> = (OwnedMutexGuard<()>, OwnedSemaphorePermit, SemaphorePermit<'a>);

#[derive(Debug)]
pub(super) struct SearchLimits {
    meters: KeyedLimiter<AccountId>,
    /// An account has one place in the queue of `running`, so it cannot keep others out.
    places: ExpiringCache<AccountId, Arc<tokio::sync::Mutex<()>>>,
    /// A tenant has `concurrency` places in that queue.
    tenants: ExpiringCache<Option<Tenant>, Arc<Semaphore>>,
    concurrency: usize,
    running: Semaphore,
    /// Longer than the scans that a request finds running.
    wait: Duration,
}

impl SearchLimits {
    pub(super) fn new(config: &Search) -> Self {
        Self {
            meters: KeyedLimiter::default(),
            places: ExpiringCache::new(ACCOUNTS_MAX, PLACE_LIFETIME),
            tenants: ExpiringCache::new(ACCOUNTS_MAX, PLACE_LIFETIME),
            concurrency: config.concurrency_max as usize,
            running: Semaphore::new(config.concurrency_max as usize),
            wait: WAIT_MAX.min(2 * Duration::from_millis(config.time_budget_millis)),
        }
    }

    /// Counts a request towards an account's rate.
    pub(super) fn count(&self, runtime: &Runtime, account: &AccountId) -> Result<(), Error> {
        let limit = Limit {
            key: "search.requests_per_minute",
            value: runtime.config.search.requests_per_minute,
        };
        self.meters
            .take_per_minute(account.clone(), limit, &runtime.metrics)
    }

    /// Waits a limited time for a turn to scan.
    pub(super) async fn turn(&self, account: &AccountId, tenant: Option<Tenant>) -> Option<Turn<'_>> {
        let place = self.places.get_with(account.clone(), Arc::default);
        let share = self
            .tenants
            .get_with(tenant, || Arc::new(Semaphore::new(self.concurrency)));
        let turn = async {
            Some((
                place.lock_owned().await,
                share.acquire_owned().await.ok()?,
                self.running.acquire().await.ok()?,
            ))
        };
        tokio::time::timeout(self.wait, turn).await.ok()?
    }
}

pub(super) fn overloaded(runtime: &Runtime) -> Error {
    runtime.metrics.limit_reached("search.concurrency_max");
    Error::overloaded(
        "the account or the node runs too many searches (search.concurrency_max); retry in a second",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;

    /// Each letter is a search of that account which uses its whole time budget. Returns those that ran.
    async fn admitted(searches: &str) -> String {
        let config = Search::default();
        let limits = SearchLimits::new(&config);
        let scan = async |letter: char| {
            let tenant = letter.is_uppercase().then(|| Tenant::new("shop"));
            let _turn = limits
                .turn(&AccountId::new(letter.to_string()).unwrap(), tenant)
                .await?;
            tokio::time::sleep(Duration::from_millis(config.time_budget_millis + 10)).await;
            Some(letter)
        };
        join_all(searches.chars().map(scan))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn busy_accounts_keep_no_other_out_and_excess_searches_are_refused() {
        assert!(admitted("aaaaaabbbbbbc").await.ends_with('c'));
        assert_eq!(admitted("abcdef").await, "abcd");
        assert!(admitted("ABCDEFg").await.ends_with('g'), "another tenant");
    }
}
