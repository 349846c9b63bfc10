//! Rate limits.
//!
//! This is a token bucket in the form of the generic cell rate algorithm: instead of tokens, the meter keeps
//! the moment at which it will be full again, so an idle session needs only one number.

use crate::time::Moment;

const SECOND_US: u64 = 1_000_000;
const DAY_US: u64 = 86_400 * SECOND_US;

/// A rate limit: a burst size, and the interval at which one token is refilled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    interval_us: u64,
    burst: u64,
}

/// The rate limit is exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("rate limit exceeded; retry in {wait_ms} ms")]
pub struct RateLimited {
    /// Retry after this many milliseconds.
    pub wait_ms: u64,
}

impl Rate {
    /// Returns a limit of `count` per second with a burst of `count`, or `None` (unlimited) for 0.
    #[must_use]
    pub fn per_second(count: u32) -> Option<Self> {
        Self::of(count, SECOND_US)
    }

    /// Returns a limit of `count` per minute with a burst of `count`, or `None` (unlimited) for 0.
    #[must_use]
    pub fn per_minute(count: u32) -> Option<Self> {
        Self::of(count, 60 * SECOND_US)
    }

    /// Returns a limit of `count` per hour with a burst of `count`, or `None` (unlimited) for 0.
    #[must_use]
    pub fn per_hour(count: u32) -> Option<Self> {
        Self::of(count, 3_600 * SECOND_US)
    }

    fn of(count: u32, period_us: u64) -> Option<Self> {
        let burst = u64::from(count);
        let interval_us = period_us.checked_div(burst)?.max(1);
        Some(Self { interval_us, burst })
    }
}

/// The state of one token bucket.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Meter {
    full_at_us: u64,
}

impl Meter {
    /// Takes one token. A refused call consumes nothing.
    ///
    /// # Errors
    /// [`RateLimited`] if the bucket is empty.
    pub fn take(&mut self, rate: &Rate, now: Moment) -> Result<(), RateLimited> {
        let now_us = now.0.saturating_mul(1_000);
        let full_at_us = self.full_at_us.max(now_us);
        let used_us = full_at_us - now_us;
        let usable_us = (rate.burst - 1) * rate.interval_us;
        if used_us > usable_us {
            let wait_ms = (used_us - usable_us).div_ceil(1_000);
            return Err(RateLimited { wait_ms });
        }
        self.full_at_us = full_at_us + rate.interval_us;
        Ok(())
    }

    /// Returns a token that [`Self::take`] has taken.
    pub fn give_back(&mut self, rate: &Rate) {
        self.full_at_us = self.full_at_us.saturating_sub(rate.interval_us);
    }

    /// Takes `amount` from a bucket that holds `per_day` and refills in a day. The bucket may be overdrawn by
    /// `reserve`. An amount above `per_day` takes a full bucket. A refused call consumes nothing.
    ///
    /// # Errors
    /// [`RateLimited`] if the bucket holds too little.
    pub fn take_daily(
        &mut self,
        amount: u64,
        (per_day, reserve): (u64, u64),
        now: Moment,
    ) -> Result<(), RateLimited> {
        let refill_us = |amount: u64| {
            let time_us = u128::from(amount) * u128::from(DAY_US) / u128::from(per_day.max(1));
            u64::try_from(time_us).unwrap_or(u64::MAX)
        };
        let now_us = now.0.saturating_mul(1_000);
        let cost_us = refill_us(amount.min(per_day));
        let full_at_us = self.full_at_us.max(now_us).saturating_add(cost_us);
        let excess_us = (full_at_us - now_us).saturating_sub(DAY_US.saturating_add(refill_us(reserve)));
        if excess_us > 0 {
            let wait_ms = excess_us.div_ceil(1_000);
            return Err(RateLimited { wait_ms });
        }
        self.full_at_us = full_at_us;
        Ok(())
    }

    /// Checks that a token is available, without taking it.
    ///
    /// # Errors
    /// [`RateLimited`] if the bucket is empty.
    pub fn look(&self, rate: &Rate, now: Moment) -> Result<(), RateLimited> {
        Self { ..*self }.take(rate, now)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn burst_is_allowed_and_then_the_rate_applies() {
        let rate = Rate::per_second(10).unwrap();
        let mut meter = Meter::default();
        for _ in 0..10 {
            assert_eq!(meter.take(&rate, Moment(5_000)), Ok(()));
        }
        assert_eq!(
            meter.take(&rate, Moment(5_000)),
            Err(RateLimited { wait_ms: 100 })
        );
        assert_eq!(meter.look(&rate, Moment(5_040)), Err(RateLimited { wait_ms: 60 }));
        assert_eq!(meter.take(&rate, Moment(5_100)), Ok(()));
        assert_eq!(
            meter.take(&rate, Moment(5_100)),
            Err(RateLimited { wait_ms: 100 })
        );
        assert_eq!(Rate::per_second(0), None, "no limit");
    }

    proptest! {
        #[test]
        fn no_interval_exceeds_burst_plus_rate(
            count in 1_u32..5_000, steps in prop::collection::vec(0_u64..300, 1..400),
        ) {
            let rate = Rate::per_second(count).unwrap();
            let mut meter = Meter::default();
            let mut now = 0;
            let mut passed = Vec::new();
            for step in steps {
                now += step;
                if meter.take(&rate, Moment(now)).is_ok() {
                    passed.push(now);
                }
            }
            for (first, begin) in passed.iter().enumerate() {
                let last = passed.len() - 1;
                let allowed = u64::from(count) + (passed[last] - begin) * 1_000 / rate.interval_us;
                prop_assert!((last - first + 1) as u64 <= allowed + 1);
            }
        }

        #[test]
        fn retry_after_the_reported_wait_succeeds(count in 1_u32..5_000, tries in 1_usize..6_000, now in 0_u64..1_000_000) {
            let rate = Rate::per_second(count).unwrap();
            let mut meter = Meter::default();
            for _ in 0..tries {
                if let Err(too_fast) = meter.take(&rate, Moment(now)) {
                    prop_assert!(too_fast.wait_ms >= 1);
                    prop_assert_eq!(meter.take(&rate, Moment(now + too_fast.wait_ms)), Ok(()));
                    return Ok(());
                }
            }
            prop_assert!(tries <= count as usize);
        }
    }
}
