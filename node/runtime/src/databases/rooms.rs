//! Reads of rooms, their members, and the rooms of an account.

use super::Databases;
use super::forward::forward;
use crate::change_feed::Changes;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::conversation::{Invitation, Room, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, Epoch, Mid, RoomId, Seq};
use tim_core::placement;
use tim_store::{Database, Listed, ListedConversation, room};
use tokio::sync::SemaphorePermit;

/// The most member lists of large rooms in memory at once. Each takes about 10 MiB until it is sent.
pub(super) const LONG_LISTS_AT_ONCE: usize = 8;
/// Member lists of up to this many accounts do not count towards [`LONG_LISTS_AT_ONCE`].
const SHORT_LIST_MEMBERS: u32 = 5_000;

forward! {
    pub fn invitations(conversation: &ConversationId, after: Option<&AccountId>, limit: usize) -> Vec<Invitation>
        => room::invitations, read(&conversation.0);
    pub fn have_invitations(conversations: &[ConversationId]) -> Vec<bool>
        => room::have_invitations, each(|conversation| &conversation.0[..]);
    pub fn room_accounts_after(conversation: &ConversationId, standings: &[Standing], after: Option<&AccountId>, limit: usize)
        -> Vec<AccountId> => room::accounts_after, read(&conversation.0);
}

impl Databases {
    /// Waits for a permit to list the members of a large room. A small room needs none.
    pub async fn member_list_permit(&self, members: u32) -> Option<SemaphorePermit<'_>> {
        if members <= SHORT_LIST_MEMBERS {
            return None;
        }
        self.long_lists.acquire().await.ok()
    }

    /// Returns a room's members for its home, or `None` if the database fails.
    pub(super) async fn members_for_home(
        &self,
        database: &Database,
        conversation: &ConversationId,
        epoch: Epoch,
    ) -> Option<Vec<AccountId>> {
        let members = room::accounts_for_home(database, conversation, epoch);
        let result = self.timed(database.name(), members).await;
        self.note(database.name(), &result, false);
        result.ok()
    }

    /// Returns the room of each ID, in order.
    #[crate::boxed]
    pub async fn rooms(&self, rooms: &[RoomId]) -> Result<Vec<Option<Arc<Room>>>, Report> {
        let conversations: Vec<ConversationId> = rooms.iter().map(placement::room_conversation).collect();
        let states = self.conversation_states(&conversations).await?;
        Ok(states.into_iter().map(|state| state.room).collect())
    }

    /// Returns a room unless it is cancelled.
    #[crate::boxed]
    pub async fn room(&self, room: &RoomId) -> Result<Option<Arc<Room>>, Report> {
        let found = self.rooms(std::slice::from_ref(room)).await?;
        Ok(found.into_iter().flatten().find(|room| !room.cancelled))
    }

    /// Returns the accounts that have one of `standings` in a room, sorted by ID. Suspended ones are omitted.
    #[crate::boxed]
    pub async fn room_accounts(
        &self,
        room: &RoomId,
        standings: &[Standing],
    ) -> Result<Vec<AccountId>, Report> {
        let stored = self.stored_room_accounts(room, standings).await?;
        self.active_in_room(&placement::room_conversation(room), stored)
            .await
    }

    /// [`Self::room_accounts`] with the suspended ones, for administrators.
    #[crate::boxed]
    pub async fn stored_room_accounts(
        &self,
        room: &RoomId,
        standings: &[Standing],
    ) -> Result<Vec<AccountId>, Report> {
        let conversation = &placement::room_conversation(room);
        let mut accounts = self
            .at(&conversation.0, false, |database, epoch| async move {
                room::accounts(&database, conversation, epoch, standings).await
            })
            .await?;
        accounts.sort_unstable();
        Ok(accounts)
    }

    /// Returns the standing of each account in a room.
    #[crate::boxed]
    pub async fn standings(&self, room: &RoomId, accounts: &[AccountId]) -> Result<Vec<Standing>, Report> {
        let conversation = placement::room_conversation(room);
        let asked = accounts.iter().map(|account| (conversation, account.clone()));
        self.standings_of(asked.collect()).await
    }

    /// Returns when the mute of each account in a room ends, in Unix milliseconds; 0 for none.
    #[crate::boxed]
    pub async fn mute_ends(&self, room: &RoomId, accounts: &[AccountId]) -> Result<Vec<i64>, Report> {
        let conversation = placement::room_conversation(room);
        let asked = accounts
            .iter()
            .map(|account| (conversation, account.clone()))
            .collect();
        let rows = self.member_rows(asked).await?.into_iter();
        Ok(rows.map(|row| row.map_or(0, |row| row.muted_until_ms)).collect())
    }

    /// [`Self::member`] without the cache.
    #[crate::boxed]
    pub async fn room_member(
        &self,
        room: &RoomId,
        account: &AccountId,
    ) -> Result<Option<RoomMember>, Report> {
        self.member(Changes::default(), room, account).await
    }

    /// Returns, for each direct conversation, the last entry that [`Self::hide_history`] has hidden from an
    /// account; 0 for none.
    #[crate::boxed]
    pub async fn hidden_until(
        &self,
        account: &AccountId,
        conversations: &[ConversationId],
    ) -> Result<Vec<Seq>, Report> {
        let asked = conversations.iter().map(|id| (*id, account.clone())).collect();
        let rows = self.member_rows(asked).await?.into_iter();
        Ok(rows
            .map(|row| row.map_or(Seq(0), |row| row.windows.floor()))
            .collect())
    }

    /// Returns the pins of a conversation, highest `mid` first. Their messages may have been erased.
    #[crate::boxed]
    pub async fn pins(&self, conversation: &ConversationId) -> Result<Vec<Mid>, Report> {
        let rows = self
            .member_rows(vec![(*conversation, AccountId::system())])
            .await?;
        Ok(rows
            .iter()
            .flatten()
            .flat_map(|row| row.pins.messages())
            .collect())
    }

    /// Returns an account's standing in each room.
    #[crate::boxed]
    pub async fn standings_in(
        &self,
        rooms: &[Arc<Room>],
        account: &AccountId,
    ) -> Result<Vec<Standing>, Report> {
        let asked = rooms
            .iter()
            .map(|room| (placement::room_conversation(&room.id), account.clone()));
        self.standings_of(asked.collect()).await
    }

    #[crate::boxed]
    pub async fn is_member(&self, room: &RoomId, account: &AccountId) -> Result<bool, Report> {
        let found = self.standings(room, std::slice::from_ref(account)).await?;
        Ok(found.iter().all(|standing| standing.is_member()))
    }

    /// Returns the rooms in a part of an account's list with its standing in each, sorted by ID. Suspended
    /// ones are omitted.
    #[crate::boxed]
    pub async fn rooms_among(
        &self,
        account: &AccountId,
        mut listed: Vec<ListedConversation>,
    ) -> Result<Vec<(RoomId, Standing)>, Report> {
        listed.retain(|listed| matches!(listed.what, Listed::Room(_)));
        let listed = self.active_in_list(account, listed).await?;
        let rooms: Vec<RoomId> = listed
            .into_iter()
            .filter_map(|listed| match listed.what {
                Listed::Room(room) => Some(room),
                Listed::Direct(_) => None,
            })
            .collect();
        let asked = rooms
            .iter()
            .map(|room| (placement::room_conversation(room), account.clone()));
        let standings = self.standings_of(asked.collect()).await?;
        let mut known: Vec<_> = rooms.into_iter().zip(standings).collect();
        known.sort_by(|one, other| one.0.cmp(&other.0));
        Ok(known)
    }

    /// Returns the standing of each account in its room, even if it is suspended.
    #[crate::boxed]
    pub async fn standings_of(
        &self,
        asked: Vec<(ConversationId, AccountId)>,
    ) -> Result<Vec<Standing>, Report> {
        let rows = self.member_rows(asked).await?.into_iter();
        Ok(rows
            .map(|row| row.map(|row| row.standing).unwrap_or_default())
            .collect())
    }
}
