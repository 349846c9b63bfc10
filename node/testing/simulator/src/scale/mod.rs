//! Counts the work of a cluster with one database per four nodes, at equal load per node.
//!
//! The engine, sessions, dispatcher, journal reader, cycle and cache index are the node's own. The rest is
//! modelled: databases respond at once except to a commit, all nodes change their view together, and clients
//! confirm at once. So is the wiring of app traffic: each delivered message causes one sync, one read
//! position and one cursor update in the node's next cycle.

#![allow(clippy::unwrap_used, reason = "the names and the map are made here")]

mod database;
mod node;

use std::sync::Arc;

use bytes::Bytes;
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tim_core::conversation::{Operation, RoomOperation, Submission};
use tim_core::engine::{Input, PeerMessage};
use tim_core::id::{
    AccountId, ContentHash, ConversationId, DatabaseName, DeviceClass, Generation, MessageKey, NodeName,
    SessionId,
};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::placement;
use tim_core::view::{NodeInfo, View};

use crate::queue::Queue;
use database::Databases;
use node::{Event, Node};

const SESSIONS_PER_NODE: usize = 32;
/// The direct conversations that each account begins.
const FRIENDS: usize = 2;
const OFFLINE_MEMBERS: usize = 200;
/// The time until a crash is detected.
const DETECTION_MS: u64 = 3_000;
const FREEZE_MS: u64 = 5_000;
/// The sessions' check interval. It is short, so that a run contains several checks.
const CHECK_MS: u64 = 10_000;

/// The work of all nodes during one [`Cluster::run`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Work {
    /// Submitted messages.
    pub messages: usize,
    /// Submissions, pushes, looked-up accounts and their responses between nodes, without the upkeep of
    /// presence and lanes.
    pub peer_items: usize,
    /// Accounts looked up at another node.
    pub lookups: usize,
    /// By sessions, and by syncs for which the index does not know what has changed.
    pub conversations_read: usize,
    pub journal_reads: usize,
    /// All other database calls.
    pub batches: usize,
}

/// What happens to the last node, which has homes and presence shards but no sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Drain,
    /// After a kill or a drain.
    Join,
    /// A round trip to it takes 1 s from now on.
    Slow,
    /// The first node, which has sessions, stops for 5 s without being marked as failed.
    Freeze,
}

/// Session `n` belongs to account `n`. All accounts are members of one large room.
pub struct Cluster {
    now: u64,
    random: ChaCha8Rng,
    queue: Queue<(usize, Event)>,
    /// With and without the last node.
    views: [Arc<View>; 2],
    map: Arc<PartitionMap>,
    names: Vec<NodeName>,
    nodes: Vec<Node>,
    accounts: Vec<AccountId>,
    lists: Vec<Vec<ConversationId>>,
    /// The sender and the recipient in each direct conversation.
    pairs: Vec<(usize, usize, ConversationId)>,
    next_pair: usize,
    databases: Databases,
    work: Work,
    undelivered: isize,
}

impl Cluster {
    /// Starts the nodes and logs all clients in.
    #[must_use]
    pub fn new(n_nodes: usize) -> Self {
        let names = Vec::from_iter((0..n_nodes).map(|n| NodeName::new(format!("n{n:03}")).unwrap()));
        let database = |n| {
            (
                DatabaseName::new(format!("d{n}")).unwrap(),
                HomePlacement::PerConversation,
            )
        };
        let map = Arc::new(PartitionMap::even(&Vec::from_iter((0..n_nodes / 4).map(database))).unwrap());
        let online = (n_nodes - 1) * SESSIONS_PER_NODE;
        let accounts =
            Vec::from_iter((0..online + OFFLINE_MEMBERS).map(|n| AccountId::new(format!("a{n}")).unwrap()));
        let databases = Databases::new(&accounts);
        let mut cluster = Self {
            now: 0,
            random: ChaCha8Rng::seed_from_u64(1),
            queue: Queue::default(),
            views: [view(&names), view(&names[..n_nodes - 1])],
            nodes: Vec::new(),
            lists: vec![vec![databases.room]; online],
            pairs: Vec::new(),
            next_pair: 0,
            work: Work::default(),
            undelivered: 0,
            map,
            names,
            accounts,
            databases,
        };
        for distance in 1..=FRIENDS {
            for from in 0..online {
                let to = (from + distance) % online;
                let conversation =
                    placement::direct_conversation(&cluster.accounts[from], &cluster.accounts[to]);
                cluster.pairs.push((from, to, conversation));
                cluster.lists[from].push(conversation);
                cluster.lists[to].push(conversation);
            }
        }
        for index in 0..n_nodes {
            let node = cluster.new_node(index);
            cluster.nodes.push(node);
            cluster.later(0, index, Event::Tick);
        }
        cluster.run(500, 0);
        (0..online).for_each(|account| cluster.log_in(account));
        cluster.run(500, 0);
        cluster
    }

    /// Returns the total length of the sessions' lists.
    #[must_use]
    pub fn conversations(&self) -> usize {
        self.lists.iter().map(Vec::len).sum()
    }

    /// Returns the frames that clients should have received, less those that they have.
    #[must_use]
    pub fn undelivered(&self) -> isize {
        self.undelivered
    }

    /// Runs while each node's clients send `rate` direct messages per second.
    pub fn run(&mut self, duration_ms: u64, rate: u64) -> Work {
        for _ in 0..duration_ms * rate * (self.nodes.len() as u64 - 1) / 1_000 {
            let (from, to, conversation) = self.pairs[self.next_pair % self.pairs.len()];
            let after_ms = self.random.random_range(0..duration_ms);
            self.next_pair += 1;
            self.undelivered += 2;
            self.submit(after_ms, (from, to), conversation, Operation::Message);
        }
        self.later(duration_ms, 0, Event::End);
        while let Some((at, (node, event))) = self.queue.pop() {
            self.now = at;
            if matches!(event, Event::End) {
                break;
            }
            self.handle(node, event);
        }
        std::mem::take(&mut self.work)
    }

    pub fn send_to_room(&mut self) {
        self.undelivered += self.lists.len().cast_signed();
        self.submit(
            0,
            (0, 0),
            self.databases.room,
            Operation::Room(RoomOperation::Message),
        );
    }

    pub fn inject(&mut self, fault: Fault) {
        let last = self.nodes.len() - 1;
        let [with, without] = self.views.clone();
        match fault {
            Fault::Kill => {
                self.nodes[last].is_down = true;
                self.change_view(DETECTION_MS, &without);
            }
            Fault::Drain => {
                let leaving = View::clone(&without).with_leaving([self.names[last].clone()]);
                self.change_view(0, &Arc::new(leaving));
                self.post(0, last, Input::GiveUp);
            }
            Fault::Join => {
                self.nodes[last] = self.new_node(last);
                self.change_view(0, &with);
            }
            Fault::Slow => self.nodes[last].latency_ms = 500,
            Fault::Freeze => {
                self.nodes[0].frozen_until = self.now + FREEZE_MS;
                self.post(0, 0, Input::GiveUp);
            }
        }
    }

    fn change_view(&mut self, after_ms: u64, view: &Arc<View>) {
        for node in 0..self.nodes.len() {
            self.post(after_ms, node, Input::View(Arc::clone(view)));
        }
    }

    fn submit(
        &mut self,
        after_ms: u64,
        (from, to): (usize, usize),
        conversation: ConversationId,
        operation: Operation,
    ) {
        let submission = Submission {
            key: MessageKey(self.random.random()),
            conversation,
            sender: self.accounts[from].clone(),
            peer: self.accounts[to].clone(),
            sender_class: DeviceClass(1),
            operation,
            client_id: None,
            content_hash: ContentHash::default(),
            attempt: 0,
            vouched: false,
            key_epoch: None,
            body: Bytes::new(),
            replicated: None,
            federated: None,
            claim: None,
        };
        self.work.messages += 1;
        self.post(
            after_ms,
            self.node_of(from),
            Input::Submit(SessionId(from as u64), submission),
        );
    }

    fn send(&mut self, from: usize, to: &NodeName, message: PeerMessage) {
        self.work.peer_items += match &message {
            PeerMessage::Submit(..) | PeerMessage::Answer(..) => 1,
            PeerMessage::Deliver(pushes) => pushes.len(),
            PeerMessage::LookupAnswer(_, results) => results.len(),
            PeerMessage::Lookup(_, _, accounts) => {
                self.work.lookups += accounts.len();
                accounts.len()
            }
            _ => 0,
        };
        let to = self.names.binary_search(to).unwrap();
        let latency_ms = self.nodes[from].latency_ms.max(self.nodes[to].latency_ms);
        self.post(latency_ms, to, Input::Received(self.names[from].clone(), message));
    }

    fn node_of(&self, account: usize) -> usize {
        account % (self.names.len() - 1)
    }

    fn post(&mut self, after_ms: u64, node: usize, input: Input) {
        self.later(after_ms, node, Event::Engine(Box::new(input)));
    }

    fn later(&mut self, after_ms: u64, node: usize, event: Event) {
        self.queue.push(self.now + after_ms, (node, event));
    }
}

pub(crate) fn view(names: &[NodeName]) -> Arc<View> {
    let nodes = names.iter().map(|name| NodeInfo {
        name: name.clone(),
        zone: name.to_string(),
        boot_generation: Generation(1),
    });
    Arc::new(View::new(nodes.collect()))
}
