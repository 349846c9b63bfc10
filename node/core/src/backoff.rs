//! Exponential backoff. Callers add any jitter.

use std::time::Duration;

/// A delay that starts at a minimum and doubles after each failure, up to a maximum.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    /// The delay after the first failure.
    pub min: Duration,
    /// The longest delay.
    pub max: Duration,
}

impl Backoff {
    /// Creates a backoff from bounds in milliseconds.
    #[must_use]
    pub const fn from_millis(min: u64, max: u64) -> Self {
        Self {
            min: Duration::from_millis(min),
            max: Duration::from_millis(max),
        }
    }

    /// Returns the delay after a failure that follows `earlier_failures` others.
    #[must_use]
    pub fn delay(self, earlier_failures: u32) -> Duration {
        self.min
            .saturating_mul(2_u32.saturating_pow(earlier_failures))
            .min(self.max)
    }

    /// Returns [`Self::delay`] in milliseconds.
    #[must_use]
    pub fn delay_ms(self, earlier_failures: u32) -> u64 {
        u64::try_from(self.delay(earlier_failures).as_millis()).unwrap_or(u64::MAX)
    }

    /// Starts counting the failures of one retry loop.
    #[must_use]
    pub const fn retries(self) -> Retries {
        Retries {
            backoff: self,
            failures: 0,
        }
    }
}

/// The position of a retry loop in its [`Backoff`].
#[derive(Debug, Clone)]
pub struct Retries {
    backoff: Backoff,
    failures: u32,
}

impl Retries {
    /// Counts a failure, and returns the delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.backoff.delay(self.failures);
        self.failures = self.failures.saturating_add(1);
        delay
    }

    /// Returns to the shortest delay.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_back_off_until_they_are_reset() {
        let mut retries = Backoff::from_millis(50, 300).retries();
        let delays = [(); 5].map(|()| retries.next_delay().as_millis());
        assert_eq!(delays, [50, 100, 200, 300, 300]);
        retries.reset();
        assert_eq!(retries.next_delay().as_millis(), 50);
    }

    #[test]
    fn delay_doubles_up_to_the_maximum_without_overflow() {
        let delays =
            [0, 1, 2, 3, 32, u32::MAX].map(|failures| Backoff::from_millis(50, 300).delay_ms(failures));
        assert_eq!(delays, [50, 100, 200, 300, 300, 300]);
        assert_eq!(
            Backoff::from_millis(u64::MAX, u64::MAX).delay_ms(u32::MAX),
            u64::MAX
        );
    }
}
