//! Chooses the home of each conversation. Like [`crate::placement`], this is a contract between nodes and
//! versions.
//!
//! A database's *writers* are the nodes that hold its homes. Each database server gets a share of the nodes
//! equal to its share of the slots, so its transactions stay large when nodes and databases are added
//! together.

mod weights;

use crate::duty::Needs;
use crate::id::{ConversationId, DatabaseName, NodeName, Slot};
use crate::map::{HomePlacement, PartitionMap};
use crate::placement::{self};
use crate::view::{NodeInfo, View};

/// The homes under one map and one view.
#[derive(Debug)]
pub struct Homes {
    /// The first slot of each range, and the index of its database.
    ranges: Vec<(Slot, usize)>,
    databases: Vec<Writers>,
}

#[derive(Debug)]
struct Writers {
    database: DatabaseName,
    nodes: Vec<NodeInfo>,
    /// The share of each node. Empty if they are equal.
    weights: Vec<u64>,
    /// A file has one writer, and takes no share of the nodes.
    is_file: bool,
    /// The nodes that reach the database, if another is cut off from it. They share that node's homes.
    substitutes: Vec<NodeInfo>,
}

impl Homes {
    /// Chooses the writers of every database.
    #[must_use]
    pub fn new(map: &PartitionMap, view: &View) -> Self {
        let names = map.databases();
        let index_of = |database| names.iter().position(|name| *name == database).unwrap_or(0);
        let ranges = map.ranges().iter();
        let mut homes = Self {
            ranges: ranges
                .map(|range| (range.from, index_of(&range.database)))
                .collect(),
            databases: names.iter().map(|name| Writers::new(name, map, view)).collect(),
        };
        homes.assign_weights(map, view.nodes());
        homes
    }

    fn assign_weights(&mut self, map: &PartitionMap, nodes: &[NodeInfo]) {
        let mut servers = Vec::from_iter(&mut self.databases);
        servers.retain(|writers| !writers.is_file);
        let sizes: Vec<_> = servers
            .iter()
            .map(|writers| (&writers.database, slots_of(&writers.database, map)))
            .collect();
        let assigned = weights::assign(&sizes, nodes);
        for (writers, shares) in servers.into_iter().zip(assigned) {
            let shares = nodes.iter().cloned().zip(shares);
            (writers.nodes, writers.weights) = shares.filter(|(_, weight)| *weight > 0).unzip();
            if writers.weights.windows(2).all(|pair| pair[0] == pair[1]) {
                writers.weights.clear();
            }
        }
    }

    /// Returns the home of a conversation; `None` only for an empty view.
    #[must_use]
    pub fn of(&self, conversation: &ConversationId) -> Option<&NodeName> {
        let slot = placement::slot(&conversation.0);
        let range = self
            .ranges
            .partition_point(|(from, _)| *from <= slot)
            .checked_sub(1)?;
        let writers = &self.databases[self.ranges[range].1];
        let home = if writers.weights.is_empty() {
            placement::highest(&conversation.0, writers.nodes.iter())
        } else {
            weights::choose(&conversation.0, &writers.nodes, &writers.weights)
        };
        home.filter(|home| writers.substitutes.is_empty() || writers.substitutes.contains(home))
            .or_else(|| placement::highest(&conversation.0, writers.substitutes.iter()))
            .map(|node| &node.name)
    }
}

impl Writers {
    fn new(database: &DatabaseName, map: &PartitionMap, view: &View) -> Self {
        let is_file = map
            .ranges_of(database)
            .any(|range| range.homes == HomePlacement::PerDatabase);
        let candidates = Needs::homes(database).candidates(view);
        let substitutes = if candidates.len() < view.nodes().len() {
            candidates.iter().copied().cloned().collect()
        } else {
            Vec::new()
        };
        let nodes = if is_file {
            Vec::from_iter(placement::highest(database.as_bytes(), candidates.into_iter()).cloned())
        } else {
            Vec::new()
        };
        Self {
            database: database.clone(),
            nodes,
            weights: Vec::new(),
            is_file,
            substitutes,
        }
    }
}

fn slots_of(database: &DatabaseName, map: &PartitionMap) -> u64 {
    map.ranges_of(database)
        .map(|range| u64::from(map.end_of(range.from).0 - range.from.0))
        .sum()
}

#[cfg(test)]
mod tests;
