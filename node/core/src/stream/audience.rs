//! Audiences: sessions that attend a declared room, whose entries are stored.
//!
//! ```text
//! home ──Commit──▶ each node with watchers ──▶ its sessions
//!      ◀─Announce─ (to all nodes, with the number of its sessions)
//! ```
//!
//! Any node can be a room's home, so every node learns which nodes have watchers, and adds up their counts.
//!
//! A commit raises its conversation's version by one. A node delivers a commit only if it has seen the one
//! before. Anything else is a *gap*: a lost message, a dead home, or a change that bypassed the home, such as
//! an account's erasure. The missing commit may have been a ban, so the node reads the room, admits all its
//! sessions again, and has them reload the newest page. A routine read reveals a gap that no commit follows.

mod commit;
mod machine;
mod room;

use std::collections::HashMap;
use std::sync::Arc;

use super::FRAME_OVERHEAD_BYTES;
use crate::conversation::{Entry, Room, Standing};
use crate::id::{AccountId, ConversationId, RoomId, SessionId, Version};

pub use commit::Commit;
pub(super) use machine::Audiences;

/// The most rooms that the sessions of one node attend.
pub const ROOMS_MAX: usize = 10_000;
/// The size that one room of an announcement counts in queues.
const ANNOUNCED_BYTES: usize = 32;

/// A message between two nodes. Any may be lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// The number of the sending node's sessions in each room. 0 ends its subscription.
    Announce {
        counts: Vec<(ConversationId, u32)>,
        wants_reply: bool,
    },
    /// The sending node has noted an announcement of these rooms.
    Noted(Vec<ConversationId>),
    Commit(Arc<Commit>),
}

impl Message {
    /// Returns the size that counts against queue limits.
    #[must_use]
    pub fn content_bytes(&self) -> usize {
        match self {
            Self::Announce { counts, .. } => FRAME_OVERHEAD_BYTES + counts.len() * ANNOUNCED_BYTES,
            Self::Noted(rooms) => FRAME_OVERHEAD_BYTES + rooms.len() * ANNOUNCED_BYTES,
            Self::Commit(commit) => commit.content_bytes(),
        }
    }
}

/// Identifies the reads of one room, from its first session on a node to its last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Ticket {
    pub conversation: ConversationId,
    number: u64,
}

/// A room with an audience, as its database has it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    pub room: Arc<Room>,
    pub version: Version,
    /// After a rewind, a version may stand for another state.
    pub rewind_epoch: u64,
}

/// The result of [`Effect::ReadRoom`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoomRead {
    Found(Snapshot),
    /// The room does not exist, or has no audience.
    NoAudience,
    /// The journal shows no change since the last read. Only for a routine read.
    Unchanged,
    Failed,
}

/// Why a session does not attend a room, or no longer does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    NoAudience,
    Banned,
    /// The session attends too many rooms.
    SessionLimit,
    /// The node has [`ROOMS_MAX`].
    NodeLimit,
    /// The room's database has failed.
    Unavailable,
}

/// What a room's sessions are told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum News {
    Entries(Vec<Arc<Entry>>),
    /// The room's details have changed.
    Changed,
    /// Its pins have changed.
    Pins,
    /// The number of sessions on all nodes.
    Viewers(u32),
    Ended(Ending),
}

/// An input of the audiences.
#[derive(Debug, Clone)]
pub enum Event {
    /// It is answered with [`Effect::Admitted`] or [`Effect::Refused`]. A session has one such request at a
    /// time, and may repeat it for a room that it attends. A guest has no `account`.
    Attend {
        session: SessionId,
        room: RoomId,
        account: Option<AccountId>,
    },
    Leave {
        session: SessionId,
        conversation: ConversationId,
    },
    /// A home on this node has made a commit.
    Committed(Arc<Commit>),
    RoomRead(Ticket, RoomRead),
    /// The result of [`Effect::ReadStandings`], or `None` if the database has failed.
    StandingsRead(Ticket, Option<HashMap<AccountId, Standing>>),
}

/// A session that attends a room from now on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Admission {
    pub conversation: ConversationId,
    pub session: SessionId,
    /// A member gets its entries by ordinary delivery, and only the count from here.
    pub is_member: bool,
    /// Whether it answers [`Event::Attend`].
    pub is_answer: bool,
    /// Whether the session has attended before, and may have missed something since.
    pub has_missed: bool,
    pub viewers: u32,
}

/// Work for the shell. Each read must get its result, if only after a timeout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    ReadRoom {
        ticket: Ticket,
        is_routine: bool,
    },
    ReadStandings {
        ticket: Ticket,
        room: RoomId,
        accounts: Vec<AccountId>,
    },
    /// These are the room's details, and pages that were read before may be outdated. It precedes a room's
    /// first admission.
    Updated(ConversationId, Arc<Room>),
    /// The room has no more sessions on this node.
    Closed(Ticket),
    Admitted(Admission),
    Refused(SessionId, Ending),
    Notify {
        conversation: ConversationId,
        news: News,
        to: Vec<SessionId>,
    },
    /// The number of sessions on all nodes. The commits of a room without any need not be reported.
    Counted(ConversationId, u32),
}
