//! Who may add an address to a room, and rooms that continue another one.
//!
//! Only a room's founder admits members, so a room whose founder is gone cannot change. Any member can found
//! a *continuation*, whose name has the same suffix. Of the rooms with one suffix, only the latest that an
//! address was added to counts, so a removal or departure there cannot be undone through an earlier one.

use super::Addresses;
use crate::error::Error;
use futures::future::try_join;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::conversation::{Refusal, Relation, Room, RoomProfile, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement::room_conversation;
use tim_federation::{Address, RoomName};
use tim_store::Listed;

impl Addresses {
    /// Returns the ID and the profile of a room's continuation: the existing one, or else the member's own.
    #[crate::boxed]
    pub(crate) async fn continuation(
        &self,
        member: &AccountId,
        room: &RoomId,
    ) -> Result<(RoomId, RoomProfile), Error> {
        let Some((founder, name)) = self.address_of(member).zip(RoomName::of(room)) else {
            let detail = "request.room: only an address can continue a room, and only one across clusters; \
                a local room is handed over instead";
            return Err(Error::Invalid(detail.to_owned()));
        };
        let listed = self.rooms_with_suffix(member, name).await?;
        let asked = listed.iter().map(|id| (room_conversation(id), member.clone()));
        let standings = self.runtime.databases.standings_of(asked.collect());
        let (latest, standings) = try_join(self.latest_room(&listed), standings).await?;
        let is_member = |room: &RoomId| {
            let mut all = listed.iter().zip(&standings);
            all.any(|(id, standing)| id == room && standing.is_member())
        };
        let latest = latest.filter(|latest| is_member(room) && is_member(&latest.id));
        let latest = latest.ok_or(Refusal::NotAMember)?;
        let continuation = if latest.id == *room {
            RoomName { founder, ..name }.id()
        } else {
            latest.id.clone()
        };
        Ok((continuation, latest.profile.clone()))
    }

    /// Returns the addresses that have left a room or were removed from it.
    #[crate::boxed]
    pub(crate) async fn former_members(&self, room: &RoomId) -> Result<Vec<AccountId>, Report> {
        let relations = [Relation::None, Relation::Added, Relation::Blocked];
        let standings = relations
            .iter()
            .flat_map(|&room| relations.map(|account| Standing { room, account }));
        let standings = Vec::from_iter(standings.filter(|standing| !standing.is_member()));
        let databases = &self.runtime.databases;
        databases.stored_room_accounts(room, &standings).await
    }

    /// Fails unless the invitee is the founder's friend, or a member of a room that this one continues. That
    /// is the invitee's consent, and its host checks it too. Only a friend can return to a room.
    pub(crate) async fn require_consent(&self, room: RoomName, invitee: &AccountId) -> Result<(), Error> {
        let founder = room.founder.account();
        if founder == *invitee || self.accounts.are_friends(&founder, invitee).await? {
            return Ok(());
        }
        let row = self.runtime.databases.room_member(&room.id(), invitee).await?;
        let has_left = row.is_some_and(|row| !row.standing.is_member());
        match Address::of(invitee).filter(|_| !has_left) {
            Some(invitee) if self.follows_into(room, invitee).await? => Ok(()),
            _ => Err(Refusal::NotFriends.into()),
        }
    }

    /// Returns whether an address and a room's founder are both members of the address's latest room that it
    /// continues, and the address has not blocked the founder.
    #[crate::boxed]
    pub async fn follows_into(&self, room: RoomName, member: Address) -> Result<bool, Report> {
        let founder = room.founder.account();
        let member = member.account();
        // First, because it is empty for an unknown founder.
        let founders_rooms = self.rooms_with_suffix(&founder, room).await?;
        if founders_rooms.is_empty() {
            return Ok(false);
        }
        // A lying founder can record anyone as a member. Only the member's list shows consent.
        let mut listed = self.rooms_with_suffix(&member, room).await?;
        listed.retain(|id| *id != room.id());
        let latest = self.latest_room(&listed).await?;
        let Some(earlier) = latest.filter(|latest| founders_rooms.contains(&latest.id)) else {
            return Ok(false);
        };
        let databases = &self.runtime.databases;
        let conversation = room_conversation(&earlier.id);
        let asked = vec![(conversation, founder.clone()), (conversation, member.clone())];
        let standings = databases.standings_of(asked).await?;
        let are_members = standings.iter().all(|one| one.is_member());
        Ok(are_members && databases.blockers_of(&founder, &[member]).await?.is_empty())
    }

    /// Returns the most recently created of these rooms.
    #[crate::boxed]
    async fn latest_room(&self, listed: &[RoomId]) -> Result<Option<Arc<Room>>, Report> {
        let rooms = self.runtime.databases.rooms(listed).await?.into_iter().flatten();
        Ok(rooms
            .filter(|room| !room.cancelled)
            .max_by_key(|room| (room.created_ns, room.id.clone())))
    }

    async fn rooms_with_suffix(&self, account: &AccountId, name: RoomName) -> Result<Vec<RoomId>, Report> {
        let listed = self.runtime.databases.listed(account).await?;
        let related = listed.into_iter().filter_map(|listed| match listed.what {
            Listed::Room(id) => (RoomName::of(&id)?.suffix == name.suffix).then_some(id),
            Listed::Direct(_) => None,
        });
        Ok(related.collect())
    }
}
