//! Limits password attempts against the cache from addresses that have reached their limit of failed logins.
//!
//! A cached password is still accepted from such an address, because many clients may share it. But a cache
//! check is almost free, so without a limit per account it would allow guessing a thousand times faster than
//! hashing does.

use crate::limits::KeyedLimiter;
use std::time::Duration;
use tim_core::id::AccountId;
use tim_core::rate::Rate;
use tim_core::time::Moment;

/// Attempts per minute and account: more than one user's devices need.
const PER_MINUTE: u32 = 10;
/// An idle meter has refilled after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The rate of attempts per account.
#[derive(Debug)]
pub(super) struct Attempts(KeyedLimiter<AccountId>);

impl Attempts {
    /// Tracks at most `accounts_max` accounts.
    pub(super) fn new(accounts_max: u64) -> Self {
        Self(KeyedLimiter::until_idle(accounts_max, IDLE_TIMEOUT))
    }

    /// Counts an attempt, and returns whether it is within the limit.
    pub(super) fn take(&self, account: &AccountId, now: Moment) -> bool {
        let rate = Rate::per_minute(PER_MINUTE);
        self.0.take(account.clone(), rate, now).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_are_limited_per_account() {
        let attempts = Attempts::new(10);
        let anna = AccountId::new("anna").unwrap();
        let otto = AccountId::new("otto").unwrap();
        let begun = Moment(1_000_000);
        let taken = (0..100).filter(|_| attempts.take(&anna, begun)).count();
        assert_eq!(taken, PER_MINUTE as usize);
        assert!(attempts.take(&otto, begun));
        assert!(attempts.take(&anna, begun.plus_ms(60_000)));
    }
}
