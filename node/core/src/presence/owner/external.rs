//! The owner's decisions while an external store holds its sessions.

use std::collections::BTreeMap;

use crate::id::{AccountId, NodeName, SessionId, ViewHash};
use crate::placement;
use crate::presence::owner::{Outgoing, Owner};
use crate::presence::{
    Departure, OwnerEffect, Registration, SessionEntry, StoreEvent, StoreKind, StoreRequest, Written,
};
use crate::time::Moment;
use crate::view::View;

impl Owner {
    pub(super) fn is_external(&self) -> bool {
        self.store == StoreKind::External
    }

    pub(super) fn store_event(&mut self, now: Moment, event: StoreEvent, effects: &mut Vec<OwnerEffect>) {
        match event {
            StoreEvent::Reset(store) => {
                self.store = store;
                // No snapshots: the other owner has probably lost the same sessions. Heartbeats restore them.
                self.give_up(now, &mut Vec::new());
            }
            StoreEvent::Registered {
                from,
                request,
                sessions,
            } => {
                let (registrations, entries): (Vec<_>, Vec<_>) = sessions.into_iter().unzip();
                let accounts = registrations.iter().map(|written| written.account.clone());
                let accounts = accounts.zip(entries).collect();
                self.register(now, from, request, registrations, effects);
                self.evict_excess(accounts, effects);
            }
            StoreEvent::Renewed {
                from,
                request,
                view,
                whole,
                missing,
            } => {
                self.renewed(&from, view, whole, &missing);
                effects.push(OwnerEffect::HeartbeatAnswer {
                    to: from,
                    request,
                    missing,
                });
            }
            StoreEvent::Found {
                from,
                request,
                accounts,
            } => {
                let lookups = accounts.into_iter().map(|(account, entries)| {
                    self.classify(placement::of_account(&account), self.in_view(entries))
                });
                effects.push(OwnerEffect::LookupAnswer {
                    to: from,
                    request,
                    lookups: lookups.collect(),
                });
            }
            StoreEvent::Removed(sessions) => self.sessions_removed(now, sessions),
            StoreEvent::Expired(sessions) => self.sessions_expired(sessions, effects),
            StoreEvent::Checked(accounts) => self.checked(now, accounts, effects),
            // Other sessions of these accounts are found when the departures are verified.
            StoreEvent::Orphaned(sessions) => {
                for registration in sessions {
                    self.departed(now, registration, false);
                }
            }
        }
    }

    fn renewed(&mut self, from: &NodeName, view: ViewHash, whole: bool, missing: &[SessionId]) {
        let is_current = view == self.view.hash();
        self.heard_from(from, whole && is_current, missing);
        if whole && !is_current && !self.missed.contains(from) {
            self.heard_early.insert(from.clone(), view);
        } else {
            self.heard_early.remove(from);
        }
    }

    /// Counts the heartbeats of nodes that had the new view first. Snapshots cannot complete an external
    /// store, so the owner would otherwise wait for their next heartbeats. The store also has the sessions
    /// that were refused under the old view.
    pub(super) fn count_early_heartbeats(&mut self) {
        for (from, view) in std::mem::take(&mut self.heard_early) {
            self.heard_from(&from, view == self.view.hash(), &[]);
        }
    }

    /// Requests the sessions of nodes that have left the view. They are only read, because this node's view
    /// may be wrong.
    pub(super) fn query_lost_nodes(&self, before: &View, effects: &mut Vec<OwnerEffect>) {
        let lost = before
            .with_sessions()
            .filter(|node| !self.view.may_have_sessions(node));
        effects.extend(lost.map(|node| OwnerEffect::Store(StoreRequest::Node(node.clone()))));
    }

    fn in_view(&self, mut entries: Vec<SessionEntry>) -> Vec<SessionEntry> {
        entries.retain(|entry| self.view.may_have_sessions(&entry.node));
        entries
    }

    fn sessions_removed(&mut self, now: Moment, sessions: Vec<Written>) {
        for (registration, remaining) in sessions {
            if self.in_view(remaining).is_empty() {
                self.departed(now, registration, true);
            }
        }
    }

    /// Passes each departure to both owners of its account, which may include this node.
    fn sessions_expired(&self, sessions: Vec<Written>, effects: &mut Vec<OwnerEffect>) {
        let mut outgoing = Outgoing::default();
        for (registration, remaining) in sessions {
            if !self.in_view(remaining).is_empty() {
                continue;
            }
            let owners = placement::shard_owners_of(&registration.account, &self.view);
            for owner in [owners.primary, owners.follower] {
                if let Some(changes) = outgoing.to(owner) {
                    changes.departures.push(Departure {
                        account: registration.account.clone(),
                        sessions: vec![registration.entry.clone()],
                    });
                }
            }
        }
        outgoing.send(effects);
    }

    fn checked(
        &mut self,
        now: Moment,
        accounts: Vec<(AccountId, Vec<SessionEntry>)>,
        effects: &mut Vec<OwnerEffect>,
    ) {
        let mut gone = Vec::new();
        for (account, entries) in &accounts {
            let lookup = self.classify(placement::of_account(account), self.in_view(entries.clone()));
            gone.extend(self.departures.verify(now, &self.config, account, lookup));
        }
        if !gone.is_empty() {
            effects.push(OwnerEffect::Gone(gone));
        }
        self.evict_excess(accounts.into_iter().collect(), effects);
    }

    /// Evicts sessions above the device limits. Their accounts are checked again at the next sweep, in case
    /// that is lost.
    fn evict_excess(
        &mut self,
        accounts: BTreeMap<AccountId, Vec<SessionEntry>>,
        effects: &mut Vec<OwnerEffect>,
    ) {
        let Some(limits) = self.config.devices else {
            return;
        };
        let mut evicted: BTreeMap<NodeName, Vec<SessionId>> = BTreeMap::new();
        for (account, entries) in accounts {
            let excess = limits.excess(self.in_view(entries));
            if excess.is_empty() || !self.is_primary(placement::of_account(&account)) {
                continue;
            }
            for entry in excess {
                evicted.entry(entry.node).or_default().push(entry.session);
            }
            self.over_limit.insert(account);
        }
        let evicted = evicted.into_iter();
        effects.extend(evicted.map(|(to, sessions)| OwnerEffect::Yield { to, sessions }));
    }

    /// Cleans up after departures have been announced.
    pub(super) fn announced(&self, accounts: &[AccountId], effects: &mut Vec<OwnerEffect>) {
        // Left to expire, a lost node's sessions would count again if it restarted, and be announced twice.
        let orphans = accounts.iter().flat_map(|account| {
            let entries = self.departures.sessions_of(account).iter();
            let lost = entries.filter(|entry| !self.view.may_have_sessions(&entry.node));
            lost.map(|entry| Registration {
                account: account.clone(),
                entry: entry.clone(),
            })
        });
        let orphans: Vec<Registration> = orphans.collect();
        if !orphans.is_empty() {
            effects.push(OwnerEffect::Store(StoreRequest::Remove(orphans)));
        }
        // Finds the accounts that logged in during the announcement.
        self.check(accounts, effects);
    }

    /// Requests the current entries of accounts, in batches.
    pub(super) fn check(&self, accounts: &[AccountId], effects: &mut Vec<OwnerEffect>) {
        let batches = accounts.chunks(self.config.max_batch);
        effects.extend(batches.map(|batch| OwnerEffect::Store(StoreRequest::Accounts(batch.to_vec()))));
    }
}

#[cfg(test)]
mod tests;
