//! The nodes that have announced subscribers, for virtual rooms and for audiences.

use super::Message;
use super::context::EventContext;
use crate::id::NodeName;
use crate::time::Moment;
use std::collections::{BTreeMap, HashMap};
use std::hash::Hash;

/// An announcement is valid for this many intervals.
const ANNOUNCEMENT_INTERVALS: u64 = 3;

/// For each room, what its nodes have last announced, and when that expires.
#[derive(Debug)]
pub(super) struct Subscribers<K, V>(HashMap<K, BTreeMap<NodeName, (Moment, V)>>);

impl<K, V> Default for Subscribers<K, V> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<K: Clone + Eq + Hash, V> Subscribers<K, V> {
    pub(super) fn add(&mut self, room: &K, node: &NodeName, value: V, turn: &EventContext<'_>) {
        let until = turn
            .now
            .plus_ms(turn.config.announce_interval_ms * ANNOUNCEMENT_INTERVALS);
        let nodes = self.0.entry(room.clone()).or_default();
        nodes.insert(node.clone(), (until, value));
    }

    pub(super) fn remove(&mut self, room: &K, node: &NodeName) {
        if let Some(nodes) = self.0.get_mut(room) {
            nodes.remove(node);
            if nodes.is_empty() {
                self.0.remove(room);
            }
        }
    }

    pub(super) fn contains(&self, room: &K, node: &NodeName) -> bool {
        self.0.get(room).is_some_and(|nodes| nodes.contains_key(node))
    }

    pub(super) fn of(&self, room: &K) -> impl Iterator<Item = (&NodeName, &V)> {
        let nodes = self.0.get(room).into_iter().flatten();
        nodes.map(|(node, (_, value))| (node, value))
    }

    /// Sends one copy of a message to each node with subscribers.
    pub(super) fn fan_out(&self, room: &K, message: &Message, turn: &mut EventContext<'_>) {
        for (node, (until, _)) in self.0.get(room).into_iter().flatten() {
            if *until > turn.now {
                turn.send(node, message.clone());
            }
        }
    }

    /// Removes the announcements that have expired, and those of nodes that are gone. Returns their rooms.
    pub(super) fn sweep(&mut self, now: Moment, is_gone: impl Fn(&NodeName) -> bool) -> Vec<K> {
        let mut changed = Vec::new();
        self.0.retain(|room, nodes| {
            let before = nodes.len();
            nodes.retain(|node, (until, _)| *until > now && !is_gone(node));
            if nodes.len() < before {
                changed.push(room.clone());
            }
            !nodes.is_empty()
        });
        changed
    }
}
