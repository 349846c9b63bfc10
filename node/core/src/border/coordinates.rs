//! Session coordinates: which accounts have sessions on which nodes of the other data centres.
//!
//! Every node runs a [`Coordinates`] machine and publishes a versioned list of its own sessions. One node per
//! data centre, the gateway, holds copies of all lists. It pushes changes of local lists to every peer at
//! once. It also sends digests to random peers, which respond with the changes that it lacks, third parties'
//! included. A list expires when its heartbeat stops.
//!
//! Any message may be lost, duplicated or reordered.

mod list;
mod machine;
#[cfg(test)]
mod tests;

use crate::id::{AccountId, DataCenterNumber, DeviceClass, Generation, NodeName, SessionId};
use crate::placement;
use crate::presence::{ForeignSession, Registration, SessionEntry};

pub use machine::Coordinates;

/// Identifies the session list of one process.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ListId {
    pub data_center: DataCenterNumber,
    /// The node that holds the connections.
    pub node: NodeName,
    /// Differs for each start of the node.
    pub generation: Generation,
}

impl ListId {
    /// The ID under which a gateway registers one of this list's sessions. Each gateway has its own, so that
    /// removing a former gateway's entries leaves those of its successor.
    #[must_use]
    pub fn alias(&self, session: SessionId, gateway: &NodeName) -> SessionId {
        let key = [session.0, self.generation.0].map(u64::to_be_bytes);
        SessionId(placement::score(key.as_flattened(), gateway))
    }

    /// The presence entry that a gateway registers for one of this list's sessions.
    #[must_use]
    pub fn registration(&self, session: Session, gateway: &NodeName, generation: Generation) -> Registration {
        let entry = SessionEntry {
            session: self.alias(session.id, gateway),
            node: gateway.clone(),
            class: session.class,
            generation,
            logged_in_ms: session.logged_in_ms,
            sessions_max: 0,
            foreign: Some(Box::new(ForeignSession {
                data_center: self.data_center,
                node: self.node.clone(),
                session: session.id,
            })),
        };
        let account = session.account;
        Registration { account, entry }
    }
}

/// An open session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Session {
    /// Its ID on its node.
    pub id: SessionId,
    pub account: AccountId,
    pub class: DeviceClass,
    /// Login time in Unix milliseconds.
    pub logged_in_ms: u64,
}

/// A login or logout on this node. Each raises the list's version by one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// A login.
    Opened(Session),
    /// A logout.
    Closed(SessionId),
}

/// The sender or recipient of a message.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Peer {
    /// The gateway of another data centre.
    DataCenter(DataCenterNumber),
    /// A node of this data centre.
    Node(NodeName),
}

/// The state of the sender's copy of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    pub list: ListId,
    /// A counter that the list's node raises as long as it runs.
    pub heartbeat: u64,
    /// The last change applied.
    pub version: u64,
    /// The lowest version from which the sender can serve a delta.
    pub floor: u64,
    /// False while the sender loads a snapshot.
    pub complete: bool,
}

/// The changes with versions above `after`, up to `through`. Logins of sessions that have closed since are
/// omitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Delta {
    /// Exclusive lower bound.
    pub after: u64,
    /// Inclusive upper bound.
    pub through: u64,
    /// Logins with their versions, ascending.
    pub opened: Vec<(u64, Session)>,
    /// Logouts with their versions, ascending.
    pub closed: Vec<(u64, SessionId)>,
}

/// A part of a snapshot: all open sessions whose logins have versions above `after`, up to `through`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The snapshot's version. The last page has the same value in `through`.
    pub version: u64,
    /// Exclusive lower bound; 0 on the first page.
    pub after: u64,
    /// Inclusive upper bound.
    pub through: u64,
    /// The sessions with the versions of their logins.
    pub sessions: Vec<(u64, Session)>,
}

/// A message between two machines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// All lists of a gateway, or the own list of another node.
    Digest(Vec<Summary>),
    /// Changes of a list.
    Delta(Summary, Delta),
    /// Requests the next delta or snapshot page.
    Request {
        list: ListId,
        /// The version that the sender has, or that of the snapshot that it loads.
        version: u64,
        /// The `through` of the last page received, while the sender loads a snapshot.
        cursor: Option<u64>,
    },
    /// The response to a request that no delta can serve.
    Page(Summary, Page),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Sessions of this node opened or closed, in this order.
    Changed(Vec<Change>),
    /// This data centre's gateway, which may be this node. With `None`, the initial state, the node sends
    /// nothing.
    Gateway(Option<NodeName>),
    /// The other data centres that are not retired have changed. Lists of former peers expire.
    Peers(Vec<DataCenterNumber>),
    /// A message arrived.
    Received { from: Peer, message: Message },
    /// The deadline was reached.
    Timer {
        /// Selects the recipients of the digest.
        random: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send a message.
    Send { to: Peer, message: Message },
    /// Update the presence shards with a list of another data centre: first remove `closed`, then add
    /// `opened`.
    Import {
        list: ListId,
        /// New sessions.
        opened: Vec<Session>,
        /// Sessions that have closed or expired.
        closed: Vec<SessionId>,
    },
}

/// Intervals and limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// Milliseconds between digests.
    pub interval_ms: u64,
    /// Recipients of each digest.
    pub fanout: usize,
    /// A list expires after this many milliseconds without a new heartbeat.
    pub expiry_ms: u64,
    /// Milliseconds after which a request is repeated.
    pub request_timeout_ms: u64,
    /// Most changes of a list in the response to a digest. A peer that lacks more must request them, because
    /// it has several digests in flight and each gets a response.
    pub repair_max: u64,
    /// Most changes or sessions in a message.
    pub page_max: usize,
    /// Logouts kept per list. A peer that lacks older ones loads a snapshot.
    pub logouts_max: usize,
    /// Most lists held. Further ones are ignored.
    pub lists_max: usize,
    /// Most sessions per list. Further ones are ignored.
    pub sessions_max: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            interval_ms: 100,
            fanout: 2,
            expiry_ms: 10_000,
            request_timeout_ms: 2_000,
            repair_max: 1_000,
            page_max: 10_000,
            logouts_max: 10_000,
            lists_max: 4_096,
            sessions_max: 4_000_000,
        }
    }
}
