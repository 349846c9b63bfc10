//! The batches that the home passes to the store, and their results.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Entry, KnownEntry, MemberCursor, RecentWrites, Refusal, RoomMove, Submission};
use crate::id::{AccountId, ConversationId, DatabaseName, Epoch, Seq, Version};

/// Submissions to one conversation that are decided together, in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversationBatch {
    pub conversation: ConversationId,
    /// The version that the home expects. A different version in the database is a conflict.
    pub expected_version: Version,
    /// The epoch of the range in the home's map. The fence checks it.
    pub epoch: Epoch,
    /// The maximum number of members of a room.
    pub room_members_max: u32,
    /// The same limit for an encrypted room.
    pub encrypted_members_max: u32,
    /// For slow mode: when the senders have last written in a room, as far as the home knows.
    pub last_sent_ns: BTreeMap<AccountId, RecentWrites>,
    /// The submissions, in the order in which they are numbered.
    pub submissions: Vec<Arc<Submission>>,
}

/// No conversation reaches it.
const CLAIM_VERSION: Version = Version(1 << 63);

impl ConversationBatch {
    /// Returns a batch that only raises the stored version, whatever it is, and so ends the tenure of every
    /// home.
    #[must_use]
    pub fn claim(conversation: ConversationId, epoch: Epoch) -> Self {
        Self {
            conversation,
            expected_version: CLAIM_VERSION,
            epoch,
            room_members_max: 0,
            encrypted_members_max: 0,
            last_sent_ns: BTreeMap::new(),
            submissions: Vec::new(),
        }
    }

    /// Whether it is a [`Self::claim`].
    #[must_use]
    pub fn is_claim(&self) -> bool {
        self.expected_version == CLAIM_VERSION && self.submissions.is_empty()
    }
}

/// The decision about one submission.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Insert this entry.
    Store {
        /// The entry to insert, and to deliver after the commit.
        entry: Arc<Entry>,
        /// An error that is returned to the sender although the entry is stored (4117).
        refusal: Option<Refusal>,
        /// Whether this entry made the two accounts friends.
        becomes_friends: bool,
        /// The `seq` of the message that this entry turns into a tombstone.
        erases: Option<Seq>,
        /// The `seq`s of the edits and reactions that become tombstones: those of the erased message, or the
        /// one that this entry replaces.
        erases_edits: Vec<Seq>,
        /// The account that joined or left the room with this entry.
        moves: Option<RoomMove>,
    },
    /// A duplicate: an earlier attempt stored it, or the client resent it with the same client ID.
    Known(KnownEntry),
    /// The operation is not allowed.
    Refuse(Refusal),
}

/// Why a fence rejected a transaction. Nothing was written for the conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FenceRefusal {
    /// A cutover is in progress. Retry shortly.
    Closing,
    /// The range has moved to another database. The node needs the newer map.
    Moved {
        /// The database that holds the range.
        to: DatabaseName,
        /// The range's epoch in that database.
        epoch: Epoch,
    },
    /// The range or epoch differs from the node's map, or the range is not open in this database.
    Stale,
}

/// The outcome for one conversation of a batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConversationOutcome {
    /// Decided and committed.
    Done {
        /// One per submission.
        verdicts: Vec<Verdict>,
        /// The conversation's version after the commit.
        version: Version,
        /// The cursors of its accounts, read in the transaction.
        cursors: Vec<MemberCursor>,
    },
    /// Another home has changed the conversation; nothing was written.
    Conflict {
        /// For each submission, the stored entry if it exists despite the conflict.
        known: Vec<Option<KnownEntry>>,
    },
    /// The fence refused; nothing was written.
    Fenced(FenceRefusal),
}

/// The outcome of a whole transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BatchResult {
    /// It committed; one outcome per conversation, in the order of the batch.
    Committed(Vec<ConversationOutcome>),
    /// It certainly changed nothing (deadlock, no connection, rejected by the server) and can be retried.
    Failed,
    /// It may or may not have committed. No result may be reported until that is resolved, by running the
    /// same batch again with the same expected versions.
    Unknown,
}
