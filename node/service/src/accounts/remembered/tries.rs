//! Passwords tried on accounts that are remembered, by addresses that have guessed too often.
//!
//! Whoever is remembered gets in from such an address all the same, since many clients may have one. But what is remembered is
//! compared in no time: without a limit of its own a password could be guessed that way a thousand times faster than by hashes.

use moka::sync::Cache;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::rate::{Meter, Rate};
use tim_core::time::Moment;

/// Tries per minute and account: more than one person's devices need.
const PER_MINUTE: u32 = 10;
/// After this time a meter is full again.
const KEPT: Duration = Duration::from_secs(60);

/// How often each account was tried lately.
#[derive(Debug)]
pub(super) struct Tries {
    rate: Option<Rate>,
    meters: Cache<AccountId, Arc<Mutex<Meter>>>,
}

impl Tries {
    /// So many accounts are remembered at most.
    pub(super) fn new(accounts_max: u64) -> Self {
        Self {
            rate: Rate::per_minute(PER_MINUTE),
            meters: Cache::builder()
                .max_capacity(accounts_max)
                .time_to_idle(KEPT)
                .build(),
        }
    }

    /// Whether an account may be tried once more; that counts as a try.
    pub(super) fn take(&self, account: &AccountId, now: Moment) -> bool {
        let Some(rate) = &self.rate else { return true };
        let meter = self.meters.get_with_by_ref(account, Arc::default);
        meter.lock().take(rate, now).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_tried_a_few_times_a_minute_whoever_else_is() {
        let tries = Tries::new(10);
        let (anna, otto) = (AccountId::new("anna").unwrap(), AccountId::new("otto").unwrap());
        let begun = Moment(1_000_000);
        let taken = (0..100).filter(|_| tries.take(&anna, begun)).count();
        assert_eq!(taken, PER_MINUTE as usize);
        assert!(tries.take(&otto, begun));
        assert!(tries.take(&anna, begun.plus_ms(60_000)));
    }
}
