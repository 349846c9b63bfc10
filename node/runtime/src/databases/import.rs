//! The reads and writes of a bulk import, and the reads of a tenant's export.

use super::Databases;
use super::forward::forward;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::conversation::import::Verdict;
use tim_core::conversation::{Entry, RoomMember};
use tim_core::id::{AccountId, ConversationId, Seq};
use tim_store::history::{self, OwnRows};
use tim_store::import::{self, ConversationImport, Gap, ImportOptions};
use tim_store::{Account, AccountList, Block, account, backlog, room, roster};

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
    pub fn own_rows(readers: &[(ConversationId, AccountId)]) -> Vec<OwnRows>
        => history::own_rows, each(|reader| &reader.0.0[..]);
    pub fn room_members_within(rooms: &[ConversationId], rows_max: usize) -> Vec<Option<Vec<RoomMember>>>
        => room::members_within, each(|room| &room.0[..]);
    pub fn room_members_after(room: &ConversationId, after: Option<[u8; 16]>, limit: usize)
        -> Vec<([u8; 16], RoomMember)> => room::members_after, read(&room.0);
    pub fn count_outside_history(gap: &Gap) -> u64
        => import::count_outside_history, read(&gap.conversation.0);
    pub fn newest_friend_request(conversation: &ConversationId) -> Option<Entry>
        => import::newest_friend_request, read(&conversation.0);
}

impl Databases {
    /// Returns the lists of accounts, unless those of one query may have more than `rows_max` rows.
    #[crate::boxed]
    pub async fn lists_within(
        &self,
        accounts: &[AccountId],
        rows_max: usize,
    ) -> Result<Option<Vec<AccountList>>, Report> {
        let lists: Vec<Option<AccountList>> = self
            .of_each(accounts, AccountId::as_bytes, |database, asked| async move {
                let found = roster::lists_within(&database, &asked, Some(rows_max)).await;
                found.map(|found| match found {
                    Some(lists) => Vec::from_iter(lists.into_iter().map(|list| list.map(Some))),
                    None => vec![Ok(None); asked.len()],
                })
            })
            .await?;
        Ok(lists.into_iter().collect())
    }

    /// Returns up to the given number of each conversation's entries, from its first position on. See
    /// [`backlog::first_entries`] for why a result can be shorter.
    #[crate::boxed]
    pub async fn log_beginnings(&self, logs: &[(ConversationId, u64)]) -> Result<Vec<Vec<Entry>>, Report> {
        self.of_each(
            logs,
            |(conversation, _)| &conversation.0[..],
            |database, logs| async move {
                let mut ranges = Vec::with_capacity(logs.len());
                for ((conversation, count), epoch) in logs {
                    ranges.push((conversation, epoch, Seq(0), count));
                }
                let found = backlog::first_entries(&database, &ranges).await;
                found.map(|pages| Vec::from_iter(pages.into_iter().map(Ok)))
            },
        )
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
