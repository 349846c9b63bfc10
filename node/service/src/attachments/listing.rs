//! Lists the files that this cluster can supply to another data centre or host.

use super::Attachments;
use crate::error::Error;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, MessageKey, Mid};
use tim_store::attachment::{Attachment, MessageState, ScanCursor};

/// An attachment, named by its message as every data centre knows it.
#[derive(Debug, Clone)]
pub struct SentFile {
    pub sender: AccountId,
    pub conversation: ConversationId,
    pub message: MessageKey,
    pub client_id: Option<i64>,
    pub mid: Mid,
}

impl SentFile {
    pub(super) fn of(conversation: ConversationId, entry: &Entry) -> Self {
        Self {
            sender: entry.sender.clone(),
            conversation,
            message: entry.key,
            client_id: entry.client_id,
            mid: entry.mid(),
        }
    }
}

impl Attachments {
    /// Returns a page of all files, and the cursor for the next one.
    #[crate::boxed]
    pub async fn list(&self, after: ScanCursor) -> Result<(Vec<SentFile>, Option<ScanCursor>), Error> {
        let (records, next) = self.runtime.databases.list_attachments(after).await?;
        Ok((self.sent_among(records).await?, next))
    }

    /// Returns a page of one sender's files by the `mid` of their messages, and the value of `after` for the
    /// next one.
    #[crate::boxed]
    pub async fn list_sent_by(
        &self,
        sender: &AccountId,
        after: Option<[u8; 16]>,
    ) -> Result<(Vec<(ConversationId, Mid)>, Option<[u8; 16]>), Error> {
        let (records, next) = self.runtime.databases.attachments_of(sender, after).await?;
        let files = self.sent_among(records).await?;
        let messages = files.iter().map(|file| (file.conversation, file.mid));
        Ok((messages.collect(), next))
    }

    /// Returns the complete files that have a live message.
    async fn sent_among(&self, records: Vec<Attachment>) -> Result<Vec<SentFile>, Error> {
        let databases = &self.runtime.databases;
        let mut files = Vec::new();
        for record in records.iter().filter(|record| record.content_key().is_some()) {
            for carrier in record.carriers() {
                if let (MessageState::Live, seq) =
                    databases.find_carrier(&record.conversation, *carrier).await?
                {
                    let entry = databases.entry_at(&record.conversation, seq).await?;
                    files.extend(entry.map(|entry| SentFile::of(record.conversation, &entry)));
                    break;
                }
            }
        }
        Ok(files)
    }
}
