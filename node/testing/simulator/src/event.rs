//! Everything that can happen.

use std::sync::Arc;

use tim_core::conversation::{BatchResult, ConversationBatch, Entry, Operation};
use tim_core::engine::{Input, PeerMessage};
use tim_core::home::{Load, RequestId};
use tim_core::id::{ConversationId, Epoch, Seq, SessionId};
use tim_core::session::Position;

use crate::repartition::RepartitionEvent;

pub(crate) type NodeIndex = usize;
pub(crate) type ClientIndex = usize;
pub(crate) type DatabaseIndex = usize;

#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// A message reaches a node. `epoch` is the stream's; `None` for one that travels alone.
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
    /// An observer's opinion about a node may have to change.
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
    /// The node notices that a socket is gone.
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
    Probe,
}

/// Who asks a database; the answer goes to this life of the node only.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Asker {
    pub(crate) node: NodeIndex,
    pub(crate) boot: u64,
}

#[derive(Debug, Clone)]
pub(crate) enum DatabaseEvent {
    /// A transaction's first statement arrives.
    Begin {
        asker: Asker,
        request: RequestId,
        batches: Vec<ConversationBatch>,
    },
    /// Its commit arrives.
    Commit { transaction: u64, tries: u32 },
    /// The database ends it, or the connection is found dead.
    Abort { transaction: u64 },
    /// A commit that was under way when the connection broke.
    LateCommit { transaction: u64 },
    /// Anything else: one statement.
    Statement { asker: Asker, statement: Statement },
}

#[derive(Debug, Clone)]
pub(crate) enum Statement {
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
    /// The list of an account's conversations, and whether a class of its devices is new to it.
    List { search: u64, member: Member },
    /// Cursor and head of listed conversations; a class that is new gets its cursors there.
    Positions {
        search: u64,
        member: Member,
        is_new: bool,
        conversations: Vec<ConversationId>,
    },
    /// Names a class in its account's list.
    ListClass { search: u64, member: Member },
    /// Puts a conversation on an account's list.
    Enlist {
        session: SessionId,
        account: usize,
        conversation: ConversationId,
    },
}

/// An account and a class of its devices.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Member {
    pub(crate) account: usize,
    pub(crate) class: i8,
}

#[derive(Debug, Clone)]
pub(crate) enum DatabaseReply {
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
        positions: Option<Vec<Position>>,
    },
    Enlisted {
        session: SessionId,
        account: usize,
        conversation: ConversationId,
        done: bool,
    },
}

/// An account's list, as one of its classes of devices needs it.
#[derive(Debug, Clone)]
pub(crate) struct Listed {
    pub(crate) conversations: Vec<ConversationId>,
    pub(crate) is_new: bool,
}

/// What a fetch found.
#[derive(Debug, Clone)]
pub(crate) struct Fetched {
    pub(crate) position: Position,
    pub(crate) entries: Vec<Arc<Entry>>,
    pub(crate) skip: Option<(Seq, Seq)>,
}

/// What a client asks a conversation; `tag` is the text, unique per thing said.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Said {
    pub(crate) tag: u64,
    pub(crate) peer: usize,
    /// To which room, if not to the peer alone.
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
    Say(Said),
    Confirm(u32),
    AskOffline,
    Ping,
    /// Its connection has taken what came before the question: no frame, and not the client's doing.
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
    /// Written on another device; behind it the question whether it has arrived.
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
    /// The system has told somebody.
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
    /// What a client, or its connection, has to confirm, and under which number.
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
    /// Nothing came of the login.
    GiveUpLogin,
    /// Something of its own accord.
    Act,
    Ping,
    Leave,
    /// The socket broke.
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
    /// The weather changes between quiet and storm.
    Weather {
        storm: bool,
    },
    /// Another link is the slow one.
    SlowLink,
    /// Something happens in the storm.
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
    /// No fault any more; everybody comes online and stays.
    Calm,
}
