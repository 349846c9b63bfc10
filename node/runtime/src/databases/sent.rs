//! Finds the stored message that a submission repeats.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::conversation::{Entry, Submission};
use tim_core::id::{AccountId, ContentHash, ConversationId};
use tim_store::sent;

forward! {
    fn sent_entry(conversation: &ConversationId, identity: (&AccountId, i64, ContentHash))
        -> Option<Entry> => sent::entry, read(&conversation.0);
    pub fn message_with_id(conversation: &ConversationId, identity: (&AccountId, i64))
        -> Option<(Entry, ContentHash)> => sent::message_with_id, read(&conversation.0);
}

impl Databases {
    /// Returns the entry that a submission repeats by its client ID and content. The home will store nothing
    /// for it.
    #[crate::boxed]
    pub async fn repeated_entry(&self, submission: &Submission) -> Result<Option<Entry>, Report> {
        let Some(id) = submission.client_id else {
            return Ok(None);
        };
        let identity = (&submission.sender, id, submission.content_hash);
        self.sent_entry(&submission.conversation, identity).await
    }
}
