//! The clusters, the users and the schedule of one run.

use std::collections::{BTreeMap, BTreeSet};

use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tim_core::id::ConversationId;
use tim_federation::{Address, Check, ClusterId, Conversation, HostRecord, RoomName, Rules, Signed};

use super::Report;
use super::checker::Checker;
use super::cluster::{Chat, Cluster, NETWORK, Replica, View};
use super::network::Message;
use crate::queue::Queue;

/// The clusters before this index are honest.
pub(super) const LIAR: usize = 5;
/// The index of the liar's own user, who is the last one.
pub(super) const ACCOMPLICE: usize = 4;
/// The first byte of a body that counts as encrypted.
pub(super) const CIPHERTEXT: u8 = 0xee;
const START_NS: i64 = 1_800_000_000_000_000_000;
const STEP_US: u64 = 50_000;
const STEPS: u64 = 400;
const MAX_REPAIR_ROUNDS: usize = 30;

pub(super) struct World {
    pub(super) random: ChaCha8Rng,
    pub(super) now_us: u64,
    pub(super) rules: Rules<'static>,
    pub(super) clusters: Vec<Cluster>,
    pub(super) users: Vec<Address>,
    pub(super) chats: Vec<Chat>,
    /// Every record that a master key has signed, oldest first.
    pub(super) published: BTreeMap<Address, Vec<Signed<HostRecord>>>,
    /// The users that a room's founder has ever added.
    pub(super) invited: BTreeSet<(ConversationId, Address)>,
    /// The hosts that a user has dropped without waiting for them.
    pub(super) dropped: BTreeSet<(Address, ClusterId)>,
    pub(super) queue: Queue<Message>,
    pub(super) checker: Checker,
    pub(super) report: Report,
    empty: Replica,
}

impl World {
    pub(super) fn new(seed: u64, skipped: Option<Check>) -> Self {
        let mut world = Self::without_chats(seed, skipped, (LIAR + 1, ACCOMPLICE + 1));
        let users = &world.users;
        let room = Conversation::Room(RoomName {
            founder: users[0],
            suffix: world.random.random(),
        });
        let direct = [(0, 1), (2, 3), (1, ACCOMPLICE)]
            .map(|(one, other)| Conversation::Direct(users[one], users[other]));
        world.chats = direct.into_iter().chain([room]).map(Chat::new).collect();
        world.join_network();
        world
    }

    pub(super) fn without_chats(
        seed: u64,
        skipped: Option<Check>,
        (clusters, users): (usize, usize),
    ) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let rules = Rules::new(NETWORK, |_, body| body.first() == Some(&CIPHERTEXT));
        #[cfg(debug_assertions)]
        let rules = rules.skipping(skipped);
        assert!(
            cfg!(debug_assertions) || skipped.is_none(),
            "planted bugs need debug assertions"
        );
        let clusters = (0..clusters).map(|_| Cluster {
            id: ClusterId(random.random()),
            is_up: true,
            clock_offset_ns: random.random_range(-2_000_000_000..2_000_000_000),
            records: BTreeMap::new(),
            replicas: BTreeMap::new(),
            copied: BTreeSet::new(),
        });
        let clusters = clusters.collect();
        let users = (0..users).map(|_| Address(random.random())).collect();
        Self {
            random,
            now_us: 0,
            rules,
            clusters,
            users,
            chats: Vec::new(),
            published: BTreeMap::new(),
            invited: BTreeSet::new(),
            dropped: BTreeSet::new(),
            queue: Queue::default(),
            checker: Checker::default(),
            report: Report::default(),
            empty: Replica::default(),
        }
    }

    pub(super) fn run(mut self) -> Report {
        for step in 0..STEPS {
            self.queue.push(step * STEP_US, Message::Tick);
        }
        self.drain();
        self.repair();
        if self.report.violations.is_empty() {
            self.check_end();
        }
        self.report
    }

    pub(super) fn drain(&mut self) {
        while let Some((at, message)) = self.queue.pop().filter(|_| self.report.violations.is_empty()) {
            self.now_us = at;
            match message {
                Message::Tick => self.tick(),
                Message::Records { to, records } => {
                    records.iter().for_each(|record| self.receive_record(to, record))
                }
                Message::Events(shipment) => self.receive(&shipment),
            }
        }
    }

    fn tick(&mut self) {
        let cluster = self.random.random_range(0..=LIAR);
        let chat = self.any_chat();
        match self.random.random_range(0..100) {
            0..55 => _ = self.act(chat),
            55..75 => _ = self.lie(),
            75..79 => self.change_hosts(),
            79..83 => self.clusters[cluster].is_up = false,
            _ => {}
        }
        self.clusters[self.random.random_range(0..=LIAR)].is_up = true;
        self.look_up(cluster);
        self.maintain(cluster, chat);
        let peer = self.random.random_range(0..=LIAR);
        for chat in self.chats.clone() {
            self.sweep(cluster, peer, chat, 0.1);
        }
    }

    /// Ends the faults. Honest users leave the liar, and the clusters compare heads until nothing changes.
    fn repair(&mut self) {
        self.clusters.iter_mut().for_each(|cluster| cluster.is_up = true);
        for index in 0..ACCOMPLICE {
            let user = self.users[index];
            if self.hosts_of(&user).contains(&LIAR) {
                self.force_move(user);
            }
        }
        for cluster in &mut self.clusters {
            // Users decline the liar's friend requests.
            cluster
                .replicas
                .retain(|id, _| self.chats.iter().any(|chat| chat.id == *id));
            self.published
                .values()
                .flatten()
                .for_each(|record| cluster.learn(record));
        }
        for _ in 0..MAX_REPAIR_ROUNDS {
            let before = self.progress();
            for chat in self.chats.clone() {
                for from in 0..=LIAR {
                    self.maintain(from, chat);
                    (0..=LIAR).for_each(|to| self.sweep(from, to, chat, 0.0));
                    self.drain();
                }
            }
            if self.progress() == before || !self.report.violations.is_empty() {
                return;
            }
        }
        self.violate("D3", "the clusters keep creating events".to_owned());
    }

    fn progress(&self) -> usize {
        let events = |cluster: &Cluster| {
            cluster
                .replicas
                .values()
                .map(|one| one.events.len())
                .sum::<usize>()
        };
        self.clusters
            .iter()
            .map(|cluster| events(cluster) + cluster.copied.len())
            .sum()
    }

    /// Picks a conversation. The room is as likely as all direct conversations together.
    pub(super) fn any_chat(&mut self) -> Chat {
        self.chats[self.random.random_range(0..6).min(3)]
    }

    pub(super) fn pick<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        items.choose(&mut self.random).copied()
    }

    pub(super) fn clock_ns(&self, cluster: usize) -> i64 {
        START_NS + self.now_us.cast_signed() * 1_000 + self.clusters[cluster].clock_offset_ns
    }

    pub(super) fn replica(&self, cluster: usize, chat: Chat) -> &Replica {
        self.clusters[cluster]
            .replicas
            .get(&chat.id)
            .unwrap_or(&self.empty)
    }

    pub(super) fn view(&self, cluster: usize, chat: Chat) -> View<'_> {
        View {
            world: self,
            cluster: &self.clusters[cluster],
            replica: self.replica(cluster, chat),
            chat,
        }
    }

    /// Returns the users that take part in a conversation or once did. A room's founder is the first.
    pub(super) fn participants(&self, chat: Chat) -> Vec<Address> {
        match chat.conversation {
            Conversation::Direct(one, other) => vec![one, other],
            Conversation::Room(name) => {
                let invited = self
                    .invited
                    .range((chat.id, Address([0; 32]))..=(chat.id, Address([0xff; 32])));
                [name.founder]
                    .into_iter()
                    .chain(invited.map(|(_, user)| *user))
                    .collect()
            }
        }
    }

    /// Returns the clusters that have ever hosted a participant, or all of them if there are few.
    pub(super) fn possible_holders(&self, chat: Chat) -> Vec<usize> {
        let mut all = Vec::from_iter(0..self.clusters.len());
        if all.len() > LIAR + 1 {
            let participants = self.participants(chat);
            let records = participants.iter().flat_map(|user| &self.published[user]);
            let hosts: BTreeSet<_> = records.flat_map(|record| &record.hosts).collect();
            all.retain(|index| hosts.contains(&self.clusters[*index].id));
        }
        all
    }

    pub(super) fn count(&mut self, situation: &'static str) {
        *self.report.coverage.entry(situation).or_default() += 1;
    }
}
