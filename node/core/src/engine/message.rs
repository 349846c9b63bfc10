//! The messages that the engines of two nodes exchange.

use std::sync::Arc;

use crate::conversation::Submission;
use crate::delivery::Push;
use crate::id::{AccountId, SessionId, ShardId, Tenure, ViewHash};
use crate::placement;
use crate::presence::{Comparison, Digest, Lookup, Registration, Replication, Snapshot};
use crate::submit::{Answer, LaneId, LaneStamp, OpenRefusal};

/// A message between engines. A `u64` after a lane is its attempt; a leading `u64` pairs a request with its
/// response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerMessage {
    /// A lane asks a home to open its conversation.
    Open(LaneId, u64),
    /// The home opened it under this tenure.
    Opened(LaneId, u64, Tenure),
    /// The home did not open it.
    OpenRefused(LaneId, u64, OpenRefusal),
    /// A lane submits a message.
    Submit(LaneStamp, Arc<Submission>),
    /// The home's response to the submission with this index.
    Answer(LaneId, u64, u32, Answer),
    /// Entries for the receiver's sessions.
    Deliver(Vec<Push>),
    /// Requests the sessions of accounts whose primary is the receiver in this view. Any shard can respond,
    /// and the request number selects it.
    Lookup(u64, ViewHash, Vec<AccountId>),
    /// One result per account.
    LookupAnswer(u64, Vec<Lookup>),
    /// Registers sessions with their primary.
    Register(u64, Vec<Registration>),
    /// The sessions that the receiver of [`Self::Register`] refused.
    Registered(u64, Vec<SessionId>),
    /// Removes sessions from the registry.
    Unregister(Vec<Registration>),
    /// Renews sessions by their digest; see [`crate::presence::OwnerEvent::Compare`].
    Compare(ViewHash, Box<Digest>),
    /// Where the receiver of [`Self::Compare`] has other sessions.
    Compared(Comparison),
    /// Renews sessions; see [`crate::presence::OwnerEvent::Heartbeat`].
    Heartbeat {
        request: u64,
        view: ViewHash,
        whole: bool,
        sessions: Vec<SessionId>,
    },
    /// The sessions of a heartbeat that are not in the registry.
    HeartbeatAnswer(u64, Vec<SessionId>),
    /// Writes for the other owner of their presence shards.
    Replicate(Replication),
    /// A new owner requests presence shards.
    AskSnapshot(Vec<ShardId>),
    /// The requested presence shards.
    Snapshots(Vec<Snapshot>),
    /// Sessions of the receiver that exceed their account's device limits.
    Evict(Vec<SessionId>),
}

impl PeerMessage {
    /// The lane that this message belongs to. Such messages need an ordered stream; others may be lost or
    /// reordered.
    #[must_use]
    pub fn lane(&self) -> Option<&LaneId> {
        match self {
            Self::Open(lane, _)
            | Self::Opened(lane, ..)
            | Self::OpenRefused(lane, ..)
            | Self::Submit(LaneStamp { lane, .. }, _)
            | Self::Answer(lane, ..) => Some(lane),
            _ => None,
        }
    }

    /// Whether this message reads or writes sessions in the receiver's presence store.
    #[must_use]
    pub fn is_registry_request(&self) -> bool {
        matches!(
            self,
            Self::Lookup(..) | Self::Register(..) | Self::Unregister(_) | Self::Heartbeat { .. }
        )
    }

    /// The index of the shard, out of `count`, that handles this message.
    #[must_use]
    pub fn shard(&self, count: usize) -> usize {
        let key = match self {
            Self::Lookup(request, ..) | Self::LookupAnswer(request, _) => *request,
            _ => self
                .lane()
                .map_or(0, |lane| placement::hash(&lane.conversation.0)),
        };
        (key % count as u64) as usize
    }
}
