//! Finds out which entries still have their content: they are not erased or expired, and their room is not cancelled.

use super::Databases;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, Seq};

impl Databases {
    /// Returns whether a conversation is a room that has been cancelled.
    #[crate::boxed]
    pub async fn is_cancelled_room(&self, conversation: &ConversationId) -> Result<bool, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.is_cancelled_room(epoch, conversation).await
        })
        .await
    }

    /// Returns whether each entry has its content.
    #[crate::boxed]
    pub async fn are_live(&self, entries: &[(ConversationId, Seq)]) -> Result<Vec<bool>, Report> {
        self.of_each(
            entries,
            |(conversation, _)| &conversation.0[..],
            |database, entries| async move { database.are_live(&entries).await },
        )
        .await
    }

    /// Returns each entry if it has its content.
    #[crate::boxed]
    pub async fn live_entries(
        &self,
        entries: &[(ConversationId, Seq)],
    ) -> Result<Vec<Option<Entry>>, Report> {
        self.of_each(
            entries,
            |(conversation, _)| &conversation.0[..],
            |database, entries| async move { database.live_entries(&entries).await },
        )
        .await
    }
}
