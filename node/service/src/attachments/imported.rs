//! The files of imported messages. Such a file's ID is its message's key, so a repeated import finds it.

use super::records::conflict;
use super::{Attachments, UploadBody};
use crate::error::{AttachmentError, Error};
use tim_catalogue::storage::SPACE_LEFT_TO_CHAT;
use tim_core::id::{AccountId, ContentHash, ConversationId, MessageKey};
use tim_node_runtime::clock;
use tim_store::attachment::{Attachment, AttachmentState, MessageState, Quota, Replication};
use tim_store::repartition::leaves_reserve;

const UNLIMITED: Quota = Quota {
    bytes: u64::MAX,
    files: u64::MAX,
    pending: u64::MAX,
};

/// The file of a message that is about to be imported.
#[derive(Debug)]
pub(crate) struct ImportedFile {
    pub(crate) sender: AccountId,
    pub(crate) conversation: ConversationId,
    pub(crate) key: MessageKey,
    pub(crate) name: String,
    pub(crate) media_type: String,
}

impl Attachments {
    /// Stores a file in place of any earlier attempt, whatever the sender's quota. Does nothing if its
    /// message is stored.
    #[crate::boxed]
    pub(crate) async fn receive_imported(
        &self,
        file: ImportedFile,
        size: u64,
        body: &mut UploadBody,
    ) -> Result<(), Error> {
        self.writable().await?;
        let limit = self.config().file_bytes_max;
        let databases = &self.runtime.databases;
        if size > limit {
            return Err(AttachmentError::TooLarge { size, limit }.into());
        }
        if let Some(earlier) = databases.find_attachment(&file.sender, file.key).await? {
            if self.message_state(&earlier).await? != MessageState::Absent {
                return Ok(());
            }
            // The database that a rewind has replaced may hold the message.
            if !earlier.carriers().is_empty() && !databases.trusts_absence() {
                let detail = "an earlier upload stays while a rewind is unconfirmed; run tim acknowledge, and import again";
                return Err(Error::Invalid(detail.to_owned()));
            }
            if !self.delete(earlier).await? {
                return Err(conflict());
            }
        }
        let config = self.config();
        if !config.s3.is_enabled() && !leaves_reserve(&config.directory, size).await {
            let detail = "attachments.directory is short of disk space, which is left to chat";
            return Err(Error::Unavailable(&SPACE_LEFT_TO_CHAT, detail.to_owned()));
        }
        let attachment = Attachment {
            owner: file.sender,
            id: file.key,
            conversation: file.conversation,
            name: file.name,
            media_type: file.media_type,
            size,
            expires_ms: self.deadline_ms(),
            state: AttachmentState::Reserved,
            version: 0,
            evidence_of: None,
            replication: Replication::default(),
        };
        let space = self.ceiling.reserve_soon(&self.runtime, size).await?;
        if databases
            .reserve_attachment(&attachment, UNLIMITED)
            .await?
            .is_ok()
        {
            space.keep();
        }
        let stored = self.receive_reserved(attachment, body).await?;
        self.bind(stored, None, ContentHash::default()).await?;
        Ok(())
    }

    /// Returns the record of a file that waits for its imported message.
    #[crate::boxed]
    pub(crate) async fn find_imported(&self, file: &ImportedFile) -> Result<Option<Attachment>, Error> {
        let found = self
            .runtime
            .databases
            .find_attachment(&file.sender, file.key)
            .await?;
        Ok(found.filter(|found| !found.carriers().is_empty() && found.expires_ms > clock::wall_ms()))
    }
}
