//! Lists the files that this cluster can supply to another data centre or host.

use super::Attachments;
use crate::error::Error;
use tim_core::id::{AccountId, ConversationId, MessageKey, Mid, Seq};
use tim_store::attachment::{Attachment, MessageState, ScanCursor};

/// An attachment, named by its message as every data centre knows it.
#[derive(Debug, Clone)]
pub struct SentFile {
    pub sender: AccountId,
    pub conversation: ConversationId,
    pub message: MessageKey,
    pub client_id: Option<i64>,
}

impl Attachments {
    /// Returns a page of all files, and the cursor for the next one.
    #[crate::boxed]
    pub async fn list(&self, after: ScanCursor) -> Result<(Vec<SentFile>, Option<ScanCursor>), Error> {
        let (records, next) = self.runtime.databases.list_attachments(after).await?;
        let files = self.sent_among(records).await?;
        Ok((files.into_iter().map(|(file, _)| file).collect(), next))
    }

    /// Returns a page of one sender's files by the `mid` of their messages, and the value of `after` for the next one.
    #[crate::boxed]
    pub async fn list_sent_by(
        &self,
        sender: &AccountId,
        after: Option<[u8; 16]>,
    ) -> Result<(Vec<(ConversationId, Mid)>, Option<[u8; 16]>), Error> {
        let databases = &self.runtime.databases;
        let (records, next) = databases.attachments_of(sender, after).await?;
        let mut messages = Vec::new();
        for (file, seq) in self.sent_among(records).await? {
            let entry = databases.entry_at(&file.conversation, seq).await?;
            messages.extend(entry.map(|entry| (file.conversation, entry.mid())));
        }
        Ok((messages, next))
    }

    /// Returns the complete files that have a live message, with the message's position.
    async fn sent_among(&self, records: Vec<Attachment>) -> Result<Vec<(SentFile, Seq)>, Error> {
        let (databases, mut files) = (&self.runtime.databases, Vec::new());
        for record in records.iter().filter(|record| record.content_key().is_some()) {
            for carrier in record.carriers() {
                if let (MessageState::Live, seq) =
                    databases.find_carrier(&record.conversation, *carrier).await?
                {
                    let file = SentFile {
                        sender: record.owner.clone(),
                        conversation: record.conversation,
                        message: carrier.key,
                        client_id: carrier.client_id,
                    };
                    files.push((file, seq));
                    break;
                }
            }
        }
        Ok(files)
    }
}
