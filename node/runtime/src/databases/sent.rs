//! Finds the stored message that a submission repeats.

use super::Databases;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ContentHash, ConversationId};

impl Databases {
    /// Returns the entry with this sender, client ID and content hash, which may be a tombstone.
    #[crate::boxed]
    pub async fn sent_entry(
        &self,
        conversation: &ConversationId,
        identity: (&AccountId, i64, ContentHash),
    ) -> Result<Option<Entry>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.sent_entry(epoch, conversation, identity).await
        })
        .await
    }
}
