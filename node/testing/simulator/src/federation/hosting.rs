//! Standby hosts, moves between hosts, and a host's work after a move.

use bytes::Bytes;
use rand::Rng as _;
use tim_core::conversation::{EntryKind, Operation, RoomOperation, Write};
use tim_core::id::{DeviceClass, Mid};
use tim_federation::{
    Address, Conversation, Header, HostRecord, Record as _, Restate, Scope, Signed, next_version,
};

use super::cluster::{Chat, Key, NETWORK};
use super::world::{ACCOMPLICE, LIAR, World};

pub(super) fn scope(chat: Chat, sender: Address) -> Scope {
    chat.conversation.scope(sender)
}

impl World {
    pub(super) fn join_network(&mut self) {
        for (index, user) in self.users.clone().into_iter().enumerate() {
            let host = if index == ACCOMPLICE {
                LIAR
            } else {
                self.random.random_range(0..=LIAR)
            };
            self.publish(user, &[host]);
            self.clusters[host]
                .copied
                .extend(self.chats.iter().map(|chat| (user, chat.id)));
        }
    }

    /// Signs a new record and gives it to the hosts that it names.
    pub(super) fn publish(&mut self, address: Address, hosts: &[usize]) {
        let versions = self.published.entry(address).or_default();
        let record = HostRecord {
            address,
            version: next_version(
                versions.last().map_or(0, |last| last.version),
                self.now_us / 1_000,
            ),
            hosts: hosts.iter().map(|host| self.clusters[*host].id).collect(),
        };
        if let Ok(record) = Signed::verify(NETWORK, &record.sign(NETWORK, &Key(address.0))) {
            hosts.iter().for_each(|host| self.clusters[*host].learn(&record));
            versions.push(record);
        }
    }

    /// Returns the hosts in a user's newest record, the older one first.
    pub(super) fn hosts_of(&self, user: &Address) -> Vec<usize> {
        let ids = self.published[user]
            .last()
            .into_iter()
            .flat_map(|record| &record.hosts);
        ids.filter_map(|id| self.clusters.iter().position(|cluster| cluster.id == *id))
            .collect()
    }

    fn new_host(&mut self, user: Address) -> Option<usize> {
        let hosts = self.hosts_of(&user);
        let is_new =
            |host: &usize| !hosts.contains(host) && !self.dropped.contains(&(user, self.clusters[*host].id));
        let candidates: Vec<_> = (0..LIAR).filter(is_new).collect();
        self.pick(&candidates)
    }

    pub(super) fn change_hosts(&mut self) {
        let user = self.users[self.random.random_range(0..ACCOMPLICE)];
        match self.hosts_of(&user)[..] {
            _ if self.random.random_bool(0.2) => self.force_move(user),
            [host] => {
                if let Some(standby) = self.new_host(user) {
                    self.publish(user, &[host, standby]);
                    self.count("standby hosts");
                }
            }
            [old, new] if old != LIAR && self.has_handed_over(user, old, new) => {
                self.publish(user, &[new]);
                let record = self.clusters[new].records[&user].clone();
                self.clusters[old].learn(&record);
                self.count("orderly moves");
            }
            _ => {}
        }
    }

    fn has_handed_over(&self, user: Address, old: usize, new: usize) -> bool {
        let mut chats = self
            .chats
            .iter()
            .filter(|chat| self.participants(**chat).contains(&user));
        chats.all(|chat| {
            self.clusters[new].acts_for(user, *chat)
                && self.replica(new, *chat).includes(self.replica(old, *chat))
        })
    }

    /// Moves a user without involving the old hosts, which keep acting for the user until they see the new
    /// record.
    pub(super) fn force_move(&mut self, user: Address) {
        if let Some(host) = self.new_host(user) {
            for old in self.hosts_of(&user) {
                self.dropped.insert((user, self.clusters[old].id));
            }
            self.publish(user, &[host]);
            self.count("forced moves");
        }
    }

    /// A new host first copies a conversation and only then logs its record. In the other order it would void
    /// the history.
    pub(super) fn maintain(&mut self, host: usize, chat: Chat) {
        for user in self.participants(chat) {
            if self.clusters[host].hosts(&user)
                && !self.clusters[host].copied.contains(&(user, chat.id))
                && self.has_copied(host, user, chat)
            {
                self.clusters[host].copied.insert((user, chat.id));
            }
            if !self.clusters[host].acts_for(user, chat) || self.replica(host, chat).events.is_empty() {
                continue;
            }
            if self.replica(host, chat).records.get(&user) != self.clusters[host].records.get(&user) {
                self.restate(host, chat, user, Vec::new());
            }
            let replica = self.clusters[host].replicas.get_mut(&chat.id);
            if replica.is_some_and(|replica| replica.to_restate.remove(&user)) {
                for writes in self.own_registers(host, chat, user) {
                    self.restate(host, chat, user, writes);
                    self.count("restatements");
                }
            }
        }
    }

    /// Returns whether `host` has copied the conversation from the user's other host or, after a forced move,
    /// from the hosts of the contact, founder or members.
    fn has_copied(&self, host: usize, user: Address, chat: Chat) -> bool {
        let mut contacts = self.participants(chat);
        contacts.truncate(if contacts[0] == user { usize::MAX } else { 1 });
        let sources = match self.hosts_of(&user)[..] {
            [older, _] if older != host && !self.clusters[older].acts_for(user, chat) => return false,
            [older, _] if older != host => vec![older],
            _ => contacts
                .iter()
                .flat_map(|contact| self.hosts_of(contact))
                .collect(),
        };
        let own = self.replica(host, chat);
        sources
            .into_iter()
            .all(|source| own.includes(self.replica(source, chat)))
    }

    /// Returns the current values of the registers that a user owns, as the writes of one or more events.
    fn own_registers(&self, host: usize, chat: Chat, user: Address) -> Vec<Vec<Write>> {
        let log = &self.replica(host, chat).log;
        let scope = scope(chat, user);
        // With few users, a ban can name one that was never added.
        let users = if self.users.len() > ACCOMPLICE + 1 {
            self.participants(chat)
        } else {
            self.users.clone()
        };
        let members = users.iter().filter(|member| **member != user).map(|member| {
            let row = log.members.get(&member.account());
            Restate::Member(*member).writes(user, scope, &log.state, row)
        });
        let own = Restate::Own.writes(user, scope, &log.state, None);
        let all = std::iter::once(own).chain(members);
        all.filter(|writes| !writes.is_empty()).collect()
    }

    fn restate(&mut self, host: usize, chat: Chat, user: Address, writes: Vec<Write>) {
        let header = Header {
            writes,
            ..self.silent_header(host, host, chat, user)
        };
        self.originate(host, chat, header, Bytes::new());
    }

    /// Returns the header of an event without effect that follows the log of the cluster `after`.
    pub(super) fn silent_header(&self, origin: usize, after: usize, chat: Chat, sender: Address) -> Header {
        let id = self.clusters[origin].id;
        let log = &self.replica(after, chat).log;
        Header {
            origin: id,
            sender,
            scope: scope(chat, sender),
            mid: Mid::next(self.clock_ns(origin), log.state.last_timestamp_ns, id.number()),
            deps: log.heads(),
            operation: match chat.conversation {
                Conversation::Direct(..) => Operation::AddFriend,
                Conversation::Room(_) => Operation::Room(RoomOperation::Restate),
            },
            kind: EntryKind::Unannounced,
            target: None,
            writes: Vec::new(),
            sender_class: DeviceClass(0),
            client_id: None,
            body_hash: Header::hash_body(&[]),
            record: None,
        }
    }
}
