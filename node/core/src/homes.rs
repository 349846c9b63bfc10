//! Chooses the home of each conversation. Like [`crate::placement`], this is a contract between nodes and
//! versions.
//!
//! A database's *writers* are the nodes that hold its homes. Each database server gets a share of the nodes
//! equal to its share of the slots, so its transactions stay large when nodes and databases are added
//! together.

mod weights;

use std::cmp::Reverse;

use crate::duty::Needs;
use crate::id::{ConversationId, DatabaseName, NodeName, Slot};
use crate::map::{HomePlacement, PartitionMap};
use crate::placement::{self, SLOT_COUNT};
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
    /// The number of writers still to be assigned.
    vacancies: usize,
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
        if view.weighs_homes() {
            homes.assign_weights(map, view.nodes());
        } else {
            homes.fill_vacancies(view.nodes());
        }
        homes
    }

    fn assign_weights(&mut self, map: &PartitionMap, nodes: &[NodeInfo]) {
        let mut servers = Vec::from_iter(&mut self.databases);
        servers.retain(|writers| writers.vacancies > 0);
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

    /// Assigns the writers of feature level 3, by rendezvous hashing with bounded loads: no node gets another
    /// database while an eligible node has fewer.
    fn fill_vacancies(&mut self, nodes: &[NodeInfo]) {
        let mut candidates = Vec::new();
        for (database, writers) in self.databases.iter().enumerate() {
            let score = |node: &NodeInfo| Reverse(placement::score(writers.database.as_bytes(), &node.name));
            candidates.extend((0..nodes.len()).map(|node| (score(&nodes[node]), database, node)));
        }
        candidates.sort_unstable();
        let mut loads = vec![0; nodes.len()];
        for load_max in 1..=self.databases.len() {
            candidates.retain(|(_, database, node)| {
                let writers = &mut self.databases[*database];
                if writers.vacancies == 0 || loads[*node] >= load_max {
                    return writers.vacancies > 0;
                }
                writers.nodes.push(nodes[*node].clone());
                writers.vacancies -= 1;
                loads[*node] += 1;
                false
            });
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

    /// Returns the number of nodes that commit messages to a database.
    #[must_use]
    pub fn writers(&self, database: &DatabaseName) -> usize {
        let writers = self
            .databases
            .iter()
            .find(|writers| writers.database == *database);
        writers.map_or(0, |writers| writers.nodes.len())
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
        let (nodes, vacancies) = if is_file {
            (
                Vec::from_iter(placement::highest(database.as_bytes(), candidates.into_iter()).cloned()),
                0,
            )
        } else if view.groups_homes() || view.weighs_homes() {
            // Rounds up, but not for the odd slot of an even division.
            let share = (slots_of(database, map) - 1) * view.nodes().len() as u64;
            (Vec::new(), share.div_ceil(SLOT_COUNT.into()).max(1) as usize)
        } else {
            (view.nodes().to_vec(), 0)
        };
        Self {
            database: database.clone(),
            nodes,
            weights: Vec::new(),
            vacancies,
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
