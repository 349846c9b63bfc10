//! Rooms and their members, as far as a viewer may see them.

use super::AccessControl;
use crate::chat::Chat;
use crate::error::Error;
use futures::future::join;
use futures::{StreamExt, TryStreamExt};
use std::sync::Arc;
use tim_core::conversation::{Rank, Refusal, Relation, Room, RoomMember, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;

/// Rooms of one query that are synchronised with the external user database concurrently.
const ALIGNED_AT_ONCE: usize = 4;

/// A banned account may also have blocked the room.
pub(super) const BANNED: [Standing; 2] = [
    Standing {
        room: Relation::Blocked,
        account: Relation::None,
    },
    Standing {
        room: Relation::Blocked,
        account: Relation::Blocked,
    },
];

impl AccessControl {
    /// Returns a room that exists and has not been cancelled.
    #[crate::boxed]
    pub async fn room(&self, room: &RoomId) -> Result<Option<Arc<Room>>, Error> {
        let exists = self.accounts.align_room(room).await?;
        Ok(self.runtime.databases.room(room).await?.filter(|_| exists))
    }

    /// Like [`Self::room`], for several rooms in any order. Of a private room, only members and invitees get
    /// more than the ID.
    #[crate::boxed]
    pub async fn rooms(
        &self,
        viewer: &AccountId,
        rooms: Vec<RoomId>,
    ) -> Result<Vec<(RoomId, Option<Arc<Room>>)>, Error> {
        let rooms = self.rooms_for(viewer, rooms).await?;
        let aligned = rooms.into_iter().map(|room| async move {
            Ok::<_, Error>(self.accounts.align_room(&room).await?.then_some(room))
        });
        let existing: Vec<_> = futures::stream::iter(aligned)
            .buffer_unordered(ALIGNED_AT_ONCE)
            .try_collect()
            .await?;
        let existing: Vec<RoomId> = existing.into_iter().flatten().collect();
        let mut found = self.runtime.databases.rooms(&existing).await?;
        for room in &mut found {
            if let Some(room) = room
                && self.has_tenants()
                && !room.managers.is_empty()
            {
                let managers = self.accounts_for(viewer, room.managers.clone()).await?;
                Arc::make_mut(room).managers = managers;
            }
        }
        let found = found.into_iter().flatten().filter(|room| !room.cancelled);
        let (private, open): (Vec<_>, Vec<_>) = found.partition(|room| room.private);
        let standings = self.runtime.databases.standings_in(&private, viewer).await?;
        let is_shown = standings
            .iter()
            .map(|standing| standing.is_member() || standing.is_invited());
        let all = private
            .into_iter()
            .zip(is_shown)
            .chain(open.into_iter().map(|room| (room, true)));
        Ok(all
            .map(|(room, is_shown)| (room.id.clone(), is_shown.then_some(room)))
            .collect())
    }

    pub(crate) async fn room_of_member(
        &self,
        room: &RoomId,
        account: &AccountId,
    ) -> Result<Arc<Room>, Error> {
        let found = self.room_with_row(room, account).await?;
        let (found, row) = found.ok_or(Error::NoSuchRoom(None))?;
        if row.is_some_and(|row| row.standing.is_member()) {
            Ok(found)
        } else {
            Err(Refusal::NotAMember.into())
        }
    }

    /// [`Self::room`] with an account's row in it.
    #[crate::boxed]
    pub(crate) async fn room_with_row(
        &self,
        room: &RoomId,
        account: &AccountId,
    ) -> Result<Option<(Arc<Room>, Option<RoomMember>)>, Error> {
        let exists = self.accounts.align_room(room).await?;
        let databases = &self.runtime.databases;
        let (found, row) = join(databases.room(room), databases.room_member(room, account)).await;
        Ok(found?.filter(|_| exists).zip(Some(row?)))
    }

    #[crate::boxed]
    pub async fn is_member(&self, room: &RoomId, account: &AccountId) -> Result<bool, Error> {
        Ok(self.accounts.align_room(room).await? && self.runtime.databases.is_member(room, account).await?)
    }

    /// Returns a room's members to one of them.
    #[crate::boxed]
    pub async fn members(&self, room: &RoomId, viewer: &AccountId) -> Result<Vec<AccountId>, Error> {
        let count = self.room_listed_to(room, viewer).await?.members;
        let databases = &self.runtime.databases;
        let _turn = databases.member_list_permit(count).await;
        let members = databases.stored_room_accounts(room, &[Standing::MEMBER]).await?;
        self.shown_members(room, members).await
    }

    /// Returns a room if the viewer may list its members.
    pub(super) async fn room_listed_to(&self, room: &RoomId, viewer: &AccountId) -> Result<Arc<Room>, Error> {
        if !self.exists_for(viewer, &Chat::Room(room.clone())).await?
            || (self.limits_reach() && !self.knows_room(viewer, room.clone()).await?)
        {
            self.refuse_watcher(viewer, room).await?;
            return Err(Error::NoSuchRoom(None));
        }
        self.room_of_member(room, viewer).await
    }

    /// Keeps the members that the others see, in order.
    pub(super) async fn shown_members(
        &self,
        room: &RoomId,
        stored: Vec<AccountId>,
    ) -> Result<Vec<AccountId>, Error> {
        let databases = &self.runtime.databases;
        let conversation = placement::room_conversation(room);
        let mut members = databases.active_in_room(&conversation, stored).await?;
        // Not in `room_accounts`: the founder of an encrypted room would sign a member list without them.
        members.retain(|member| !databases.is_lost(member));
        Ok(members)
    }

    /// Returns the accounts banned from a room. A viewer who does not manage the room sees none.
    #[crate::boxed]
    pub async fn banned(&self, room: &RoomId, viewer: &AccountId) -> Result<Vec<AccountId>, Error> {
        let databases = &self.runtime.databases;
        if !self.exists_for(viewer, &Chat::Room(room.clone())).await?
            || databases
                .room(room)
                .await?
                .is_none_or(|room| room.rank(viewer) < Rank::Manager)
        {
            return Ok(Vec::new());
        }
        Ok(databases.room_accounts(room, &BANNED).await?)
    }
}
