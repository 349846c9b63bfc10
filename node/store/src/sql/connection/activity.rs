//! Tells a pool that only background tasks use from one that serves clients.
//!
//! Probes and polls overlap now and then. Each overlap would open another connection, or keep it from
//! expiring, so every node would hold several connections to every idle database. A *quiet* pool keeps one.

/// More leases within a period make a pool active. Background tasks take about a third as many.
const QUIET_LEASES_MAX: u32 = 100;
/// A pool is quiet after this many periods without a commit or many leases.
pub(super) const QUIET_PERIODS: u32 = 3;

/// The use of a pool in the periods between its sweeps. A new pool is active.
#[derive(Debug, Default)]
pub(super) struct Activity {
    /// Those of the present period.
    leases: u32,
    /// The periods that have ended since the pool was last active.
    periods: u32,
}

impl Activity {
    pub(super) fn count_lease(&mut self, has_committed: bool) {
        self.leases = self.leases.saturating_add(1);
        if has_committed || self.leases > QUIET_LEASES_MAX {
            self.periods = 0;
        }
    }

    pub(super) fn end_period(&mut self) {
        self.leases = 0;
        self.periods = self.periods.saturating_add(1);
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.periods >= QUIET_PERIODS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_leave_a_pool_quiet_and_a_commit_or_many_reads_end_that_at_once() {
        for (leases, has_committed) in [(1, true), (QUIET_LEASES_MAX + 1, false)] {
            let mut activity = Activity::default();
            for _ in 0..2 {
                for _ in 0..QUIET_PERIODS {
                    assert!(!activity.is_quiet());
                    activity.end_period();
                    (0..QUIET_LEASES_MAX).for_each(|_| activity.count_lease(false));
                }
                activity.end_period();
                assert!(activity.is_quiet());
                (0..leases).for_each(|_| activity.count_lease(has_committed));
                assert!(!activity.is_quiet());
            }
        }
    }
}
