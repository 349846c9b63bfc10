//! The messenger's use cases, which command 98 and the admin API share.

mod access;
pub mod attachments;
mod content;
pub mod conversations;
pub mod devices;
mod dispatch;
pub mod events;
mod history;
mod moderation;
pub mod receipts;

pub use access::Visibility;
pub(crate) use content::sanitize;
pub use content::{edit_for_others, merge_edit};
pub use dispatch::op_name;

use crate::error::Error;
use crate::service::Service;
use tim_core::feature::Feature;
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::placement;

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

impl Service {
    /// Fails until the cluster's feature level enables the messenger. It does no I/O.
    pub fn require_messenger(&self) -> Result<(), Error> {
        let features = self.runtime.databases.store().features();
        match features.enables(Feature::Messenger) {
            true => Ok(()),
            false => Err(Error::FeatureLevelTooLow(Feature::Messenger.level())),
        }
    }
}
