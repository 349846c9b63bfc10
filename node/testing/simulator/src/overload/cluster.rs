//! Nodes with a finite rate of work, so that their queues and timeouts can feed each other.
//!
//! A node handles its inputs in order, and each takes the time that [`cost_us`] gives. It runs the real
//! engine. Chat and gossip are not simulated: they only reduce the share of the CPU that is left.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tim_core::engine::{self, Effect, Input, PeerMessage, Shard};
use tim_core::id::{DatabaseName, NodeName, SessionId};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::time::Moment;
use tim_core::view::View;

use crate::options::{MILLISECOND, SECOND};
use crate::queue::Queue;

/// The CPU time of sending or receiving a message, and of each session entry in it, in microseconds.
const MESSAGE_US: u64 = 100;
const ENTRY_US: u64 = 4;
/// Listed session IDs that cost as much as one entry.
const IDS_PER_ENTRY: usize = 20;
const LATENCY: u64 = MILLISECOND / 2;
/// As on real links, a call fails after this time, although the peer still handles it.
const CALL_TIMEOUT: u64 = 5 * SECOND;

enum Task {
    Input(Input),
    /// A message from a node, and the number of its call.
    Call(usize, u64, PeerMessage),
}

enum Event {
    Task(Box<Task>),
    Response(u64, Box<PeerMessage>),
    Timeout(u64),
    /// The node's current task has ended, or its timer is due.
    Wake,
    End,
}

struct Node {
    shard: Shard,
    tasks: VecDeque<Task>,
    busy_until: u64,
    wakes_at: Option<u64>,
}

/// What the nodes have done so far.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// Sent to other nodes.
    pub(super) registrations: usize,
    /// An estimate of the encoded size of the messages between nodes.
    pub(super) bytes: usize,
    /// Accounts that were reported offline.
    pub(super) offline: usize,
    /// The longest time from a login to its registration.
    pub(super) slowest_login: u64,
}

pub(super) struct Cluster {
    pub(super) now: u64,
    /// How many times longer work takes than on an idle core.
    pub(super) slowdown: u64,
    pub(super) counts: Counts,
    /// When the unregistered logins began.
    pub(super) logins: BTreeMap<SessionId, u64>,
    names: Vec<NodeName>,
    nodes: Vec<Node>,
    queue: Queue<(usize, Event)>,
    /// The callee of each open call, and the request's number if it is a registration.
    calls: BTreeMap<u64, (usize, Option<u64>)>,
    last_call: u64,
}

impl Cluster {
    /// Starts one node for each of the sorted names, with the view of the same index.
    pub(super) fn new(config: &engine::Config, names: Vec<NodeName>, views: &[Arc<View>]) -> Self {
        let database = (DatabaseName::new("d0").unwrap(), HomePlacement::PerConversation);
        let map = Arc::new(PartitionMap::even(&[database]).unwrap());
        let nodes = names.iter().zip(views).map(|(name, view)| Node {
            shard: Shard::all(1, config, name, (view, &map), &Default::default(), Moment(0), 0).remove(0),
            tasks: VecDeque::new(),
            busy_until: 0,
            wakes_at: None,
        });
        Self {
            now: 0,
            slowdown: 0,
            counts: Counts::default(),
            logins: BTreeMap::new(),
            nodes: nodes.collect(),
            names,
            queue: Queue::default(),
            calls: BTreeMap::new(),
            last_call: 0,
        }
    }

    pub(super) fn shard(&self, name: &NodeName) -> &Shard {
        &self.nodes[self.index(name)].shard
    }

    fn index(&self, name: &NodeName) -> usize {
        self.names.binary_search(name).unwrap()
    }

    /// Queues an input. A node does nothing before its first.
    pub(super) fn post(&mut self, at: u64, node: usize, input: Input) {
        self.queue
            .push(at, (node, Event::Task(Box::new(Task::Input(input)))));
    }

    pub(super) fn run(&mut self, duration: u64) {
        self.queue.push(self.now + duration, (0, Event::End));
        while let Some((at, (node, event))) = self.queue.pop() {
            self.now = at;
            let task = match event {
                Event::End => return,
                Event::Task(task) => Some(*task),
                Event::Response(call, response) => self
                    .calls
                    .remove(&call)
                    .map(|(callee, _)| Task::Input(Input::Received(self.names[callee].clone(), *response))),
                Event::Timeout(call) => self.calls.remove(&call).and_then(|(callee, request)| {
                    let message = PeerMessage::Register(request?, Vec::new());
                    Some(Task::Input(Input::SendFailed(
                        self.names[callee].clone(),
                        message,
                    )))
                }),
                Event::Wake => {
                    self.nodes[node].wakes_at.take_if(|due| *due <= at);
                    None
                }
            };
            self.nodes[node].tasks.extend(task);
            self.work(node);
        }
    }

    /// Begins the node's next task if it is free, and schedules the one after.
    fn work(&mut self, index: usize) {
        let now = Moment(self.now / MILLISECOND);
        let node = &mut self.nodes[index];
        if node.busy_until <= self.now {
            let is_due = node.shard.deadline().is_some_and(|deadline| deadline <= now);
            let task = if is_due {
                Some(Task::Input(Input::Timer))
            } else {
                node.tasks.pop_front()
            };
            if let Some(task) = task {
                self.perform(index, now, task);
            }
        }
        let node = &mut self.nodes[index];
        let deadline = node.shard.deadline().filter(|_| node.tasks.is_empty());
        let next = deadline
            .map_or(0, |deadline| deadline.0 * MILLISECOND)
            .max(node.busy_until)
            .max(self.now);
        if node.wakes_at.is_none_or(|at| at > next) {
            node.wakes_at = Some(next);
            self.queue.push(next, (index, Event::Wake));
        }
    }

    fn perform(&mut self, index: usize, now: Moment, task: Task) {
        let node = &mut self.nodes[index];
        let mut effects = Vec::new();
        node.busy_until = self.now;
        match task {
            Task::Input(input) => {
                if let Input::Received(_, message) = &input {
                    node.busy_until += cost_us(message) * self.slowdown;
                }
                node.shard.handle(now, input, &mut effects);
            }
            Task::Call(from, call, message) => {
                node.busy_until += cost_us(&message) * self.slowdown;
                let caller = self.names[from].clone();
                if let Some(response) = node.shard.call(now, caller, message, &mut effects) {
                    let at = self.transmit(index, &response);
                    self.queue
                        .push(at, (from, Event::Response(call, Box::new(response))));
                }
            }
        }
        for effect in effects {
            match effect {
                Effect::Send(to, message) => self.send(index, self.index(&to), message),
                Effect::Gone(departures) => self.counts.offline += departures.len(),
                Effect::Registered(session) => {
                    let latency = self.logins.remove(&session).map_or(0, |began| self.now - began);
                    self.counts.slowest_login = self.counts.slowest_login.max(latency);
                }
                _ => {}
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, message: PeerMessage) {
        let at = self.transmit(from, &message);
        self.last_call += 1;
        let call = self.last_call;
        let mut request = None;
        if let PeerMessage::Register(number, registrations) = &message {
            self.counts.registrations += registrations.len();
            request = Some(*number);
        }
        self.calls.insert(call, (to, request));
        self.queue.push(at + CALL_TIMEOUT, (from, Event::Timeout(call)));
        self.queue
            .push(at, (to, Event::Task(Box::new(Task::Call(from, call, message)))));
    }

    /// Charges the sender for a message, and returns when it arrives.
    fn transmit(&mut self, from: usize, message: &PeerMessage) -> u64 {
        let (entries, ids) = contents(message);
        self.counts.bytes += 32 + 64 * entries + 9 * ids;
        let node = &mut self.nodes[from];
        node.busy_until += cost_us(message) * self.slowdown;
        node.busy_until + LATENCY
    }
}

/// Returns the number of session entries in a message, and that of its IDs and sums.
fn contents(message: &PeerMessage) -> (usize, usize) {
    use PeerMessage::{
        Compare, Heartbeat, HeartbeatAnswer, Register, Registered, Replicate, Snapshots, Unregister,
    };
    match message {
        Register(_, entries) | Unregister(entries) => (entries.len(), 0),
        Heartbeat { sessions, .. } | HeartbeatAnswer(_, sessions) | Registered(_, sessions) => {
            (0, sessions.len())
        }
        Compare(_, digest) => (0, digest.0.len()),
        Replicate(changes) => (
            changes.upserts.len() + changes.removals.len(),
            changes.renewals.len(),
        ),
        Snapshots(shards) => (shards.iter().map(|shard| shard.entries.len()).sum(), shards.len()),
        _ => (0, 0),
    }
}

fn cost_us(message: &PeerMessage) -> u64 {
    let (entries, ids) = contents(message);
    MESSAGE_US + ENTRY_US * (entries + ids / IDS_PER_ENTRY) as u64
}
