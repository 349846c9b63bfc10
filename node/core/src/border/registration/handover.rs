//! Moves one data centre from the registrar, or from older electorates, to the electorate of its member list.

use serde::{Deserialize, Serialize};

use super::{DECISION_TIMEOUT_MS, Electorate, Electorates};

/// The wait for creations that began under an earlier quorum. It leaves time for a slow commit after their
/// timeout.
const GRACE_MS: u64 = DECISION_TIMEOUT_MS + 22_000;
/// How often all backlogs must drain. An account that is older than a member reaches it through another
/// member's backlog.
const DRAINS: u8 = 2;

/// A data centre's report on its part in a handover.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The electorate of its member list. `None` while it cannot vote.
    pub wanted: Option<Electorate>,
    /// Whether all its nodes have adopted that one.
    pub is_adopted: bool,
    /// The age of the oldest account that it owes to any peer.
    pub backlog_age_ms: Option<u64>,
}

/// A change that the caller stores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// See [`Electorates::adopt`].
    Adopt,
    /// See [`Electorates::settle`].
    Settle,
}

impl Change {
    pub fn apply(self, electorates: &mut Electorates, wanted: &Electorate) {
        electorates.adopt(wanted.clone());
        if self == Self::Settle {
            electorates.settle(wanted.generation);
        }
    }
}

/// The progress of a handover. It is not stored, because starting again is safe.
#[derive(Debug, Default)]
pub struct Handover {
    generation: u16,
    /// The accounts that were owed at this time must be delivered next. `None` until all voters have adopted
    /// the electorate.
    mark_ms: Option<u64>,
    drains: u8,
}

impl Handover {
    /// Takes the standings of the voters of `wanted` that have responded to a poll, and the poll's start and
    /// end on a monotonic clock.
    pub fn handle(
        &mut self,
        electorates: &Electorates,
        wanted: &Electorate,
        standings: &[Standing],
        (start_ms, end_ms): (u64, u64),
    ) -> Option<Change> {
        if self.generation != wanted.generation {
            *self = Self {
                generation: wanted.generation,
                ..Self::default()
            };
        }
        let agreeing = standings.iter().filter(|one| one.wanted.as_ref() == Some(wanted));
        if agreeing.count() < wanted.voters.len() {
            return None;
        }
        if electorates.newest() != Some(wanted) {
            return Some(Change::Adopt);
        }
        if !standings.iter().all(|one| one.is_adopted) {
            return None;
        }
        let since_mark_ms = start_ms.checked_sub(*self.mark_ms.get_or_insert(end_ms + GRACE_MS))?;
        let mut ages_ms = standings.iter().filter_map(|one| one.backlog_age_ms);
        if ages_ms.any(|age_ms| age_ms >= since_mark_ms) {
            return None;
        }
        self.mark_ms = Some(end_ms);
        self.drains = self.drains.saturating_add(1);
        (self.drains >= DRAINS).then_some(Change::Settle)
    }
}
