//! How use cases name a conversation, and how much of it an account sees.

use tim_core::conversation::{Room, RoomMember, Windows};
use tim_core::id::{AccountId, ConversationId, RoomId, Seq};
use tim_core::placement;

/// Maximum messages in one page.
pub(crate) const PAGE_MESSAGES_MAX: u32 = 100;

/// A conversation from one account's point of view.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Chat {
    /// The direct conversation with an account, which may be the caller's own.
    Peer(AccountId),
    Room(RoomId),
}

impl Chat {
    pub fn conversation(&self, me: &AccountId) -> ConversationId {
        match self {
            Self::Peer(peer) => placement::direct_conversation(me, peer),
            Self::Room(room) => placement::room_conversation(room),
        }
    }
}

/// The entries of a conversation that an account may read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Visibility(Option<Windows>);

impl Visibility {
    pub fn all() -> Self {
        Self(None)
    }

    /// The entries after `seq`.
    pub fn after(seq: Seq) -> Self {
        let mut windows = Windows::default();
        windows.open(seq);
        Self((seq > Seq(0)).then_some(windows))
    }

    /// Everything, or only the periods of membership if the room hides its history.
    pub fn of(room: &Room, member: &RoomMember) -> Self {
        Self(room.settings.history_hidden.then(|| member.windows.clone()))
    }

    pub fn shows(&self, seq: Seq) -> bool {
        self.0.as_ref().is_none_or(|windows| windows.contains(seq))
    }

    /// Returns the readable ranges, or `None` if nothing is hidden.
    pub(crate) fn windows(&self) -> Option<&Windows> {
        self.0.as_ref()
    }
}
