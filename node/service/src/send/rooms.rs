//! Rooms and their members. The room's home decides whether an operation is allowed; this module checks only what lies outside the
//! room: that accounts exist, and blocks between them.

use super::SendPath;
use crate::command::Body;
use crate::draft::Draft;
use crate::error::Error;
use crate::listing::list_room;
use crate::principal::Principal;
use crate::withdrawal;
use bytes::Bytes;
use tim_core::conversation::{
    MAX_PROFILE_BYTES, Rank, Refusal, Room, RoomBody, RoomChange, RoomCreation, RoomOperation, RoomProfile,
};
use tim_core::id::{AccountId, ContentHash, RoomId};
use tim_core::placement;
use tim_federation::RoomName;
use tim_node_runtime::{clock, random};
use tim_store::{Listed, ListedConversation, Listing};

/// Whether an operation applies to an account other than its sender.
pub fn names_another(operation: RoomOperation) -> bool {
    use RoomOperation::{Ban, Invite, Kick, Pull, Refuse};
    matches!(operation, Refuse | Pull | Invite | Kick | Ban)
}

/// Returns the body of a notice about an account's membership.
pub(crate) fn notice(
    from: &Principal,
    (room, target): (&RoomId, &AccountId),
    text: String,
) -> (Bytes, ContentHash) {
    Body::notice(text, Some(room)).seal(from, Some(target), None)
}

impl SendPath {
    pub(super) async fn create_room(
        &self,
        from: &Principal,
        topic: String,
        private: bool,
    ) -> Result<Draft, Error> {
        self.accounts.refuse_room_changes(&from.account)?;
        let room = self.new_room_id(from)?;
        let profile = RoomProfile {
            topic: Some(topic),
            ..RoomProfile::default()
        };
        let body = RoomCreation {
            id: room.clone(),
            private,
            profile,
        }
        .to_body();
        if body.len() > MAX_PROFILE_BYTES {
            return Err(Error::Invalid(format!(
                "request.node: the room data would exceed {MAX_PROFILE_BYTES} bytes"
            )));
        }
        list_room(&self.runtime.databases, &from.account, &room).await?;
        let sealed = (body, ContentHash::default());
        Ok(Draft::in_room(
            from,
            (room, from.account.clone()),
            RoomOperation::Create,
            sealed,
        ))
    }

    fn new_room_id(&self, from: &Principal) -> Result<RoomId, Error> {
        if let Some(founder) = self.addresses.address_of(&from.account) {
            let suffix = random::bytes();
            return Ok(RoomName { founder, suffix }.id());
        }
        let domain = from.address.domain.as_deref().unwrap_or_default();
        let id = self.runtime.ids.room_id(random::bytes(), domain);
        RoomId::new(id).map_err(|error| Error::Invalid(format!("request.node: {error}")))
    }

    pub(super) async fn update_room(
        &self,
        from: &Principal,
        room: RoomId,
        change: &mut RoomChange,
    ) -> Result<Draft, Error> {
        self.accounts.refuse_room_changes(&from.account)?;
        if let Some(extend) = &mut change.profile.extend {
            self.keep_mention_rule(&room, extend).await?;
        }
        let body = change.to_body();
        if body.len() > MAX_PROFILE_BYTES {
            return Err(Error::Invalid(format!(
                "nodes.roommap: the update exceeds {MAX_PROFILE_BYTES} bytes"
            )));
        }
        let sealed = (body, ContentHash::default());
        let draft = Draft::in_room(from, (room, from.account.clone()), RoomOperation::Modify, sealed);
        Ok(draft.marked_for(from))
    }

    pub(super) async fn change_membership(
        &self,
        from: &Principal,
        (room, target): (RoomId, Option<AccountId>),
        operation: RoomOperation,
        mut text: String,
    ) -> Result<Draft, Error> {
        use RoomOperation::{Ban, Block, Join, Kick, Pull, Refuse};
        self.accounts.refuse_room_changes(&from.account)?;
        let target = target.unwrap_or_else(|| from.account.clone());
        if operation == Pull && self.accounts.is_address(&target) {
            // A room in the conversation list counts as an invitation, so only the founder may put it there.
            if RoomName::of(&room).is_none_or(|name| name.founder.account() != from.account) {
                return Err(Refusal::FounderOnly.into());
            }
            self.addresses.require_consent(&from.account, &target).await?;
        }
        if matches!(operation, Pull | Ban) {
            self.accounts.require(&target).await?;
        }
        if matches!(operation, Join | Block | Pull | Ban)
            || (matches!(operation, Kick | Refuse) && !text.is_empty())
        {
            // A room that does not exist must not enter a conversation list.
            let found = self
                .runtime
                .databases
                .rooms(std::slice::from_ref(&room))
                .await?
                .pop();
            let found = found.flatten().ok_or(Error::NoSuchRoom(Some(operation)))?;
            if self
                .is_blocked(&from.account, (&found, &target), operation)
                .await?
                || (!text.is_empty() && Box::pin(self.is_silenced(from, &found)).await?)
            {
                text.clear();
            }
            if matches!(operation, Join | Pull) {
                withdrawal::withdraw_if_ended(&self.runtime, &found, &target).await?;
            }
            Box::pin(self.list_outsider(&found, (&from.account, &target), operation)).await?;
        }
        let invites =
            operation == Pull && Box::pin(self.needs_consent(&from.account, (&room, &target))).await?;
        if matches!(operation, Join | Block | Pull) {
            list_room(&self.runtime.databases, &target, &room).await?;
        }
        let sealed = notice(from, (&room, &target), text);
        let operation = if invites { RoomOperation::Invite } else { operation };
        Ok(Draft::in_room(from, (room, target), operation, sealed).marked_for(from))
    }

    /// Whether a mute, or an administrator's closing of the room, removes the text of the sender's notices.
    async fn is_silenced(&self, from: &Principal, room: &Room) -> Result<bool, Error> {
        if from.is_administered {
            return Ok(false);
        }
        let row = self
            .runtime
            .databases
            .room_member(&room.id, &from.account)
            .await?;
        Ok(row.is_some_and(|row| room.may_publish(&row, clock::wall_ms()).is_err()))
    }

    /// Lists a room for an account that an operation records in it without making it a member. An account's deletion visits
    /// only the conversations in its list.
    async fn list_outsider(
        &self,
        room: &Room,
        (sender, target): (&AccountId, &AccountId),
        operation: RoomOperation,
    ) -> Result<(), Error> {
        let (databases, leads) = (&self.runtime.databases, room.rank(sender) >= Rank::Manager);
        match operation {
            RoomOperation::Pull if !leads => list_room(databases, sender, &room.id).await,
            // For an address, the entry would count as an invitation. No limit applies, or a full list would prevent the ban.
            RoomOperation::Ban if leads && !self.accounts.is_address(target) => {
                let listed = ListedConversation {
                    conversation: placement::room_conversation(&room.id),
                    what: Listed::Room(room.id.clone()),
                };
                match databases.list_conversation(target, &listed).await? {
                    Listing::Listed => Ok(()),
                    Listing::Deleted => Err(Error::NoSuchAccount),
                }
            }
            _ => Ok(()),
        }
    }

    /// Whether any recipient of the operation's notice has blocked the sender. An invitation or join request fails if all have.
    /// Otherwise a block only removes the sender's text: a member cannot avoid removal by blocking a manager, and one manager's block
    /// does not close the room.
    async fn is_blocked(
        &self,
        sender: &AccountId,
        (room, target): (&Room, &AccountId),
        operation: RoomOperation,
    ) -> Result<bool, Error> {
        use RoomOperation::{Join, Kick, Pull, Refuse};
        let recipients = match operation {
            Join if room.private && !room.cancelled => room.leaders(),
            Pull | Kick | Refuse => vec![target.clone()],
            _ => return Ok(false),
        };
        let blockers = self.runtime.databases.blockers_of(sender, &recipients).await?;
        if matches!(operation, Pull | Join) && !blockers.is_empty() && blockers.len() == recipients.len() {
            return Err(Refusal::Blocked.into());
        }
        Ok(!blockers.is_empty())
    }
}
