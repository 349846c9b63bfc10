//! Departures: accounts whose last session has ended.
//!
//! Both owners of a shard notice each departure: the session's node reports it, the entry expires, or the
//! node leaves the view. The primary announces it unless the account reconnects in time. If the primary fails
//! first, the other owner takes over. A primary with an incomplete shard waits, because the missing sessions
//! register again after a view change.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::id::AccountId;
use crate::placement;
use crate::presence::owner::{Outgoing, Owner};
use crate::presence::{Config, Departure, Lookup, OwnerEffect, Registration, SessionEntry};
use crate::time::Moment;

/// The interval between checks for due departures, in milliseconds. It batches departures, each of which has
/// its own due time.
const LOOK_MS: u64 = 500;
/// The maximum number of departures kept. This node does not announce further ones. Each takes a few hundred
/// bytes.
const HELD_MAX: usize = 500_000;
/// A follower drops a departure after this many milliseconds, assuming that the primary announced it and the
/// notification was lost.
const FOLLOWED_MS: u64 = 3_600_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// The account may still reconnect.
    Waits,
    /// The announcement is in progress.
    BeingTold,
    /// Announced. The departure is kept to recognise a session that expired but is still open.
    Told,
}

#[derive(Debug)]
struct Held {
    sessions: Vec<SessionEntry>,
    step: Step,
    since: Moment,
}

impl Held {
    fn new(now: Moment, sessions: Vec<SessionEntry>) -> Self {
        Self {
            sessions,
            step: Step::Waits,
            since: now,
        }
    }

    fn knows(&self, entry: &SessionEntry) -> bool {
        self.sessions.iter().any(|other| other.session == entry.session)
    }

    fn is_due(&self, now: Moment, config: &Config) -> bool {
        let wait_ms = match self.step {
            Step::Waits => config.absence_ms,
            Step::BeingTold => config.tell_again_ms,
            Step::Told => config.told_kept_ms,
        };
        now.since_ms(self.since) >= wait_ms
    }

    fn of(&self, account: &AccountId) -> Departure {
        Departure {
            account: account.clone(),
            sessions: self.sessions.clone(),
        }
    }
}

/// The departures that an owner has noticed.
#[derive(Debug, Default)]
pub(super) struct Departures {
    held: BTreeMap<AccountId, Held>,
    /// When the next one may be due.
    pub(super) look_at: Option<Moment>,
    /// Sessions of accounts that were announced as offline but are online.
    back: Vec<Registration>,
}

impl Departures {
    fn hold(&mut self, now: Moment, account: AccountId, held: Held) {
        if self.held.len() < HELD_MAX {
            self.held.insert(account, held);
            self.look_at.get_or_insert(now.plus_ms(LOOK_MS));
        }
    }

    /// Records that an account has lost its last session. `ended` is set if the session's node reported it,
    /// and unset if it expired or its node left.
    fn note(&mut self, now: Moment, registration: Registration, ended: bool) {
        let Registration { account, entry } = registration;
        let Some(held) = self.held.get_mut(&account) else {
            return self.hold(now, account, Held::new(now, vec![entry]));
        };
        match (held.step, held.knows(&entry)) {
            // A duplicate report, or the session had expired before.
            (Step::Told, true) => {}
            (Step::Told | Step::BeingTold, false) => *held = Held::new(now, vec![entry]),
            (Step::Waits, false) => {
                held.sessions.push(entry);
                held.since = now;
            }
            // The client gets the full grace period to reconnect.
            (Step::Waits | Step::BeingTold, true) if ended => {
                held.step = Step::Waits;
                held.since = now;
            }
            (Step::Waits | Step::BeingTold, true) => {}
        }
    }

    /// Records that an account has a session.
    pub(super) fn came(&mut self, account: &AccountId, entry: &SessionEntry) {
        let Some(held) = self.held.get(account) else {
            return;
        };
        if held.step == Step::BeingTold {
            // This is resolved when the announcement completes.
            return;
        }
        if held.step == Step::Told && held.knows(entry) {
            self.back.push(Registration {
                account: account.clone(),
                entry: entry.clone(),
            });
        }
        self.held.remove(account);
    }

    /// Returns the sessions of an account's departure.
    pub(super) fn sessions_of(&self, account: &AccountId) -> &[SessionEntry] {
        self.held.get(account).map_or(&[], |held| &held.sessions)
    }

    /// Compares a pending departure with the external store. Returns it if it is to be announced now.
    pub(super) fn verify(
        &mut self,
        now: Moment,
        config: &Config,
        account: &AccountId,
        lookup: Lookup,
    ) -> Option<Departure> {
        let held = self.held.get_mut(account)?;
        match lookup {
            Lookup::Nobody if held.step != Step::Told && held.is_due(now, config) => {
                held.step = Step::BeingTold;
                held.since = now;
                Some(held.of(account))
            }
            Lookup::Nobody => None,
            Lookup::Found(mut entries) | Lookup::Unknown { seen: mut entries } => {
                let entry = entries.pop()?;
                if held.step != Step::Waits {
                    let account = account.clone();
                    self.back.push(Registration { account, entry });
                }
                self.held.remove(account);
                None
            }
        }
    }

    /// Records that the primary has announced a departure.
    fn followed(&mut self, now: Moment, departure: Departure) {
        let told = |entry: &SessionEntry| {
            let mut sessions = departure.sessions.iter();
            sessions.any(|other| other.session == entry.session)
        };
        match self.held.entry(departure.account) {
            Entry::Occupied(mut place) if place.get().sessions.iter().all(told) => {
                let held = place.get_mut();
                held.step = Step::Told;
                held.since = now;
            }
            // The account has logged in and out again since.
            Entry::Occupied(_) | Entry::Vacant(_) => {}
        }
    }

    /// Returns the unannounced departures, with the milliseconds since they were noticed.
    pub(super) fn untold(&self, now: Moment) -> impl Iterator<Item = (Departure, u64)> {
        let untold = self.held.iter().filter(|(_, held)| held.step != Step::Told);
        untold.map(move |(account, held)| (held.of(account), now.since_ms(held.since)))
    }

    /// Emits the accounts that were announced as offline but are online.
    pub(super) fn say_who_is_back(&mut self, effects: &mut Vec<OwnerEffect>) {
        if !self.back.is_empty() {
            effects.push(OwnerEffect::Back(std::mem::take(&mut self.back)));
        }
    }
}

impl Owner {
    /// Records a departure if the removed entry was the account's last.
    pub(super) fn departed(&mut self, now: Moment, registration: Registration, ended: bool) {
        let place = placement::of_account(&registration.account);
        let shard = self.shards.get(&place.shard());
        if shard.is_some_and(|shard| !shard.has(place, &registration.account)) {
            self.departures.note(now, registration, ended);
        }
    }

    /// Adopts a departure that another owner noticed `age_ms` ago.
    pub(super) fn take_departure(&mut self, now: Moment, departure: Departure, age_ms: u64) {
        let place = placement::of_account(&departure.account);
        let shard = self.shards.get(&place.shard());
        let is_gone = shard.is_some_and(|shard| !shard.has(place, &departure.account));
        if is_gone && !self.departures.held.contains_key(&departure.account) {
            let since = Moment(now.0.saturating_sub(age_ms));
            let held = Held::new(since, departure.sessions);
            self.departures.hold(now, departure.account, held);
        }
    }

    /// Records departures that the primary has announced.
    pub(super) fn follow_told(&mut self, now: Moment, told: Vec<Departure>) {
        for departure in told {
            self.departures.followed(now, departure);
        }
    }

    /// Records that the announcement of these departures has completed.
    pub(super) fn told(&mut self, now: Moment, accounts: &[AccountId], effects: &mut Vec<OwnerEffect>) {
        let mut outgoing = Outgoing::default();
        for account in accounts {
            let place = placement::of_account(account);
            let shard = self.shards.get(&place.shard());
            let live = shard.and_then(|shard| self.live(now, shard, place, account).pop());
            let follower = self.follower_of(place).cloned();
            let Some(held) = self.departures.held.get_mut(account) else {
                continue;
            };
            if held.step != Step::BeingTold {
                continue;
            }
            held.step = Step::Told;
            held.since = now;
            if let Some(entry) = live {
                // The account reconnected during the announcement.
                self.departures.held.remove(account);
                let account = account.clone();
                self.departures.back.push(Registration { account, entry });
            } else if let Some(other) = outgoing.to(follower.as_ref()) {
                other.told.push(held.of(account));
            }
        }
        outgoing.send(effects);
        if self.is_external() {
            self.announced(accounts, effects);
        }
    }

    /// Announces the departures whose grace period has passed.
    pub(super) fn tell_departures(&mut self, now: Moment, effects: &mut Vec<OwnerEffect>) {
        if self.departures.look_at.is_none_or(|at| at > now) {
            return;
        }
        let mut gone = Vec::new();
        let mut back = Vec::new();
        let mut outgoing = Outgoing::default();
        let config = &self.config;
        let view = &self.view;
        let shards = &self.shards;
        let name = &self.name;
        let renewals = &self.renewals;
        let is_external = self.is_external();
        self.departures.held.retain(|account, held| {
            if !held.is_due(now, config) {
                return true;
            }
            if held.step == Step::Told {
                return false;
            }
            let place = placement::of_account(account);
            let owners = placement::owners_at(place, view);
            let shard = shards.get(&place.shard());
            let mut entries = shard.into_iter().flat_map(|shard| shard.get(place, account));
            let live = entries
                .rfind(|entry| renewals.is_live(now, entry.session))
                .cloned();
            if let Some(entry) = live {
                // The account reconnected during an announcement whose progress is unknown.
                let account = account.clone();
                back.push(Registration { account, entry });
                return false;
            }
            if owners.primary == Some(name) {
                let is_certain = shard.is_some_and(|shard| shard.is_certain(place.writer()));
                if is_certain && gone.len() < config.max_batch {
                    if !is_external {
                        held.step = Step::BeingTold;
                        held.since = now;
                    }
                    gone.push(held.of(account));
                }
                return true;
            }
            if owners.follower == Some(name) {
                return now.since_ms(held.since) < FOLLOWED_MS;
            }
            // The shard has moved to other owners, which may not have seen the departure.
            match outgoing.to(owners.primary) {
                Some(primary) => {
                    primary.departures.push(held.of(account));
                    false
                }
                None => true,
            }
        });
        self.departures.back.append(&mut back);
        outgoing.send(effects);
        if is_external {
            // Only the store knows whether they have other sessions.
            let accounts: Vec<AccountId> = gone.into_iter().map(|departure| departure.account).collect();
            self.check(&accounts, effects);
        } else if !gone.is_empty() {
            effects.push(OwnerEffect::Gone(gone));
        }
        let is_empty = self.departures.held.is_empty();
        self.departures.look_at = (!is_empty).then(|| now.plus_ms(LOOK_MS));
    }
}

#[cfg(test)]
mod tests;
