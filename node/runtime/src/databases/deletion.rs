//! The steps of account deletion, and retention.

use super::Databases;
use tim_catalogue::Report;
use tim_core::id::{AccountId, ConversationId, DatabaseName, RoomId, Seq};
use tim_core::placement;
use tim_store::{DeletedId, Deletion, Detached, Removal, Retention, StoreError, WalkCursor, Walked};

impl Databases {
    /// Stores the deletion task; see [`tim_store::Database::begin_deletion`].
    #[crate::boxed]
    pub async fn begin_deletion(
        &self,
        wanted: &Deletion,
        unknown_too: bool,
    ) -> Result<Option<Deletion>, Report> {
        self.at(wanted.account.as_bytes(), true, |database, epoch| async move {
            database.begin_deletion(epoch, wanted, unknown_too).await
        })
        .await
    }

    /// Returns the pending account deletions of one database.
    #[crate::boxed]
    pub async fn deletions(&self, name: &DatabaseName) -> Result<Vec<Deletion>, Report> {
        let result = self.database(name)?.deletions().await;
        self.note(name, &result, false);
        result.map_err(|error| error.report())
    }

    /// Resets the relations of a direct conversation.
    #[crate::boxed]
    pub async fn detach_from_chat(&self, conversation: &ConversationId) -> Result<(), Report> {
        self.at(&conversation.0, true, |database, epoch| async move {
            database.detach_from_chat(epoch, conversation).await
        })
        .await
    }

    /// Removes an account from a room. With `announce`, webhooks report it.
    #[crate::boxed]
    pub async fn detach_from_room(
        &self,
        room: &RoomId,
        account: &AccountId,
        announce: bool,
    ) -> Result<Detached, Report> {
        let conversation = placement::room_conversation(room);
        self.at(&conversation.0, true, |database, epoch| async move {
            let now_ns = crate::clock::wall_ns();
            database
                .detach_from_room(epoch, room, account, now_ns, announce)
                .await
        })
        .await
    }

    /// Erases an account from the next page of a conversation's entries. Returns the last position scanned.
    #[crate::boxed]
    pub async fn erase_entries(
        &self,
        conversation: &ConversationId,
        deletion: &Deletion,
        behind: Seq,
    ) -> Result<Option<Seq>, Report> {
        self.at(&conversation.0, true, |database, epoch| async move {
            database
                .erase_entries(epoch, conversation, deletion, behind)
                .await
        })
        .await
    }

    /// Removes one piece of a deleted account's key material in a conversation.
    #[crate::boxed]
    pub async fn remove_grants(
        &self,
        conversation: &ConversationId,
        deletion: &Deletion,
    ) -> Result<Removal, Report> {
        self.at(&conversation.0, true, |database, epoch| async move {
            database.remove_grants(epoch, conversation, deletion).await
        })
        .await
    }

    /// Removes an account's other rows in a conversation.
    #[crate::boxed]
    pub async fn remove_traces(
        &self,
        conversation: &ConversationId,
        account: &AccountId,
    ) -> Result<Removal, Report> {
        self.at(&conversation.0, true, |database, epoch| async move {
            database.remove_traces(epoch, conversation, account).await
        })
        .await
    }

    /// Hides the present entries of a direct conversation from the next owner of an account's ID.
    #[crate::boxed]
    pub async fn hide_history(
        &self,
        conversation: &ConversationId,
        account: &AccountId,
    ) -> Result<(), Report> {
        self.at(&conversation.0, true, |database, epoch| async move {
            database.hide_history(epoch, conversation, account).await
        })
        .await
    }

    /// Removes a conversation from an account's list.
    #[crate::boxed]
    pub async fn remove_listing(
        &self,
        account: &AccountId,
        conversation: &ConversationId,
    ) -> Result<Removal, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            database.remove_listing(epoch, account, conversation).await
        })
        .await
    }

    /// Removes the next piece of a conversation.
    #[crate::boxed]
    pub async fn remove_conversation(&self, conversation: &ConversationId) -> Result<Removal, Report> {
        self.at(&conversation.0, true, |database, epoch| async move {
            database.remove_conversation(epoch, conversation).await
        })
        .await
    }

    /// Applies retention to one page of a database's conversations.
    #[crate::boxed]
    pub async fn trim_page(
        &self,
        name: &DatabaseName,
        retention: &Retention,
        behind: Option<WalkCursor>,
    ) -> Result<Walked, Report> {
        let database = self.database(name)?;
        let now_ns = crate::clock::wall_ns();
        let walk = async {
            let mut walked = database.trim_page(retention, behind, now_ns).await?;
            let addresses = Vec::from_iter(walked.waiting.iter().flat_map(|waiting| waiting.addresses));
            // An outage of another database must not stop this one's scan, so every address then counts as hosted.
            let hosted = self.hosted_among(&addresses).await.unwrap_or(addresses);
            for waiting in std::mem::take(&mut walked.waiting) {
                walked.removed += database.trim_waiting(&waiting, &hosted, now_ns).await?;
            }
            Ok(walked)
        };
        let result: Result<Walked, StoreError> = Box::pin(walk).await;
        self.note(name, &result, true);
        result.map_err(|error| error.report())
    }

    /// Removes the account's remaining rows and its deletion task.
    #[crate::boxed]
    pub async fn finish_deletion(&self, account: &AccountId, id: DeletedId) -> Result<Removal, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            database.finish_deletion(epoch, account, id).await
        })
        .await
    }
}
