//! Writes to the registry: registrations, logouts, heartbeats and replication from the other owner.

use std::collections::{BTreeMap, BTreeSet};

use crate::id::{AccountId, NodeName, SessionId, ViewHash};
use crate::placement::{self, AccountHash};
use crate::presence::owner::{Outgoing, Owner};
use crate::presence::{Buckets, Comparison, Digest, OwnerEffect, Registration, Replication};
use crate::time::Moment;

impl Owner {
    pub(super) fn register(
        &mut self,
        now: Moment,
        from: NodeName,
        request: u64,
        registrations: Vec<Registration>,
        effects: &mut Vec<OwnerEffect>,
    ) {
        let mut refused = Vec::new();
        let mut outgoing = Outgoing::default();
        let mut touched = BTreeSet::new();
        for registration in registrations {
            // Lookups would treat a session on a node outside this view as absent, so refuse it until the
            // views agree.
            let known = self.view.may_have_sessions(&registration.entry.node);
            let place = placement::of_account(&registration.account);
            if !known || !self.is_primary(place) {
                refused.push(registration.entry.session);
                continue;
            }
            self.insert(registration.clone(), now);
            touched.insert(registration.account.clone());
            if let Some(other) = outgoing.to(self.follower_of(place)) {
                other.upserts.push(registration);
            }
        }
        outgoing.send(effects);
        effects.push(OwnerEffect::Registered {
            to: from,
            request,
            refused,
        });
        self.keep_device_limits(now, &touched, effects);
    }

    /// Evicts the sessions above the device limits. An entry is removed when its node reports that the
    /// session has ended.
    fn keep_device_limits(
        &self,
        now: Moment,
        accounts: &BTreeSet<AccountId>,
        effects: &mut Vec<OwnerEffect>,
    ) {
        let Some(limits) = self.config.devices else {
            return;
        };
        let mut yielding: BTreeMap<NodeName, Vec<SessionId>> = BTreeMap::new();
        for account in accounts {
            let place = placement::of_account(account);
            let Some(shard) = self.shards.get(&place.shard()) else {
                continue;
            };
            for entry in limits.excess(self.live(now, shard, place, account)) {
                yielding.entry(entry.node).or_default().push(entry.session);
            }
        }
        effects.extend(
            yielding
                .into_iter()
                .map(|(to, sessions)| OwnerEffect::Yield { to, sessions }),
        );
    }

    /// Evicts again the sessions that have missed their eviction.
    pub(super) fn repeat_evictions(&self, now: Moment, effects: &mut Vec<OwnerEffect>) {
        let crowded = self.crowded.iter().filter(|place| self.is_primary(**place));
        let accounts = crowded.flat_map(|place| self.accounts_at(*place));
        self.keep_device_limits(now, &accounts.cloned().collect(), effects);
    }

    /// Returns whether an account key has more entries, live or not, than the lower device limit. This is
    /// rare, and only such accounts are checked for evictions at each sweep.
    pub(super) fn is_crowded(&self, place: AccountHash) -> bool {
        let limits = self.config.devices;
        limits
            .is_some_and(|limits| self.accounts_at(place).count() > limits.per_account.min(limits.per_class))
    }

    fn accounts_at(&self, place: AccountHash) -> impl Iterator<Item = &AccountId> {
        let shard = self.shards.get(&place.shard());
        shard.into_iter().flat_map(move |shard| shard.accounts_at(place))
    }

    pub(super) fn unregister(
        &mut self,
        now: Moment,
        registrations: Vec<Registration>,
        effects: &mut Vec<OwnerEffect>,
    ) {
        let mut outgoing = Outgoing::default();
        for registration in registrations {
            self.remove(now, &registration);
            let place = placement::of_account(&registration.account);
            if self.is_primary(place)
                && let Some(other) = outgoing.to(self.follower_of(place))
            {
                other.removals.push(registration);
            }
        }
        outgoing.send(effects);
    }

    /// Renews the buckets in which a node's digest matches its sessions here. That holds in any view.
    pub(super) fn compare(
        &mut self,
        now: Moment,
        from: &NodeName,
        view: ViewHash,
        digest: &Digest,
    ) -> Comparison {
        let mut comparison = Comparison {
            view: self.view.hash(),
            differing: Buckets::default(),
            needs_list: true,
        };
        // Only a list can renew the sessions in an external store.
        if self.is_external() {
            return comparison;
        }
        comparison.differing = self.renewals.renew_matching(now, from, digest);
        let is_current = view == comparison.view;
        if is_current && comparison.differing.is_empty() {
            self.missed.remove(from);
            self.heard_from(from, true, &[]);
        }
        comparison.needs_list = is_current && !self.heard.contains(from);
        comparison
    }

    /// Renews the known sessions and returns the missing ones.
    pub(super) fn heartbeat(
        &mut self,
        now: Moment,
        from: &NodeName,
        sessions: Vec<SessionId>,
        effects: &mut Vec<OwnerEffect>,
    ) -> Vec<SessionId> {
        let mut missing = Vec::new();
        let mut outgoing = Outgoing::default();
        // A node that sends digests renews its sessions at the followers itself.
        let replicates = !self.renewals.listed_by(from);
        for session in sessions {
            let Some(place) = self.renewals.renew(now, session) else {
                missing.push(session);
                continue;
            };
            if replicates
                && self.is_primary(place)
                && let Some(other) = outgoing.to(self.follower_of(place))
            {
                other.renewals.push(session);
            }
        }
        outgoing.send(effects);
        missing
    }

    /// Records a heartbeat. Shards are complete once no node's whole list has missing sessions.
    pub(super) fn heard_from(&mut self, from: &NodeName, whole: bool, missing: &[SessionId]) {
        if !missing.is_empty() {
            self.missed.insert(from.clone());
        }
        let counts = whole && !self.missed.remove(from) && self.view.may_have_sessions(from);
        if counts && self.heard.insert(from.clone()) {
            self.complete_if_all_heard();
        }
    }

    pub(super) fn replicated(&mut self, now: Moment, from: NodeName, mut changes: Replication) {
        if self.is_external() {
            // There are no entries here to update, and the session's node reports removals to both owners.
            changes.removals.clear();
            changes.renewals.clear();
        }
        for registration in changes.upserts {
            self.insert(registration, now);
        }
        for registration in changes.removals {
            self.remove(now, &registration);
        }
        for departure in changes.departures {
            self.take_departure(now, departure, 0);
        }
        self.follow_told(now, changes.told);
        let mut lost = false;
        for session in changes.renewals {
            lost |= self.renewals.renew(now, session).is_none();
        }
        if lost {
            self.behind.insert(from);
        }
    }

    fn remove(&mut self, now: Moment, registration: &Registration) {
        let session = registration.entry.session;
        self.removed.insert(session);
        let place = placement::of_account(&registration.account);
        if let Some(shard) = self.shards.get_mut(&place.shard())
            && shard.remove(place, registration)
        {
            self.renewals.remove(session);
        }
        // This also applies to a session that is missing here: its node had not registered it again, and
        // never will.
        self.departed(now, registration.clone(), true);
    }
}
