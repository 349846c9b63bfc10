//! The tasks. They are stored with postcard, so variants are only appended.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tim_core::conversation::SentMessages;
use tim_core::id::{ConversationId, Mid, Slot};
use tim_core::placement;
use tim_federation::{Address, ClusterId, Conversation, RoomName, Scope};

use crate::tables::attachment::Obstacle;

/// Work for an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The address. Conversations are named as it sees them.
    pub address: Address,
    pub work: Work,
}

/// The action of a task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Exchanges keys, profile and devices with the other host.
    Sync,
    /// Publishes a new host record, and queues its consequences.
    Changed {
        /// The hosts in the record that it replaced.
        former: Vec<ClusterId>,
    },
    /// Sends the newest host record to a cluster.
    Announce(ClusterId),
    /// Fetches the account and its conversation list from the other host. Until then this cluster does not
    /// act for the address.
    Join,
    /// Copies a conversation's log. Until then this cluster does not act for the address in it.
    Copy {
        scope: Scope,
        /// Addresses whose hosts may hold the room.
        members: Vec<Address>,
    },
    /// Lets the hosts of `members` send a room's events while it is being copied.
    Accept {
        room: RoomName,
        /// As in [`Self::Copy`].
        members: Vec<Address>,
    },
    /// Ends the state `copying` once every conversation is copied.
    Activate,
    /// Adds the newest host record to a conversation's log.
    Log(Scope),
    /// Writes the registers of the hosted participants again.
    Restate(Scope),
    /// Hands the address over to its other host.
    Leave {
        /// The signed record that takes effect afterwards.
        record: Bytes,
        /// Whether the [`Self::Handover`] tasks are queued.
        is_planned: bool,
    },
    /// Waits until the other host has a conversation's events.
    Handover(Scope),
    /// Ends the hosting of an address whose owner is deleted.
    Close(SentMessages),
    /// Ends a closed address's part in a conversation, and waits until the other clusters have that.
    Withdraw(Scope, SentMessages),
    /// Erases what this cluster holds only for the address.
    Erase,
    /// Begins a new key epoch in a conversation that was restored without another host.
    Rekey(Scope),
    /// Periodically offers the address's attachments to its other host.
    Files(Box<FilesPass>),
    /// Fetches from the other host what a rewind has lost here.
    Recover,
    /// Keeps a dropped guest's copy until its new standby has one.
    Retire,
}

/// The state of the passes over an address's attachments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesPass {
    /// The host that they are offered to.
    pub other: ClusterId,
    /// Whether the passes began after the address's conversations were handed over.
    pub is_final: bool,
    /// Where the next page begins. `None` between two passes.
    pub after: Option<[u8; 16]>,
    /// The pages of the current pass.
    pub current: FileTally,
    /// The last complete pass.
    pub last: Option<FileTally>,
    /// The number of passes in a row that found no progress.
    pub idle_passes: u8,
}

/// How many of an address's attachments its other host has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileTally {
    /// The files that it needs.
    pub files: u32,
    /// The files that it has.
    pub copied: u32,
    /// The first file that cannot be copied, named by its message.
    pub stalled: Option<(Obstacle, ConversationId, Mid)>,
}

/// The variants of [`Work`], as stored in the column `kind`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "they mirror `Work`")]
pub enum Kind {
    Sync = 1,
    Changed = 2,
    Announce = 3,
    Join = 4,
    Copy = 5,
    Accept = 6,
    Activate = 7,
    Log = 8,
    Restate = 9,
    Leave = 10,
    Handover = 11,
    Close = 12,
    Withdraw = 13,
    Erase = 14,
    Rekey = 15,
    Files = 16,
    Recover = 17,
    Retire = 18,
}

/// The ID that determines a task's slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Subject {
    /// Most tasks are stored with their address.
    Address(Address),
    /// [`Work::Accept`] and [`Work::Restate`] are stored with their conversation.
    Conversation(ConversationId),
}

impl Subject {
    #[must_use]
    pub fn slot(self) -> Slot {
        match self {
            Self::Address(address) => placement::slot(address.account().as_bytes()),
            Self::Conversation(id) => placement::slot(&id.0),
        }
    }
}

impl Work {
    /// Returns the task that does this for an address.
    #[must_use]
    pub fn of(self, address: Address) -> Task {
        Task { address, work: self }
    }

    #[must_use]
    pub fn kind(&self) -> Kind {
        match self {
            Self::Sync => Kind::Sync,
            Self::Changed { .. } => Kind::Changed,
            Self::Announce(_) => Kind::Announce,
            Self::Join => Kind::Join,
            Self::Copy { .. } => Kind::Copy,
            Self::Accept { .. } => Kind::Accept,
            Self::Activate => Kind::Activate,
            Self::Log(_) => Kind::Log,
            Self::Restate(_) => Kind::Restate,
            Self::Leave { .. } => Kind::Leave,
            Self::Handover(_) => Kind::Handover,
            Self::Close(_) => Kind::Close,
            Self::Withdraw(..) => Kind::Withdraw,
            Self::Erase => Kind::Erase,
            Self::Rekey(_) => Kind::Rekey,
            Self::Files(_) => Kind::Files,
            Self::Recover => Kind::Recover,
            Self::Retire => Kind::Retire,
        }
    }

    /// Returns the conversation that it concerns, if any.
    #[must_use]
    pub fn scope(&self) -> Option<Scope> {
        match self {
            Self::Copy { scope, .. }
            | Self::Log(scope)
            | Self::Rekey(scope)
            | Self::Restate(scope)
            | Self::Handover(scope)
            | Self::Withdraw(scope, _) => Some(*scope),
            Self::Accept { room, .. } => Some(Scope::Room(*room)),
            _ => None,
        }
    }
}

impl Task {
    /// Returns the conversation that it concerns, if any.
    #[must_use]
    pub fn conversation(&self) -> Option<Conversation> {
        Some(self.work.scope()?.conversation(self.address))
    }

    /// Returns the subject with which the task is stored.
    #[must_use]
    pub fn subject(&self) -> Subject {
        match (self.work.kind(), self.conversation()) {
            (Kind::Accept | Kind::Restate, Some(conversation)) => Subject::Conversation(conversation.id()),
            _ => Subject::Address(self.address),
        }
    }

    /// Returns bytes that are equal for tasks of one subject that replace each other.
    pub(super) fn identity(&self) -> Vec<u8> {
        let mut bytes = vec![self.work.kind() as u8];
        match &self.work {
            Work::Restate(_) => {}
            Work::Accept { .. } => bytes.extend(self.address.0),
            Work::Announce(cluster) => bytes.extend(cluster.0),
            Work::Changed { former } => bytes.extend(former.iter().flat_map(|cluster| cluster.0)),
            _ => bytes.extend(self.conversation().into_iter().flat_map(|one| one.id().0)),
        }
        bytes
    }
}
