//! When each mark last arrived at this node.

use std::collections::BTreeMap;

use super::{MARK_COUNT, Mark, Page, Position};
use crate::id::NodeName;
use crate::time::Moment;

/// The state of a [`ChangeIndex`] after a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp(u64);

/// The marks of all nodes, as far as this node has read them.
#[derive(Debug, Default)]
pub struct ChangeIndex {
    positions: BTreeMap<NodeName, Position>,
    stable_since: Option<Moment>,
    clock: u64,
    /// Rows with an earlier stamp are stale.
    floor: u64,
    /// By mark: the clock at its last arrival, minus `base`. It takes 8 MiB, and stays empty until there is a mark to record.
    arrived: Vec<u32>,
    base: u64,
}

impl ChangeIndex {
    /// Returns where the next round reads a node's log.
    #[must_use]
    pub fn position(&self, node: &NodeName) -> Position {
        self.positions.get(node).copied().unwrap_or_default()
    }

    /// Ends a round. `pages` has one page for each node of the cluster, sorted by name, and no other round has ended since they were requested.
    /// Since `stable_since`, no node has been missing and no database has failed.
    pub fn apply(&mut self, pages: Vec<(NodeName, Page)>, stable_since: Moment) -> Stamp {
        let is_continuous = self.stable_since.replace(stable_since) == Some(stable_since)
            && pages.iter().map(|(node, _)| node).eq(self.positions.keys())
            && pages.iter().all(|(_, page)| page.marks.is_some());
        let mut marks = pages
            .iter()
            .flat_map(|(_, page)| page.marks.iter().flatten())
            .peekable();
        if !is_continuous || marks.peek().is_some() {
            self.clock += 1;
            match u32::try_from(self.clock - self.base) {
                Ok(_) if !is_continuous => self.floor = self.clock,
                Ok(clock) => {
                    if self.arrived.is_empty() {
                        self.arrived = vec![0; MARK_COUNT as usize];
                    }
                    marks.for_each(|mark| self.arrived[mark.0 as usize] = clock);
                }
                Err(_) => (self.floor, self.base, self.arrived) = (self.clock, self.clock, Vec::new()),
            }
        }
        self.positions = pages.into_iter().map(|(node, page)| (node, page.next)).collect();
        Stamp(self.clock)
    }

    /// Returns whether the rows of a mark that were read after the round of `stamp` are unchanged as of the latest round.
    #[must_use]
    pub fn is_unchanged(&self, mark: Mark, stamp: Stamp) -> bool {
        let arrived = self.arrived.get(mark.0 as usize).copied().unwrap_or(0);
        self.floor.max(self.base + u64::from(arrived)) <= stamp.0
    }
}
