//! The view: the nodes that currently serve, according to gossip.
//!
//! A draining node does not serve, so its homes and shards move at once. But it keeps its sessions until it
//! has closed them one by one, and messages must reach them meanwhile. The view therefore lists draining
//! nodes separately.
//!
//! Gossip has no total order, so views are compared only by a hash of the set of serving nodes.

use std::sync::OnceLock;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3;

use crate::duty::Needs;
use crate::id::{Generation, NodeName, ShardId, ViewHash};
use crate::placement::{self, SHARD_COUNT, SHARD_REPLICAS};
use crate::reachability::Cutoffs;

/// One serving node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Stable name; placement is computed over it.
    pub name: NodeName,
    /// Failure domain; empty when unknown.
    pub zone: String,
    /// Changes with every start of the process, so that a restart is a change of the view.
    pub boot_generation: Generation,
}

/// The serving nodes, sorted and unique by name, and the draining nodes.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct View {
    nodes: Vec<NodeInfo>,
    /// The draining nodes, sorted. They are not part of the hash, because they do not affect placement.
    #[serde(default)]
    leaving: Vec<NodeName>,
    hash: ViewHash,
    /// What the serving nodes cannot reach.
    #[serde(skip)]
    cutoffs: Cutoffs,
    /// The serving nodes that own no presence shard, because of their cutoffs. They are part of the hash.
    #[serde(skip)]
    without_shards: Vec<NodeName>,
    /// The owners of every presence shard, as indexes into `nodes`. Computed on first use.
    #[serde(skip)]
    owners: OnceLock<Vec<[Option<u16>; SHARD_REPLICAS]>>,
}

impl PartialEq for View {
    fn eq(&self, other: &Self) -> bool {
        self.nodes == other.nodes && self.leaving == other.leaving && self.cutoffs == other.cutoffs
    }
}

impl Eq for View {}

impl View {
    /// Builds a view. Of two entries with the same name, the higher boot generation is kept.
    #[must_use]
    pub fn new(mut nodes: Vec<NodeInfo>) -> Self {
        nodes.sort_by(|a, b| {
            a.name
                .cmp(&b.name)
                .then(b.boot_generation.cmp(&a.boot_generation))
        });
        nodes.dedup_by(|later, earlier| later.name == earlier.name);
        let hash = hash_of(&nodes, &[]);
        Self {
            nodes,
            leaving: Vec::new(),
            hash,
            cutoffs: Cutoffs::new(),
            without_shards: Vec::new(),
            owners: OnceLock::new(),
        }
    }

    /// Sets the draining nodes, which hold only their sessions.
    #[must_use]
    pub fn with_leaving(self, leaving: impl IntoIterator<Item = NodeName>) -> Self {
        let mut leaving: Vec<NodeName> = leaving.into_iter().filter(|name| !self.contains(name)).collect();
        leaving.sort_unstable();
        leaving.dedup();
        Self { leaving, ..self }
    }

    /// Sets what the nodes cannot reach; see [`crate::duty`].
    #[must_use]
    pub fn with_cutoffs(mut self, mut cutoffs: Cutoffs) -> Self {
        cutoffs.retain(|node, _| self.contains(node));
        self.cutoffs = cutoffs;
        let unfit = self
            .cutoffs
            .keys()
            .filter(|node| Needs::DATABASES.excludes(node, &self));
        let without_shards: Vec<NodeName> = unfit.cloned().collect();
        if without_shards != self.without_shards {
            self.hash = hash_of(&self.nodes, &without_shards);
            self.without_shards = without_shards;
            self.owners = OnceLock::new();
        }
        self
    }

    /// See [`Self::with_cutoffs`].
    #[must_use]
    pub fn cutoffs(&self) -> &Cutoffs {
        &self.cutoffs
    }

    /// Returns the serving nodes that may own presence shards.
    pub(crate) fn with_shards(&self) -> impl Iterator<Item = &NodeInfo> + Clone {
        self.nodes
            .iter()
            .filter(|node| !self.without_shards.contains(&node.name))
    }

    /// Returns the serving nodes, sorted by name.
    #[must_use]
    pub fn nodes(&self) -> &[NodeInfo] {
        &self.nodes
    }

    /// Returns the hash of the serving nodes, and of which of them own presence shards.
    #[must_use]
    pub fn hash(&self) -> ViewHash {
        self.hash
    }

    /// Returns a serving node.
    #[must_use]
    pub fn get(&self, name: &NodeName) -> Option<&NodeInfo> {
        let place = self.nodes.binary_search_by(|node| node.name.cmp(name)).ok()?;
        self.nodes.get(place)
    }

    /// Whether a node of this name serves.
    #[must_use]
    pub fn contains(&self, name: &NodeName) -> bool {
        self.get(name).is_some()
    }

    /// Returns the nodes that may have sessions: the serving and the draining ones.
    pub fn with_sessions(&self) -> impl Iterator<Item = &NodeName> {
        self.nodes.iter().map(|node| &node.name).chain(&self.leaving)
    }

    /// Whether a node of this name may have sessions.
    #[must_use]
    pub fn may_have_sessions(&self, name: &NodeName) -> bool {
        self.contains(name) || self.leaving.binary_search(name).is_ok()
    }

    /// Returns the owners of a presence shard, best first. This caches [`placement::shard_owners`].
    #[must_use]
    pub fn owners(&self, shard: ShardId) -> [Option<&NodeName>; SHARD_REPLICAS] {
        let table = self
            .owners
            .get_or_init(|| (0..SHARD_COUNT).map(|shard| self.places(shard)).collect());
        let places = table.get(usize::from(shard.0)).copied().unwrap_or_default();
        places.map(|place| {
            place
                .and_then(|place| self.nodes.get(usize::from(place)))
                .map(|node| &node.name)
        })
    }

    fn places(&self, shard: u16) -> [Option<u16>; SHARD_REPLICAS] {
        let mut places = [None; SHARD_REPLICAS];
        for (place, owner) in places
            .iter_mut()
            .zip(placement::shard_owners(ShardId(shard), self))
        {
            let found = self.nodes.binary_search_by(|node| node.name.cmp(&owner));
            *place = found.ok().and_then(|found| u16::try_from(found).ok());
        }
        places
    }

    /// Returns whether no node serves.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }
}

impl Default for View {
    fn default() -> Self {
        Self::new(Vec::new())
    }
}

/// Hashes the nodes. Each name is prefixed with its length, so that different sets give different input.
fn hash_of(nodes: &[NodeInfo], without_shards: &[NodeName]) -> ViewHash {
    let mut hasher = Xxh3::new();
    for node in nodes {
        for part in [node.name.as_bytes(), node.zone.as_bytes()] {
            hasher.update(&(part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
        hasher.update(&node.boot_generation.0.to_be_bytes());
        if without_shards.contains(&node.name) {
            hasher.update(&u64::MAX.to_be_bytes());
        }
    }
    ViewHash(hasher.digest())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, boot: u64) -> NodeInfo {
        NodeInfo {
            name: NodeName::new(name).unwrap(),
            zone: String::new(),
            boot_generation: Generation(boot),
        }
    }

    #[test]
    fn order_of_discovery_does_not_matter() {
        let one = View::new(vec![node("a", 1), node("b", 2)]);
        let other = View::new(vec![node("b", 2), node("a", 1)]);
        assert_eq!(one, other);
        assert!(one.contains(&NodeName::new("b").unwrap()));
    }

    #[test]
    fn restart_changes_the_hash_and_the_newest_generation_wins() {
        let before = View::new(vec![node("a", 1)]);
        let both = View::new(vec![node("a", 1), node("a", 2)]);
        assert_ne!(before.hash(), both.hash());
        assert_eq!(both, View::new(vec![node("a", 2)]));
    }

    #[test]
    fn draining_node_has_only_sessions() {
        let [a, b, c] = ["a", "b", "c"].map(|name| NodeName::new(name).unwrap());
        let serving = View::new(vec![node("a", 1)]);
        let view = serving.clone().with_leaving([b.clone(), a.clone()]);
        assert!(view.may_have_sessions(&a) && view.may_have_sessions(&b) && !view.may_have_sessions(&c));
        assert!(!view.contains(&b), "no home and no shard is there");
        assert_eq!(view.with_sessions().collect::<Vec<_>>(), [&a, &b]);
        assert_eq!(view.hash(), serving.hash(), "nobody's place has changed");
        assert_ne!(view, serving, "it is news all the same");
    }
}
