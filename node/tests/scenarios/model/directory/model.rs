//! The accounts and rooms of the tenants, and the histories that change them. Both are known by their
//! numbers.

use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const DOMAINS: [&str; 3] = ["", "shop", "bank"];
const STEPS: usize = 36;
const ACCOUNTS: usize = 18;
const ROOMS: usize = 8;

/// Returns the domain of an account's name.
pub(super) fn domain(account: usize) -> &'static str {
    DOMAINS[account % DOMAINS.len()]
}

pub(super) fn is_bot(account: usize) -> bool {
    account >= ACCOUNTS - DOMAINS.len()
}

/// Such an account starts without a recorded domain, and so in the default tenant.
pub(super) fn is_old(account: usize) -> bool {
    [1, 2, 4].contains(&account)
}

/// A pair is an account and a room.
#[derive(Debug, Clone, Copy)]
pub(super) enum Step {
    Create(usize),
    /// Records an old account's domain.
    Place(usize),
    Ban(usize),
    /// With whether its messages are kept.
    Delete(usize, bool),
    Found(usize, usize),
    Join(usize, usize),
    HandOver(usize, usize),
    Say(usize, usize),
    Cancel(usize),
    /// Empties the index, as if an earlier release had written all rows.
    Upgrade,
    Erase(&'static str),
}

#[derive(Default)]
struct Room {
    founder: usize,
    /// In the order of joining. A cancelled room has none.
    members: Vec<usize>,
    senders: Vec<usize>,
}

#[derive(Default)]
pub(super) struct Model {
    /// The tenant of each account, or `None` once it is deleted.
    accounts: BTreeMap<usize, Option<&'static str>>,
    banned: BTreeSet<usize>,
    rooms: BTreeMap<usize, Room>,
}

impl Model {
    fn tenant(&self, account: usize) -> Option<&'static str> {
        self.accounts.get(&account).copied().flatten()
    }

    /// Returns the rooms that are not cancelled.
    fn rooms_in(&self, tenant: Option<&str>) -> Vec<(&usize, &Room)> {
        let is_in = |room: &Room| {
            !room.members.is_empty() && (tenant.is_none() || self.tenant(room.founder) == tenant)
        };
        self.rooms.iter().filter(|(_, room)| is_in(room)).collect()
    }

    pub(super) fn allows(&self, step: Step) -> bool {
        let acts = |account: usize| {
            self.tenant(account).is_some() && !is_bot(account) && !self.banned.contains(&account)
        };
        let open = |room: usize| {
            self.rooms
                .get(&room)
                .filter(|room| !room.members.is_empty() && acts(room.founder))
        };
        let is_member =
            |account: usize, room: usize| open(room).is_some_and(|room| room.members.contains(&account));
        match step {
            Step::Create(account) => !self.accounts.contains_key(&account),
            // It must leave no relation between two tenants.
            Step::Place(account) => {
                let is_apart = |room: &Room| {
                    !room.members.contains(&account)
                        || room
                            .members
                            .iter()
                            .chain(&room.senders)
                            .all(|other| *other == account)
                };
                is_old(account) && self.tenant(account) == Some("") && self.rooms.values().all(is_apart)
            }
            Step::Ban(account) => acts(account),
            Step::Delete(account, _) => self.tenant(account).is_some(),
            Step::Found(account, room) => acts(account) && !self.rooms.contains_key(&room),
            Step::Join(account, room) => {
                let is_within =
                    open(room).is_some_and(|room| self.tenant(room.founder) == self.tenant(account));
                acts(account) && is_within && !is_member(account, room)
            }
            Step::HandOver(account, room) => {
                acts(account) && is_member(account, room) && self.rooms[&room].founder != account
            }
            Step::Say(account, room) => acts(account) && is_member(account, room),
            Step::Cancel(room) => open(room).is_some(),
            Step::Upgrade | Step::Erase(_) => !self.rooms_in(None).is_empty(),
        }
    }

    pub(super) fn apply(&mut self, step: Step) {
        match step {
            Step::Create(account) if is_old(account) => _ = self.accounts.insert(account, Some("")),
            Step::Create(account) | Step::Place(account) => {
                _ = self.accounts.insert(account, Some(domain(account)))
            }
            Step::Ban(account) => _ = self.banned.insert(account),
            Step::Delete(account, keeps) => {
                self.accounts.insert(account, None);
                for room in self.rooms.values_mut() {
                    room.members.retain(|member| *member != account);
                    room.senders.retain(|sender| keeps || *sender != account);
                    if room.founder == account {
                        room.founder = room.members.first().copied().unwrap_or(account);
                    }
                }
            }
            Step::Found(account, room) => {
                self.apply(Step::Join(account, room));
                self.apply(Step::HandOver(account, room));
            }
            Step::Join(account, room) => self.rooms.entry(room).or_default().members.push(account),
            Step::HandOver(account, room) => self.rooms.entry(room).or_default().founder = account,
            Step::Say(account, room) => self.rooms.entry(room).or_default().senders.push(account),
            Step::Cancel(room) => self.rooms.entry(room).or_default().members.clear(),
            Step::Upgrade => {}
            Step::Erase(tenant) => {
                for account in 0..ACCOUNTS {
                    if self.tenant(account) == Some(tenant) {
                        self.apply(Step::Delete(account, false));
                    }
                }
            }
        }
    }

    /// Returns each row as its number, its tenant, and whether it is banned or how many members it has.
    pub(super) fn list(&self, list: &str, tenant: Option<&str>) -> Vec<(usize, String, usize)> {
        let mut rows = Vec::new();
        for (number, room) in self.rooms_in(tenant).into_iter().filter(|_| list == "rooms") {
            rows.push((
                *number,
                self.tenant(room.founder).unwrap().to_owned(),
                room.members.len(),
            ));
        }
        for (number, own) in &self.accounts {
            let own_list = if is_bot(*number) { "bots" } else { "accounts" };
            if list == own_list && (tenant.is_none() || *own == tenant) {
                rows.extend(
                    own.map(|own| (*number, own.to_owned(), usize::from(self.banned.contains(number)))),
                );
            }
        }
        rows
    }

    /// Returns the sorted texts of a tenant's messages.
    pub(super) fn texts(&self, tenant: &str) -> Vec<String> {
        let mut texts = Vec::new();
        for (number, room) in self.rooms_in(Some(tenant)) {
            texts.extend(room.senders.iter().map(|sender| format!("{sender} in {number}")));
        }
        texts.sort();
        texts
    }
}

pub(super) fn history(seed: u64) -> Vec<Step> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut model = Model::default();
    let mut steps = Vec::new();
    for _ in 0..100 * STEPS {
        let account = random.random_range(0..ACCOUNTS);
        let room = random.random_range(0..ROOMS);
        let step = match random.random_range(0..200_u32) {
            0..20 => Step::Create(account),
            20..35 => Step::Place(account),
            35..38 => Step::Ban(account),
            38..43 => Step::Delete(account, random.random()),
            43..63 => Step::Found(account, room),
            63..110 => Step::Join(account, room),
            110..140 => Step::HandOver(account, room),
            140..196 => Step::Say(account, room),
            196..198 => Step::Cancel(room),
            198 => Step::Upgrade,
            _ => Step::Erase(domain(account)),
        };
        if steps.len() < STEPS && model.allows(step) {
            model.apply(step);
            steps.push(step);
        }
    }
    steps
}
