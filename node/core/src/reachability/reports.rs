//! Combines the standings that the nodes report.
//!
//! Each node also relays the reports that it has from their authors, so all nodes agree despite a broken
//! link.

use std::collections::BTreeMap;

use super::{Cutoffs, Standings};
use crate::id::{Generation, NodeName};
use crate::view::View;

/// One version of a node's standings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub node: NodeName,
    /// The report holds only while the view has this generation of the node.
    pub generation: Generation,
    /// Orders the reports of one generation.
    pub revision: u64,
    pub standings: Standings,
}

/// The reports that one node knows.
#[derive(Debug, Default)]
pub struct Reports {
    /// `None` until this node has had a standing.
    own: Option<Report>,
    /// What each peer sent last.
    received: BTreeMap<NodeName, Vec<Report>>,
}

impl Reports {
    /// Updates this node's report.
    pub fn set_own(&mut self, node: &NodeName, standings: Standings, view: &View) {
        let Some(generation) = view.get(node).map(|own| own.boot_generation) else {
            return;
        };
        let revision = match &self.own {
            None if standings.is_empty() => return,
            None => 0,
            Some(own) if own.standings == standings => own.revision,
            Some(own) => own.revision + 1,
        };
        self.own = Some(Report {
            node: node.clone(),
            generation,
            revision,
            standings,
        });
    }

    /// Replaces what a peer has sent.
    pub fn receive(&mut self, peer: NodeName, reports: Vec<Report>) {
        self.received.insert(peer, reports);
    }

    /// Drops what is known from peers that have left.
    pub fn retain(&mut self, is_member: impl Fn(&NodeName) -> bool) {
        self.received.retain(|peer, _| is_member(peer));
    }

    /// Returns the reports to send to every peer.
    #[must_use]
    pub fn outgoing(&self) -> Vec<Report> {
        let direct = self
            .received
            .iter()
            .filter_map(|(peer, reports)| reports.iter().find(|report| report.node == *peer));
        self.own.iter().chain(direct).cloned().collect()
    }

    /// Returns the newest standings of the serving nodes.
    #[must_use]
    pub fn cutoffs(&self, view: &View) -> Cutoffs {
        let mut newest = BTreeMap::<&NodeName, &Report>::new();
        for report in self.own.iter().chain(self.received.values().flatten()) {
            let is_current = view
                .get(&report.node)
                .is_some_and(|node| node.boot_generation == report.generation);
            if is_current
                && newest
                    .get(&report.node)
                    .is_none_or(|known| known.revision < report.revision)
            {
                newest.insert(&report.node, report);
            }
        }
        newest
            .into_values()
            .filter(|report| !report.standings.is_empty())
            .map(|report| (report.node.clone(), report.standings.clone()))
            .collect()
    }
}
