//! Keeps a flooding tenant from building the queues in which other tenants' messages would wait.
//!
//! While several tenants are active, each may have a *window* of requests in flight, which [`limit`] adapts
//! to the latency of commits. A finished request makes room for the next at once, so the node never idles
//! while a tenant waits.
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
/// Further active tenants share one window.
const TENANTS_MAX: usize = 1_024;

/// `None` stands for the tenants beyond [`TENANTS_MAX`].
type Key = Option<Tenant>;

/// Places in a tenant's window, one per request. They are taken until they are [released](Fairness::release)
/// or expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    id: u64,
    pub places: u64,
}

#[derive(Debug)]
struct Lease {
    key: Key,
    places: u64,
    began_us: u64,
}

/// An active tenant's window and queue.
#[derive(Debug)]
struct Share<W> {
    in_flight: u64,
    active_us: u64,
    /// With the places that each wants.
    waiting: VecDeque<(u64, W)>,
}

/// One node's admission control. `W` stands for a waiting request.
#[derive(Debug)]
pub struct Fairness<W> {
    shares: BTreeMap<Key, Share<W>>,
    /// By the ID of their grant, and so by age.
    leases: BTreeMap<u64, Lease>,
    last_id: u64,
    limit: Limit,
}

impl<W> Fairness<W> {
    /// `slowdown_percent` is the latency to stay below, as a percentage of the latency without a flood.
    #[must_use]
    pub fn new(slowdown_percent: u32) -> Self {
        Self {
            shares: BTreeMap::new(),
            leases: BTreeMap::new(),
            last_id: 0,
            limit: Limit::new(slowdown_percent),
        }
    }

    /// Marks a tenant as active, so that the others are held back before its first message.
    pub fn logged_in(&mut self, now_us: u64, tenant: &Tenant) {
        self.activate(now_us, tenant);
    }

    /// Grants up to `wanted` places, or queues `waiter`.
    pub fn request(&mut self, now_us: u64, tenant: &Tenant, wanted: u64, waiter: W) -> Option<(W, Grant)> {
        let key = self.activate(now_us, tenant);
        if self.shares.get(&key)?.waiting.is_empty()
            && let Some(grant) = self.grant(now_us, &key, wanted)
        {
            return Some((waiter, grant));
        }
        self.shares.get_mut(&key)?.waiting.push_back((wanted, waiter));
        None
    }

    /// Returns `grant.places` of a grant, and passes the requests that now fit to `resume`. That returns
    /// false for an abandoned one.
    pub fn release(&mut self, now_us: u64, grant: Grant, resume: impl FnMut(W, Grant) -> bool) {
        if let Some(key) = self.free(grant) {
            self.resume(now_us, &key, resume);
        }
    }

    /// Resumes the requests that fit because time has passed. Returns whether any still wait.
    pub fn tick(&mut self, now_us: u64, mut resume: impl FnMut(W, Grant) -> bool) -> bool {
        self.advance(now_us);
        let waiting = self.shares.iter().filter(|(_, share)| !share.waiting.is_empty());
        for key in Vec::from_iter(waiting.map(|(key, _)| key.clone())) {
            self.resume(now_us, &key, &mut resume);
        }
        self.shares.values().any(|share| !share.waiting.is_empty())
    }

    /// Records how long a message took from its submission to its commit.
    pub fn committed(&mut self, now_us: u64, latency_us: u64) {
        self.advance(now_us);
        self.limit.sample(now_us, latency_us);
    }

    fn resume(&mut self, now_us: u64, key: &Key, mut resume: impl FnMut(W, Grant) -> bool) {
        while let Some(wanted) = self
            .shares
            .get(key)
            .and_then(|share| Some(share.waiting.front()?.0))
            && let Some(grant) = self.grant(now_us, key, wanted)
        {
            let first = self
                .shares
                .get_mut(key)
                .and_then(|share| share.waiting.pop_front());
            if !first.is_some_and(|(_, waiter)| resume(waiter, grant)) {
                self.free(grant);
            }
        }
    }

    /// Grants all that is wanted, or a whole window. Messages of one connection are much cheaper to commit
    /// together than apart.
    fn grant(&mut self, now_us: u64, key: &Key, wanted: u64) -> Option<Grant> {
        let window = if self.shares.len() > 1 {
            self.limit.window()
        } else {
            u64::MAX
        };
        let share = self.shares.get_mut(key)?;
        let places = wanted.min(window);
        if share.in_flight + places > window {
            self.limit.reached();
            return None;
        }
        share.in_flight += places;
        self.limit.observe(share.in_flight);
        self.last_id += 1;
        let id = self.last_id;
        let key = key.clone();
        self.leases.insert(
            id,
            Lease {
                key,
                places,
                began_us: now_us,
            },
        );
        Some(Grant { id, places })
    }

    /// Returns the grant's tenant, unless it has expired.
    fn free(&mut self, grant: Grant) -> Option<Key> {
        let lease = self.leases.get_mut(&grant.id)?;
        let key = lease.key.clone();
        let places = grant.places.min(lease.places);
        lease.places -= places;
        if lease.places == 0 {
            self.leases.remove(&grant.id);
        }
        self.shares.get_mut(&key)?.in_flight -= places;
        Some(key)
    }

    fn activate(&mut self, now_us: u64, tenant: &Tenant) -> Key {
        self.advance(now_us);
        let mut key = Some(tenant.clone());
        if self.shares.len() >= TENANTS_MAX && !self.shares.contains_key(&key) {
            key = None;
        }
        let share = self.shares.entry(key.clone()).or_insert_with(|| Share {
            in_flight: 0,
            active_us: now_us,
            waiting: VecDeque::new(),
        });
        share.active_us = now_us;
        key
    }

    /// Expires old grants, and ends the current period if it is over.
    fn advance(&mut self, now_us: u64) {
        while let Some((&id, lease)) = self.leases.first_key_value()
            && lease.began_us + self.limit.lease_us() <= now_us
        {
            let places = lease.places;
            self.free(Grant { id, places });
        }
        if self.limit.is_due(now_us) {
            self.shares.retain(|_, share| {
                share.in_flight > 0 || !share.waiting.is_empty() || now_us < share.active_us + ACTIVE_US
            });
            self.limit.adjust(now_us, self.shares.len() <= 1);
            self.shares
                .values()
                .for_each(|share| self.limit.observe(share.in_flight));
        }
    }
}
