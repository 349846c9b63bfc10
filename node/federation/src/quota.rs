//! Per-peer limits on events and bytes, in bounded memory.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use tim_core::time::Moment;

use crate::{ClusterId, MAX_EVENT_BYTES};

const SECOND_NS: u128 = 1_000_000_000;

/// The limits of one peer. A peer may use one second's worth at once, and always one event of the maximum
/// size.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Events per second.
    pub events_per_second: NonZeroU32,
    /// Bytes per second.
    pub bytes_per_second: NonZeroU32,
}

/// The account that a peer's usage is charged to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    /// A cluster that hosts a contact of a local user.
    Known(ClusterId),
    /// All other clusters together, because cluster IDs are free to create.
    Unknown,
}

/// A limit is reached. Nothing is charged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OverQuota {
    /// Too many events or bytes.
    #[error("the peer's rate limit is exceeded; retry in {wait_ms} ms")]
    Rate {
        /// The milliseconds until the same event would pass.
        wait_ms: u64,
    },
    /// Too many peers are active.
    #[error("too many peers are active; retry later")]
    Peers,
}

/// Each rate is kept as the time at which its token bucket is full again.
#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    events_full_ns: u128,
    bytes_full_ns: u128,
}

/// The usage of all peers.
#[derive(Debug, Clone)]
pub struct Quotas {
    limits: Limits,
    max_peers: usize,
    usage: BTreeMap<Peer, Usage>,
}

impl Quotas {
    /// Tracks at most `max_peers` peers at once.
    #[must_use]
    pub fn new(limits: Limits, max_peers: usize) -> Self {
        Self {
            limits,
            max_peers,
            usage: BTreeMap::new(),
        }
    }

    /// Charges one event. Call it before verifying the event, so that invalid events count too.
    ///
    /// # Errors
    /// If a limit is reached.
    pub fn charge(&mut self, peer: Peer, bytes: usize, now: Moment) -> Result<(), OverQuota> {
        let limits = self.limits;
        let now_ns = nanoseconds(now);
        let usage = self.usage(peer, now_ns)?;
        let cost = |amount: usize, rate: NonZeroU32| amount as u128 * SECOND_NS / u128::from(rate.get());
        let events_full_ns = usage.events_full_ns.max(now_ns) + cost(1, limits.events_per_second);
        let bytes_full_ns = usage.bytes_full_ns.max(now_ns) + cost(bytes, limits.bytes_per_second);
        let burst_ns = SECOND_NS.max(cost(MAX_EVENT_BYTES, limits.bytes_per_second));
        let wait_ns = events_full_ns.saturating_sub(now_ns + SECOND_NS);
        let wait_ns = wait_ns.max(bytes_full_ns.saturating_sub(now_ns + burst_ns));
        if wait_ns > 0 {
            let wait_ms = u64::try_from(wait_ns.div_ceil(1_000_000)).unwrap_or(u64::MAX);
            return Err(OverQuota::Rate { wait_ms });
        }
        usage.events_full_ns = events_full_ns;
        usage.bytes_full_ns = bytes_full_ns;
        Ok(())
    }

    fn usage(&mut self, peer: Peer, now_ns: u128) -> Result<&mut Usage, OverQuota> {
        if self.usage.len() >= self.max_peers && !self.usage.contains_key(&peer) {
            let is_active = |usage: &Usage| usage.events_full_ns.max(usage.bytes_full_ns) > now_ns;
            self.usage.retain(|_, usage| is_active(usage));
            if self.usage.len() >= self.max_peers {
                return Err(OverQuota::Peers);
            }
        }
        Ok(self.usage.entry(peer).or_default())
    }
}

fn nanoseconds(moment: Moment) -> u128 {
    u128::from(moment.0) * 1_000_000
}
