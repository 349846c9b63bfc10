//! Spaces the transactions of a busy database, because a small one costs nearly as much as a large one.
//!
//! Load is counted in distinct conversations: a few clients that each await their acknowledgement would only
//! be slowed down.

use crate::map::HomePlacement;
use crate::time::Moment;

const WINDOW_MS: u64 = 100;
/// Every commit causes an acknowledgement and a delivery at each node, so the interval grows with the
/// cluster.
const INTERVAL_PER_NODE_MS: u64 = 2;

/// A SQLite file counts as busy at this many times the load. Its commits cost no server any time, so waiting
/// saves less.
const FILE_LOAD_FACTOR: usize = 5;

/// When and how long a home waits between transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PacingConfig {
    /// A database server is busy if all its writers together commit to this many conversations in 100 ms.
    pub busy_conversations: usize,
    /// Longest time from the start of one transaction to that of the next, in milliseconds.
    pub interval_max_ms: u64,
}

impl Default for PacingConfig {
    fn default() -> Self {
        Self {
            busy_conversations: 40,
            interval_max_ms: 20,
        }
    }
}

/// One home's load on one database.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    window: u64,
    /// Conversations in that window, and in the one before.
    counts: [usize; 2],
    last_commit_ms: u64,
}

impl Pacing {
    fn counts_at(&self, now: Moment) -> [usize; 2] {
        match (now.0 / WINDOW_MS).saturating_sub(self.window) {
            0 => self.counts,
            1 => [0, self.counts[0]],
            _ => [0, 0],
        }
    }

    /// Counts a conversation that enters a transaction, unless its previous one was in the same window.
    pub(super) fn count(&mut self, now: Moment, previous: Option<Moment>) {
        self.counts = self.counts_at(now);
        self.window = now.0 / WINDOW_MS;
        self.counts[0] += usize::from(previous.is_none_or(|at| at.0 / WINDOW_MS != self.window));
    }

    pub(super) fn committed(&mut self, took_ms: u64) {
        self.last_commit_ms = took_ms;
    }

    /// Returns the least time between the starts of two transactions. Slow commits are a sign of overload,
    /// and lengthen it.
    pub(super) fn interval_ms(
        &self,
        now: Moment,
        (homes, writers): (HomePlacement, usize),
        nodes: usize,
        config: &PacingConfig,
    ) -> u64 {
        let [current, previous] = self.counts_at(now);
        let conversations = current.max(previous);
        let busy = match homes {
            HomePlacement::PerDatabase => config.busy_conversations * FILE_LOAD_FACTOR,
            HomePlacement::PerConversation => config.busy_conversations,
        };
        if conversations < 2 || conversations * writers < busy {
            return 0;
        }
        let for_peers = (nodes as u64 * INTERVAL_PER_NODE_MS).min(config.interval_max_ms / 2);
        for_peers.max(2 * self.last_commit_ms).min(config.interval_max_ms)
    }
}
