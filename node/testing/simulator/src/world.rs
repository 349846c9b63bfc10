//! The state and event loop of the chat simulation.

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tim_core::conversation::{
    Mandates, QuietRuns, Relations, Room, RoomMember, RoomProfile, RoomSettings, Standing,
};
use tim_core::engine::Input;
use tim_core::id::{AccountId, ConversationId, DatabaseName, NodeName, RoomId, Seq};
use tim_core::map::{HomePlacement, PartitionMap};
use tim_core::placement;
use tim_core::time::Moment;

use std::collections::HashMap;
use std::sync::Arc;

use crate::checker::{Checker, Violation};
use crate::client::Client;
use crate::cutoffs::Cuts;
use crate::database::Database;
use crate::event::{ClientAction, Event, Fault};
use crate::membership::Views;
use crate::network::Network;
use crate::node::Node;
use crate::options::{Options, SECOND};
use crate::queue::Queue;
use crate::repartition::{Counts, RepartitionEvent, Repartitions};
use crate::trace::Trace;

/// How often presence is compared with the actual sessions.
const PROBE_EVERY: u64 = 5 * SECOND;

/// Every device has made its first connection by this time.
const NEW_DEVICES_UNTIL: u64 = 240 * SECOND;

const ROOMS: usize = 3;
/// Index of the private room, where joining needs approval.
const PRIVATE: usize = 1;
/// Index of the room whose members mirror an external source.
pub(crate) const MIRROR: usize = 2;

/// Wall clock at the start of a run, in nanoseconds.
const WALL_START_NS: i64 = 1_700_000_000_000_000_000;

/// The result of one seed.
#[derive(Debug, Clone)]
pub struct Report {
    pub seed: u64,
    /// Empty if all invariants held.
    pub violations: Vec<Violation>,
    /// Equal for equal seeds and options.
    pub trace_hash: u64,
    /// Events handled.
    pub events: u64,
    /// Entries stored.
    pub stored: u64,
    /// Entries that reached a client, including redeliveries.
    pub delivered: u64,
    /// Faults injected.
    pub faults: u64,
    /// Sessions evicted for exceeding the device limits.
    pub evictions: u64,
    /// Pre-authorised messages that were stored.
    pub vouched: u64,
    /// Checked cuts between some nodes and a database.
    pub cutoffs: u64,
    /// Repartitions that ran during the chat.
    pub repartitions: Counts,
}

/// Runs one seed.
#[must_use]
pub fn run(options: &Options) -> Report {
    let mut world = World::new(options.clone());
    world.start();
    world.work();
    world.report()
}

/// The index that `database_index` returns for a name without a number.
const SYSTEM: usize = usize::MAX;

pub(crate) struct World {
    pub(crate) options: Options,
    pub(crate) now: u64,
    pub(crate) random: ChaCha8Rng,
    pub(crate) queue: Queue<Event>,
    pub(crate) trace: Trace,
    pub(crate) nodes: Vec<Node>,
    pub(crate) names: Vec<NodeName>,
    pub(crate) network: Network,
    pub(crate) cuts: Cuts,
    pub(crate) views: Views,
    pub(crate) databases: Vec<Database>,
    /// The map that the fences describe. Each node's engine has its own, which may be older.
    pub(crate) map: Arc<PartitionMap>,
    pub(crate) repartitions: Repartitions,
    pub(crate) accounts: Vec<AccountId>,
    pub(crate) clients: Vec<Client>,
    /// The two accounts of each direct conversation.
    pub(crate) pairs: HashMap<ConversationId, (usize, usize)>,
    /// The conversations of the rooms.
    pub(crate) rooms: Vec<ConversationId>,
    pub(crate) checker: Checker,
    pub(crate) storm: bool,
    pub(crate) calm: bool,
    pub(crate) faults: u64,
    pub(crate) last_tag: u64,
    /// Pairs of non-friends that are available for friendship races.
    pub(crate) non_friends: Vec<(usize, usize)>,
}

impl World {
    fn new(options: Options) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(options.seed);
        let node_count = random.random_range(3..=5);
        let database_count = random.random_range(1..=3);
        let shared = random.random_bool(0.5);
        let names: Vec<NodeName> = (0..node_count)
            .filter_map(|n| NodeName::new(format!("n{n}")).ok())
            .collect();
        // Repartitions get empty databases of the other kind.
        let spare_count = i32::from(options.has_repartitions()) * (2 * options.concurrent_moves() as i32 - 1);
        let homes = |n: i32| {
            if shared == (n < database_count) {
                HomePlacement::PerDatabase
            } else {
                HomePlacement::PerConversation
            }
        };
        let mut database_names: Vec<(DatabaseName, HomePlacement)> = (0..database_count + spare_count)
            .filter_map(|n| Some((DatabaseName::new(format!("d{n}")).ok()?, homes(n))))
            .collect();
        let new_database = |(name, homes): &(DatabaseName, _)| Database::new(name.clone(), *homes);
        let databases = database_names.iter().map(new_database).collect();
        database_names.truncate(database_count as usize);
        let accounts: Vec<AccountId> = (0..random.random_range(8..=12))
            .filter_map(|n| AccountId::new(format!("a{n}")).ok())
            .collect();
        let map = PartitionMap::even(&database_names).unwrap_or_else(|bad| unreachable_map(&bad));
        let views = Views::new(&names, &mut random);
        let mut world = Self {
            now: 0,
            queue: Queue::default(),
            trace: Trace::new(options.trace),
            nodes: Vec::new(),
            network: Network::new(names.len()),
            cuts: Cuts::default(),
            views,
            databases,
            map: Arc::new(map),
            repartitions: Repartitions::default(),
            clients: Client::of_accounts(accounts.len(), options.has_shared_cursors(), &mut random),
            pairs: HashMap::new(),
            rooms: Vec::new(),
            checker: Checker::new(),
            storm: false,
            calm: false,
            faults: 0,
            last_tag: 0,
            non_friends: Vec::new(),
            options,
            random,
            names,
            accounts,
        };
        world.create_fences();
        world.befriend();
        if world.options.has_rooms() {
            world.make_rooms();
        }
        for index in 0..world.names.len() {
            let node = world.new_node(index, 1);
            world.nodes.push(node);
        }
        world
    }

    /// Makes about 40% of the pairs friends. The others may become friends during the run.
    fn befriend(&mut self) {
        for one in 0..self.accounts.len() {
            let of_system = placement::system_conversation(&self.accounts[one]);
            self.pairs.insert(of_system, (one, one));
            for other in one + 1..self.accounts.len() {
                let conversation = placement::direct_conversation(&self.accounts[one], &self.accounts[other]);
                self.pairs.insert(conversation, (one, other));
                if self.random.random_bool(0.4) {
                    let database = self.database_of(&conversation.0);
                    self.databases[database].set_relations(conversation, Relations::FRIENDS);
                    self.checker.friends(conversation, one, other);
                    for account in [one, other] {
                        let database = self.database_of(self.accounts[account].as_bytes());
                        self.databases[database].enlist(account, conversation);
                    }
                } else {
                    self.non_friends.push((one, other));
                }
            }
        }
    }

    /// Creates the rooms, each with a different founder. Only the system admits members to the mirror room.
    /// Every account's list includes every room, because a list may be a superset.
    fn make_rooms(&mut self) {
        for number in 0..ROOMS {
            let Ok(id) = RoomId::new(format!("r{number}")) else {
                continue;
            };
            let conversation = placement::room_conversation(&id);
            let mut standings = Vec::new();
            for (place, account) in self.accounts.clone().into_iter().enumerate() {
                let mut row = RoomMember::non_member(account);
                if place == number || self.random.random_bool(0.6) {
                    row.standing = Standing::MEMBER;
                    row.windows.open(Seq(0));
                    self.checker.in_room(conversation, place);
                }
                standings.push(row);
                let database = self.database_of(self.accounts[place].as_bytes());
                self.databases[database].enlist(place, conversation);
            }
            let members = standings.iter().filter(|row| row.standing.is_member()).count();
            let room = Room {
                id,
                private: number == PRIVATE && self.options.has_quarrels(),
                founder: match number {
                    MIRROR => AccountId::system(),
                    _ => self.accounts[number].clone(),
                },
                managers: Vec::new(),
                members: members as u32,
                members_since: Seq(0),
                quiet: QuietRuns::default(),
                cancelled: false,
                created_ns: 0,
                profile: RoomProfile::default(),
                settings: RoomSettings::default(),
                mandates: Mandates::default(),
            };
            let database = self.database_of(&conversation.0);
            let row = self.databases[database].row(conversation);
            row.state.room = Some(Arc::new(room));
            row.standings = standings
                .into_iter()
                .map(|row| (row.account.clone(), row))
                .collect();
            self.rooms.push(conversation);
        }
    }

    fn start(&mut self) {
        for node in 0..self.nodes.len() {
            self.post(node, Input::Timer);
        }
        for client in 0..self.clients.len() {
            let is_new =
                self.options.has_new_devices() && self.clients[client].is_second() && self.chance(0.5);
            let latest = if is_new { NEW_DEVICES_UNTIL } else { 2 * SECOND };
            let after = self.random.random_range(0..latest);
            self.client_later(client, after, ClientAction::Connect);
        }
        self.later(20 * SECOND, Event::Fault(Fault::Weather { storm: true }));
        self.later(SECOND, Event::Fault(Fault::SlowLink));
        self.later(PROBE_EVERY, Event::Probe);
        if self.options.has_repartitions() {
            self.repartition_later(SECOND, RepartitionEvent::Tick);
        }
        let calm = self.options.calm();
        self.later(calm, Event::Fault(Fault::Calm));
    }

    fn work(&mut self) {
        let end = self.options.end();
        while let Some((at, event)) = self.queue.pop() {
            if at > end || self.checker.is_broken() {
                break;
            }
            self.now = at;
            self.handle(event);
        }
        self.now = self.now.max(end);
        let broken = self.checker.is_broken();
        if !broken {
            self.finish_repartitions();
            self.checker.finish(end);
        }
    }

    fn report(self) -> Report {
        Report {
            seed: self.options.seed,
            trace_hash: self.trace.hash(),
            events: self.trace.events,
            stored: self.checker.stored(),
            delivered: self.checker.delivered(),
            faults: self.faults,
            evictions: self.checker.evictions,
            cutoffs: self.cuts.failovers,
            vouched: self.checker.vouched,
            repartitions: self.repartitions.counts,
            violations: self.checker.into_violations(),
        }
    }

    pub(crate) fn handle(&mut self, event: Event) {
        match event {
            Event::Peer {
                from,
                to,
                epoch,
                boot,
                message,
            } => self.peer_arrived(from, to, epoch, boot, message),
            Event::StreamBroken { at, boot, node } => self.stream_broke(at, boot, node),
            Event::Engine {
                node,
                boot,
                shard,
                input,
            } => self.engine_input(node, boot, shard, input),
            Event::SessionTimer { node, boot, session } => self.session_timer(node, boot, session),
            Event::Tick { node, boot } => self.tick(node, boot),
            Event::Opinion { observer, subject } => self.opinion(observer, subject),
            Event::Database { database, event } => self.database_event(database, event),
            Event::Reply { node, boot, reply } => self.reply(node, boot, reply),
            Event::FromClient {
                node,
                boot,
                session,
                frame,
            } => self.client_frame(node, boot, session, frame),
            Event::SocketGone { node, boot, session } => self.socket_gone(node, boot, session),
            Event::ToClient {
                client,
                session,
                sent_at,
                frame,
            } => {
                self.reaches_client(client, session, sent_at, frame);
            }
            Event::Client {
                client,
                nonce,
                action,
            } => self.client_acts(client, nonce, action),
            Event::Cut(event) => self.cut_event(event),
            Event::Fault(fault) => self.fault(fault),
            Event::Repartition(event) => self.repartition_event(*event),
            Event::Probe => {
                self.probe();
                self.later(PROBE_EVERY, Event::Probe);
            }
        }
    }

    pub(crate) fn later(&mut self, after: u64, event: Event) {
        self.queue.push(self.now + after, event);
    }

    pub(crate) fn moment(&self) -> Moment {
        Moment(self.now / 1_000)
    }

    /// Returns a node's wall clock, including its skew.
    pub(crate) fn wall_ns(&self, node: usize) -> i64 {
        WALL_START_NS + (self.now as i64) * 1_000 + self.nodes[node].skew_ns
    }

    pub(crate) fn between(&mut self, least: u64, most: u64) -> u64 {
        self.random.random_range(least..=most)
    }

    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        self.random.random_bool(probability)
    }

    pub(crate) fn database_of(&self, id: &[u8]) -> usize {
        self.database_index(&self.map.range_of_id(id).database)
    }

    pub(crate) fn database_index(&self, name: &DatabaseName) -> usize {
        name.as_str()
            .get(1..)
            .and_then(|number| number.parse().ok())
            .unwrap_or(SYSTEM)
    }

    pub(crate) fn node_index(&self, name: &NodeName) -> usize {
        name.as_str()
            .get(1..)
            .and_then(|number| number.parse().ok())
            .unwrap_or_default()
    }

    pub(crate) fn account_index(&self, account: &AccountId) -> usize {
        account
            .as_str()
            .get(1..)
            .and_then(|number| number.parse().ok())
            .unwrap_or_default()
    }
}

#[allow(
    clippy::panic,
    reason = "the databases' names are made here; no seed gets there"
)]
fn unreachable_map(bad: &tim_core::map::BadMap) -> PartitionMap {
    panic!("the simulator made a bad map: {bad}")
}
