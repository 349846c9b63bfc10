//! Owed rows: the conversations, cursors, member states, accounts and mailboxes that a peer has not
//! acknowledged.
//!
//! There is one row per peer and subject, however many messages it stands for. A row is marked in the
//! transaction that changes its subject, and cleared only if it has not been marked since the sender read it.

mod clear;
mod list;
mod mark;
mod route;

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, Seq, Slot};
use tim_core::mailbox::MailboxId;
use tim_core::placement;
use tim_federation::ClusterId;

use crate::sql::keys::RowKey;
use crate::sql::store::Database;
use crate::tables::ids::{CursorId, MemberStateId};

pub use clear::{clear, drop_peer, purge, settle};
pub(crate) use list::first_seq;
pub use list::{Backlog, MAX_OWED_LISTED, OwedOrder, OwedQuery, backlog, list};
pub(crate) use mark::{OwedWrites, mark_changed, write_rows};
pub use mark::{Resend, mark};
pub use route::{Routed, clusters, peers, recipients, replicated_conversations, route, total_backlog};

/// `kind` of a row that was cleared while its range was being copied.
const CLEARED: i16 = 0;

/// `peer` of [`OwedPeer::Router`]. It sorts after the data centres and before the keys of clusters.
const ROUTER: RowKey = 256_u128.to_be_bytes();

/// The recipient of an owed row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwedPeer {
    /// Another data centre.
    DataCenter(DataCenterNumber),
    /// The clusters that hold the subject. A commit cannot look them up, so [`crate::owed::route()`] replaces
    /// the row later.
    Router,
    /// Another cluster in the network.
    Cluster(ClusterId),
}

impl From<DataCenterNumber> for OwedPeer {
    fn from(number: DataCenterNumber) -> Self {
        Self::DataCenter(number)
    }
}

/// The subject of an owed row. It is stored with postcard, so variants are only appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The events of a conversation.
    Conversation(ConversationId),
    /// A delivery cursor.
    Cursor(CursorId),
    /// An account's record. A deleted account has no ID, so it is named by its row.
    Account {
        slot: Slot,
        /// Its keyed ID, which is the same in all data centres.
        key: [u8; 16],
    },
    /// An account's read position and preferences in a conversation.
    MemberState(MemberStateId),
    /// Makes [`OwedPeer::Router`] offer a conversation to one cluster, or to the usual ones, without a new
    /// event.
    Offer(ConversationId, Option<ClusterId>),
    /// A mailbox's state and entries.
    Mailbox(MailboxId),
}

/// The kinds of [`Subject`], which are listed separately.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwedKind {
    /// [`Subject::Conversation`] and [`Subject::Offer`].
    Conversation = 1,
    /// [`Subject::Cursor`].
    Cursor = 2,
    /// [`Subject::Account`].
    Account = 3,
    /// [`Subject::MemberState`].
    MemberState = 4,
    /// [`Subject::Mailbox`].
    Mailbox = 5,
}

impl OwedKind {
    const ALL: [Self; 5] = [
        Self::Conversation,
        Self::Cursor,
        Self::Account,
        Self::MemberState,
        Self::Mailbox,
    ];
}

/// An owed row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owed {
    pub subject: Subject,
    /// The first owed entry of a conversation. 0 stands for a baseline and the whole log.
    pub first: Seq,
    /// The last owed entry of a conversation.
    pub last: Seq,
    /// Since when it is owed, in Unix nanoseconds.
    pub since_ns: i64,
    key: OwedKey,
    version: i64,
}

/// A position in a listing of owed rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OwedPosition {
    since_ns: i64,
    subject: RowKey,
}

/// The primary key of an owed row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct OwedKey {
    slot: Slot,
    subject: RowKey,
    peer: RowKey,
}

impl Owed {
    /// Returns the position after which [`OwedOrder::Oldest`] continues.
    #[must_use]
    pub fn position(&self) -> OwedPosition {
        OwedPosition {
            since_ns: self.since_ns,
            subject: self.key.subject,
        }
    }
}

impl Subject {
    fn kind(&self) -> OwedKind {
        match self {
            Self::Conversation(_) | Self::Offer(..) => OwedKind::Conversation,
            Self::Cursor(_) => OwedKind::Cursor,
            Self::Account { .. } => OwedKind::Account,
            Self::MemberState(_) => OwedKind::MemberState,
            Self::Mailbox(_) => OwedKind::Mailbox,
        }
    }

    fn slot(&self) -> Slot {
        match self {
            Self::Conversation(conversation)
            | Self::Offer(conversation, _)
            | Self::Cursor(CursorId { conversation, .. })
            | Self::MemberState(MemberStateId { conversation, .. }) => placement::slot(&conversation.0),
            Self::Account { slot, .. } => *slot,
            Self::Mailbox(id) => placement::slot(&id.0),
        }
    }
}

pub(crate) fn subject_key(database: &Database, subject: &Subject) -> RowKey {
    match subject {
        Subject::Conversation(conversation) => database.keys().conversation(conversation),
        Subject::Cursor(id) => database.keys().cursor(&id.conversation, &id.account, id.class),
        Subject::Account { key, .. } => *key,
        Subject::MemberState(id) => database.keys().member_state(&id.conversation, &id.account),
        Subject::Offer(conversation, cluster) => database.keys().offer(conversation, cluster.as_ref()),
        Subject::Mailbox(id) => database.keys().mailbox(id),
    }
}

fn peer_key(database: &Database, peer: impl Into<OwedPeer>) -> RowKey {
    match peer.into() {
        OwedPeer::DataCenter(number) => u128::from(number.0).to_be_bytes(),
        OwedPeer::Router => ROUTER,
        OwedPeer::Cluster(cluster) => database.keys().owed_peer(&cluster),
    }
}

fn wall_ns() -> i64 {
    let now = tim_environment::clock::unix_time();
    i64::try_from(now.as_nanos()).unwrap_or(i64::MAX)
}

pub(crate) fn account_subject(database: &Database, id: &AccountId) -> Subject {
    Subject::Account {
        slot: placement::slot(id.as_bytes()),
        key: database.keys().account(id),
    }
}
