//! How use cases name a conversation, and how much of it an account sees.

use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::placement;

pub use tim_core::inbox::Visibility;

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
