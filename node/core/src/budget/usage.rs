//! An account's stored counter, which all nodes share.

use serde::{Deserialize, Serialize};

use super::{Charge, Purpose};

/// The space beyond the limit for [`Purpose::Protection`].
pub const RESERVE_BYTES: u64 = 1 << 20;
/// A node leases at least this fraction of the budget at once, so that few operations need the database.
const LEASES_PER_BUDGET: u64 = 1_024;

/// An upper bound on an account's data: the last count, and the leases since it began.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    counted: u64,
    /// The sum of all leases. It never falls, so counts can overlap.
    leased: u64,
    /// `leased` at the beginning of the last count.
    covered: u64,
    /// The lowest count since the account has been over the limit, or 0. Its reserve begins there, so that it
    /// has one after the limit is lowered.
    excess: u64,
}

/// The response to a request for space.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lease {
    Granted {
        /// The bytes beyond the charge, for the node's later operations.
        credit: u64,
        /// Half of the free space is leased, so a count should begin.
        needs_count: bool,
    },
    /// Only estimates are in the way. A count decides.
    Uncertain,
    /// It did not fit at the last count.
    Full { used: u64 },
}

impl Usage {
    /// Returns the result of the last count.
    #[must_use]
    pub fn counted(&self) -> u64 {
        self.counted
    }

    /// Takes space for an operation, if it fits.
    pub fn lease(&mut self, charge: Charge, limit: u64) -> Lease {
        if self.counted <= limit {
            self.excess = 0;
        } else if self.excess == 0 || self.counted < self.excess {
            self.excess = self.counted;
        }
        let (allowed, needed) = match charge.purpose {
            Purpose::Content => (limit, charge.bytes),
            // New key epochs for many conversations can be larger than the reserve.
            Purpose::Protection | Purpose::Removal => (
                limit.max(self.excess).saturating_add(RESERVE_BYTES),
                charge.bytes.min(RESERVE_BYTES / 2),
            ),
        };
        let free = allowed.saturating_sub(self.counted);
        let estimated = self.leased - self.covered;
        if needed > free {
            return Lease::Full { used: self.counted };
        }
        if estimated + needed > free {
            return Lease::Uncertain;
        }
        let left = limit.saturating_sub(self.counted + estimated);
        let bytes = charge.bytes.max(left.min(limit / LEASES_PER_BUDGET));
        self.leased += bytes;
        Lease::Granted {
            credit: bytes - charge.bytes,
            needs_count: estimated + bytes > free / 2,
        }
    }

    /// Records a count that began when the counter was `before`, unless a later one is recorded.
    pub fn record_count(&mut self, before: &Self, bytes: u64) {
        // A rewind or a deletion may have set the counter back meanwhile.
        let covered = before.leased.min(self.leased);
        if covered >= self.covered {
            self.counted = bytes;
            self.covered = covered;
        }
    }
}
