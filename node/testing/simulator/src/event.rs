//! The events of the chat simulation.

use std::sync::Arc;

use tim_core::conversation::{BatchResult, ConversationBatch, Entry, Operation, Windows};
use tim_core::engine::{Input, PeerMessage};
use tim_core::home::{Load, RequestId};
use tim_core::id::{ConversationId, Epoch, Seq, SessionId};
use tim_core::journal::{Query, Row};
use tim_core::session::Position;

use crate::cutoffs::CutEvent;
use crate::repartition::RepartitionEvent;

pub(crate) type NodeIndex = usize;
pub(crate) type ClientIndex = usize;
pub(crate) type DatabaseIndex = usize;
/// In a room, an account's windows and the newest entry.
pub(crate) type RoomPosition = Option<(Windows, Seq)>;

#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// A message reaches a node. `epoch` is that of its stream, or `None` for an unordered message.
    Peer {
        from: NodeIndex,
        to: NodeIndex,
        epoch: Option<u64>,
        boot: u64,
        message: PeerMessage,
    },
    StreamBroken {
        at: NodeIndex,
        boot: u64,
        node: NodeIndex,
    },
    /// A shard of a node's engine handles an input.
    Engine {
        node: NodeIndex,
        boot: u64,
        shard: usize,
        input: Box<Input>,
    },
    SessionTimer {
        node: NodeIndex,
        boot: u64,
        session: SessionId,
    },
    /// A node's dispatcher ticks, and its journals may be due.
    Tick {
        node: NodeIndex,
        boot: u64,
    },
    /// An observer re-evaluates whether a node is alive.
    Opinion {
        observer: NodeIndex,
        subject: NodeIndex,
    },
    Database {
        database: DatabaseIndex,
        event: DatabaseEvent,
    },
    Reply {
        node: NodeIndex,
        boot: u64,
        reply: DatabaseReply,
    },
    FromClient {
        node: NodeIndex,
        boot: u64,
        session: SessionId,
        frame: ClientFrame,
    },
    /// The node notices that a socket has closed.
    SocketGone {
        node: NodeIndex,
        boot: u64,
        session: SessionId,
    },
    ToClient {
        client: ClientIndex,
        session: SessionId,
        sent_at: u64,
        frame: NodeFrame,
    },
    Client {
        client: ClientIndex,
        nonce: u64,
        action: ClientAction,
    },
    Fault(Fault),
    Repartition(Box<RepartitionEvent>),
    Cut(CutEvent),
    Probe,
}

/// The node that queries a database. Only this boot of it receives the response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Requester {
    pub(crate) node: NodeIndex,
    pub(crate) boot: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum DatabaseEvent {
    /// A transaction's first statement arrives.
    Begin {
        asker: Requester,
        request: RequestId,
        batches: Vec<ConversationBatch>,
    },
    /// Its commit arrives.
    Commit { transaction: u64, tries: u32 },
    /// The database aborts the transaction or detects a dead connection.
    Abort { transaction: u64 },
    /// A commit that was in flight when the connection broke.
    LateCommit { transaction: u64 },
    /// A single statement outside a batch.
    Statement { asker: Requester, statement: Statement },
}

#[derive(Debug, Clone)]
pub(crate) enum Statement {
    Journal(DatabaseIndex, Query),
    Load {
        request: RequestId,
        conversations: Vec<(ConversationId, Epoch)>,
    },
    Fetch {
        session: SessionId,
        member: Member,
        conversation: ConversationId,
        after: Option<Seq>,
        limit: u32,
    },
    MoveCursor {
        session: SessionId,
        member: Member,
        conversation: ConversationId,
        from: Seq,
        to: Seq,
    },
    /// Reads an account's conversations, and whether a device class is new to the account.
    List {
        search: u64,
        member: Member,
    },
    /// Reads the cursor and head of each conversation, and creates cursors for a new class.
    Positions {
        search: u64,
        member: Member,
        is_new: bool,
        conversations: Vec<ConversationId>,
    },
    /// Adds a device class to its account's list.
    ListClass {
        search: u64,
        member: Member,
    },
    /// Adds a conversation to an account's list.
    Enlist {
        session: SessionId,
        account: usize,
        conversation: ConversationId,
    },
}

/// An account and one of its device classes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    pub(crate) account: usize,
    pub(crate) class: i8,
}

#[derive(Debug, Clone)]
pub(crate) enum DatabaseReply {
    Journal(DatabaseIndex, Option<(Query, Vec<Row>)>),
    Loaded {
        request: RequestId,
        found: Option<Vec<Load>>,
    },
    Batch {
        request: RequestId,
        result: BatchResult,
    },
    Fetched {
        session: SessionId,
        conversation: ConversationId,
        found: Option<Fetched>,
    },
    CursorMoved {
        session: SessionId,
        conversation: ConversationId,
        cursor: Option<Seq>,
    },
    Listed {
        search: u64,
        found: Option<Listed>,
    },
    ClassListed {
        search: u64,
        done: bool,
    },
    Positions {
        search: u64,
        positions: Option<Vec<(Position, RoomPosition)>>,
    },
    Enlisted {
        session: SessionId,
        account: usize,
        conversation: ConversationId,
        done: bool,
    },
}

/// An account's conversations, and whether the requesting device class is new.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) conversations: Vec<ConversationId>,
    pub(crate) is_new: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Fetched {
    pub(crate) position: Position,
    pub(crate) room: RoomPosition,
    pub(crate) entries: Vec<Arc<Entry>>,
    pub(crate) skip: Option<(Seq, Seq)>,
}

/// A client's submission. `tag` is unique, and serves as the message body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClientSubmission {
    pub(crate) tag: u64,
    pub(crate) peer: usize,
    /// The target room, or `None` for a direct conversation.
    pub(crate) room: Option<usize>,
    pub(crate) operation: Operation,
    pub(crate) client_id: Option<i64>,
    /// Pre-authorised by the node, for example because the two share a room: needs no friendship.
    pub(crate) vouched: bool,
}

#[derive(Debug, Clone)]
pub(crate) enum ClientFrame {
    Login {
        client: ClientIndex,
    },
    Say(ClientSubmission),
    Confirm(u32),
    AskOffline,
    Ping,
    /// The transport acknowledges the frames before a receipt request. The client application does not send
    /// this.
    Receipt(u32),
}

#[derive(Debug, Clone)]
pub(crate) enum NodeFrame {
    LoggedIn,
    Entry {
        sync_id: Option<u32>,
        conversation: ConversationId,
        entry: Arc<Entry>,
    },
    /// An entry sent from another device of the account, followed by a receipt request.
    Copy {
        sync_id: u32,
        conversation: ConversationId,
        entry: Arc<Entry>,
    },
    Offline {
        sync_id: u32,
        entries: Vec<(ConversationId, Arc<Entry>)>,
    },
    OfflineEnd,
    /// Acknowledges a system message.
    Told {
        tag: u64,
    },
    Refused {
        tag: u64,
    },
    Busy {
        tag: u64,
    },
}

impl NodeFrame {
    /// Returns the sync ID and the entries that the client or its connection must confirm.
    pub(crate) fn to_confirm(&self) -> Option<(u32, Vec<(ConversationId, Seq)>)> {
        match self {
            Self::Entry {
                sync_id: Some(sync_id),
                conversation,
                entry,
            }
            | Self::Copy {
                sync_id,
                conversation,
                entry,
            } => Some((*sync_id, vec![(*conversation, entry.seq)])),
            Self::Offline { sync_id, entries } => {
                let places = entries.iter().map(|(of, entry)| (*of, entry.seq));
                Some((*sync_id, places.collect()))
            }
            _ => None,
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) enum ClientAction {
    Connect,
    /// The login has timed out.
    GiveUpLogin,
    /// A random user action.
    Act,
    Ping,
    Leave,
    /// The connection was lost.
    Disconnected,
    Confirm {
        sync_id: u32,
        entries: Vec<(ConversationId, Seq)>,
    },
    AskOffline,
    Say {
        peer: usize,
        operation: Operation,
    },
}

#[derive(Debug, Clone)]
pub(crate) enum Fault {
    /// Starts or ends a storm: a period in which faults are injected.
    Weather {
        storm: bool,
    },
    /// Picks another link to be slow.
    SlowLink,
    /// Injects a random fault during a storm.
    Strike,
    Stop {
        node: NodeIndex,
        away: u64,
    },
    Restart {
        node: NodeIndex,
    },
    Wake {
        node: NodeIndex,
        boot: u64,
    },
    Heal {
        one: NodeIndex,
        other: NodeIndex,
    },
    DatabaseWell {
        database: DatabaseIndex,
    },
    /// Starts the final fault-free phase, in which every client connects and stays online.
    Calm,
}
