//! The presence shards that a node owns.

mod change;
mod departures;
mod external;
mod renewals;
mod warm;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::id::{AccountId, NodeName, SessionId, ShardId, ViewHash};
use crate::placement::{self, AccountHash};
use crate::presence::{
    Config, Lookup, OwnerEffect, OwnerEvent, Registration, Replication, SessionEntry, Shard, StoreKind,
};
use crate::time::{Moment, earliest};
use crate::view::View;
use departures::Departures;
use renewals::Renewals;

/// A follower that stays behind requests snapshots at doubling intervals, of up to this many sweeps.
const SNAPSHOT_SWEEPS_MAX: u32 = 8;

/// All shards that a node owns.
#[derive(Debug)]
pub struct Owner {
    config: Config,
    name: NodeName,
    view: Arc<View>,
    store: StoreKind,
    /// With an external store, shards hold no entries and only record whether they are complete.
    shards: BTreeMap<ShardId, Shard>,
    renewals: Renewals,
    /// Accounts with enough entries that they may exceed a device limit.
    crowded: BTreeSet<AccountHash>,
    /// Accounts in the external store that exceeded a device limit since the last sweep.
    over_limit: BTreeSet<AccountId>,
    /// Whether there may be entries whose node is not in the view. Otherwise a sweep need not scan all
    /// entries.
    has_unknown_nodes: bool,
    /// Nodes that have listed all their sessions under the current view, with none missing here.
    heard: BTreeSet<NodeName>,
    /// With an external store: nodes whose whole list is present, but was sent under another view than this
    /// node's.
    heard_early: BTreeMap<NodeName, ViewHash>,
    /// Nodes whose heartbeat list in progress had sessions that are missing here.
    missed: BTreeSet<NodeName>,
    /// Sessions that ended recently, so that a snapshot in flight does not restore them.
    removed: BTreeSet<SessionId>,
    /// Owners that renewed sessions which are missing here, which means that some of their writes were lost.
    behind: BTreeSet<NodeName>,
    /// Consecutive sweeps at which `behind` was not empty.
    sweeps_behind: u32,
    departures: Departures,
    sweep_at: Moment,
}

impl Owner {
    /// Creates the owner on node `name`, with empty and incomplete shards.
    #[must_use]
    pub fn new(config: Config, name: NodeName, view: Arc<View>, now: Moment) -> Self {
        let mut owner = Self {
            config,
            name,
            view: Arc::new(View::default()),
            store: StoreKind::Embedded,
            shards: BTreeMap::new(),
            renewals: Renewals::new(&config),
            crowded: BTreeSet::new(),
            over_limit: BTreeSet::new(),
            has_unknown_nodes: false,
            heard: BTreeSet::new(),
            heard_early: BTreeMap::new(),
            missed: BTreeSet::new(),
            removed: BTreeSet::new(),
            behind: BTreeSet::new(),
            sweeps_behind: 0,
            departures: Departures::default(),
            sweep_at: now.plus_ms(config.heartbeat_ms),
        };
        // There is no owner to request a snapshot from yet. The first heartbeats of all nodes complete the
        // shards.
        owner.change_view(now, view, &mut Vec::new());
        owner
    }

    /// Handles an event and appends its effects.
    pub fn handle(&mut self, now: Moment, event: OwnerEvent, effects: &mut Vec<OwnerEffect>) {
        match event {
            OwnerEvent::Register {
                from,
                request,
                registrations,
            } => {
                self.register(now, from, request, registrations, effects);
            }
            OwnerEvent::Unregister { registrations } => self.unregister(now, registrations, effects),
            OwnerEvent::Compare { from, view, digest } => {
                let comparison = self.compare(now, &from, view, &digest);
                effects.push(OwnerEffect::Compared { to: from, comparison });
            }
            OwnerEvent::Heartbeat {
                from,
                request,
                view,
                whole,
                sessions,
            } => {
                let missing = self.heartbeat(now, &from, sessions, effects);
                if view == self.view.hash() {
                    self.heard_from(&from, whole, &missing);
                }
                effects.push(OwnerEffect::HeartbeatAnswer {
                    to: from,
                    request,
                    missing,
                });
            }
            OwnerEvent::Replicate { from, changes } => self.replicated(now, from, changes),
            OwnerEvent::SnapshotAsked { from, shards } => {
                let snapshots = self.snapshots(now, &from, &shards);
                effects.push(OwnerEffect::SendSnapshot { to: from, snapshots });
            }
            OwnerEvent::SnapshotArrived { from, snapshots } => self.snapshot_arrived(now, &from, snapshots),
            OwnerEvent::Told(accounts) => self.told(now, &accounts, effects),
            OwnerEvent::ViewChanged(view) => self.change_view(now, view, effects),
            OwnerEvent::Store(event) => self.store_event(now, event, effects),
            OwnerEvent::GiveUp => self.give_up(now, effects),
            OwnerEvent::Timer => self.timer(now, effects),
        }
        self.departures.say_who_is_back(effects);
    }

    fn give_up(&mut self, now: Moment, effects: &mut Vec<OwnerEffect>) {
        self.shards.clear();
        self.renewals.clear();
        let view = std::mem::take(&mut self.view);
        self.change_view(now, view, effects);
    }

    /// Returns when [`OwnerEvent::Timer`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Moment> {
        earliest(Some(self.sweep_at), self.departures.look_at)
    }

    /// Looks up an account's sessions.
    #[must_use]
    pub fn lookup(&self, now: Moment, account: &AccountId) -> Lookup {
        // Hash the account only once, because a large room looks up all its members.
        let place = placement::of_account(account);
        let Some(shard) = self.shards.get(&place.shard()) else {
            return Lookup::Unknown { seen: Vec::new() };
        };
        self.classify_in(shard, place, self.live(now, shard, place, account))
    }

    /// Turns an account's live entries into a lookup result.
    fn classify(&self, place: AccountHash, entries: Vec<SessionEntry>) -> Lookup {
        match self.shards.get(&place.shard()) {
            Some(shard) => self.classify_in(shard, place, entries),
            None => Lookup::Unknown { seen: entries },
        }
    }

    fn classify_in(&self, shard: &Shard, place: AccountHash, entries: Vec<SessionEntry>) -> Lookup {
        if !self.is_primary(place) || !shard.is_certain(place.writer()) {
            Lookup::Unknown { seen: entries }
        } else if entries.is_empty() {
            Lookup::Nobody
        } else {
            Lookup::Found(entries)
        }
    }

    /// Returns the account's unexpired sessions on nodes of the view. Draining nodes count, because their
    /// sessions receive messages until they are closed.
    fn live(&self, now: Moment, shard: &Shard, place: AccountHash, account: &AccountId) -> Vec<SessionEntry> {
        let entries = shard.get(place, account);
        let live = entries.filter(|entry| {
            self.renewals.is_live(now, entry.session) && self.view.may_have_sessions(&entry.node)
        });
        live.cloned().collect()
    }

    /// Returns the number of sessions held, including expired ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.renewals.len()
    }

    /// Whether no session is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.renewals.is_empty()
    }

    /// Returns all unexpired entries, even of incomplete shards. Used for status and by the simulator's
    /// checker.
    pub fn entries(&self, now: Moment) -> impl Iterator<Item = (&AccountId, &SessionEntry)> {
        let held = self.shards.values().flat_map(Shard::registrations);
        let live = held.filter(move |held| self.renewals.is_live(now, held.entry.session));
        live.map(|held| (&held.account, &held.entry))
    }

    fn is_primary(&self, place: AccountHash) -> bool {
        placement::owners_at(place, &self.view).primary == Some(&self.name)
    }

    fn follower_of(&self, place: AccountHash) -> Option<&NodeName> {
        placement::owners_at(place, &self.view).follower
    }

    fn timer(&mut self, now: Moment, effects: &mut Vec<OwnerEffect>) {
        self.tell_departures(now, effects);
        if self.sweep_at > now {
            return;
        }
        self.sweep_at = now.plus_ms(self.config.heartbeat_ms);
        self.sweep(now);
        self.removed.clear();
        let over_limit = Vec::from_iter(std::mem::take(&mut self.over_limit));
        self.check(&over_limit, effects);
        self.repeat_evictions(now, effects);
        let behind = std::mem::take(&mut self.behind);
        self.sweeps_behind = if behind.is_empty() {
            0
        } else {
            self.sweeps_behind.wrapping_add(1)
        };
        if self.sweeps_behind.is_power_of_two() || self.sweeps_behind.is_multiple_of(SNAPSHOT_SWEEPS_MAX) {
            for other in behind {
                self.ask_snapshot(&other, effects);
            }
        }
    }

    /// Removes the entries that have expired or whose node has left the view.
    fn sweep(&mut self, now: Moment) {
        let mut dropped = Vec::new();
        for (session, place) in self.renewals.take_expired(now) {
            let shard = self.shards.get_mut(&place.shard());
            dropped.extend(shard.and_then(|shard| shard.expire(place, session)));
        }
        if std::mem::take(&mut self.has_unknown_nodes) {
            for shard in self.shards.values_mut() {
                for registration in shard.drop_unless(|entry| self.view.may_have_sessions(&entry.node)) {
                    self.renewals.remove(registration.entry.session);
                    dropped.push(registration);
                }
            }
        }
        for registration in dropped {
            self.departed(now, registration, false);
        }
        let mut crowded = std::mem::take(&mut self.crowded);
        crowded.retain(|place| self.is_crowded(*place));
        self.crowded = crowded;
    }

    fn insert(&mut self, mut registration: Registration, renewed: Moment) {
        let place = placement::of_account(&registration.account);
        let Some(shard) = self.shards.get_mut(&place.shard()) else {
            return;
        };
        let entry = &mut registration.entry;
        match self.view.get(&entry.node) {
            // Share the view's allocation of the name, instead of keeping one copy per entry.
            Some(node) => entry.node = node.name.clone(),
            None => self.has_unknown_nodes = true,
        }
        self.departures.came(&registration.account, entry);
        let session = entry.session;
        let node = entry.node.clone();
        if self.store == StoreKind::Embedded && shard.upsert(place, registration) {
            self.renewals.insert(session, &node, place, renewed);
            if self.is_crowded(place) {
                self.crowded.insert(place);
            }
        }
    }
}

/// Writes to replicate, by owner.
#[derive(Debug, Default)]
struct Outgoing(BTreeMap<NodeName, Replication>);

impl Outgoing {
    fn to(&mut self, owner: Option<&NodeName>) -> Option<&mut Replication> {
        owner.map(|owner| self.0.entry(owner.clone()).or_default())
    }

    fn send(self, effects: &mut Vec<OwnerEffect>) {
        effects.extend(
            self.0
                .into_iter()
                .map(|(to, changes)| OwnerEffect::Replicate { to, changes }),
        );
    }
}
