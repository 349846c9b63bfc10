//! A node: the machines, and the shell that carries their effects between them.

mod engine_shell;
mod line;
mod presence_shell;
mod session_shell;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand::Rng;
use tim_core::delivery::SharedLedger;
use tim_core::engine::{self, Input, Shard};
use tim_core::id::{AccountId, ConversationId, MessageKey, Seq, SessionId};
use tim_core::session::{Position, Session};
use tim_core::time::Moment;
use tim_core::view::View;

use crate::client;
use crate::event::{ClientFrame, ClientIndex, Event, Member, NodeIndex, Said};
use crate::node::engine_shell::Worker;
use crate::world::World;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Up,
    /// As by SIGSTOP: nothing runs, nothing is lost.
    Stopped,
    Down,
}

pub(crate) struct NodeSession {
    pub(crate) machine: Session,
    pub(crate) client: ClientIndex,
    pub(crate) member: Member,
    pub(crate) account: AccountId,
    /// Nothing overtakes on a socket.
    pub(crate) last_sent: u64,
    /// Frames to be confirmed that a slow line has not taken yet.
    pub(crate) unwritten: VecDeque<Unwritten>,
    pub(crate) timer: Option<Moment>,
    /// A friend request that waits for both lists to be durable; later frames wait behind it.
    pub(crate) enlisting: Option<(Said, Vec<usize>)>,
    pub(crate) waiting_frames: VecDeque<ClientFrame>,
}

/// A frame that waits for its client's line.
pub(crate) struct Unwritten {
    pub(crate) sync_id: u32,
    pub(crate) entries: Vec<(ConversationId, Seq)>,
    /// When the line has taken it.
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
    /// The class of devices has never logged in, and is to be listed when it has its cursors.
    pub(crate) is_new: bool,
    /// Nothing is missing so far.
    pub(crate) complete: bool,
}

pub(crate) struct Node {
    pub(crate) boot: u64,
    pub(crate) status: Status,
    pub(crate) stopped_at: u64,
    pub(crate) skew_ns: i64,
    pub(crate) view: Arc<View>,
    workers: Vec<Worker>,
    ledger: SharedLedger,
    pub(crate) sessions: BTreeMap<SessionId, NodeSession>,
    /// Which text a submission under way is.
    pub(crate) tags: BTreeMap<MessageKey, u64>,
    pub(crate) searches: BTreeMap<u64, Search>,
    pub(crate) last_search: u64,
    /// What reaches a stopped node is handled when it wakes.
    pub(crate) held_up: Vec<Event>,
}

impl World {
    /// A node's new life, as its view is.
    pub(crate) fn new_node(&mut self, index: NodeIndex, boot: u64) -> Node {
        let now = self.moment();
        let view = self.view_of(index);
        let mut config = engine::Config::default();
        // Few conversations are simulated: on half of the nodes two of them are enough for transactions side by side.
        if index.is_multiple_of(2) {
            config.home.ready_for_another = 1;
        }
        if self.options.has_load() {
            config.home.pacing.busy_conversations = 1;
        }
        if self.options.caches_locations() {
            config.delivery.locations.busy_accounts = 0;
        }
        config.home.mutations = self.options.core_mutations();
        config.home.cursor_sets = client::cursor_sets();
        config.delivery.mutations = self.options.core_mutations();
        config.delivery.cursor_sets = client::cursor_sets();
        config.presence.devices = Some(self.options.device_limits());
        // Nodes differ in their number of shards, and a restart changes it.
        let (count, seed) = (1 + (index + boot as usize) % 3, self.random.random());
        let shards = Shard::all(count, &config, &self.names[index], &view, &self.map, now, seed);
        let ledger = shards[0].ledger().clone();
        ledger.lock().set_roster(now, self.names.clone());
        Node {
            boot,
            status: Status::Up,
            stopped_at: 0,
            skew_ns: self.random.random_range(-2_000_000_000..2_000_000_000),
            ledger,
            workers: shards.into_iter().map(Worker::from).collect(),
            view,
            sessions: BTreeMap::new(),
            tags: BTreeMap::new(),
            searches: BTreeMap::new(),
            last_search: 0,
            held_up: Vec::new(),
        }
    }

    /// Whether an event for this life of a node may be handled now; a stopped one keeps it for later.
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

    pub(crate) fn view_changed(&mut self, node: NodeIndex, view: Arc<View>) {
        self.nodes[node].view = view.clone();
        self.post(node, Input::View(view));
        let sessions: Vec<SessionId> = self.nodes[node].sessions.keys().copied().collect();
        for session in sessions {
            let check_after_ms = self.between(0, 2_000);
            self.session_event(
                node,
                session,
                tim_core::session::Event::ViewChanged { check_after_ms },
            );
        }
    }

    /// The tag of a body.
    pub(crate) fn tag_of(body: &[u8]) -> u64 {
        body.first_chunk()
            .map(|bytes| u64::from_be_bytes(*bytes))
            .unwrap_or_default()
    }

    /// The other account of a conversation.
    pub(crate) fn pair_of(&self, conversation: &ConversationId) -> (usize, usize) {
        self.pairs.get(conversation).copied().unwrap_or_default()
    }
}
