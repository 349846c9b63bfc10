//! Hosts are destroyed one by one, and their users continue at a partner and replace them.
//!
//! The clusters form pairs of partners, and each has one user. A host is destroyed while its last events are
//! still on their way. Its users' devices then resend the messages that the standby lacks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand::Rng as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use tim_core::conversation::{Operation, RoomBody as _, RoomCreation, RoomOperation, RoomProfile};
use tim_core::id::ConversationId;
use tim_federation::{Address, Conversation, RoomName, Scope};

use super::Report;
use super::cluster::Chat;
use super::network::Message;
use super::users::Request;
use super::world::World;

/// One below the simulator's limit.
const ROOM_MEMBERS: usize = 3;
const ROUNDS_MAX: usize = 10;

/// Destroys a tenth of an even number of hosts. With `restores` off, devices resend nothing.
#[must_use]
pub fn run(seed: u64, hosts: usize, restores: bool) -> Report {
    let mut run = Attrition {
        world: World::without_chats(seed, None, (hosts, hosts)),
        sent: BTreeMap::new(),
        restores,
    };
    run.populate();
    let mut victims = Vec::from_iter(0..hosts);
    victims.shuffle(&mut run.world.random);
    for victim in victims.into_iter().take(hosts / 10) {
        run.destroy(victim);
    }
    run.check();
    run.world.report
}

struct Attrition {
    world: World,
    /// The bodies of the acknowledged messages.
    sent: BTreeMap<ConversationId, BTreeSet<Bytes>>,
    restores: bool,
}

/// A message in a device's journal.
struct Written {
    chat: Chat,
    request: Request,
    client_id: i64,
}

impl Attrition {
    /// Gives each user two friends, and founds a room per two users.
    fn populate(&mut self) {
        let mut users = self.world.users.clone();
        for (index, user) in users.iter().enumerate() {
            self.world.publish(*user, &[index, index ^ 1]);
        }
        users.shuffle(&mut self.world.random);
        for (&one, &other) in users.iter().zip(users.iter().cycle().skip(1)) {
            let chat = self.open(Conversation::Direct(one, other));
            for (sender, peer) in [(one, other), (other, one)] {
                self.change(chat, (sender, peer), Operation::AddFriend, Bytes::new());
            }
        }
        for &founder in users.iter().step_by(2) {
            let suffix = self.world.random.random();
            let name = RoomName { founder, suffix };
            let chat = self.open(Conversation::Room(name));
            let creation = RoomCreation {
                id: name.id(),
                private: true,
                profile: RoomProfile::default(),
            };
            let create = Operation::Room(RoomOperation::Create);
            self.change(chat, (founder, founder), create, creation.to_body());
            (1..ROOM_MEMBERS).for_each(|_| self.add_member(chat));
        }
        for chat in self.world.chats.clone() {
            self.write(chat, self.world.participants(chat)[0]);
            self.settle(chat);
        }
    }

    fn open(&mut self, conversation: Conversation) -> Chat {
        let chat = Chat::new(conversation);
        self.world.chats.push(chat);
        for user in self.world.participants(chat) {
            self.enrol(chat, user);
        }
        chat
    }

    /// Notes that a user's hosts have nothing to copy, because the conversation is new to the user.
    fn enrol(&mut self, chat: Chat, user: Address) {
        for host in self.world.hosts_of(&user) {
            self.world.clusters[host].copied.insert((user, chat.id));
        }
        self.look_up(chat);
    }

    fn add_member(&mut self, chat: Chat) {
        let members = self.world.participants(chat);
        let mut others = self.world.users.clone();
        others.retain(|user| !members.contains(user));
        if let Some(&member) = others.choose(&mut self.world.random) {
            self.world.invited.insert((chat.id, member));
            self.enrol(chat, member);
            let pull = Operation::Room(RoomOperation::Pull);
            self.change(chat, (members[0], member), pull, Bytes::new());
        }
    }

    fn change(&mut self, chat: Chat, (sender, peer): (Address, Address), operation: Operation, body: Bytes) {
        let request = Request {
            sender,
            peer,
            operation,
            body,
        };
        let client_id = self.world.random.random();
        self.submit(&Written {
            chat,
            request,
            client_id,
        });
        self.settle(chat);
    }

    fn write(&mut self, chat: Chat, sender: Address) -> Written {
        let (peer, operation) = match chat.conversation.scope(sender) {
            Scope::Direct(peer) => (peer, Operation::Message),
            Scope::Room(_) => (sender, Operation::Room(RoomOperation::Message)),
        };
        let body = self.world.ciphertext();
        self.sent.entry(chat.id).or_default().insert(body.clone());
        let written = Written {
            chat,
            request: Request {
                sender,
                peer,
                operation,
                body,
            },
            client_id: self.world.random.random(),
        };
        self.submit(&written);
        written
    }

    fn submit(
        &mut self,
        Written {
            chat,
            request,
            client_id,
        }: &Written,
    ) {
        self.world.now_us += 1_000;
        let host = self.host_in_use(request.sender);
        if self.world.submit(host, *chat, request, *client_id).is_none() {
            let what = format!("cluster {host} refuses {:?} in {chat:?}", request.operation);
            self.world.violate("D3", what);
        }
    }

    fn host_in_use(&self, user: Address) -> usize {
        let hosts = self.world.hosts_of(&user);
        hosts[usize::from(!self.world.clusters[hosts[0]].is_up)]
    }

    fn destroy(&mut self, victim: usize) {
        let mut users = self.world.users.clone();
        users.retain(|user| self.world.hosts_of(user).contains(&victim));
        let mut chats = self.world.chats.clone();
        chats.retain(|chat| {
            self.world
                .participants(*chat)
                .iter()
                .any(|one| users.contains(one))
        });
        let mut journal = Vec::new();
        for &chat in &chats {
            for sender in self.world.participants(chat) {
                journal.push(self.write(chat, sender));
            }
        }
        journal.retain(|written| self.host_in_use(written.request.sender) == victim);
        self.kill(victim);
        for written in journal {
            let standby = self.host_in_use(written.request.sender);
            if self.restores
                && !self
                    .history(standby, written.chat)
                    .contains(&written.request.body)
            {
                self.submit(&written);
                self.world.count("restored messages");
            }
        }
        self.talk(&chats);
        for user in users {
            let standby = self.host_in_use(user);
            let mut others = Vec::from_iter(0..self.world.clusters.len());
            others.retain(|other| *other != standby && self.world.clusters[*other].is_up);
            let replacement = others[self.world.random.random_range(0..others.len())];
            self.world.publish(user, &[standby, replacement]);
            self.world.count("replaced hosts");
        }
        self.talk(&chats);
        chats.retain(|chat| self.world.participants(*chat).len() == ROOM_MEMBERS);
        for room in chats {
            self.add_member(room);
            self.world.count("members added after a loss");
        }
    }

    /// Erases a cluster. Half of the shipments that it has begun never arrive.
    fn kill(&mut self, victim: usize) {
        let world = &mut self.world;
        world.clusters[victim].is_up = false;
        world.clusters[victim].replicas.clear();
        let pending = Vec::from_iter(std::iter::from_fn(|| world.queue.pop()));
        for (at, message) in pending {
            let is_its_own = matches!(&message, Message::Events(shipment) if shipment.from == victim);
            if !is_its_own || world.random.random_bool(0.5) {
                world.queue.push(at, message);
            }
        }
    }

    fn talk(&mut self, chats: &[Chat]) {
        for &chat in chats {
            for sender in self.world.participants(chat) {
                self.write(chat, sender);
            }
            self.settle(chat);
        }
    }

    fn holders(&self, chat: Chat) -> BTreeSet<usize> {
        let participants = self.world.participants(chat);
        let hosts = participants.iter().flat_map(|user| self.world.hosts_of(user));
        hosts.filter(|host| self.world.clusters[*host].is_up).collect()
    }

    fn look_up(&mut self, chat: Chat) {
        for holder in self.holders(chat) {
            for user in self.world.participants(chat) {
                let newest = self.world.published[&user].last();
                newest
                    .into_iter()
                    .for_each(|record| self.world.clusters[holder].learn(record));
            }
        }
    }

    /// Lets the holders copy, restate and compare heads until nothing changes.
    fn settle(&mut self, chat: Chat) {
        self.look_up(chat);
        let holders = self.holders(chat);
        let progress = |world: &World| -> usize {
            let of =
                |host: &usize| world.replica(*host, chat).events.len() + world.clusters[*host].copied.len();
            holders.iter().map(of).sum()
        };
        for _ in 0..ROUNDS_MAX {
            self.world.drain();
            let before = progress(&self.world);
            for &from in &holders {
                self.world.maintain(from, chat);
                holders
                    .iter()
                    .for_each(|to| self.world.sweep(from, *to, chat, 0.0));
                self.world.drain();
            }
            if progress(&self.world) == before {
                return;
            }
        }
        self.world
            .violate("D3", format!("the holders of {chat:?} keep creating events"));
    }

    fn history(&self, host: usize, chat: Chat) -> Vec<Bytes> {
        let messages = self.world.replica(host, chat).log.history();
        messages.iter().map(|(_, entry)| entry.body.clone()).collect()
    }

    /// Both hosts of every participant serve it, and have each message once.
    fn check(&mut self) {
        for chat in self.world.chats.clone() {
            let expected = Vec::from_iter(self.sent[&chat.id].iter().cloned());
            for user in self.world.participants(chat) {
                for host in self.world.hosts_of(&user) {
                    let mut history = self.history(host, chat);
                    history.sort();
                    let replica = self.world.replica(host, chat);
                    let takes_part = replica.log.state.relations.are_friends() || replica.is_member(&user);
                    if history != expected || !takes_part || !self.world.clusters[host].acts_for(user, chat) {
                        let counts = (history.len(), expected.len(), takes_part);
                        self.world.violate(
                            "D3",
                            format!("cluster {host} has lost part of {chat:?}: {counts:?}"),
                        );
                    }
                }
            }
        }
    }
}
