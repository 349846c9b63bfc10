//! Exports a tenant in the import's format, page by page: its people, its bots and its rooms, each with their
//! conversations.
//!
//! The cursor holds all state, so any node serves any page. It has only the messages that the history routes
//! return to an administrator.

mod account;
mod account_records;
mod conversations;
mod cursor;
mod output;
mod preload;
mod readers;
mod records;

pub use cursor::Cursor;
pub use output::ExportPage;

use crate::Service;
use crate::account_index::Selection;
use crate::error::{AttachmentError, Error};
use bytes::Bytes;
use cursor::STAGES;
use futures::TryStreamExt as _;
use output::Output;
use tim_core::id::{ConversationId, Mid};
use tim_core::tenant::Tenant;
use tim_store::account_index::Kind;

/// The most accounts or rooms in a page.
const SUBJECTS_MAX: usize = 50;
const FILE_PIECE_BYTES: u64 = 4 << 20;

fn invalid_cursor() -> Error {
    Error::Invalid("after: not the next of a previous page; omit it to start again".to_owned())
}

impl Service {
    /// `after` is the `next` of the previous page.
    #[crate::boxed]
    pub async fn export_page(&self, tenant: &Tenant, after: Option<&str>) -> Result<ExportPage, Error> {
        self.accounts.users.refuse_changes()?;
        let cursor = after.map_or(Some(Cursor::default()), Cursor::decode);
        let cursor = cursor.ok_or_else(invalid_cursor)?;
        self.runtime.databases.check_unfiltered().await?;
        let mut output = Output::new(self, tenant, after.is_none());
        let selection = Selection {
            tenant: Some(tenant),
            after: cursor.after(),
            limit: SUBJECTS_MAX,
        };
        let (stop, next) = match STAGES[cursor.stage] {
            Kind::Rooms => {
                let page = self.account_index.rooms(selection).await?;
                (output.rooms(&page.items, cursor).await?, page.next)
            }
            kind => {
                let page = self.account_index.accounts(kind, selection).await?;
                (output.accounts(&page.items, cursor).await?, page.next)
            }
        };
        if stop.is_some() {
            return Ok(output.finish(stop));
        }
        Ok(output.finish(Some(cursor.behind(next)).filter(|next| next.stage < STAGES.len())))
    }

    /// Returns a piece of a message's file, which is empty at its end.
    #[crate::boxed]
    pub async fn export_file(
        &self,
        conversation: &ConversationId,
        mid: Mid,
        offset: u64,
    ) -> Result<Vec<u8>, Error> {
        let entry = self.runtime.databases.entry_by_mid(conversation, mid).await?;
        let entry = entry
            .filter(|entry| entry.kind.is_message())
            .ok_or(AttachmentError::NotFound)?;
        let download = self.attachments.locate(&entry).await?;
        if offset >= download.size {
            return Ok(Vec::new());
        }
        let range = offset..download.size.min(offset + FILE_PIECE_BYTES);
        let pieces: Vec<Bytes> = self
            .attachments
            .read(&download, range)
            .await?
            .try_collect()
            .await?;
        Ok(pieces.concat())
    }
}
