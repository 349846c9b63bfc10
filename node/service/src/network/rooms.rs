//! Who may add an address to a room, and rooms that continue another one.
//!
//! Only a room's founder admits members, so a room whose founder is gone cannot change. Any member can found
//! a *continuation*, whose name has the same suffix.

use super::Addresses;
use crate::error::Error;
use tim_catalogue::Report;
use tim_core::conversation::{Refusal, RoomProfile};
use tim_core::id::{AccountId, RoomId};
use tim_federation::{Address, RoomName};
use tim_store::Listed;

impl Addresses {
    /// Returns the ID of a member's continuation of a room, and that room's profile.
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
        let databases = &self.runtime.databases;
        let row = databases.room_member(room, member).await?;
        if !row.is_some_and(|row| row.standing.is_member()) {
            return Err(Refusal::NotAMember.into());
        }
        let earlier = databases.room(room).await?.ok_or(Refusal::NotAMember)?;
        Ok((RoomName { founder, ..name }.id(), earlier.profile.clone()))
    }

    /// Fails unless the invitee is the founder's friend, or a member of a room that this one continues. That
    /// is the invitee's consent, and its host checks it too.
    pub(crate) async fn require_consent(&self, room: RoomName, invitee: &AccountId) -> Result<(), Error> {
        let founder = room.founder.account();
        if founder == *invitee || self.accounts.are_friends(&founder, invitee).await? {
            return Ok(());
        }
        match Address::of(invitee) {
            Some(invitee) if self.follows_into(room, invitee).await? => Ok(()),
            _ => Err(Refusal::NotFriends.into()),
        }
    }

    /// Returns whether an address and a room's founder are both members of a room that it continues, and the
    /// address has not blocked the founder.
    #[crate::boxed]
    pub async fn follows_into(&self, room: RoomName, member: Address) -> Result<bool, Report> {
        let founder = room.founder.account();
        let member = member.account();
        // First, because it is empty for an unknown founder.
        let mut shared = self.related_rooms(&founder, room).await?;
        if shared.is_empty() {
            return Ok(false);
        }
        // A lying founder can record anyone as a member. Only the member's list shows consent.
        let listed = self.related_rooms(&member, room).await?;
        shared.retain(|earlier| listed.contains(earlier));
        let databases = &self.runtime.databases;
        let asked = shared.iter().flat_map(|earlier| {
            let conversation = tim_core::placement::room_conversation(earlier);
            [(conversation, founder.clone()), (conversation, member.clone())]
        });
        let standings = databases.standings_of(asked.collect()).await?;
        let are_members = standings
            .chunks(2)
            .any(|both| both.iter().all(|one| one.is_member()));
        Ok(are_members && databases.blockers_of(&founder, &[member]).await?.is_empty())
    }

    async fn related_rooms(&self, account: &AccountId, room: RoomName) -> Result<Vec<RoomId>, Report> {
        let listed = self.runtime.databases.listed(account).await?;
        let related = listed.into_iter().filter_map(|listed| match listed.what {
            Listed::Room(id) => RoomName::of(&id)?.is_related_to(&room).then_some(id),
            Listed::Direct(_) => None,
        });
        Ok(related.collect())
    }
}
