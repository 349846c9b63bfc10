//! The reference model of `docs/protocols/private-contacts.md`. Positions and deletions are sets of entries
//! here, not numbers in logs.

use super::action::{
    Action, Connection, Data, Key, Mailbox, Meanwhile, Op, Position, Proof, Site, Token, Topology,
};
use std::collections::{BTreeMap, BTreeSet};

// The nodes' configuration.
pub(super) const TOKENS_PER_DAY: u32 = 12;
pub(super) const ENTRIES_MAX: usize = 80;
pub(super) const BYTES_MAX: usize = 96 << 10;
pub(super) const ENTRY_DAYS: u32 = 10;
pub(super) const IDLE_DAYS: u32 = 40;

pub(super) const ENTRY_BYTES_MAX: usize = 16_384;
pub(super) const PAGE_ENTRIES: usize = 64;
pub(super) const PAGE_BYTES: usize = 64 << 10;
pub(super) const PERIOD_DAYS: u32 = 30;
pub(super) const DAY: i64 = 86_400;
const RECENT_PUTS: usize = 32;
const TOMBSTONE_DAYS: u32 = 61;
/// A partition that outlasts a tombstone can undo its deletion.
const CUT_DAYS_MAX: u32 = 45;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    InvitationExpired = 4103,
    Invalid = 4104,
    Denied = 4105,
    Deleted = 4108,
    NotFound = 4109,
    Full = 4111,
    WrongToken = 4115,
    InvitationUsed = 4117,
}

pub(super) type Verdict = Result<(), Refusal>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    /// Counts all stored puts.
    number: usize,
    pub(super) data: Data,
    day: u32,
    /// The number of the partition during which it was put, and its side.
    apart: Option<(usize, Site)>,
}

impl Entry {
    /// Only entries from different sides of one partition have no order.
    pub(super) fn precedes(&self, other: &Self) -> bool {
        let sides = self.apart.zip(other.apart);
        self.number < other.number && !sides.is_some_and(|(one, other)| one.0 == other.0 && one.1 != other.1)
    }
}

type Entries = BTreeSet<Entry>;

/// A mailbox as one cluster knows it.
#[derive(Clone, Default)]
pub(super) struct Replica {
    writers: BTreeSet<Key>,
    /// The invitation's key and last day.
    invitation: Option<(Key, u32)>,
    pub(super) stored: Entries,
    gone: Entries,
    /// Everything that it has stored, in the order of arrival.
    arrivals: Vec<Data>,
    read_day: u32,
    pub(super) deleted_day: Option<u32>,
}

/// The expected result of a fetch or a subscription.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) entries: Entries,
    pub(super) is_truncated: bool,
    pub(super) is_deleted: bool,
    /// The number and the total size of the mailbox's entries.
    pub(super) used: Option<(usize, usize)>,
}

#[derive(Default)]
pub(super) struct Expected {
    /// One per request.
    pub(super) verdicts: Vec<Verdict>,
    pub(super) reading: Option<Reading>,
    pub(super) events: Vec<(Connection, Mailbox, Reading)>,
}

#[derive(Clone)]
pub(super) struct Model {
    pub(super) topology: Topology,
    /// Day 0 begins a token period. It is always about noon.
    pub(super) today: u32,
    /// By cluster, like the next two.
    pub(super) replicas: [BTreeMap<Mailbox, Replica>; 2],
    pub(super) tokens_issued: [u32; 2],
    pub(super) is_moving: [bool; 2],
    /// The day on which the current partition began.
    pub(super) cut_day: Option<u32>,
    pub(super) n_cuts: usize,
    pub(super) n_entries: usize,
    pub(super) token_periods: BTreeMap<Mailbox, u32>,
    /// The entries that the last position of each non-empty fetch covers. The mailbox is `None` once its
    /// tombstone has expired.
    positions: Vec<(Option<Mailbox>, Entries)>,
    subscriptions: BTreeMap<(Connection, Mailbox), Entries>,
}

fn require(holds: bool, otherwise: Refusal) -> Verdict {
    holds.then_some(()).ok_or(otherwise)
}

impl Replica {
    pub(super) fn used(&self) -> (usize, usize) {
        (
            self.stored.len(),
            self.stored.iter().map(|entry| entry.data.1).sum(),
        )
    }

    fn is_forgotten(&self, today: u32) -> bool {
        self.deleted_day.is_some_and(|day| today > day + TOMBSTONE_DAYS)
    }

    /// Returns whether it has stored the entry.
    fn put(&mut self, key: Key, new_key: Option<Key>, entry: Entry) -> Result<bool, Refusal> {
        if let Some((_, last_day)) = self.invitation.filter(|(invited, _)| *invited == key) {
            if new_key.is_some_and(|new_key| self.writers.contains(&new_key)) {
                return Ok(false);
            }
            require(self.writers.is_empty(), Refusal::InvitationUsed)?;
            require(entry.day <= last_day, Refusal::InvitationExpired)?;
            require(new_key.is_some_and(|new_key| new_key != key), Refusal::Denied)?;
        } else {
            let is_writer = self.writers.contains(&key) && new_key.is_none_or(|new_key| new_key == key);
            require(is_writer || (key, new_key) == (Key::Owner, None), Refusal::Denied)?;
        }
        let mut recent = self.arrivals.iter().rev().take(RECENT_PUTS);
        let is_new = recent.all(|data| *data != entry.data);
        let (count, bytes) = self.used();
        if is_new {
            require(
                count < ENTRIES_MAX && bytes + entry.data.1 <= BYTES_MAX,
                Refusal::Full,
            )?;
            self.store(entry);
        }
        self.writers.extend(new_key);
        Ok(is_new)
    }

    fn store(&mut self, entry: Entry) {
        self.stored.insert(entry);
        self.arrivals.push(entry.data);
    }

    fn remove(&mut self, is_removed: impl FnMut(&Entry) -> bool) {
        self.gone.extend(self.stored.extract_if(.., is_removed));
    }

    fn delete(&mut self, day: u32) {
        *self = Self {
            deleted_day: Some(self.deleted_day.unwrap_or(day).min(day)),
            ..Self::default()
        };
    }

    /// Reads to the end, and advances the position.
    fn read(&self, position: &mut Entries) -> Reading {
        let reading = Reading {
            entries: &self.stored - &*position,
            is_truncated: !self.gone.is_subset(position),
            is_deleted: self.deleted_day.is_some(),
            used: Some(self.used()),
        };
        position.extend(self.stored.union(&self.gone));
        reading
    }

    fn merge(&mut self, other: &Self) {
        if let Some(day) = other.deleted_day.or(self.deleted_day) {
            return self.delete(day);
        }
        self.writers.extend(&other.writers);
        self.invitation = self.invitation.max(other.invitation);
        self.read_day = self.read_day.max(other.read_day);
        self.gone.extend(&other.gone);
        self.remove(|entry| other.gone.contains(entry));
        for entry in &(&other.stored - &self.stored) - &self.gone {
            self.store(entry);
        }
    }
}

impl Model {
    pub(super) fn new(topology: Topology) -> Self {
        Self {
            topology,
            today: 0,
            replicas: Default::default(),
            tokens_issued: [0; 2],
            is_moving: [false; 2],
            cut_day: None,
            n_cuts: 0,
            n_entries: 0,
            token_periods: BTreeMap::new(),
            positions: Vec::new(),
            subscriptions: BTreeMap::new(),
        }
    }

    /// Whether data centres exchange every change before the next step.
    pub(super) fn is_linked(&self) -> bool {
        self.topology == Topology::DataCenters && self.cut_day.is_none()
    }

    /// Returns which fetch a position comes from, counting those with entries.
    pub(super) fn position_index(&self, mailbox: Mailbox, position: Position) -> Option<usize> {
        let mut indexes = (0..self.positions.len()).filter(|index| self.positions[*index].0 == Some(mailbox));
        match position {
            Position::Latest => indexes.next_back(),
            Position::Older => indexes.rev().take(3).last(),
            Position::Start | Position::Malformed => None,
        }
    }

    /// Returns the last day of everything that expires.
    pub(super) fn last_days(&self) -> BTreeSet<u32> {
        let mut days = BTreeSet::from_iter(
            self.token_periods
                .values()
                .map(|period| (period + 2) * PERIOD_DAYS - 1),
        );
        for replica in self.replicas.iter().flat_map(BTreeMap::values) {
            let tombstone = replica.deleted_day.map(|day| day + TOMBSTONE_DAYS);
            days.insert(tombstone.unwrap_or(replica.read_day + IDLE_DAYS));
            days.extend(replica.invitation.map(|(_, last_day)| last_day));
            days.extend(replica.stored.iter().map(|entry| entry.day + ENTRY_DAYS));
        }
        days.split_off(&self.today)
    }

    fn is_possible(&self, action: Action) -> bool {
        match action {
            Action::Move(site) => !self.is_moving[self.topology.cluster(site)],
            Action::Burst(connection, .., Meanwhile::Cutover) => {
                self.is_moving[self.topology.cluster(connection % 2)]
            }
            Action::Cut => self.is_linked(),
            Action::Heal => self.cut_day.is_some(),
            Action::Sleep(days) => {
                let today = self.today + days;
                // A repartition keeps expired tombstones until a later scan, whose time is random.
                let is_forgotten = |replica: &Replica| replica.is_forgotten(today);
                let forgets = self.replicas.iter().flat_map(BTreeMap::values).any(is_forgotten);
                self.cut_day.is_none_or(|day| today <= day + CUT_DAYS_MAX)
                    && !(forgets && self.is_moving.contains(&true))
            }
            _ => true,
        }
    }

    /// Returns `None`, and changes nothing, if the action makes no sense in this state.
    pub(super) fn apply(&mut self, action: Action) -> Option<Expected> {
        let mut expected = self.is_possible(action).then(Expected::default)?;
        match action {
            Action::Tokens(site, mailbox, count) => expected.verdicts.push(self.issue(site, mailbox, count)),
            Action::Call(connection, mailbox, key, proof, op) => {
                let outcome = self.validate(mailbox, key, proof, op);
                let outcome = outcome.and_then(|()| self.call(connection, mailbox, key, op));
                expected
                    .verdicts
                    .push(outcome.map(|reading| expected.reading = reading));
            }
            Action::LoggedIn(..) => expected.verdicts.push(Err(Refusal::Denied)),
            Action::Burst(connection, mailbox, first, count, meanwhile) => {
                let put = |data| {
                    self.call(connection, mailbox, Key::Owner, Op::Put(data, None))
                        .map(drop)
                };
                expected.verdicts = first.series(count).map(put).collect();
                match meanwhile {
                    Meanwhile::Nothing => {}
                    Meanwhile::Crash => self.subscriptions.retain(|(one, _), _| one % 2 != connection % 2),
                    Meanwhile::Cutover => self.is_moving[self.topology.cluster(connection % 2)] = false,
                }
            }
            Action::Reconnect(connection) => self.subscriptions.retain(|(one, _), _| *one != connection),
            Action::Move(site) => self.is_moving[self.topology.cluster(site)] = true,
            Action::Cut => {
                self.cut_day = Some(self.today);
                self.n_cuts += 1;
            }
            Action::Heal => self.cut_day = None,
            Action::Sleep(days) => self.sleep(days),
        }
        if self.is_linked() {
            for (to, from) in [(0, 1), (1, 0)] {
                for (mailbox, other) in self.replicas[from].clone() {
                    self.replicas[to].entry(mailbox).or_default().merge(&other);
                }
            }
        }
        self.subscriptions.retain(|&(connection, mailbox), position| {
            let mut reading = self.replicas[self.topology.cluster(connection % 2)][&mailbox].read(position);
            // Entries that the subscriber has read at the other site may arrive after its last event.
            reading.used.take_if(|_| action == Action::Heal);
            let stays = !reading.is_deleted;
            if reading.is_deleted || reading.is_truncated || !reading.entries.is_empty() {
                expected.events.push((connection, mailbox, reading));
            }
            stays
        });
        Some(expected)
    }

    fn issue(&mut self, site: Site, mailbox: Mailbox, count: u32) -> Verdict {
        let issued = &mut self.tokens_issued[self.topology.cluster(site)];
        require((1..=32).contains(&count), Refusal::Invalid)?;
        require(*issued + count <= TOKENS_PER_DAY, Refusal::Full)?;
        *issued += count;
        self.token_periods.insert(mailbox, self.today / PERIOD_DAYS);
        Ok(())
    }

    /// The refusals that reveal nothing about the mailbox.
    fn validate(&self, mailbox: Mailbox, key: Key, proof: Proof, op: Op) -> Verdict {
        require(key == Key::Owner || matches!(op, Op::Put(..)), Refusal::Denied)?;
        let is_well_formed = match op {
            Op::Create(_, _, seconds) => seconds.is_none_or(|seconds| (1..=30 * DAY).contains(&seconds)),
            Op::Put(data, _) => (1..=ENTRY_BYTES_MAX).contains(&data.1),
            Op::Fetch(position, _) | Op::Trim(position) => position != Position::Malformed,
            Op::Delete => true,
        };
        require(is_well_formed && proof == Proof::Valid, Refusal::Invalid)?;
        let Op::Create(token, ..) = op else { return Ok(()) };
        let period = self.token_periods.get(&mailbox).filter(|_| token == Token::Own);
        require(
            period.is_some_and(|period| self.today / PERIOD_DAYS <= period + 1),
            Refusal::WrongToken,
        )
    }

    fn call(
        &mut self,
        connection: Connection,
        mailbox: Mailbox,
        key: Key,
        op: Op,
    ) -> Result<Option<Reading>, Refusal> {
        let site = connection % 2;
        let today = self.today;
        let mut covered = match op {
            Op::Fetch(position, _) | Op::Trim(position) => self.position_index(mailbox, position),
            _ => None,
        }
        .map_or_else(Entries::new, |index| self.positions[index].1.clone());
        let replicas = &mut self.replicas[self.topology.cluster(site)];
        if let Op::Create(_, writer, seconds) = op {
            replicas.entry(mailbox).or_insert(Replica {
                writers: seconds.is_none().then_some(writer).into_iter().collect(),
                invitation: seconds.map(|seconds| (writer, today + ((DAY / 2 + seconds) / DAY) as u32)),
                read_day: today,
                ..Replica::default()
            });
        }
        let replica = replicas.get_mut(&mailbox).ok_or(Refusal::NotFound)?;
        require(
            replica.deleted_day.is_none() || op == Op::Delete,
            Refusal::Deleted,
        )?;
        match op {
            Op::Create(..) => {}
            Op::Put(data, new_key) => {
                let entry = Entry {
                    number: self.n_entries,
                    data,
                    day: today,
                    apart: self.cut_day.map(|_| (self.n_cuts, site)),
                };
                self.n_entries += usize::from(replica.put(key, new_key, entry)?);
            }
            Op::Trim(_) => replica.remove(|entry| covered.contains(entry)),
            Op::Delete => replica.delete(today),
            Op::Fetch(_, subscribe) => {
                replica.read_day = today;
                let reading = replica.read(&mut covered);
                if !reading.entries.is_empty() {
                    self.positions.push((Some(mailbox), covered.clone()));
                }
                match subscribe {
                    Some(true) => drop(self.subscriptions.insert((connection, mailbox), covered)),
                    Some(false) => drop(self.subscriptions.remove(&(connection, mailbox))),
                    None => {}
                }
                return Ok(Some(reading));
            }
        }
        Ok(None)
    }

    fn sleep(&mut self, days: u32) {
        self.today += days;
        self.subscriptions.clear();
        if days > 0 {
            self.tokens_issued = [0; 2];
        }
        let today = self.today;
        for replicas in &mut self.replicas {
            replicas.retain(|_, replica| {
                replica.remove(|entry| today > entry.day + ENTRY_DAYS);
                if today > replica.read_day + IDLE_DAYS {
                    replica.delete(today);
                }
                !replica.is_forgotten(today)
            });
        }
        for (mailbox, _) in &mut self.positions {
            mailbox.take_if(|mailbox| {
                self.replicas
                    .iter()
                    .all(|replicas| !replicas.contains_key(mailbox))
            });
        }
    }
}
