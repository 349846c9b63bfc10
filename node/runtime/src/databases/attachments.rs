//! The records of attachments, routed by their uploader.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, MessageKey, Seq};
use tim_store::Removal;
use tim_store::attachment::{Attachment, Carrier, Exceeded, MessageState, Quota, ScanCursor, Usage};

forward! {
    pub fn reserve_attachment(attachment: &Attachment, quota: Quota) -> Result<(), Exceeded>
        => write(attachment.owner.as_bytes());
    pub fn attachment_usage(owner: &AccountId) -> Usage => read(owner.as_bytes());
    pub fn find_attachment(owner: &AccountId, id: MessageKey) -> Option<Attachment> => read(owner.as_bytes());
    pub fn delete_attachment(owner: &AccountId, id: MessageKey) -> Removal => write(owner.as_bytes());
    pub fn pending_attachments(owner: &AccountId) -> Vec<Attachment> => read(owner.as_bytes());
    pub fn scan_attachments(name: &DatabaseName, after: Option<ScanCursor>)
        -> (Vec<Attachment>, Option<ScanCursor>) => read_database;
    pub fn list_attachments(after: ScanCursor) -> (Vec<Attachment>, Option<ScanCursor>)
        => read_slot(after.slot());
    pub fn attachments_of(owner: &AccountId, after: Option<[u8; 16]>) -> (Vec<Attachment>, Option<[u8; 16]>)
        => read(owner.as_bytes());
    pub fn find_carrier(conversation: &ConversationId, carrier: Carrier) -> (MessageState, Seq)
        => read(&conversation.0);
    pub fn live_carriers(carriers: &[(ConversationId, Carrier)]) -> Vec<bool>
        => each(|(conversation, _)| &conversation.0[..]);
    pub fn entry_at(conversation: &ConversationId, seq: Seq) -> Option<Entry> => read(&conversation.0);
    pub fn message_state(conversation: &ConversationId, carrier: Carrier) -> MessageState
        => read(&conversation.0);
}

impl Databases {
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
}
