//! Finds out which entries still have their content: they are not erased or expired, and their room is not
//! cancelled.

use super::forward::forward;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Seq};
use tim_store::live;

forward! {
    pub fn is_cancelled_room(conversation: &ConversationId) -> bool
        => live::is_cancelled_room, read(&conversation.0);
    pub fn are_live(entries: &[(ConversationId, Seq)]) -> Vec<bool>
        => live::are_live, each(|(conversation, _)| &conversation.0[..]);
    pub fn live_sizes(entries: &[(ConversationId, Seq)]) -> Vec<usize>
        => live::sizes, each(|(conversation, _)| &conversation.0[..]);
    pub fn live_entries(entries: &[(ConversationId, Seq)]) -> Vec<Option<Entry>>
        => live::entries, each(|(conversation, _)| &conversation.0[..]);
}
