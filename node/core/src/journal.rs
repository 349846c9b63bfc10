//! The change journal: what each commit has changed, stored in the commit's own transaction.
//!
//! Every node follows the journal of every database. That keeps its caches exact and reveals lost deliveries,
//! whatever happens to the other nodes.

mod index;
mod reader;
mod record;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use smallvec::SmallVec;

use crate::id::{ConversationId, Seq, Slot};

pub use index::{CacheVersion, Index, member_key};
pub use reader::{PAGE_ROWS, Query, RETENTION_MS, Reader, Row, START_ROWS};

/// The rows that an [`Invalidation`] stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// Anything that a conversation's [`Summary`](crate::inbox::Summary) covers.
    Activity,
    /// The relations of a direct conversation, a room or its members, or which conversations an account has.
    Membership,
    /// New entries that no [`DeliveryRecord`] reports.
    Entries,
    /// An account's row, which holds its ban and its credentials.
    Account,
    /// A mailbox or its entries.
    Mailbox,
}

/// The conversations, accounts or mailboxes that an [`Invalidation`] applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Target {
    /// The ID with this [hash](crate::placement::hash).
    Key(u64),
    /// Every ID in the slot.
    Slot(Slot),
}

/// A change to some rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Invalidation {
    pub kind: Kind,
    pub target: Target,
}

/// The accounts whose sessions should receive an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recipients {
    /// All members of the room.
    Members,
    /// The accounts with these [hashes](crate::placement::hash).
    Accounts(SmallVec<[u64; 2]>),
}

/// The newest entry of a commit for some recipients. It implies [`Kind::Activity`] for its conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryRecord {
    pub conversation: ConversationId,
    pub seq: Seq,
    pub recipients: Recipients,
}

/// A queue of webhook events or push notifications: the code of its table, and its number there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Queue {
    pub table: i16,
    pub number: i64,
}

/// What one or more commits have changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    pub invalidations: Vec<Invalidation>,
    pub deliveries: Vec<DeliveryRecord>,
    /// The earliest time of the rows that each queue has gained, in that queue's unit.
    pub queued: BTreeMap<Queue, i64>,
}

/// The result of reading a journal to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// Every commit that had completed when the read began, and that no earlier update has reported.
    Changed(Record),
    /// Anything in the database may have changed. Later updates are complete again.
    Reset,
}
