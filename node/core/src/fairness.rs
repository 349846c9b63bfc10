//! Holds a flooding tenant below the load at which it would delay the messages of other tenants.
//!
//! While several tenants are active, each has a token bucket, and all buckets refill at one rate, which [`limit`] adapts to the
//! latency of commits. A request without a token waits in its tenant's queue. A tenant below the rate therefore never waits.
//!
//! Times are microseconds on a monotonic clock, because a commit can take less than a millisecond.

mod limit;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use crate::tenant::Tenant;
use limit::Limit;

const SECOND_US: u64 = 1_000_000;
/// A tenant counts as active for this long after a login or a request.
const ACTIVE_US: u64 = 60 * SECOND_US;
/// Further active tenants share one bucket.
const TENANTS_MAX: usize = 1_024;
/// The requests that a tenant below the rate may make at once.
const BURST: u64 = 32;
/// One request, in the unit of [`Share::debt`].
const TOKEN: u64 = SECOND_US;

/// An active tenant's bucket and queue.
#[derive(Debug)]
struct Share<W> {
    /// The tokens that the bucket lacks at `updated_us`, in millionths.
    debt: u64,
    updated_us: u64,
    /// The requests that have passed in this period.
    passed: u64,
    waiting: VecDeque<W>,
}

impl<W> Share<W> {
    fn refill(&mut self, now_us: u64, rate: u64) {
        let elapsed_us = now_us.saturating_sub(self.updated_us);
        self.debt = self.debt.saturating_sub(elapsed_us.saturating_mul(rate));
        self.updated_us = self.updated_us.max(now_us);
    }

    /// Returns the time until the bucket has a token.
    fn wait_us(&self, rate: u64) -> u64 {
        self.debt.saturating_sub((BURST - 1) * TOKEN).div_ceil(rate)
    }
}

/// One node's admission control. `W` stands for a waiting request.
#[derive(Debug)]
pub struct Fairness<W> {
    /// `None` is the bucket of the tenants beyond [`TENANTS_MAX`].
    shares: BTreeMap<Option<Tenant>, Share<W>>,
    limit: Limit,
    /// The number of requests that have waited, which seeds their spacing.
    released: u64,
}

impl<W> Fairness<W> {
    /// `slowdown_percent` is the latency to stay below, as a percentage of the latency without a flood.
    #[must_use]
    pub fn new(slowdown_percent: u32) -> Self {
        Self {
            shares: BTreeMap::new(),
            limit: Limit::new(slowdown_percent),
            released: 0,
        }
    }

    /// Marks a tenant as active, so that the others are held back before its first message.
    pub fn logged_in(&mut self, now_us: u64, tenant: &Tenant) {
        self.advance(now_us);
        self.share(now_us, tenant);
    }

    /// Returns whether a request passes now. If not, the result of `waiter` is queued for [`Self::release`].
    pub fn request(&mut self, now_us: u64, tenant: &Tenant, waiter: impl FnOnce() -> W) -> bool {
        self.advance(now_us);
        let (rate, is_alone) = (self.limit.per_second(), self.shares.len() <= 1);
        let share = self.share(now_us, tenant);
        if is_alone {
            share.debt = 0;
        }
        if !share.waiting.is_empty() || share.wait_us(rate) > 0 {
            share.waiting.push_back(waiter());
            return false;
        }
        share.debt += TOKEN;
        share.passed += 1;
        true
    }

    /// Records how long a message took from its submission to its commit.
    pub fn committed(&mut self, now_us: u64, latency_us: u64) {
        self.advance(now_us);
        self.limit.sample(latency_us);
    }

    /// Passes each waiting request whose turn has come to `resume`, which returns false if the request has been abandoned.
    /// Returns the time until the next turn, or `None` if no request waits.
    pub fn release(&mut self, now_us: u64, mut resume: impl FnMut(W) -> bool) -> Option<u64> {
        self.advance(now_us);
        let (rate, is_alone) = (self.limit.per_second(), self.shares.len() <= 1);
        let mut next_us = None;
        for share in self.shares.values_mut().filter(|share| !share.waiting.is_empty()) {
            share.refill(now_us, rate);
            while (is_alone || share.wait_us(rate) == 0)
                && let Some(waiter) = share.waiting.pop_front()
            {
                if resume(waiter) {
                    self.released += 1;
                    share.debt += uneven_token(self.released);
                    share.passed += 1;
                }
            }
            if !share.waiting.is_empty() {
                let wait_us = share.wait_us(rate);
                next_us = Some(wait_us.min(next_us.unwrap_or(u64::MAX)));
            }
        }
        next_us
    }

    fn share(&mut self, now_us: u64, tenant: &Tenant) -> &mut Share<W> {
        let mut key = Some(tenant.clone());
        if self.shares.len() >= TENANTS_MAX && !self.shares.contains_key(&key) {
            key = None;
        }
        let share = self.shares.entry(key).or_insert_with(|| Share {
            debt: 0,
            updated_us: now_us,
            passed: 0,
            waiting: VecDeque::new(),
        });
        share.refill(now_us, self.limit.per_second());
        share
    }

    /// Ends the current period if it is over.
    fn advance(&mut self, now_us: u64) {
        if !self.limit.is_due(now_us) {
            return;
        }
        let (mut most, mut total) = (0, 0);
        self.shares.retain(|_, share| {
            let passed = std::mem::take(&mut share.passed);
            (most, total) = (passed.max(most), total + passed);
            !share.waiting.is_empty() || now_us.saturating_sub(share.updated_us) < ACTIVE_US
        });
        self.limit.adjust(now_us, (most, total), self.shares.len() <= 1);
    }
}

/// Returns a pseudorandom cost between none and two tokens. Evenly spaced requests would never queue behind each other, so
/// their latency would not show what another tenant's request meets.
fn uneven_token(seed: u64) -> u64 {
    let mixed = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 31)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed >> 32) % (2 * TOKEN)
}
