//! Finds the stored message that a submission repeats.

use super::forward::forward;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ContentHash, ConversationId};

forward! {
    pub fn sent_entry(conversation: &ConversationId, identity: (&AccountId, i64, ContentHash))
        -> Option<Entry> => read(&conversation.0);
}
