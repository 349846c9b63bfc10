//! Simulated clients. They connect, disconnect, send, confirm or fail to confirm, and resend unacknowledged
//! submissions.

mod quarrel;
mod receive;

use std::collections::{BTreeMap, VecDeque};

use rand::Rng;
use rand_chacha::ChaCha8Rng;
use tim_core::conversation::{Operation, RoomOperation};
use tim_core::cursor_sets::CursorSets;
use tim_core::id::{ConversationId, DeviceClass, Seq, SessionId};
use tim_core::placement;

use crate::checker::Send;
use crate::event::{ClientAction, ClientFrame, ClientIndex, ClientSubmission, Event, Member, NodeIndex};
use crate::node::Status;
use crate::options::{MILLISECOND, SECOND};
use crate::world::{MIRROR, World};

/// Device classes.
const TELEPHONE: i8 = 1;
const LAPTOP: i8 = 2;
const TABLET: i8 = 3;

/// Returns the device classes that share a cursor.
pub(crate) fn cursor_sets() -> CursorSets {
    CursorSets::shared(&[vec![LAPTOP, TABLET]])
}

/// Number of recent messages that a client keeps as candidates for erasure.
const SEEN_MAX: usize = 8;

/// A message that reached a client.
#[derive(Debug, Clone, Copy)]
struct Seen {
    peer: usize,
    room: Option<usize>,
    seq: Seq,
    own: bool,
}

/// How a client confirms deliveries during one session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfirmBehaviour {
    /// Confirms promptly.
    Good,
    /// Confirms only some deliveries.
    Careless,
    /// Never confirms.
    Mute,
    /// Always confirms, but its connection takes seconds for each frame.
    Slow,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Line {
    Offline,
    LoggingIn,
    Online,
}

pub(crate) struct Client {
    /// Its account, and the class under which its cursors are stored.
    pub(crate) member: Member,
    /// Its actual device class.
    pub(crate) device: DeviceClass,
    pub(crate) line: Line,
    pub(crate) session: SessionId,
    pub(crate) node: NodeIndex,
    node_boot: u64,
    /// Arrival time of the last frame sent, which keeps the socket's frames in order.
    last_sent: u64,
    pub(crate) manners: ConfirmBehaviour,
    asks_offline: bool,
    uses_ids: bool,
    /// Submissions without a response, in order.
    unanswered: BTreeMap<u64, ClientSubmission>,
    seen: VecDeque<Seen>,
    /// Changes with every session, so that actions scheduled for an older one are ignored.
    nonce: u64,
}

impl Client {
    /// Creates the clients. Every account has a telephone, every third a laptop, and every sixth a tablet.
    /// The tablet shares the laptop's cursor, so an entry that one has confirmed is not delivered to the
    /// other.
    pub(crate) fn of_accounts(count: usize, with_tablets: bool, random: &mut ChaCha8Rng) -> Vec<Self> {
        let mut clients = Vec::new();
        for account in 0..count {
            clients.push(Self::new(account, TELEPHONE, random));
            if account % 3 == 0 {
                clients.push(Self::new(account, LAPTOP, random));
            }
            if with_tablets && account % 6 == 0 {
                clients.push(Self::new(account, TABLET, random));
            }
        }
        clients
    }

    fn new(account: usize, device: i8, random: &mut ChaCha8Rng) -> Self {
        let class = cursor_sets().of(DeviceClass(device)).0;
        Self {
            member: Member { account, class },
            device: DeviceClass(device),
            line: Line::Offline,
            session: SessionId(0),
            node: 0,
            node_boot: 0,
            last_sent: 0,
            manners: ConfirmBehaviour::Good,
            asks_offline: true,
            uses_ids: random.random_bool(0.7),
            unanswered: BTreeMap::new(),
            seen: VecDeque::new(),
            nonce: 0,
        }
    }

    /// Returns whether it is an additional device of its account.
    pub(crate) fn is_second(&self) -> bool {
        self.device.0 != TELEPHONE
    }

    /// Returns whether it is connected or connecting to `node`.
    pub(crate) fn is_at(&self, node: NodeIndex) -> bool {
        self.line != Line::Offline && self.node == node
    }

    /// Returns whether this session confirms every delivery promptly.
    pub(crate) fn confirms(&self) -> bool {
        self.manners == ConfirmBehaviour::Good
    }
}

impl World {
    pub(crate) fn client_later(&mut self, client: ClientIndex, after: u64, action: ClientAction) {
        let nonce = self.clients[client].nonce;
        self.later(
            after,
            Event::Client {
                client,
                nonce,
                action,
            },
        );
    }

    pub(crate) fn client_acts(&mut self, client: ClientIndex, nonce: u64, action: ClientAction) {
        if self.clients[client].nonce != nonce {
            return;
        }
        self.trace.note(&[8, self.now, client as u64]);
        self.trace.line(self.now, || format!("c{client} {action:?}"));
        match action {
            ClientAction::Connect => self.connect(client),
            ClientAction::GiveUpLogin => {
                if self.clients[client].line == Line::LoggingIn {
                    self.hang_up(client, true);
                }
            }
            ClientAction::Act => self.act(client),
            ClientAction::Ping => {
                self.client_sends(client, ClientFrame::Ping);
                self.client_later(client, 15 * SECOND, ClientAction::Ping);
            }
            ClientAction::Leave => self.hang_up(client, true),
            ClientAction::Disconnected => self.hang_up(client, false),
            ClientAction::Confirm { sync_id, entries } => {
                let member = self.clients[client].member;
                for (conversation, seq) in entries {
                    self.checker.confirmed(conversation, member, seq.0);
                }
                self.client_sends(client, ClientFrame::Confirm(sync_id));
            }
            ClientAction::AskOffline => self.client_sends(client, ClientFrame::AskOffline),
            ClientAction::Say { peer, operation } => self.say_new(client, peer, operation),
        }
    }

    fn connect(&mut self, client: ClientIndex) {
        if self.clients[client].line != Line::Offline {
            return;
        }
        let reachable: Vec<NodeIndex> = (0..self.nodes.len())
            .filter(|node| self.nodes[*node].status != Status::Down)
            .collect();
        if reachable.is_empty() {
            self.client_later(client, SECOND, ClientAction::Connect);
            return;
        }
        let node = reachable[self.random.random_range(0..reachable.len())];
        let session = SessionId(self.random.random());
        let manners = match self.random.random_range(0..100) {
            _ if self.calm => ConfirmBehaviour::Good,
            0..77 => ConfirmBehaviour::Good,
            77..80 => ConfirmBehaviour::Slow,
            80..93 => ConfirmBehaviour::Careless,
            _ => ConfirmBehaviour::Mute,
        };
        let asks_offline = self.calm || self.random.random_bool(0.6);
        let boot = self.nodes[node].boot;
        let now = self.now;
        let one = &mut self.clients[client];
        one.line = Line::LoggingIn;
        one.session = session;
        one.node = node;
        one.node_boot = boot;
        one.last_sent = now;
        one.manners = manners;
        one.asks_offline = asks_offline;
        self.client_sends(client, ClientFrame::Login { client });
        self.client_later(client, 5 * SECOND, ClientAction::GiveUpLogin);
    }

    /// Closes the connection, or handles its loss, and schedules a reconnect.
    fn hang_up(&mut self, client: ClientIndex, node_learns: bool) {
        let one = &mut self.clients[client];
        if one.line == Line::Offline {
            return;
        }
        one.line = Line::Offline;
        one.nonce += 1;
        let node = one.node;
        let boot = one.node_boot;
        let session = one.session;
        self.checker.session_left(self.now, session);
        if node_learns {
            // The node usually notices at once, but sometimes only after a timeout.
            let slow = self.chance(0.15);
            let after = if slow {
                self.between(SECOND, 15 * SECOND)
            } else {
                self.between(MILLISECOND, 50 * MILLISECOND)
            };
            self.later(after, Event::SocketGone { node, boot, session });
        }
        let short = self.calm || self.chance(0.6);
        let after = if short {
            self.between(50 * MILLISECOND, 2 * SECOND)
        } else {
            self.between(2 * SECOND, 40 * SECOND)
        };
        self.client_later(client, after, ClientAction::Connect);
    }

    pub(crate) fn client_sends(&mut self, client: ClientIndex, frame: ClientFrame) {
        let after = self.between(200, 15_000);
        let one = &mut self.clients[client];
        if one.line == Line::Offline {
            return;
        }
        let at = one.last_sent.max(self.now + after);
        one.last_sent = at;
        let node = one.node;
        let boot = one.node_boot;
        let session = one.session;
        self.queue.push(
            at,
            Event::FromClient {
                node,
                boot,
                session,
                frame,
            },
        );
    }

    /// Performs random user actions and schedules the next round.
    fn act(&mut self, client: ClientIndex) {
        if self.clients[client].line != Line::Online || self.calm {
            return;
        }
        if self.chance(0.02) {
            self.hang_up(client, true);
            return;
        }
        let me = self.clients[client].member.account;
        let peer = self.random.random_range(0..self.accounts.len());
        if peer != me {
            let burst = if self.chance(0.2) { self.between(3, 12) } else { 1 };
            // Occasionally write to a non-friend, which is refused.
            let vouched = self.chance(0.1);
            if vouched || self.are_friends(me, peer) || self.chance(0.05) {
                for _ in 0..burst {
                    self.say_to(client, None, peer, Operation::Message, vouched);
                }
            }
        }
        if self.chance(0.1) {
            self.erase(client);
        }
        if self.options.has_quarrels() && self.chance(0.1) {
            self.quarrel(client);
        }
        if !self.rooms.is_empty() && self.chance(0.5) {
            self.act_in_room(client);
        }
        if self.chance(0.1) {
            let told = self.random.random_range(0..self.accounts.len());
            // The requesting session must not belong to the recipient.
            if told != me {
                self.say_new(client, told, Operation::System);
            }
        }
        let is_idle = self.options.has_idle_times() && !self.storm;
        let after = self.between(200 * MILLISECOND, if is_idle { 50 } else { 4 } * SECOND);
        self.client_later(client, after, ClientAction::Act);
    }

    /// Sends a room message or, less often, changes a membership.
    fn act_in_room(&mut self, client: ClientIndex) {
        let me = self.clients[client].member.account;
        let room = self.random.random_range(0..self.rooms.len());
        let other = self.random.random_range(0..self.accounts.len());
        let quarrels = self.options.has_quarrels() && self.chance(0.05);
        let (operation, target) = match self.random.random_range(0..100) {
            _ if quarrels => self.quarrel_in_room(me, other),
            0..80 => (RoomOperation::Message, me),
            // The requesting session must not belong to the affected account.
            80..93 if room == MIRROR && other != me => {
                let comes = self.random.random_bool(0.6);
                let operation = if comes {
                    RoomOperation::Admit
                } else {
                    RoomOperation::Dismiss
                };
                (operation, other)
            }
            80..86 => (RoomOperation::Pull, other),
            86..91 => (RoomOperation::Kick, other),
            91..95 => (RoomOperation::Join, me),
            _ => (RoomOperation::Leave, me),
        };
        let burst = match operation {
            RoomOperation::Message if self.chance(0.2) => self.between(2, 8),
            _ => 1,
        };
        for _ in 0..burst {
            self.say_to(client, Some(room), target, Operation::Room(operation), false);
        }
    }

    /// Revokes or burns a recent message, which may already be erased.
    fn erase(&mut self, client: ClientIndex) {
        let seen = self.clients[client].seen.len();
        if seen > 0 {
            let place = self.random.random_range(0..seen);
            let Some(seen) = self.clients[client].seen.get(place).copied() else {
                return;
            };
            let operation = match (seen.room, seen.own) {
                (Some(_), _) => Operation::Room(RoomOperation::Revoke(seen.seq.into())),
                (None, true) => Operation::Revoke(seen.seq.into()),
                (None, false) => Operation::Burn(seen.seq.into()),
            };
            self.say_to(client, seen.room, seen.peer, operation, false);
        }
    }

    pub(crate) fn are_friends(&self, one: usize, other: usize) -> bool {
        let conversation = self.conversation_of(one, other);
        let database = self.database_of(&conversation.0);
        self.databases[database].relations(&conversation).are_friends()
    }

    pub(crate) fn conversation_of(&self, one: usize, other: usize) -> ConversationId {
        placement::direct_conversation(&self.accounts[one], &self.accounts[other])
    }

    /// Returns the conversation that a submission goes to.
    pub(crate) fn conversation_said(&self, account: usize, said: &ClientSubmission) -> ConversationId {
        match said.room {
            Some(room) => self.rooms[room],
            None if said.operation == Operation::System => {
                placement::system_conversation(&self.accounts[said.peer])
            }
            None => self.conversation_of(account, said.peer),
        }
    }

    pub(crate) fn say_new(&mut self, client: ClientIndex, peer: usize, operation: Operation) {
        self.say_to(client, None, peer, operation, false);
    }

    fn say_to(
        &mut self,
        client: ClientIndex,
        room: Option<usize>,
        peer: usize,
        operation: Operation,
        vouched: bool,
    ) {
        self.last_tag += 1;
        let tag = self.last_tag;
        let one = &self.clients[client];
        let client_id = one.uses_ids.then_some(tag as i64);
        let said = ClientSubmission {
            tag,
            peer,
            room,
            operation,
            client_id,
            vouched,
        };
        let conversation = self.conversation_said(one.member.account, &said);
        self.checker.said(one.member, conversation, &said);
        self.say(client, said);
    }

    fn say(&mut self, client: ClientIndex, said: ClientSubmission) {
        if self.clients[client].line == Line::Online {
            let session = self.clients[client].session;
            // Changes to relations and rooms have no echo, so they are not resent.
            let told = match said.operation {
                Operation::Room(operation) => operation == RoomOperation::Message,
                Operation::AddFriend | Operation::RemoveFriend | Operation::BlockAccount => false,
                _ => true,
            };
            if told {
                self.clients[client].unanswered.insert(said.tag, said);
            }
            let me = self.clients[client].member.account;
            let allowed = match said.operation {
                Operation::System => true,
                _ if self.is_fickle(me, said.peer) => false,
                Operation::AddFriend => true,
                Operation::Message => said.vouched || self.are_friends(me, said.peer),
                // A concurrent operation may cause a refusal.
                _ => false,
            };
            self.checker.sent(Send {
                session,
                tag: said.tag,
                at: self.now,
                allowed,
                owed: told,
            });
            self.client_sends(client, ClientFrame::Say(said));
        }
    }
}
