//! Which repartitions may run at once. The nodes enforce the same rule; the operator applies it to name the
//! reason for a wait, and to choose the steps of a layout.

use jiff::Timestamp;

use super::{Movement, describe};
use crate::observed::{Awaits, RepartitionSummary, ReportedRange};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Concurrency {
    /// How many may run at once; at least 1.
    pub(crate) limit: u32,
}

impl Concurrency {
    /// Takes `partitioning.concurrentMoves`.
    pub fn new(wanted: Option<u32>) -> Self {
        Self {
            limit: wanted.unwrap_or(1).max(1),
        }
    }

    pub(crate) fn is_sequential(self) -> bool {
        self.limit == 1
    }

    /// Returns the first of the `earlier` repartitions that `movement` must wait for. A blocked one does not
    /// hold the queue.
    pub fn first_awaited<'a>(
        self,
        movement: Option<&Movement>,
        earlier: impl Iterator<Item = &'a RepartitionSummary>,
        ranges: &[ReportedRange],
    ) -> Option<&'a RepartitionSummary> {
        let queued: Vec<_> = earlier.filter(|other| !other.blocked).collect();
        self.awaited(movement, &queued, ranges)
            .into_iter()
            .min_by_key(|other| other.turn())
    }

    /// Returns those of the `earlier` repartitions that `movement` must wait for. One that does not fit the
    /// map is `None`, and waits for all of them, because any may create its range.
    pub(crate) fn awaited<'a>(
        self,
        movement: Option<&Movement>,
        earlier: &[&'a RepartitionSummary],
        ranges: &[ReportedRange],
    ) -> Vec<&'a RepartitionSummary> {
        let Some(movement) = movement.filter(|_| !self.is_sequential()) else {
            return earlier.to_vec();
        };
        let mut sharing = earlier.to_vec();
        sharing.retain(|other| other.may_share_database(movement, ranges));
        // The step of a layout is created only when it may start, so it counts before it has.
        let mut working = earlier.to_vec();
        working.retain(|other| (other.started || other.is_step) && other.awaits != Some(Awaits::WindowEnd));
        if sharing.is_empty() && working.len() >= self.limit as usize {
            working
        } else {
            sharing
        }
    }
}

impl RepartitionSummary {
    /// Returns the place in the queue: started repartitions come first, and then the oldest.
    pub(super) fn turn(&self) -> (bool, Option<Timestamp>, &str) {
        (!self.started, Some(self.created), &self.name)
    }

    /// Also true if its databases are not known yet.
    pub(crate) fn may_share_database(&self, movement: &Movement, ranges: &[ReportedRange]) -> bool {
        match &self.pending {
            None => self.targets.iter().any(|database| movement.uses(database)),
            Some(operation) => describe(operation, ranges).map_or(true, |own| own.shares_database(movement)),
        }
    }
}
