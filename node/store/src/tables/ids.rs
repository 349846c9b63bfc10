//! The IDs of rows that both their own modules and the [owed rows](crate::owed) refer to.

use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, ConversationId, DeviceClass};

/// Names a delivery cursor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CursorId {
    pub conversation: ConversationId,
    pub account: AccountId,
    pub class: DeviceClass,
}

/// Names an account's state in a conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStateId {
    pub conversation: ConversationId,
    pub account: AccountId,
}
