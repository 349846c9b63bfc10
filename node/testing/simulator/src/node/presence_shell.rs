//! Offline notifications, and presence snapshots for the checker.

use tim_core::engine::Input;
use tim_core::placement;
use tim_core::presence::{Departure, Lookup, OwnerEvent};

use crate::checker::Probe;
use crate::event::NodeIndex;
use crate::node::Status;
use crate::world::World;

impl World {
    /// Reports accounts as offline. Like a real node, it skips an account whose session is still open on a
    /// running node.
    pub(super) fn tell_gone(&mut self, node: NodeIndex, departures: Vec<Departure>) {
        let mut told = Vec::new();
        for departure in departures {
            let lives = departure.sessions.iter().any(|entry| {
                let holder = &self.nodes[self.node_index(&entry.node)];
                holder.status == Status::Up && holder.sessions.contains_key(&entry.session)
            });
            if !lives {
                let account = self.account_index(&departure.account);
                self.checker.told_gone(self.now, account);
                told.push(departure.account);
            }
        }
        self.post(node, Input::Owner(OwnerEvent::Told(told)));
    }

    /// Passes a snapshot of presence to the checker, if all nodes are up and share one view.
    pub(crate) fn probe(&mut self) {
        let now = self.moment();
        let all_up = self.nodes.iter().all(|node| node.status == Status::Up);
        let one_view = self
            .nodes
            .windows(2)
            .all(|pair| pair[0].view.hash() == pair[1].view.hash());
        if !all_up || !one_view {
            return;
        }
        let view = self.nodes[0].view.clone();
        let mut probe = Probe {
            view_changed_at: self.views.changed_at,
            ..Probe::default()
        };
        for node in &self.nodes {
            for (session, held) in &node.sessions {
                let owner = placement::shard_owners_of(&held.account, &view).primary;
                let owner = owner.map(|owner| self.node_index(owner)).unwrap_or_default();
                let lookup = self.nodes[owner].workers[0]
                    .shard
                    .owner()
                    .lookup(now, &held.account);
                let found = matches!(lookup, Lookup::Found(entries)
                    if entries.iter().any(|entry| entry.session == *session));
                probe.sessions.push((*session, found));
                let prefetched = held.machine.prefetched_entries();
                probe.prefetched = probe.prefetched.max(prefetched);
                probe.in_memory = probe.in_memory.max(held.machine.entries_in_memory() - prefetched);
            }
            let owner = node.workers[0].shard.owner();
            probe
                .registered
                .extend(owner.entries(now).map(|(_, entry)| entry.session));
        }
        self.checker
            .probed(self.now, &probe, self.options.device_limits());
    }
}
