//! The records of attachments, routed by their uploader.

use super::Databases;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, MessageKey, Seq};
use tim_store::Removal;
use tim_store::attachment::{Attachment, Carrier, Exceeded, MessageState, Quota, ScanCursor, Usage};

impl Databases {
    /// Inserts a new record if it fits the quota.
    #[crate::boxed]
    pub async fn reserve_attachment(
        &self,
        attachment: &Attachment,
        quota: Quota,
    ) -> Result<Result<(), Exceeded>, Report> {
        self.at(attachment.owner.as_bytes(), true, |database, epoch| async move {
            database.reserve_attachment(epoch, attachment, quota).await
        })
        .await
    }

    #[crate::boxed]
    pub async fn attachment_usage(&self, owner: &AccountId) -> Result<Usage, Report> {
        self.at(owner.as_bytes(), false, |database, epoch| async move {
            database.attachment_usage(epoch, owner).await
        })
        .await
    }

    #[crate::boxed]
    pub async fn find_attachment(
        &self,
        owner: &AccountId,
        id: MessageKey,
    ) -> Result<Option<Attachment>, Report> {
        self.at(owner.as_bytes(), false, |database, epoch| async move {
            database.find_attachment(epoch, owner, id).await
        })
        .await
    }

    /// Writes a record and updates its version. Returns `false` if it has been changed or deleted since it was read.
    #[crate::boxed]
    pub async fn replace_attachment(&self, attachment: &mut Attachment) -> Result<bool, Report> {
        let record = &*attachment;
        let version = self
            .at(record.owner.as_bytes(), true, |database, epoch| async move {
                database.replace_attachment(epoch, record).await
            })
            .await?;
        attachment.version = version.unwrap_or(attachment.version);
        Ok(version.is_some())
    }

    #[crate::boxed]
    pub async fn delete_attachment(&self, owner: &AccountId, id: MessageKey) -> Result<Removal, Report> {
        self.at(owner.as_bytes(), true, |database, epoch| async move {
            database.delete_attachment(epoch, owner, id).await
        })
        .await
    }

    /// Returns an account's uploads that have not been sent.
    #[crate::boxed]
    pub async fn pending_attachments(&self, owner: &AccountId) -> Result<Vec<Attachment>, Report> {
        self.at(owner.as_bytes(), false, |database, epoch| async move {
            database.pending_attachments(epoch, owner).await
        })
        .await
    }

    /// Returns a page of one database's records, and the cursor for the next one.
    #[crate::boxed]
    pub async fn scan_attachments(
        &self,
        name: &DatabaseName,
        after: Option<ScanCursor>,
    ) -> Result<(Vec<Attachment>, Option<ScanCursor>), Report> {
        let page = self.database(name)?.scan_attachments(after).await;
        self.note(name, &page, false);
        page.map_err(|error| error.report())
    }

    /// Returns a page of the cluster's records in the order of their slots, and the cursor for the next one.
    #[crate::boxed]
    pub async fn list_attachments(
        &self,
        after: ScanCursor,
    ) -> Result<(Vec<Attachment>, Option<ScanCursor>), Report> {
        self.at_slot(after.slot(), false, |database, epoch| async move {
            database.list_attachments(epoch, after).await
        })
        .await
    }

    /// See [`tim_store::Database::attachments_of`].
    #[crate::boxed]
    pub async fn attachments_of(
        &self,
        owner: &AccountId,
        after: Option<[u8; 16]>,
    ) -> Result<(Vec<Attachment>, Option<[u8; 16]>), Report> {
        self.at(owner.as_bytes(), false, |database, epoch| async move {
            database.attachments_of(epoch, owner, after).await
        })
        .await
    }

    /// See [`tim_store::Database::find_carrier`].
    #[crate::boxed]
    pub async fn find_carrier(
        &self,
        conversation: &ConversationId,
        carrier: Carrier,
    ) -> Result<(MessageState, Seq), Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.find_carrier(epoch, conversation, carrier).await
        })
        .await
    }

    /// Returns the entry at a position in a conversation's log, which may be a tombstone.
    #[crate::boxed]
    pub async fn entry_at(&self, conversation: &ConversationId, seq: Seq) -> Result<Option<Entry>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.entry_at(epoch, conversation, seq).await
        })
        .await
    }

    /// Looks up a message in the database that owns its conversation.
    #[crate::boxed]
    pub async fn message_state(
        &self,
        conversation: &ConversationId,
        carrier: Carrier,
    ) -> Result<MessageState, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            database.message_state(epoch, conversation, carrier).await
        })
        .await
    }
}
