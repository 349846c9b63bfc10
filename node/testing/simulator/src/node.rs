//! A simulated node: the state machines, and the shell that carries out their effects.

mod engine_shell;
mod journal_shell;
mod line;
mod presence_shell;
mod session_shell;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand::Rng;
use tim_core::dispatch::Dispatcher;
use tim_core::engine::{self, Input, Shard};
use tim_core::id::{AccountId, ConversationId, MessageKey, Seq, SessionId};
use tim_core::journal::Reader;
use tim_core::session::{Position, Session};
use tim_core::slots::Slots;
use tim_core::time::Moment;
use tim_core::view::View;

use crate::client;
use crate::cutoffs::Reachability;
use crate::event::{ClientFrame, ClientIndex, ClientSubmission, Event, Member, NodeIndex};
use crate::node::engine_shell::Worker;
use crate::node::journal_shell::Follower;
use crate::options::Mutation;
use crate::world::World;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Up,
    /// Suspended as by SIGSTOP: nothing runs, and no state is lost.
    Stopped,
    Down,
}

pub(crate) struct NodeSession {
    pub(crate) machine: Session,
    pub(crate) client: ClientIndex,
    pub(crate) member: Member,
    pub(crate) account: AccountId,
    /// Arrival time of the last frame sent, which keeps the socket's frames in order.
    pub(crate) last_sent: u64,
    /// Frames that need confirmation and are still queued on a slow connection.
    pub(crate) unwritten: VecDeque<Unwritten>,
    pub(crate) timer: Option<Moment>,
    /// A friend request that waits until both accounts' lists are durable. Later frames queue behind it.
    pub(crate) enlisting: Option<(ClientSubmission, Vec<usize>)>,
    pub(crate) waiting_frames: VecDeque<ClientFrame>,
}

/// A frame that is queued on a client's connection.
pub(crate) struct Unwritten {
    pub(crate) sync_id: u32,
    pub(crate) entries: Vec<(ConversationId, Seq)>,
    /// When the connection finishes writing it.
    pub(crate) at: u64,
}

/// A search for undelivered messages, over several databases.
pub(crate) struct Search {
    pub(crate) session: SessionId,
    pub(crate) member: Member,
    pub(crate) remaining: usize,
    pub(crate) positions: Vec<Position>,
    /// Conversations that are reported only if they have grown beyond this entry.
    pub(crate) caught_up: BTreeMap<ConversationId, Seq>,
    /// The device class has never logged in. It is added to the account's list once it has its cursors.
    pub(crate) is_new: bool,
    /// No query has failed so far.
    pub(crate) complete: bool,
}

pub(crate) struct Node {
    pub(crate) boot: u64,
    pub(crate) status: Status,
    pub(crate) stopped_at: u64,
    pub(crate) skew_ns: i64,
    pub(crate) view: Arc<View>,
    pub(crate) reachability: Reachability,
    workers: Vec<Worker>,
    dispatcher: Dispatcher,
    journals: Vec<Follower>,
    pub(crate) sessions: BTreeMap<SessionId, NodeSession>,
    /// The tag and the session of each submission in flight.
    pub(crate) tags: BTreeMap<MessageKey, (u64, SessionId)>,
    pub(crate) searches: BTreeMap<u64, Search>,
    pub(crate) last_search: u64,
    /// Events that arrived while the node was stopped. It handles them when it resumes.
    pub(crate) held_up: Vec<Event>,
}

impl World {
    /// Creates a new boot of a node, with its current view.
    pub(crate) fn new_node(&mut self, index: NodeIndex, boot: u64) -> Node {
        let now = self.moment();
        let view = self.view_of(index);
        let mut config = engine::Config::default();
        // There are few conversations, so on half of the nodes two are enough for concurrent transactions.
        if index.is_multiple_of(2) {
            config.home.ready_for_another = 1;
        }
        if self.options.has_load() {
            config.home.tick.load_factor = 50;
            config.home.tick.assumes_busy = true;
        }
        if self.options.caches_locations() {
            config.delivery.locations.busy_accounts = 0;
        }
        config.home.mutations = self.options.core_mutations();
        config.home.cursor_sets = client::cursor_sets();
        config.delivery.mutations = self.options.core_mutations();
        config.delivery.cursor_sets = client::cursor_sets();
        // Rooms grow and shrink across this size.
        config.delivery.max_named_members = 4;
        config.presence.devices = Some(self.options.device_limits());
        // Nodes differ in their number of shards, and a restart changes it.
        let count = 1 + (index + boot as usize) % 3;
        let seed = self.random.random();
        let shards = Shard::all(
            count,
            &config,
            &self.names[index],
            (&view, &self.map),
            &Default::default(),
            now,
            seed,
        );
        let reader = Reader::with_mutations(self.options.core_mutations());
        self.later(0, Event::Tick { node: index, boot });
        Node {
            boot,
            status: Status::Up,
            stopped_at: 0,
            skew_ns: self.random.random_range(-2_000_000_000..2_000_000_000),
            dispatcher: Dispatcher::new(self.options.core_mutations()),
            journals: vec![Follower { reader, due: Some(0) }; self.databases.len()],
            workers: shards.into_iter().map(Worker::from).collect(),
            view,
            reachability: Reachability::default(),
            sessions: BTreeMap::new(),
            tags: BTreeMap::new(),
            searches: BTreeMap::new(),
            last_search: 0,
            held_up: Vec::new(),
        }
    }

    /// Returns whether this boot of a node can handle an event. A stopped node queues the event instead.
    pub(crate) fn is_awake(&mut self, node: NodeIndex, boot: u64, event: impl FnOnce() -> Event) -> bool {
        let node = &mut self.nodes[node];
        if node.boot != boot || node.status == Status::Down {
            return false;
        }
        if node.status == Status::Stopped {
            node.held_up.push(event());
            return false;
        }
        true
    }

    /// Gives a node the view of gossip, with the cutoffs that it knows.
    pub(crate) fn view_changed(&mut self, node: NodeIndex, gossiped: Arc<View>) {
        let cutoffs = self.nodes[node].reachability.reports.cutoffs(&gossiped);
        let view = self.views.with_cutoffs(&gossiped, cutoffs);
        self.nodes[node].view = view.clone();
        let ignores_cutoffs = self.options.mutation == Some(Mutation::IgnoredCutoffs);
        self.post(node, Input::View(if ignores_cutoffs { gossiped } else { view }));
        if !self.options.reads_journals() {
            self.nodes[node].dispatcher.search(&Slots::all());
        }
    }

    /// Reads the tag from a message body.
    pub(crate) fn tag_of(body: &[u8]) -> u64 {
        body.first_chunk()
            .map(|bytes| u64::from_be_bytes(*bytes))
            .unwrap_or_default()
    }

    /// Returns the two accounts of a direct conversation.
    pub(crate) fn pair_of(&self, conversation: &ConversationId) -> (usize, usize) {
        self.pairs.get(conversation).copied().unwrap_or_default()
    }
}
