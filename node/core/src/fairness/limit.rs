//! The request rate that each tenant is allowed: it halves while commits are slower than without load, and grows otherwise.

use super::SECOND_US;

/// The rate is never lower, in requests per second.
pub(super) const RATE_MIN: u64 = 40;
/// A period in which no tenant exceeds this rate shows the latency without a flood.
const RATE_CALM: u64 = RATE_MIN * 3 / 2;
/// The rate that a flood starts with on an idle node.
const RATE_IDLE: u64 = 200;
/// A period without slow commits raises the rate by this fraction of itself.
const GROWTH_DIVISOR: u64 = 8;
/// The mean latency may use this fraction of the allowed slowdown. The rest is for the slowest messages.
const MARGIN_DIVISOR: u64 = 4;

/// A period lasts until it has enough samples, within these bounds.
const PERIOD_MIN_US: u64 = 100_000;
const PERIOD_MAX_US: u64 = SECOND_US;
const SAMPLES_MIN: u64 = 8;
/// Smaller latencies are not told apart.
const BASELINE_MIN_US: u64 = 100;

#[derive(Debug)]
pub(super) struct Limit {
    slowdown_percent: u64,
    rate: u64,
    /// The mean latency without a flood.
    baseline_us: Option<u64>,
    began_us: u64,
    samples: u64,
    sum_us: u64,
}

impl Limit {
    pub(super) fn new(slowdown_percent: u32) -> Self {
        Self {
            slowdown_percent: slowdown_percent.max(100).into(),
            rate: RATE_IDLE,
            baseline_us: None,
            began_us: 0,
            samples: 0,
            sum_us: 0,
        }
    }

    pub(super) fn per_second(&self) -> u64 {
        self.rate
    }

    /// Outliers are capped, so that a few messages to a failed database do not throttle every tenant.
    pub(super) fn sample(&mut self, latency_us: u64) {
        let cap = |baseline_us| baseline_us * (self.slowdown_percent + 100) / 100;
        let latency_us = latency_us.min(self.baseline_us.map_or(PERIOD_MAX_US, cap));
        self.samples += 1;
        self.sum_us += latency_us;
    }

    pub(super) fn is_due(&self, now_us: u64) -> bool {
        let elapsed_us = now_us.saturating_sub(self.began_us);
        elapsed_us >= PERIOD_MAX_US || (elapsed_us >= PERIOD_MIN_US && self.samples >= SAMPLES_MIN)
    }

    /// Ends a period that is due, in which the busiest tenant has made `most` requests, and all together `total`.
    pub(super) fn adjust(&mut self, now_us: u64, (most, total): (u64, u64), is_alone: bool) {
        let busiest = most * SECOND_US / (now_us - self.began_us);
        // Many more commits than requests are the end of a backlog.
        let is_calm = busiest <= RATE_CALM && self.samples <= 2 * total;
        let mean_us = self.sum_us.checked_div(self.samples);
        let is_slow = mean_us.is_some_and(|mean_us| self.is_slow(mean_us.max(BASELINE_MIN_US), is_calm));
        let ceiling = RATE_IDLE.max(2 * busiest);
        self.rate = match (is_alone, is_slow) {
            (true, _) => ceiling,
            (false, true) => RATE_MIN.max(self.rate.min(busiest) / 2),
            (false, false) => ceiling.min(self.rate + self.rate / GROWTH_DIVISOR),
        };
        (self.began_us, self.samples, self.sum_us) = (now_us, 0, 0);
    }

    /// Updates the baseline, and compares a period's mean with it. If commits are slow for another reason, the rate falls
    /// until periods are calm, and these raise the baseline.
    fn is_slow(&mut self, mean_us: u64, is_calm: bool) -> bool {
        // A mean far below the baseline shows that the baseline is out of date.
        let known = self.baseline_us.map(|known| known.min(mean_us * 4 / 3));
        if is_calm {
            self.baseline_us = Some(known.map_or(mean_us, |known| (3 * known + mean_us) / 4));
            return false;
        }
        self.baseline_us = known;
        let allowed_percent = 100 + (self.slowdown_percent - 100) / MARGIN_DIVISOR;
        known.is_none_or(|known| mean_us * 100 > known * allowed_percent)
    }
}
