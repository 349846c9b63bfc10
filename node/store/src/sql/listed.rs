//! How an account's list, and the withdrawal log, name a conversation.

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, RoomId};

/// The kind of a listed conversation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Listed {
    /// A direct conversation with this account.
    Direct(AccountId),
    Room(RoomId),
}
