//! The records of attachments, routed by their uploader.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, MessageKey, Seq};
use tim_store::Removal;
use tim_store::attachment::{self, Attachment, Carrier, Exceeded, MessageState, Quota, ScanCursor, Usage};

forward! {
    pub fn reserve_attachment(attachment: &Attachment, quota: Quota) -> Result<(), Exceeded>
        => attachment::reserve, write(attachment.owner.as_bytes());
    pub fn attachment_usage(owner: &AccountId) -> Usage => attachment::usage, read(owner.as_bytes());
    pub fn find_attachment(owner: &AccountId, id: MessageKey) -> Option<Attachment>
        => attachment::find, read(owner.as_bytes());
    pub fn delete_attachment(owner: &AccountId, id: MessageKey) -> Removal
        => attachment::delete, write(owner.as_bytes());
    pub fn pending_attachments(owner: &AccountId) -> Vec<Attachment>
        => attachment::pending, read(owner.as_bytes());
    pub fn scan_attachments(name: &DatabaseName, after: Option<ScanCursor>)
        -> (Vec<Attachment>, Option<ScanCursor>) => attachment::scan, read_database;
    pub fn list_attachments(after: ScanCursor) -> (Vec<Attachment>, Option<ScanCursor>)
        => attachment::list, read_slot(after.slot());
    pub fn attachments_of(owner: &AccountId, after: Option<[u8; 16]>) -> (Vec<Attachment>, Option<[u8; 16]>)
        => attachment::owned_by, read(owner.as_bytes());
    pub fn find_carrier(conversation: &ConversationId, carrier: Carrier) -> (MessageState, Seq)
        => attachment::find_carrier, read(&conversation.0);
    pub fn live_carriers(carriers: &[(ConversationId, Carrier)]) -> Vec<bool>
        => attachment::live_carriers, each(|(conversation, _)| &conversation.0[..]);
    pub fn entry_at(conversation: &ConversationId, seq: Seq) -> Option<Entry>
        => attachment::entry_at, read(&conversation.0);
    pub fn message_state(conversation: &ConversationId, carrier: Carrier) -> MessageState
        => attachment::message_state, read(&conversation.0);
}

impl Databases {
    /// Writes a record and updates its version. Returns `false` if it has been changed or deleted since it
    /// was read.
    #[crate::boxed]
    pub async fn replace_attachment(&self, attachment: &mut Attachment) -> Result<bool, Report> {
        let record = &*attachment;
        let version = self
            .at(record.owner.as_bytes(), true, |database, epoch| async move {
                attachment::replace(&database, epoch, record).await
            })
            .await?;
        attachment.version = version.unwrap_or(attachment.version);
        Ok(version.is_some())
    }
}
