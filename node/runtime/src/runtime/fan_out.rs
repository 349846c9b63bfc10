//! Sends transient frames to accounts: to every node if that is cheaper than a lookup, and otherwise after a
//! shared one.

use super::Runtime;
use crate::keyed_queues::KeyedQueues;
use crate::session::{Outgoing, Recipients, Relayed};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use tim_core::delivery::goes_to_nodes;
use tim_core::id::{AccountId, NodeName};
use tim_core::placement;

/// Up to this many nodes, a copy for each costs less than a lookup, because copies share their writes with
/// other traffic.
const SMALL_CLUSTER_NODES_MAX: usize = 8;
const LOOKUP_ACCOUNTS_MAX: usize = 8_192;

/// The events that wait for a lookup, by presence primary.
#[derive(Debug, Default)]
pub struct SharedLookups(KeyedQueues<NodeName, (Vec<AccountId>, Outgoing)>);

impl Runtime {
    /// Whether [`Self::relay_to_all_nodes`] reaches all sessions. Only a lookup finds those of other data
    /// centres.
    pub fn can_fan_out(&self) -> bool {
        let data_centers = self.data_centers.as_deref();
        data_centers.is_none_or(|all| all.topology().peers.is_empty())
    }

    /// Whether this many accounts are better served by a copy for each node, whatever its size.
    pub fn fans_out_to(&self, accounts: usize) -> bool {
        self.can_fan_out() && goes_to_nodes(self.view.load().nodes().len(), accounts)
    }

    /// Sends an event to the sessions of some accounts, without waiting. Delivery is best effort.
    pub fn send_event(self: &Arc<Self>, accounts: Arc<[AccountId]>, event: &Outgoing) {
        if accounts.is_empty() {
            return;
        }
        let view = self.view.load();
        if (view.nodes().len() <= SMALL_CLUSTER_NODES_MAX && self.can_fan_out())
            || self.fans_out_to(accounts.len())
        {
            return self.relay_to_all_nodes(&Recipients::Accounts(accounts), event);
        }
        let mut by_primary: HashMap<&NodeName, Vec<AccountId>> = HashMap::new();
        for account in accounts.iter() {
            if let Some(primary) = placement::shard_owners_of(account, &view).primary {
                by_primary.entry(primary).or_default().push(account.clone());
            }
        }
        for (primary, accounts) in by_primary {
            match self.shared_lookups.0.push(primary, (accounts, event.clone())) {
                Some(true) => drop(tokio::spawn(Arc::clone(self).look_up_and_relay(primary.clone()))),
                Some(false) => {}
                None => self.metrics.frames_dropped.add(1, &[]),
            }
        }
    }

    async fn look_up_and_relay(self: Arc<Self>, primary: NodeName) {
        while let Some(events) = self.shared_lookups.0.take(&primary) {
            let next = self.databases.pacer.deferred_until();
            let accounts: HashSet<AccountId> = events
                .iter()
                .flat_map(|(accounts, _)| accounts)
                .cloned()
                .collect();
            let mut found = HashMap::new();
            for some in Vec::from_iter(accounts).chunks(LOOKUP_ACCOUNTS_MAX) {
                found.extend(self.look_up_all(some.to_vec()).await);
            }
            for (accounts, event) in events {
                let sessions = accounts.iter().filter_map(|account| found.get(account));
                self.relay_outgoing(&sessions.flatten().cloned().collect(), &[], &event);
            }
            if primary != self.name
                && let Some(next) = next
            {
                tokio::time::sleep_until(next).await;
            }
        }
    }

    /// Sends a copy to each node of this data centre, which finds its own sessions. It needs
    /// [`Self::can_fan_out`].
    pub fn relay_to_all_nodes(self: &Arc<Self>, to: &Recipients, outgoing: &Outgoing) {
        if outgoing.is_overtaken() {
            return;
        }
        for node in self
            .view
            .load()
            .with_sessions()
            .filter(|node| **node != self.name)
        {
            self.relay_to_peer(node, to.clone(), outgoing);
        }
        self.post_to(to, &outgoing.relayed);
    }

    /// Posts a transient frame to its recipients on this node.
    pub fn post_to(self: &Arc<Self>, to: &Recipients, relayed: &Arc<Relayed>) {
        match to {
            Recipients::Sessions(sessions) => self.post_relayed(sessions.iter().copied(), relayed),
            Recipients::Accounts(accounts) => {
                let sessions = accounts
                    .iter()
                    .flat_map(|account| self.local_accounts.sessions_of(account));
                self.post_relayed(sessions, relayed);
            }
            Recipients::Room(room, except) => self.post_in_room(room, except, relayed),
        }
    }
}
