//! The reads and writes of a bulk import, and the reads of a tenant's export.

use super::Databases;
use super::forward::forward;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::conversation::import::{Runs, Verdict};
use tim_core::conversation::{Entry, RoomMember};
use tim_core::id::{AccountId, ConversationId, Seq};
use tim_store::import::{self, ConversationImport, Gap, ImportOptions};
use tim_store::{Account, Block, account, room};

/// Most conversations in one transaction, which locks them all.
const CONVERSATIONS_PER_TRANSACTION: usize = 512;

forward! {
    pub fn create_accounts(accounts: &[Account]) -> Vec<()>
        => account::create_many, each(|account| account.id.as_bytes());
    pub fn create_deleted(accounts: &[Account]) -> Vec<()>
        => account::create_deleted, each(|account| account.id.as_bytes());
    pub fn block_new_accounts(blocks: &[Block], now_ms: i64) -> Vec<()>
        => account::block_new, each(|block| block.account.as_bytes());
    pub fn kept_senders(accounts: &[AccountId]) -> Vec<bool>
        => account::kept_senders, each(AccountId::as_bytes);
    pub fn imported_within(gaps: &[Gap]) -> Vec<Vec<Seq>>
        => import::imported_within, each(|gap| &gap.conversation.0[..]);
    pub fn imported_runs(conversation: &ConversationId) -> Runs => import::runs, read(&conversation.0);
    pub fn count_outside_history(gap: &Gap) -> u64
        => import::count_outside_history, read(&gap.conversation.0);
    pub fn newest_friend_request(conversation: &ConversationId) -> Option<Entry>
        => import::newest_friend_request, read(&conversation.0);
}

impl Databases {
    /// See [`tim_store::room::members`].
    #[crate::boxed]
    pub async fn all_room_members(&self, room: &ConversationId) -> Result<Vec<RoomMember>, Report> {
        self.at(&room.0, false, |database, epoch| async move {
            room::members(&database, room, epoch).await
        })
        .await
    }

    /// See [`tim_store::import::commit`]. After an error, some of the conversations may have changed.
    #[crate::boxed]
    pub async fn import(
        &self,
        imports: &[Arc<ConversationImport>],
        options: ImportOptions,
    ) -> Result<Vec<Vec<Verdict>>, Report> {
        self.in_chunks(
            imports,
            CONVERSATIONS_PER_TRANSACTION,
            |import| &import.conversation.0[..],
            |database, imports| async move { import::commit(&database, &imports, options).await },
        )
        .await
    }
}
