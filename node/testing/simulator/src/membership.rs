//! A model of gossip membership: each node learns of every other node's state with a delay.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand::Rng;
use rand_chacha::ChaCha8Rng;
use tim_core::id::{Generation, NodeName, ViewHash};
use tim_core::reachability::Cutoffs;
use tim_core::view::{NodeInfo, View};

use crate::event::{Event, NodeIndex};
use crate::node::Status;
use crate::options::{MILLISECOND, SECOND};
use crate::world::World;

/// Shortest time until a failed node is marked as failed.
pub(crate) const SOONEST_SUSPICION: u64 = SECOND;

pub(crate) struct Views {
    zones: Vec<String>,
    /// For each observer and node, the boot that the observer considers alive.
    opinions: Vec<Vec<Option<u64>>>,
    /// Caches one view per set of nodes, so that its shard table is built once.
    known: BTreeMap<ViewHash, Arc<View>>,
    with_cutoffs: BTreeMap<(ViewHash, Cutoffs), Arc<View>>,
    /// When a view last changed anywhere.
    pub(crate) changed_at: u64,
}

impl Views {
    pub(crate) fn new(names: &[NodeName], random: &mut ChaCha8Rng) -> Self {
        let zones = random.random_range(1..=3);
        Self {
            zones: (0..names.len())
                .map(|node| format!("z{}", node % zones))
                .collect(),
            opinions: vec![vec![Some(1); names.len()]; names.len()],
            known: BTreeMap::new(),
            with_cutoffs: BTreeMap::new(),
            changed_at: 0,
        }
    }

    pub(crate) fn with_cutoffs(&mut self, view: &Arc<View>, cutoffs: Cutoffs) -> Arc<View> {
        if cutoffs.is_empty() {
            return view.clone();
        }
        let entry = self.with_cutoffs.entry((view.hash(), cutoffs));
        entry
            .or_insert_with_key(|(_, cutoffs)| Arc::new(View::clone(view).with_cutoffs(cutoffs.clone())))
            .clone()
    }

    fn build(&mut self, names: &[NodeName], observer: NodeIndex) -> Arc<View> {
        let opinions = &self.opinions[observer];
        let nodes = opinions.iter().enumerate().filter_map(|(node, life)| {
            life.map(|boot| NodeInfo {
                name: names[node].clone(),
                zone: self.zones[node].clone(),
                boot_generation: Generation(boot),
            })
        });
        let view = View::new(nodes.collect());
        self.known
            .entry(view.hash())
            .or_insert_with(|| Arc::new(view))
            .clone()
    }
}

impl World {
    /// Returns a node's current view.
    pub(crate) fn view_of(&mut self, observer: NodeIndex) -> Arc<View> {
        self.views.build(&self.names, observer)
    }

    /// Schedules a delayed update for every observer whose view no longer matches reachability.
    pub(crate) fn reachability_changed(&mut self) {
        for observer in 0..self.nodes.len() {
            for subject in 0..self.nodes.len() {
                let believed = self.views.opinions[observer][subject];
                let true_life = self.life_seen_by(observer, subject);
                if observer == subject || believed == true_life {
                    continue;
                }
                // A join spreads quickly, but a failure is detected only after the suspicion timeout.
                let after = if true_life.is_some() {
                    self.between(100 * MILLISECOND, 1_500 * MILLISECOND)
                } else {
                    self.between(SOONEST_SUSPICION, 3_200 * MILLISECOND)
                };
                self.later(after, Event::Opinion { observer, subject });
            }
        }
    }

    pub(crate) fn opinion(&mut self, observer: NodeIndex, subject: NodeIndex) {
        if self.nodes[observer].status != Status::Up {
            // The node re-evaluates all members when it resumes.
            return;
        }
        let life = self.life_seen_by(observer, subject);
        if self.views.opinions[observer][subject] == life {
            return;
        }
        self.views.opinions[observer][subject] = life;
        self.views.changed_at = self.now;
        self.trace.note(&[
            3,
            self.now,
            observer as u64,
            subject as u64,
            life.unwrap_or_default(),
        ]);
        self.trace
            .line(self.now, || format!("n{observer} sees n{subject} as {life:?}"));
        let view = self.view_of(observer);
        self.view_changed(observer, view);
    }

    /// Gives a starting node an accurate view, because it joins before it serves.
    pub(crate) fn join(&mut self, node: NodeIndex, boot: u64) {
        for subject in 0..self.nodes.len() {
            self.views.opinions[node][subject] = self.life_seen_by(node, subject);
        }
        self.views.opinions[node][node] = Some(boot);
        self.views.changed_at = self.now;
    }

    /// Returns the subject's boot if the observer reaches it, directly or through a third node.
    fn life_seen_by(&self, observer: NodeIndex, subject: NodeIndex) -> Option<u64> {
        if observer == subject {
            return Some(self.nodes[subject].boot);
        }
        let up = |node: NodeIndex| self.nodes[node].status == Status::Up;
        let open = |one, other| !self.network.is_cut(one, other);
        let direct = open(observer, subject);
        let around = (0..self.nodes.len()).any(|third| {
            third != observer
                && third != subject
                && up(third)
                && open(observer, third)
                && open(third, subject)
        });
        (up(subject) && (direct || around)).then_some(self.nodes[subject].boot)
    }
}
