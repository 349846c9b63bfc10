//! The steps of account deletion, the erasure of deleted rooms, and retention.

use super::Databases;
use super::forward::forward;
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DatabaseName, RoomId, Seq, Slot};
use tim_core::placement;
use tim_store::job::KeyCursor;
use tim_store::{
    Account, DeletedId, Deletion, Detached, EntriesAfter, Removal, Retention, TrimmedPage, account, deletion,
    erase, grant, load, retention,
};

type IsBot = fn(&Account) -> bool;

forward! {
    fn heirs(conversation: &ConversationId, account: &AccountId, now_ms: i64) -> Vec<AccountId>
        => erase::heirs, read(&conversation.0);
    pub fn begin_deletion(wanted: &Deletion, unknown_too: bool) -> Option<Deletion>
        => account::begin_deletion, write(wanted.account.as_bytes());
    pub fn deletions(name: &DatabaseName) -> Vec<Deletion> => deletion::list, read_database;
    pub fn readable_deletions(name: &DatabaseName) -> Vec<Deletion> => deletion::list_readable, read_database;
    pub fn pending_deletion(account: &AccountId) -> Option<Deletion>
        => deletion::pending, read(account.as_bytes());
    pub fn detach_from_chat(conversation: &ConversationId) -> ()
        => erase::detach_from_chat, write(&conversation.0);
    pub fn detach_from_all(conversations: &[ConversationId], account: &AccountId, announce_ns: Option<i64>) -> Vec<bool>
        => erase::detach_all, each(|conversation| &conversation.0[..]);
    pub fn erase_from_all(conversations: &[ConversationId], deletion: &Deletion) -> Vec<bool>
        => erase::erase_all, each(|conversation| &conversation.0[..]);
    pub fn remove_listings(account: &AccountId, conversations: &[ConversationId]) -> Removal
        => erase::remove_listings, write(account.as_bytes());
    pub fn erase_entries(conversation: &ConversationId, deletion: &Deletion, behind: Seq) -> erase::ErasedPage
        => erase::entries, write(&conversation.0);
    pub fn erase_room_details(conversation: &ConversationId, behind: Seq) -> Option<Seq>
        => erase::room_details, write(&conversation.0);
    pub fn erase_room_content(conversation: &ConversationId, behind: Seq, settled_ns: i64) -> erase::RoomErasure
        => erase::room_content, write(&conversation.0);
    pub fn count_earlier_rooms(from: Slot) -> (usize, Slot) => erase::count_earlier_rooms, read_slot(from);
    pub fn queue_earlier_rooms(from: Slot) -> (usize, Slot) => erase::queue_earlier_rooms, write_slot(from);
    pub fn remove_grants(conversation: &ConversationId, deletion: &Deletion) -> Removal
        => grant::remove, write(&conversation.0);
    pub fn remove_traces(conversation: &ConversationId, account: &AccountId) -> Removal
        => erase::remove_traces, write(&conversation.0);
    pub fn hide_history(conversation: &ConversationId, account: &AccountId) -> ()
        => erase::hide_history, write(&conversation.0);
    pub fn remove_listing(account: &AccountId, conversation: &ConversationId) -> Removal
        => erase::remove_listing, write(account.as_bytes());
    pub fn remove_conversation(conversation: &ConversationId) -> Removal
        => erase::remove_conversation, write(&conversation.0);
    pub fn finish_deletion(account: &AccountId, id: DeletedId) -> Removal
        => erase::finish_deletion, write(account.as_bytes());
}

impl Databases {
    /// Removes a deleted account from a room.
    #[crate::boxed]
    pub async fn detach_from_room(
        &self,
        room: &RoomId,
        deletion: &Deletion,
        is_bot: IsBot,
    ) -> Result<Detached, Report> {
        let account = &deletion.account;
        let announce = !deletion.foreign;
        let conversation = placement::room_conversation(room);
        let members = self
            .heirs(&conversation, account, crate::clock::wall_ms())
            .await?;
        let count = members.len();
        // A suspended member would take the room to another tenant. A lost founder's tenant is lost with it.
        let heirs = if deletion.is_lost && self.share_a_tenant(&members).await? {
            members
        } else {
            self.active_in_room(&conversation, members).await?
        };
        let person = self.first_person(&heirs, is_bot).await?;
        let succession = (account, heirs.get(person.unwrap_or(0)), count - heirs.len());
        self.at(&conversation.0, true, |database, epoch| async move {
            let now_ns = crate::clock::wall_ns();
            erase::detach_with_successor(&database, epoch, room, succession, now_ns, announce).await
        })
        .await
    }

    /// Returns the next entries of every kind, whoever may see them. The first may exceed `max_bytes`.
    #[crate::boxed]
    pub async fn log_after(
        &self,
        conversation: &ConversationId,
        after: Seq,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, Report> {
        self.at(&conversation.0, false, |database, epoch| async move {
            let query = EntriesAfter {
                conversation: *conversation,
                epoch,
                after,
                // The store applies its own maximum.
                limit: u32::MAX,
                max_bytes,
            };
            load::entries_after(&database, query).await
        })
        .await
    }

    /// Returns whether tenants are on, and all of the accounts that exist belong to one.
    #[crate::boxed]
    async fn share_a_tenant(&self, accounts: &[AccountId]) -> Result<bool, Report> {
        if !self.has_tenants() {
            return Ok(false);
        }
        let mut tenants = BTreeSet::new();
        for account in accounts {
            let found = self.find_account(account).await?;
            tenants.extend(found.map(|found| found.domain.unwrap_or_default()));
        }
        Ok(tenants.len() <= 1)
    }

    /// Returns the position of the first account that is not a bot. A bot can neither manage a room nor hand
    /// it over.
    #[crate::boxed]
    async fn first_person(&self, heirs: &[AccountId], is_bot: IsBot) -> Result<Option<usize>, Report> {
        for (position, heir) in heirs.iter().enumerate() {
            if !self.find_account(heir).await?.as_ref().is_some_and(is_bot) {
                return Ok(Some(position));
            }
        }
        Ok(None)
    }

    /// Reads a page of a retention scan. A timeout concerns that page, so it does not count against the
    /// database's health.
    #[crate::boxed]
    pub async fn retention_page(
        &self,
        name: &DatabaseName,
        retention: &Retention,
        behind: Option<KeyCursor>,
    ) -> Result<TrimmedPage, Report> {
        let now_ns = self.expiry_ms(name).await?.saturating_mul(1_000_000);
        let page = retention::page(&self.database(name)?, retention, behind, now_ns).await;
        let mut page = page.map_err(|error| error.report())?;
        // An outage of another database must not stop this one's scan, so every address then counts as
        // hosted.
        if let Ok(hosted) = self.hosted_among(&page.addresses).await
            && self.trusts_absence()
        {
            page.addresses = hosted;
        }
        Ok(page)
    }
}
