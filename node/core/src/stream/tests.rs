//! Streams over a network with delays, loss and node failures.

use super::*;
use crate::fixture::{account, node, view};
use crate::placement;
use crate::time::Moment;
use proptest::prelude::*;
use std::collections::{BTreeMap, HashMap, VecDeque};

/// The latency between nodes.
const HOP_MS: u64 = 2;
const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// The nodes and the links between them.
struct Network {
    now: Moment,
    nodes: BTreeMap<NodeName, Streams>,
    /// In order per pair of nodes.
    wires: BTreeMap<(NodeName, NodeName), VecDeque<(Moment, Message)>>,
    /// Stalled nodes, which neither receive nor send.
    frozen: Vec<NodeName>,
    /// The frozen nodes for which failed sends are reported: a crashed process is noticed, and a stalled one
    /// is not.
    dead: Vec<NodeName>,
    answers: HashMap<u64, Outcome>,
    heard: BTreeMap<SessionId, Vec<Vec<u8>>>,
    forms: BTreeMap<SessionId, Form>,
    refused: Vec<SessionId>,
    dropped: u64,
    /// The pushes and operations that were sent to other nodes.
    n_requests: usize,
    next_request: u64,
}

impl Network {
    fn new(names: &[&str]) -> Self {
        Self::with(names, Config::default())
    }

    fn with(names: &[&str], config: Config) -> Self {
        let all = view(names);
        let streams = |name: &&str| {
            let streams = Streams::new(config, node(name), all.clone(), Moment(0));
            (node(name), streams)
        };
        Self {
            now: Moment(0),
            nodes: names.iter().map(streams).collect(),
            wires: BTreeMap::new(),
            frozen: Vec::new(),
            dead: Vec::new(),
            answers: HashMap::new(),
            heard: BTreeMap::new(),
            forms: BTreeMap::new(),
            refused: Vec::new(),
            dropped: 0,
            n_requests: 0,
            next_request: 0,
        }
    }

    fn event(&mut self, at: &NodeName, event: Event) {
        if self.frozen.contains(at) {
            return;
        }
        let mut effects = Vec::new();
        let Some(streams) = self.nodes.get_mut(at) else {
            return;
        };
        streams.handle(self.now, event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    self.n_requests +=
                        usize::from(matches!(message, Message::Push { .. } | Message::Ask { .. }));
                    let due = self.now.plus_ms(HOP_MS);
                    let wire = self.wires.entry((at.clone(), to)).or_default();
                    wire.push_back((due, message));
                }
                Effect::Answered { request, outcome } => {
                    assert_eq!(self.answers.insert(request, outcome), None);
                }
                Effect::Deliver { frame, to, .. } => {
                    for (session, form) in to {
                        self.heard.entry(session).or_default().push(frame.body.to_vec());
                        self.forms.insert(session, form);
                    }
                }
                Effect::Refused { session, .. } => self.refused.push(session),
                Effect::Dropped(count) => self.dropped += count,
                Effect::Audience(effect) => panic!("no session attends a room: {effect:?}"),
            }
        }
    }

    /// Advances the time by one millisecond.
    fn step(&mut self) {
        self.now = self.now.plus_ms(1);
        let pairs: Vec<_> = self.wires.keys().cloned().collect();
        for (from, to) in pairs {
            while let Some(message) = self.due(&from, &to) {
                if self.dead.contains(&to) {
                    self.wires.remove(&(from.clone(), to.clone()));
                    self.event(&from, Event::Unreached(to.clone()));
                } else {
                    let from = from.clone();
                    self.event(&to, Event::Received { from, message });
                }
            }
        }
        let due: Vec<NodeName> = self
            .nodes
            .iter()
            .filter(|(_, streams)| streams.deadline().is_some_and(|due| due <= self.now))
            .map(|(name, _)| name.clone())
            .collect();
        for name in due {
            self.event(&name, Event::Timer);
        }
    }

    fn due(&mut self, from: &NodeName, to: &NodeName) -> Option<Message> {
        let now = self.now;
        let wire = self.wires.get_mut(&(from.clone(), to.clone()))?;
        wire.pop_front_if(|(due, _)| *due <= now)
            .map(|(_, message)| message)
    }

    fn run(&mut self, milliseconds: u64) {
        for _ in 0..milliseconds {
            self.step();
        }
    }

    /// Requests an operation and waits for its outcome.
    fn ask(&mut self, at: &str, session: u64, room: &VirtualRoomId, operation: Operation) -> Outcome {
        self.next_request += 1;
        let request = self.next_request;
        let event = Event::Asked {
            session: SessionId(session),
            request,
            room: room.clone(),
            operation,
        };
        self.event(&node(at), event);
        for _ in 0..6_000 {
            if let Some(outcome) = self.answers.get(&request) {
                return *outcome;
            }
            self.step();
        }
        panic!("no answer");
    }

    fn create(&mut self, at: &str, session: u64, owner: &str, room: &VirtualRoomId) {
        let owner = account(owner);
        let outcome = self.ask(at, session, room, Operation::Create { owner });
        assert_eq!(outcome, Outcome::Done);
    }

    fn subscribe(&mut self, at: &str, session: u64, room: &VirtualRoomId) {
        let outcome = self.ask(at, session, room, Operation::Subscribe(Form::Struct));
        assert_eq!(outcome, Outcome::Done);
    }

    fn push(&mut self, at: &str, session: u64, who: &str, room: &VirtualRoomId, data: &[u8]) {
        let event = Event::Pushed {
            session: SessionId(session),
            account: account(who),
            room: room.clone(),
            frame: Frame {
                id: 1,
                dtype: None,
                body: Bytes::copy_from_slice(data),
            },
        };
        self.event(&node(at), event);
    }

    fn views(&mut self, names: &[&str]) {
        let new = view(names);
        let all: Vec<NodeName> = self.nodes.keys().cloned().collect();
        for name in all {
            self.event(&name, Event::ViewChanged(new.clone()));
        }
    }

    fn kill(&mut self, name: &NodeName) {
        self.nodes.remove(name);
        self.dead.push(name.clone());
        self.wires.retain(|(from, _), _| from != name);
    }

    fn heard(&self, session: u64) -> Vec<Vec<u8>> {
        self.heard.get(&SessionId(session)).cloned().unwrap_or_default()
    }
}

/// Returns a room whose relay and backup satisfy `wanted`, and those two nodes.
fn room_of(names: &[&str], wanted: impl Fn(&[NodeName]) -> bool) -> (VirtualRoomId, Vec<NodeName>) {
    let view = view(names);
    (0..1_000)
        .map(|number| VirtualRoomId::new(format!("room{number}")).unwrap())
        .map(|room| {
            let owners = placement::virtual_room_owners(&room, &view);
            (room, owners.to_vec())
        })
        .find(|(_, owners)| wanted(owners))
        .unwrap()
}

#[test]
fn push_reaches_exactly_the_subscribers_on_every_node() {
    let mut network = Network::new(&NAMES);
    let (room, _) = room_of(&NAMES, |owners| owners == [node("b"), node("c")]);
    network.create("a", 1, "alice", &room);
    for (session, at) in [(2, "a"), (3, "b"), (4, "c"), (5, "d")] {
        network.subscribe(at, session, &room);
    }
    network.push("a", 1, "alice", &room, b"one");
    network.run(10);
    for session in [2, 3, 4, 5] {
        assert_eq!(network.heard(session), [b"one"]);
    }
    assert!(network.heard(1).is_empty(), "the pusher has not subscribed");
    // One subscriber changes its form, one unsubscribes, and one disconnects.
    let outcome = network.ask("a", 2, &room, Operation::Subscribe(Form::Binary));
    assert_eq!(outcome, Outcome::Done);
    assert_eq!(network.ask("b", 3, &room, Operation::Unsubscribe), Outcome::Done);
    network.event(&node("c"), Event::SessionClosed(SessionId(4)));
    network.push("a", 1, "alice", &room, b"two");
    network.run(10);
    assert_eq!(network.forms[&SessionId(2)], Form::Binary);
    assert_eq!(
        network.heard(2).len(),
        2,
        "changing the form adds no subscription"
    );
    assert_eq!((network.heard(3).len(), network.heard(4).len()), (1, 1));
    assert_eq!(network.heard(5).len(), 2);
}

#[test]
fn unsubscribing_from_one_room_keeps_the_others() {
    let mut network = Network::new(&NAMES);
    let rooms = ["one", "two"].map(|name| VirtualRoomId::new(name).unwrap());
    for room in &rooms {
        network.create("a", 1, "alice", room);
        network.subscribe("d", 2, room);
    }
    network.ask("d", 2, &rooms[0], Operation::Unsubscribe);
    for room in &rooms {
        network.push("a", 1, "alice", room, room.as_bytes());
    }
    network.run(10);
    assert_eq!(network.heard(2), [b"two"]);
    assert_eq!(network.nodes[&node("d")].subscriptions(), 1);
}

#[test]
fn only_the_owner_and_granted_accounts_may_push() {
    let mut network = Network::new(&NAMES);
    let room = VirtualRoomId::new("room").unwrap();
    network.create("a", 1, "alice", &room);
    network.subscribe("b", 9, &room);
    let grant = |by, to| Operation::Grant {
        by: account(by),
        to: account(to),
    };
    network.push("c", 2, "bob", &room, b"no");
    assert_eq!(network.ask("c", 2, &room, grant("bob", "bob")), Outcome::Denied);
    assert_eq!(network.refused, [SessionId(2)]);
    assert_eq!(network.ask("a", 1, &room, grant("alice", "bob")), Outcome::Done);
    network.push("c", 2, "bob", &room, b"yes");
    network.run(10);
    let by = account("alice");
    let from = account("bob");
    let withdrawn = network.ask("d", 1, &room, Operation::Withdraw { by, from });
    assert_eq!(withdrawn, Outcome::Done);
    network.push("c", 2, "bob", &room, b"no");
    network.run(10);
    assert_eq!(network.refused.len(), 2);
    assert_eq!(network.heard(9), [b"yes"]);
    // Another account's removal is silently ignored.
    let remove = |by| Operation::Remove { by: account(by) };
    assert_eq!(network.ask("c", 2, &room, remove("bob")), Outcome::Done);
    network.push("a", 1, "alice", &room, b"still");
    network.run(10);
    assert_eq!(network.heard(9).len(), 2);
    assert_eq!(network.ask("c", 1, &room, remove("alice")), Outcome::Done);
    network.push("a", 1, "alice", &room, b"gone");
    network.run(10);
    assert_eq!(network.refused.last(), Some(&SessionId(1)));
    let outcome = network.ask("b", 9, &room, Operation::Subscribe(Form::Struct));
    assert_eq!(outcome, Outcome::NoSuchRoom);
}

#[test]
fn unknown_room_is_reported_at_once_in_a_stable_view() {
    let mut network = Network::new(&NAMES);
    network.run(2_000);
    let room = VirtualRoomId::new("nowhere").unwrap();
    let begun = network.now;
    let outcome = network.ask("a", 1, &room, Operation::Subscribe(Form::Struct));
    assert_eq!(outcome, Outcome::NoSuchRoom);
    assert!(network.now.since_ms(begun) < 10);
    network.push("a", 1, "alice", &room, b"x");
    network.run(10);
    assert_eq!(network.refused, [SessionId(1)]);
}

#[test]
fn room_publisher_and_subscription_limits_are_enforced() {
    let config = Config {
        max_rooms: 2,
        max_pushers: 1,
        max_subscriptions: 1,
        ..Config::default()
    };
    let mut network = Network::with(&["a"], config);
    let rooms = ["one", "two", "three"].map(|name| VirtualRoomId::new(name).unwrap());
    network.create("a", 1, "alice", &rooms[0]);
    network.create("a", 1, "alice", &rooms[1]);
    let create = |owner| Operation::Create {
        owner: account(owner),
    };
    assert_eq!(network.ask("a", 1, &rooms[2], create("alice")), Outcome::TooMany);
    assert_eq!(network.ask("a", 2, &rooms[0], create("bob")), Outcome::Denied);
    for (to, outcome) in [
        ("bob", Outcome::Done),
        ("bob", Outcome::Done),
        ("carol", Outcome::TooMany),
    ] {
        let by = account("alice");
        let to = account(to);
        assert_eq!(
            network.ask("a", 1, &rooms[0], Operation::Grant { by, to }),
            outcome
        );
    }
    network.subscribe("a", 2, &rooms[0]);
    network.subscribe("a", 2, &rooms[0]);
    let outcome = network.ask("a", 2, &rooms[1], Operation::Subscribe(Form::Struct));
    assert_eq!(outcome, Outcome::TooMany);
}

#[test]
fn rooms_per_owner_are_limited_and_removal_frees_them() {
    let config = Config {
        max_rooms_per_owner: 2,
        ..Config::default()
    };
    let mut network = Network::with(&["a"], config);
    let rooms = ["one", "two", "three", "four"].map(|name| VirtualRoomId::new(name).unwrap());
    let create = |owner| Operation::Create {
        owner: account(owner),
    };
    network.create("a", 1, "alice", &rooms[0]);
    network.create("a", 1, "alice", &rooms[1]);
    assert_eq!(network.ask("a", 1, &rooms[2], create("alice")), Outcome::TooMany);
    network.create("a", 2, "bob", &rooms[3]);
    let by = account("alice");
    assert_eq!(
        network.ask("a", 1, &rooms[0], Operation::Remove { by }),
        Outcome::Done
    );
    assert_eq!(
        network.ask("a", 1, &rooms[2], create("alice")),
        Outcome::TooMany,
        "at once"
    );
    network.run(32_000);
    assert_eq!(network.nodes[&node("a")].rooms(), 2);
    network.create("a", 1, "alice", &rooms[2]);
}

#[test]
fn subscriptions_of_rooms_that_have_ended_make_room_for_others() {
    let config = Config {
        max_subscriptions: 1,
        idle_ms: 15_000,
        ..Config::default()
    };
    let mut network = Network::with(&NAMES, config);
    let [room, next, stays] = ["one", "two", "three"].map(|name| VirtualRoomId::new(name).unwrap());
    for room in [&room, &next, &stays] {
        network.create("a", 1, "alice", room);
    }
    network.subscribe("d", 2, &room);
    network.subscribe("d", 3, &stays);
    let by = account("alice");
    assert_eq!(
        network.ask("a", 1, &room, Operation::Remove { by }),
        Outcome::Done
    );
    network.run(12_000);
    assert_eq!(network.nodes[&node("d")].subscriptions(), 1);
    network.subscribe("d", 2, &next);
    // An idle room expires too, and its nodes keep no state for it.
    for _ in 0..40 {
        network.push("a", 1, "alice", &stays, b"x");
        network.run(1_000);
    }
    assert_eq!(network.nodes[&node("d")].subscriptions(), 1);
    assert_eq!(network.heard(3).len(), 40);
}

#[test]
fn idle_room_expires_and_an_active_one_stays_on_both_nodes() {
    let config = Config {
        idle_ms: 8_000,
        ..Config::default()
    };
    let mut network = Network::with(&NAMES, config);
    let (room, owners) = room_of(&NAMES, |owners| !owners.contains(&node("a")));
    network.create("a", 1, "alice", &room);
    for _ in 0..30 {
        network.push("a", 1, "alice", &room, b"x");
        network.run(1_000);
    }
    for owner in &owners {
        assert_eq!(network.nodes[owner].rooms(), 1);
    }
    assert!(network.refused.is_empty());
    network.run(12_000);
    for owner in &owners {
        assert_eq!(network.nodes[owner].rooms(), 0);
    }
    network.push("a", 1, "alice", &room, b"x");
    network.run(10);
    assert_eq!(network.refused, [SessionId(1)]);
}

/// Pushes one frame every 10 ms, and calls `happens` after 100 frames. Returns a subscriber's longest gap and
/// the frames that it received.
fn interruption(happens: impl Fn(&mut Network, &[NodeName])) -> (u64, Vec<Vec<u8>>) {
    let mut network = Network::new(&NAMES);
    let (room, owners) = room_of(&NAMES, |owners| {
        !owners.contains(&node("a")) && !owners.contains(&node("d"))
    });
    // Wait until the nodes have stopped resending their rooms for the new view.
    network.run(3_000);
    network.create("a", 1, "alice", &room);
    network.subscribe("d", 2, &room);
    let mut count = 0;
    let mut since = network.now;
    let mut longest = 0;
    for number in 0..600_u32 {
        network.push("a", 1, "alice", &room, &number.to_be_bytes());
        if number == 100 {
            happens(&mut network, &owners);
        }
        network.run(10);
        if network.heard(2).len() > count {
            count = network.heard(2).len();
            since = network.now;
        }
        longest = longest.max(network.now.since_ms(since));
    }
    (longest, network.heard(2))
}

fn all_frames() -> Vec<Vec<u8>> {
    (0..600_u32).map(|number| number.to_be_bytes().to_vec()).collect()
}

#[test]
fn stream_survives_losing_its_relay_without_a_gap() {
    let (longest, heard) = interruption(|network, owners| network.kill(&owners[0]));
    assert!(longest < 50, "{longest} ms");
    assert_eq!(heard, all_frames());
}

#[test]
fn stream_survives_a_stalled_relay() {
    let (longest, heard) = interruption(|network, owners| network.frozen.push(owners[0].clone()));
    assert!(longest < 700, "{longest} ms");
    assert_eq!(heard, all_frames());
}

#[test]
fn stream_survives_losing_its_backup_and_a_view_change() {
    let (longest, heard) = interruption(|network, owners| {
        network.kill(&owners[0]);
        let left: Vec<&str> = NAMES.into_iter().filter(|name| node(name) != owners[0]).collect();
        network.views(&left);
        network.run(20);
        // The new backup holds the room as well.
        network.kill(&owners[1]);
    });
    assert!(longest < 700, "{longest} ms");
    let mut sorted = heard.clone();
    sorted.sort();
    sorted.dedup();
    assert_eq!(sorted, heard, "in order and never twice");
    assert_eq!(heard.last(), all_frames().last());
}

#[test]
fn requests_back_off_while_relay_and_backup_are_both_silent() {
    let mut network = Network::new(&NAMES);
    let (room, owners) = room_of(&NAMES, |owners| owners == [node("b"), node("c")]);
    network.create("a", 1, "alice", &room);
    network.run(10);
    network.frozen = owners;

    network.n_requests = 0;
    network.push("a", 1, "alice", &room, b"one");
    network.run(5_000);
    assert_eq!((network.n_requests, network.dropped), (5, 1));

    network.n_requests = 0;
    let outcome = network.ask("d", 2, &room, Operation::Subscribe(Form::Struct));
    assert_eq!((network.n_requests, outcome), (5, Outcome::Unavailable));
}

#[test]
fn a_room_moves_to_nodes_that_join() {
    let mut network = Network::new(&NAMES);
    let (room, _) = room_of(&NAMES, |owners| owners == [node("b"), node("c")]);
    network.views(&["a", "d"]);
    network.create("a", 1, "alice", &room);
    network.subscribe("d", 2, &room);
    network.views(&NAMES);
    for number in 0..100_u8 {
        network.push("a", 1, "alice", &room, &[number]);
        network.run(10);
    }
    assert_eq!(network.heard(2).len(), 100);
    network.run(7_000);
    let held: Vec<usize> = NAMES.map(|name| network.nodes[&node(name)].rooms()).to_vec();
    assert_eq!(held, [0, 1, 1, 0]);
}

#[test]
fn relay_without_a_view_forwards_to_all_subscribers() {
    let mut network = Network::new(&NAMES);
    let (room, _) = room_of(&NAMES, |owners| owners == [node("b"), node("c")]);
    network.kill(&node("b"));
    network.views(&["a", "c", "d"]);
    network.create("a", 1, "alice", &room);
    network.subscribe("d", 2, &room);
    let fresh = Streams::new(Config::default(), node("b"), Arc::default(), network.now);
    network.nodes.insert(node("b"), fresh);
    network.dead.clear();
    // The backup hands the room over, and the pusher knows the relay, before the others know of it.
    for name in ["c", "a"] {
        network.event(&node(name), Event::ViewChanged(view(&NAMES)));
        network.run(2 * HOP_MS);
    }
    network.push("a", 1, "alice", &room, b"at once");
    network.run(3 * HOP_MS);
    assert_eq!(network.heard(2), [b"at once".to_vec()]);
}

#[test]
fn new_subscriber_gets_the_next_push_through_relay_or_backup() {
    let mut network = Network::new(&NAMES);
    let (room, _) = room_of(&NAMES, |owners| owners == [node("b"), node("c")]);
    network.create("a", 1, "alice", &room);
    network.run(2 * HOP_MS);
    // The relay stalled for a while, so the publisher keeps using the backup.
    network.frozen.push(node("b"));
    network.push("a", 1, "alice", &room, b"over the backup");
    network.run(1_000);
    network.frozen.clear();
    network.subscribe("d", 2, &room);
    network.push("a", 1, "alice", &room, b"at once");
    network.run(3 * HOP_MS);
    assert_eq!(network.heard(2), [b"at once".to_vec()]);
    // If one of the two nodes is stalled, a subscription waits for it only briefly.
    network.frozen.push(node("c"));
    let begun = network.now;
    network.subscribe("d", 3, &room);
    assert!(network.now.since_ms(begun) <= 2 * Config::default().answer_timeout_ms);
}

#[derive(Debug, Clone)]
enum Fault {
    Lose(usize, usize),
    Freeze(usize),
    Thaw,
    View(u8),
    Quiet,
}

fn faults() -> impl Strategy<Value = Vec<(Fault, u64)>> {
    let fault = prop_oneof![
        (0..4_usize, 0..4_usize).prop_map(|(from, to)| Fault::Lose(from, to)),
        (0..4_usize).prop_map(Fault::Freeze),
        Just(Fault::Thaw),
        (0..16_u8).prop_map(Fault::View),
        Just(Fault::Quiet),
    ];
    prop::collection::vec((fault, 1..400_u64), 0..20)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Two publishers and subscribers on every node, with loss, stalls and view changes. Each subscriber sees
    /// increasing numbers from each publisher, and all frames arrive again once the faults end.
    #[test]
    fn order_and_uniqueness_survive_faults(faults in faults()) {
        let mut network = Network::new(&NAMES);
        let room = VirtualRoomId::new("room").unwrap();
        network.create("a", 1, "alice", &room);
        let by = account("alice");
        let to = account("bob");
        network.ask("a", 1, &room, Operation::Grant { by, to });
        for (session, at) in [(11, "a"), (12, "b"), (13, "c"), (14, "d")] {
            network.subscribe(at, session, &room);
        }
        let mut number = 0_u32;
        let mut push = |network: &mut Network| {
            number += 1;
            for (at, session, who) in [("a", 1, "alice"), ("b", 2, "bob")] {
                let data = [&[session as u8][..], &number.to_be_bytes()].concat();
                network.push(at, session, who, &room, &data);
            }
            number
        };
        for (fault, milliseconds) in faults {
            match fault {
                Fault::Lose(from, to) => {
                    let from = node(NAMES[from]);
                    let to = node(NAMES[to]);
                    if network.wires.remove(&(from.clone(), to.clone())).is_some() {
                        network.event(&from, Event::Unreached(to));
                    }
                }
                Fault::Freeze(which) => network.frozen = vec![node(NAMES[which])],
                Fault::Thaw => network.frozen.clear(),
                Fault::View(mask) => {
                    let names: Vec<&str> = (0..4).filter(|place| mask & (1 << place) != 0).map(|place| NAMES[place]).collect();
                    network.views(&names);
                }
                Fault::Quiet => {}
            }
            for _ in 0..milliseconds / 5 {
                push(&mut network);
                network.run(5);
            }
        }
        network.frozen.clear();
        network.views(&NAMES);
        network.run(10_000);
        let first = push(&mut network);
        network.run(100);
        for session in 11..=14 {
            for pusher in [1_u8, 2] {
                let heard: Vec<Vec<u8>> = network.heard(session).into_iter().filter(|data| data[0] == pusher).collect();
                prop_assert!(heard.is_sorted_by(|one, other| one < other), "in order, never twice");
                prop_assert_eq!(heard.last().map(|data| data[1..].to_vec()), Some(first.to_be_bytes().to_vec()));
            }
        }
    }
}

#[test]
fn tenant_leaves_rooms_to_the_others() {
    let config = Config {
        max_rooms: 4,
        has_tenants: true,
        ..Config::default()
    };
    let mut network = Network::with(&["a"], config);
    let created = ["1", "2", "3", "4", "5|bank"].map(|key| {
        let create = Operation::Create {
            owner: account("alice"),
        };
        network.ask("a", 1, &VirtualRoomId::new(key).unwrap(), create) == Outcome::Done
    });
    assert_eq!(created, [true, true, true, false, true]);
}
