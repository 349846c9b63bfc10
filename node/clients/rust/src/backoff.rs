//! Exponential backoff, and the reconnect schedule: when to retry, and at which address. The caller sleeps
//! and supplies the randomness.

use std::time::Duration;

use crate::ReconnectPolicy;

const DOUBLINGS_MAX: u32 = 16;
/// The jitter after a first retry time.
const SPREAD_MIN: Duration = Duration::from_secs(1);
const SPREAD_MAX: Duration = Duration::from_secs(30);
/// A longer retry time is shortened to this.
const RETRY_TIME_MAX: Duration = Duration::from_secs(60);

/// The `chance` that leaves a delay whole.
pub(crate) const NO_JITTER: f64 = 1.0;

/// Returns `min`, doubled for each earlier failure, up to `max`.
///
/// `chance`, in 0..=1, is the jitter. It removes at most half, so that a long outage causes no flood of
/// attempts.
#[must_use]
pub fn delay(min: Duration, max: Duration, earlier_failures: u32, chance: f64) -> Duration {
    let doubled = min.saturating_mul(1 << earlier_failures.min(DOUBLINGS_MAX));
    doubled.min(max).mul_f64(0.5 + 0.5 * chance.clamp(0.0, 1.0))
}

/// Like [`delay`], with full jitter and at most 30 s, for clients that an overloaded server has failed
/// together.
#[must_use]
pub fn spread(min: Duration, earlier_failures: u32, chance: f64) -> Duration {
    delay(min, SPREAD_MAX, earlier_failures, NO_JITTER).mul_f64(chance.clamp(0.0, 1.0))
}

/// Returns the time to wait that the text of a refusal names.
#[must_use]
pub fn named_wait(reason: &str) -> Option<Duration> {
    let (milliseconds, _) = reason.split_once("try again in ")?.1.split_once(" ms")?;
    milliseconds.parse().ok().map(Duration::from_millis)
}

/// If the text of a failed login names a retry time, counts it in `refusals` and returns that time plus
/// jitter.
pub fn after_refusal(reason: &str, refusals: &mut u32, chance: f64) -> Option<Duration> {
    let retry_time = named_wait(reason)?.min(RETRY_TIME_MAX);
    let jitter = spread(SPREAD_MIN, *refusals, chance);
    *refusals = refusals.saturating_add(1);
    Some(retry_time + jitter)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// Starts at 1.
    pub(crate) number: u32,
    /// The delay before the attempt.
    pub(crate) wait: Duration,
    /// Index of the address.
    pub(crate) address: usize,
}

/// The reconnect attempts after one disconnect.
#[derive(Debug)]
pub(crate) struct Backoff {
    policy: ReconnectPolicy,
    addresses: usize,
    /// The index of the lost connection's address.
    last_address: usize,
    /// The server is draining, so the first attempts need no delay.
    draining: bool,
    /// Short-lived connections just before this one. A client that is disconnected repeatedly backs off
    /// further each time.
    quick_breaks: u32,
    made: u32,
}

impl Backoff {
    pub(crate) fn new(policy: ReconnectPolicy, addresses: usize, last_address: usize) -> Self {
        Self {
            policy,
            addresses: addresses.max(1),
            last_address,
            draining: false,
            quick_breaks: 0,
            made: 0,
        }
    }

    /// Sets whether the server is draining.
    pub(crate) fn draining(self, draining: bool) -> Self {
        Self { draining, ..self }
    }

    /// Sets how many connections in a row broke soon after they were made.
    pub(crate) fn after_quick_breaks(self, quick_breaks: u32) -> Self {
        Self { quick_breaks, ..self }
    }

    /// Returns the next attempt, or `None` if all are used up. `chance`, in 0..1, is the jitter that shortens
    /// the delay.
    pub(crate) fn next(&mut self, chance: f64) -> Option<Attempt> {
        if self.policy.attempts_max.is_some_and(|max| self.made >= max.get()) {
            return None;
        }
        let wait = self.wait(chance);
        self.made = self.made.saturating_add(1);
        self.last_address = (self.last_address + 1) % self.addresses;
        Some(Attempt {
            number: self.made,
            wait,
            address: self.last_address,
        })
    }

    fn wait(&self, chance: f64) -> Duration {
        // After a drain, each address gets one attempt without a delay.
        let round = self.made / u32::try_from(self.addresses).unwrap_or(u32::MAX);
        if self.draining && round == 0 && self.quick_breaks == 0 {
            return Duration::ZERO;
        }
        let failures = self.made.saturating_add(self.quick_breaks);
        delay(self.policy.wait_min, self.policy.wait_max, failures, chance)
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;

    fn policy(attempts: u32) -> ReconnectPolicy {
        ReconnectPolicy {
            wait_min: Duration::from_millis(100),
            wait_max: Duration::from_millis(300),
            attempts_max: NonZeroU32::new(attempts),
        }
    }

    #[test]
    fn waits_double_up_to_the_limit_and_addresses_take_turns() {
        let mut backoff = Backoff::new(policy(4), 3, 1);
        let attempts: Vec<_> = std::iter::from_fn(|| backoff.next(1.0)).collect();
        let seen: Vec<_> = attempts
            .iter()
            .map(|attempt| (attempt.wait.as_millis(), attempt.address))
            .collect();
        assert_eq!(seen, [(100, 2), (200, 0), (300, 1), (300, 2)]);
        assert_eq!(attempts.last().map(|attempt| attempt.number), Some(4));
    }

    #[test]
    fn retry_time_is_followed_by_full_jitter_of_up_to_30_s() {
        let mut refusals = 0;
        let mut wait =
            |reason: &str, chance| after_refusal(reason, &mut refusals, chance).map(|wait| wait.as_millis());
        assert_eq!(wait("5104: busy", 1.0), None);
        let waits = [1.0, 1.0, 0.5, 0.0, 1.0, 1.0].map(|chance| wait("5104: try again in 1500 ms", chance));
        assert_eq!(waits, [2_500, 3_500, 3_500, 1_500, 17_500, 31_500].map(Some));
        assert_eq!(wait("try again in 999999999999 ms", 0.0), Some(60_000));
    }

    #[test]
    fn jitter_removes_at_most_half_of_the_wait() {
        assert_eq!(
            Backoff::new(policy(1), 1, 0).next(0.0).unwrap().wait.as_millis(),
            50
        );
    }

    #[test]
    fn a_draining_server_is_left_at_once_for_another_address() {
        let mut backoff = Backoff::new(policy(9), 2, 0).draining(true);
        let first = backoff.next(1.0).unwrap();
        assert_eq!((first.wait, first.address), (Duration::ZERO, 1));
        assert_eq!(backoff.next(1.0).unwrap().wait, Duration::ZERO);
        assert!(backoff.next(1.0).unwrap().wait > Duration::ZERO);
    }

    #[test]
    fn repeated_disconnects_increase_the_backoff() {
        let first_wait = |backoff: Backoff| backoff.after_quick_breaks(2).next(1.0).unwrap().wait.as_millis();
        assert_eq!(first_wait(Backoff::new(policy(1), 1, 0)), 300);
        assert_eq!(first_wait(Backoff::new(policy(1), 1, 0).draining(true)), 300);
    }

    #[test]
    fn attempts_are_unlimited_without_a_maximum() {
        let mut backoff = Backoff::new(policy(0), 1, 0);
        for _ in 0..100_000 {
            assert!(backoff.next(1.0).is_some());
        }
    }
}
