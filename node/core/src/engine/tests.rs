use std::collections::VecDeque;

use super::*;
use crate::conversation::Operation;
use crate::delivery::Addressee;
use crate::fixture::{account, commit, node, view};
use crate::id::{ContentHash, DeviceClass, Generation, Version};
use crate::map::HomePlacement;
use crate::presence::{DeviceLimits, SessionEntry};
use crate::time::Moment;

const NODES: [&str; 2] = ["n0", "n1"];
const SENDER: SessionId = SessionId(1);
const CONVERSATIONS: u64 = 24;

/// Node 0 with three shards and node 1 with two, on a network and a database that respond at once.
struct Rig {
    nodes: [Vec<Shard>; 2],
    now: Moment,
    /// Sending fails for the messages that match.
    fails: fn(&PeerMessage) -> bool,
    /// Effects for sessions, with the index of their node.
    seen: Vec<(usize, Effect)>,
}

impl Rig {
    fn new(config: Config) -> Self {
        let databases = [(DatabaseName::new("d0").unwrap(), HomePlacement::PerConversation)];
        let map = Arc::new(PartitionMap::even(&databases).unwrap());
        let now = Moment(0);
        let shards = |name, count| {
            Shard::all(
                count,
                &config,
                &node(name),
                (&view(&NODES), &map),
                &Default::default(),
                now,
                7,
            )
        };
        let nodes = [shards("n0", 3), shards("n1", 2)];
        let mut rig = Self {
            nodes,
            now,
            fails: |_| false,
            seen: Vec::new(),
        };
        rig.wait(0);
        rig
    }

    /// Handles an input and all that follows from it on both nodes.
    fn post(&mut self, at: usize, input: Input) {
        let mut inputs = VecDeque::from([(at, input)]);
        while let Some((at, input)) = inputs.pop_front() {
            let count = self.nodes[at].len();
            let mut effects = Vec::new();
            for shard in input.shard(count).map_or(0..count, |shard| shard..shard + 1) {
                self.nodes[at][shard].handle(self.now, input.clone(), &mut effects);
            }
            for effect in effects {
                inputs.push_back(match effect {
                    Effect::Send(to, message) if (self.fails)(&message) => {
                        (at, Input::SendFailed(to, message))
                    }
                    Effect::Send(to, message) => {
                        assert_eq!(to, node(NODES[1 - at]), "local messages stay in the engine");
                        (1 - at, Input::Received(node(NODES[at]), message))
                    }
                    Effect::Load(request, _, all) => {
                        let found = vec![Load::Version(Version(0)); all.len()];
                        (at, Input::Loaded(request, Some(found)))
                    }
                    Effect::RunBatch(request, _, batches) => {
                        (at, Input::BatchDone(request, commit(&batches)))
                    }
                    other => {
                        self.seen.push((at, other));
                        continue;
                    }
                });
            }
        }
    }

    fn wait(&mut self, milliseconds: u64) {
        self.now = self.now.plus_ms(milliseconds);
        self.post(0, Input::Timer);
        self.post(1, Input::Timer);
    }

    fn log_in(&mut self, at: usize, name: &str, session: u64) {
        let entry = SessionEntry {
            session: SessionId(session),
            node: node(NODES[at]),
            class: DeviceClass(1),
            generation: Generation(1),
            logged_in_ms: session,
            sessions_max: 0,
            foreign: None,
        };
        let account = account(name);
        self.post(at, Input::SessionOpened(Registration { account, entry }));
    }

    /// A session of node 0 sends to many accounts that are logged in on both nodes. Session `n` is on node
    /// `n % 2`.
    fn chat(&mut self) {
        for number in 100..100 + CONVERSATIONS {
            let sender = account("a");
            let peer = account(&format!("b{number}"));
            self.log_in(number as usize % 2, peer.as_str(), number);
            let submission = Submission {
                key: MessageKey([number as u8; 16]),
                conversation: placement::direct_conversation(&sender, &peer),
                sender,
                peer,
                sender_class: DeviceClass(1),
                operation: Operation::Message,
                client_id: None,
                content_hash: ContentHash([0; 16]),
                attempt: 0,
                vouched: false,
                key_epoch: None,
                body: bytes::Bytes::new(),
                replicated: None,
                federated: None,
                claim: None,
            };
            self.post(0, Input::Submit(SENDER, submission));
        }
    }

    /// How many messages were acknowledged, and how many reached the node of their recipient.
    fn progress(&self) -> (u64, u64) {
        let mut stored = 0;
        let mut delivered = 0;
        for (at, effect) in &self.seen {
            match effect {
                Effect::Outcome(SENDER, _, _, Outcome::Stored { .. }) if *at == 0 => stored += 1,
                Effect::Deliver(pushes) if matches!(pushes[0].to, Addressee::Session(id) if id.0 % 2 == *at as u64) => {
                    delivered += 1
                }
                _ => {}
            }
        }
        (stored, delivered)
    }

    fn homes(&self, at: usize) -> Vec<usize> {
        self.nodes[at].iter().map(|shard| shard.usage().homes).collect()
    }
}

#[test]
fn every_shard_stores_and_delivers_between_nodes_with_different_shard_counts() {
    let mut rig = Rig::new(Config::default());
    rig.chat();
    assert_eq!(rig.progress(), (CONVERSATIONS, CONVERSATIONS));
    assert!(!rig.homes(0).contains(&0) && !rig.homes(1).contains(&0));
    let entries = rig.nodes[0]
        .iter()
        .map(|shard| shard.usage().presence_entries as u64);
    assert_eq!(entries.sum::<u64>(), CONVERSATIONS, "the registry counts once");
}

#[test]
fn giving_up_and_view_changes_reach_every_shard() {
    let mut rig = Rig::new(Config::default());
    rig.chat();
    // A snapshot from the other owner would refill the registry at once.
    rig.fails = |message| matches!(message, PeerMessage::AskSnapshot(_));
    rig.post(0, Input::GiveUp);
    assert!(rig.nodes[0][2].owner().is_empty());
    rig.post(1, Input::View(view(&["n0"])));
    assert_eq!((rig.homes(0), rig.homes(1)), (vec![0; 3], vec![0; 2]));
}

#[test]
fn failed_sends_are_retried_before_their_timeout() {
    let failures: [fn(&PeerMessage) -> bool; 3] = [
        |message| matches!(message, PeerMessage::Open(..)),
        |message| matches!(message, PeerMessage::Lookup(..)),
        |message| matches!(message, PeerMessage::Register(..)),
    ];
    let count = |rig: &Rig| rig.seen.len() as u64;
    for fails in failures {
        let mut rig = Rig::new(Config::default());
        rig.fails = fails;
        rig.chat();
        let before = count(&rig);
        rig.fails = |_| false;
        rig.wait(900);
        assert!(count(&rig) > before);
        assert_eq!(rig.progress().0, CONVERSATIONS);
    }
}

#[test]
fn conversation_limit_applies_to_the_node() {
    let mut config = Config::default();
    config.home.max_conversations = 6;
    let mut rig = Rig::new(config);
    rig.chat();
    assert_eq!(rig.progress().0, CONVERSATIONS);
    assert!(rig.homes(0).iter().sum::<usize>() <= 6 && rig.homes(1).iter().sum::<usize>() <= 6);
}

#[test]
fn look_up_limit_applies_to_the_node() {
    let mut config = Config::default();
    config.delivery.max_pending = 2;
    let mut rig = Rig::new(config);
    rig.fails = |message| matches!(message, PeerMessage::Lookup(..));
    rig.chat();
    rig.fails = |_| false;
    rig.now = rig.now.plus_ms(900);
    let mut effects = Vec::new();
    for shard in &mut rig.nodes[0] {
        shard.handle(rig.now, Input::Timer, &mut effects);
    }
    let retried = effects.iter().map(|effect| match effect {
        Effect::Send(_, PeerMessage::Lookup(_, _, accounts)) => accounts.len(),
        _ => 0,
    });
    assert_eq!(retried.sum::<usize>(), 2);
}

#[test]
fn eviction_reaches_the_node_of_the_older_session() {
    let mut config = Config::default();
    config.presence.devices = Some(DeviceLimits {
        per_account: 1,
        per_class: 1,
        login_interval_ms: 0,
    });
    for older in [0, 1] {
        let mut rig = Rig::new(config);
        rig.log_in(older, "a", 1);
        rig.log_in(1 - older, "a", 2);
        rig.seen.retain(|(_, effect)| matches!(effect, Effect::Evict(_)));
        assert_eq!(rig.seen, [(older, Effect::Evict(vec![SessionId(1)]))]);
    }
}
