//! Warms up newly owned shards, from the other owner's snapshot and later writes, or from the heartbeats of
//! all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::{NodeName, ShardId};
use crate::placement::{self, SHARD_COUNT, SHARD_REPLICAS};
use crate::presence::owner::Owner;
use crate::presence::{Departure, OwnerEffect, Registration, Snapshot};
use crate::time::Moment;
use crate::view::View;

impl Owner {
    /// Drops the shards that have moved away, adds new ones, and requests their snapshots from the other
    /// owner.
    pub(super) fn change_view(&mut self, now: Moment, view: Arc<View>, effects: &mut Vec<OwnerEffect>) {
        let before = std::mem::replace(&mut self.view, view);
        self.has_unknown_nodes = true;
        if self.is_external() {
            self.query_lost_nodes(&before, effects);
        }
        if before.hash() == self.view.hash() {
            // Only the set of draining nodes changed, so the complete heartbeats received so far still count.
            self.sweep(now);
            self.complete_if_all_heard();
            return;
        }
        self.heard.clear();
        self.missed.clear();
        let mut to_ask: BTreeMap<NodeName, Vec<ShardId>> = BTreeMap::new();
        for shard in (0..SHARD_COUNT).map(ShardId) {
            let owners = self.view.owners(shard);
            if !owners.contains(&Some(&self.name)) {
                if let Some(dropped) = self.shards.remove(&shard) {
                    for Registration { entry, .. } in dropped.registrations() {
                        self.renewals.remove(entry.session);
                    }
                }
                continue;
            }
            let partner = owners.into_iter().flatten().find(|owner| **owner != self.name);
            let held = self.shards.contains_key(&shard);
            let state = self.shards.entry(shard).or_default();
            let mut newly_primary = false;
            for half in 0..SHARD_REPLICAS {
                let was = held && primary_of(&before, shard, half) == Some(&self.name);
                let is = primary_of(&self.view, shard, half) == Some(&self.name);
                if is && !was {
                    state.set_certain(half, false);
                    newly_primary = true;
                }
            }
            if let Some(partner) = partner.filter(|_| newly_primary || !held) {
                to_ask.entry(partner.clone()).or_default().push(shard);
            }
        }
        self.sweep(now);
        self.count_early_heartbeats();
        for (to, shards) in to_ask {
            effects.push(OwnerEffect::AskSnapshot { to, shards });
        }
    }

    /// Marks the shards as complete once every node that may have sessions has listed them all.
    pub(super) fn complete_if_all_heard(&mut self) {
        if self.view.with_sessions().all(|node| self.heard.contains(node)) {
            let view = &self.view;
            for (shard, state) in &mut self.shards {
                for half in 0..SHARD_REPLICAS {
                    if primary_of(view, *shard, half) == Some(&self.name) {
                        state.set_certain(half, true);
                    }
                }
            }
        }
    }

    /// Requests a snapshot of all shards shared with another owner.
    pub(super) fn ask_snapshot(&self, other: &NodeName, effects: &mut Vec<OwnerEffect>) {
        let shared = |shard: &ShardId| self.view.owners(*shard).contains(&Some(other));
        let shards: Vec<ShardId> = self.shards.keys().copied().filter(shared).collect();
        if !shards.is_empty() {
            effects.push(OwnerEffect::AskSnapshot {
                to: other.clone(),
                shards,
            });
        }
    }

    pub(super) fn snapshots(&self, now: Moment, asker: &NodeName, shards: &[ShardId]) -> Vec<Snapshot> {
        let mut wanted: BTreeSet<ShardId> = shards.iter().copied().collect();
        wanted.retain(|shard| self.shards.contains_key(shard));
        let half =
            |shard| (0..SHARD_REPLICAS).find(|half| primary_of(&self.view, shard, *half) == Some(asker));
        let mut departures: BTreeMap<ShardId, Vec<(Departure, u64)>> = BTreeMap::new();
        for untold in self.departures.untold(now) {
            let shard = placement::shard(&untold.0.account);
            departures.entry(shard).or_default().push(untold);
        }
        wanted
            .into_iter()
            .filter_map(|shard| {
                let state = self.shards.get(&shard)?;
                let live = state.registrations().filter_map(|held| {
                    let age_ms = self.renewals.age_ms(now, held.entry.session)?;
                    Some((held.clone(), age_ms))
                });
                Some(Snapshot {
                    shard,
                    // A requester that is not a primary in this view gets the entries, but they are marked as
                    // incomplete.
                    complete: !self.is_external() && half(shard).is_some_and(|half| state.is_certain(half)),
                    entries: live.collect(),
                    departures: departures.remove(&shard).unwrap_or_default(),
                })
            })
            .collect()
    }

    pub(super) fn snapshot_arrived(&mut self, now: Moment, from: &NodeName, snapshots: Vec<Snapshot>) {
        let expiry_ms = self.config.expiry_ms();
        for snapshot in snapshots {
            for (registration, age_ms) in snapshot.entries {
                let session = registration.entry.session;
                if age_ms < expiry_ms && !self.removed.contains(&session) {
                    self.insert(registration, Moment(now.0.saturating_sub(age_ms)));
                }
            }
            for (departure, age_ms) in snapshot.departures {
                self.take_departure(now, departure, age_ms);
            }
            let shared = self.view.owners(snapshot.shard).contains(&Some(from));
            let halves = (0..SHARD_REPLICAS)
                .find(|half| primary_of(&self.view, snapshot.shard, *half) == Some(&self.name));
            if let (true, Some(half), Some(state)) = (
                snapshot.complete && shared && !self.is_external(),
                halves,
                self.shards.get_mut(&snapshot.shard),
            ) {
                state.set_certain(half, true);
            }
        }
    }
}

/// Returns the primary for one half of a shard's accounts.
fn primary_of(view: &View, shard: ShardId, half: usize) -> Option<&NodeName> {
    let owners = view.owners(shard);
    owners
        .get(half)
        .copied()
        .flatten()
        .or(owners.first().copied().flatten())
}
