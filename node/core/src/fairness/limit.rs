//! The requests that each tenant may have in flight: as many as keep commits at the allowed latency.

use super::SECOND_US;

/// The smallest window. A period in which no tenant exceeds it shows the latency without a flood.
const WINDOW_MIN: u64 = 4;
/// The window that a flood starts with on an idle node.
pub(super) const WINDOW_IDLE: u64 = 16;

/// A period lasts until it has enough samples, within these bounds.
const PERIOD_MIN_US: u64 = 100_000;
const PERIOD_MAX_US: u64 = SECOND_US;
const SAMPLES_MIN: u64 = 8;
/// Smaller latencies are not told apart.
const SAMPLE_MIN_US: u64 = 100;
/// A lower baseline counts as this. A message then spends most of its time outside the commit, so the same
/// factor on the commit alone would throttle a flood that others hardly notice.
const BASELINE_MIN_US: u64 = 2_500;

/// A grant expires after this many times the allowed latency, within the bounds. Its requests then wait for
/// something other than capacity, such as a failed database.
const LEASE_FACTOR: u64 = 4;
const LEASE_MIN_US: u64 = 20_000;
pub(super) const LEASE_MAX_US: u64 = 250_000;

/// Under lasting load, a *probe* measures the baseline: a period with a window of 1, which ends after this
/// many commits.
const PROBE_SAMPLES: u64 = 4;
const PROBE_MAX_US: u64 = 250_000;
/// Probes are this many times their duration apart, within the bounds.
const PROBE_SPACING: u64 = 100;
pub(super) const PROBE_INTERVAL_MAX_US: u64 = 10 * SECOND_US;

#[derive(Debug, Default)]
struct Period {
    began_us: u64,
    samples: u64,
    sum_us: u64,
    /// The most requests that a tenant had in flight.
    peak: u64,
    /// Whether a request had to wait.
    is_limited: bool,
    is_probe: bool,
}

#[derive(Debug)]
pub(super) struct Limit {
    slowdown_percent: u64,
    window: u64,
    /// The mean latency without a flood.
    baseline_us: Option<u64>,
    period: Period,
    probe_due_us: u64,
}

impl Limit {
    pub(super) fn new(slowdown_percent: u32) -> Self {
        Self {
            slowdown_percent: slowdown_percent.max(100).into(),
            window: WINDOW_IDLE,
            baseline_us: None,
            period: Period::default(),
            probe_due_us: 0,
        }
    }

    pub(super) fn window(&self) -> u64 {
        if self.period.is_probe { 1 } else { self.window }
    }

    fn allowed_us(&self) -> Option<u64> {
        Some(self.baseline_us?.max(BASELINE_MIN_US) * self.slowdown_percent / 100)
    }

    pub(super) fn lease_us(&self) -> u64 {
        let lease_us = self
            .allowed_us()
            .map_or(LEASE_MAX_US, |allowed_us| LEASE_FACTOR * allowed_us);
        lease_us.clamp(LEASE_MIN_US, LEASE_MAX_US)
    }

    pub(super) fn observe(&mut self, in_flight: u64) {
        self.period.peak = self.period.peak.max(in_flight);
    }

    pub(super) fn reached(&mut self) {
        self.period.is_limited = true;
    }

    /// Outliers are capped, so that a few messages to a failed database do not throttle every tenant.
    pub(super) fn sample(&mut self, now_us: u64, latency_us: u64) {
        if self.period.is_probe && now_us.saturating_sub(latency_us) < self.period.began_us {
            return;
        }
        let cap_us = self
            .allowed_us()
            .map_or(PERIOD_MAX_US, |allowed_us| 2 * allowed_us);
        self.period.samples += 1;
        self.period.sum_us += latency_us.clamp(SAMPLE_MIN_US, cap_us);
    }

    pub(super) fn is_due(&self, now_us: u64) -> bool {
        let elapsed_us = now_us.saturating_sub(self.period.began_us);
        if self.period.is_probe {
            return elapsed_us >= PROBE_MAX_US || self.period.samples >= PROBE_SAMPLES;
        }
        elapsed_us >= PERIOD_MAX_US || (elapsed_us >= PERIOD_MIN_US && self.period.samples >= SAMPLES_MIN)
    }

    /// Ends a period. If commits are slow for another reason than a flood, the window falls to its minimum,
    /// which raises the baseline.
    pub(super) fn adjust(&mut self, now_us: u64, is_alone: bool) {
        let period = std::mem::take(&mut self.period);
        self.period.began_us = now_us;
        let mean_us = period.sum_us.checked_div(period.samples);
        let is_calm = period.is_probe || period.peak <= WINDOW_MIN;
        if let Some(mean_us) = mean_us {
            // A mean far below the baseline shows that the baseline is out of date.
            let known = self.baseline_us.map(|known| known.min(mean_us * 3 / 2));
            self.baseline_us = if is_calm {
                Some(known.map_or(mean_us, |known| (3 * known + mean_us) / 4))
            } else {
                known
            };
        }
        if period.is_probe {
            let interval_us = PROBE_SPACING * (now_us - period.began_us);
            self.probe_due_us = now_us + interval_us.clamp(SECOND_US, PROBE_INTERVAL_MAX_US);
            return;
        }
        self.period.is_probe =
            !is_alone && !is_calm && period.samples >= SAMPLES_MIN && now_us >= self.probe_due_us;
        let window = self.window;
        let allowed_us = self.allowed_us().unwrap_or(0);
        self.window = match mean_us {
            Some(mean_us) if mean_us > allowed_us => (window * allowed_us / mean_us).max(WINDOW_MIN),
            _ if period.is_limited => window + window.div_ceil(8),
            _ => window.min(2 * period.peak).max(WINDOW_IDLE),
        };
    }
}
