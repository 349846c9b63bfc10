//! Rooms and their members. The room's home decides whether an operation is allowed; this module checks only
//! what lies outside the room: that accounts exist, and blocks between them.

use super::SendPath;
use crate::command::Body;
use crate::draft::Draft;
use crate::error::Error;
use crate::listing::list_room;
use crate::names;
use crate::principal::Principal;
use crate::withdrawal;
use bytes::Bytes;
use futures::future::{OptionFuture, join, join3};
use tim_core::conversation::{
    Declaration, MAX_PROFILE_BYTES, Rank, Refusal, Room, RoomBody, RoomChange, RoomCreation, RoomOperation,
    RoomProfile, Standing,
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
    #[crate::boxed]
    pub(super) async fn create_room(
        &self,
        from: &Principal,
        topic: String,
        private: bool,
    ) -> Result<Draft, Error> {
        let room = self.new_room_id(from)?;
        self.create_room_with_id(from, room, topic, private).await
    }

    /// Creates a room for an administrator, unless its founder has created one with this key. Returns its ID,
    /// and whether it has existed before.
    #[crate::boxed]
    pub async fn create_room_once(
        &self,
        founder: &Principal,
        key: &str,
        topic: String,
        private: bool,
    ) -> Result<(RoomId, bool), Error> {
        self.accounts
            .refuse_address(&founder.account, "acting through the admin API")?;
        self.accounts.require(&founder.account).await?;
        // No domain is this long, so the key cannot select the room of a name.
        let scope = format!("{:/<1$}", founder.account.as_str(), names::NAME_BYTES_MAX + 1);
        let room = names::room_id(&self.runtime, key, &scope)?;
        let found = self.runtime.databases.rooms(std::slice::from_ref(&room)).await?;
        if found.iter().any(Option::is_some) {
            return Ok((room, true));
        }
        let draft = self
            .create_room_with_id(founder, room.clone(), topic, private)
            .await?;
        match self.commit(draft).await {
            Ok(_) => Ok((room, false)),
            // A concurrent request was first.
            Err(Error::Rule(Refusal::AlreadyMember)) => Ok((room, true)),
            Err(error) => Err(error),
        }
    }

    async fn create_room_with_id(
        &self,
        from: &Principal,
        room: RoomId,
        topic: String,
        private: bool,
    ) -> Result<Draft, Error> {
        let profile = RoomProfile {
            topic: Some(topic),
            ..RoomProfile::default()
        };
        self.create_room_with_profile(from, room, profile, private).await
    }

    #[crate::boxed]
    pub(super) async fn continue_room(&self, from: &Principal, earlier: &RoomId) -> Result<Draft, Error> {
        let (room, profile) = self.addresses.continuation(&from.account, earlier).await?;
        self.create_room_with_profile(from, room, profile, true).await
    }

    async fn create_room_with_profile(
        &self,
        from: &Principal,
        room: RoomId,
        profile: RoomProfile,
        private: bool,
    ) -> Result<Draft, Error> {
        self.accounts.refuse_room_changes(&from.account)?;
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

    #[crate::boxed]
    pub(super) async fn update_room(
        &self,
        from: &Principal,
        room: RoomId,
        change: &mut RoomChange,
    ) -> Result<Draft, Error> {
        self.accounts.refuse_room_changes(&from.account)?;
        // The room would pass for a declared one after its founder's deletion.
        if Declaration::claimed_by(&change.profile).is_some() {
            let detail = "nodes.roommap: the keys tim.name and tim.domain of extra are reserved";
            return Err(Error::Invalid(detail.to_owned()));
        }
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

    #[crate::boxed]
    pub(super) async fn change_membership(
        &self,
        from: &Principal,
        (room, target): (RoomId, Option<AccountId>),
        operation: RoomOperation,
        mut text: String,
    ) -> Result<Draft, Error> {
        use RoomOperation::{Ban, Block, Cancel, Join, Kick, Pull, Refuse};
        self.accounts.refuse_room_changes(&from.account)?;
        if operation == Cancel {
            self.access.check_dissolution(from).await?;
        }
        let target = target.unwrap_or_else(|| from.account.clone());
        if operation == Pull && self.accounts.is_address(&target) {
            // A room in the conversation list counts as an invitation, so only the founder may put it there.
            let name = RoomName::of(&room).filter(|name| name.founder.account() == from.account);
            self.addresses
                .require_consent(name.ok_or(Refusal::FounderOnly)?, &target)
                .await?;
        }
        let mut invites = false;
        if matches!(operation, Join | Block | Pull | Ban)
            || (matches!(operation, Kick | Refuse) && !text.is_empty())
        {
            invites = self
                .check_membership(from, (&room, &target), operation, &mut text)
                .await?;
        }
        if matches!(operation, Join | Block | Pull) {
            list_room(&self.runtime.databases, &target, &room).await?;
        }
        let sealed = notice(from, (&room, &target), text);
        let operation = if invites { RoomOperation::Invite } else { operation };
        Ok(Draft::in_room(from, (room, target), operation, sealed).marked_for(from))
    }

    /// Checks a change that lists the room or carries a text, and removes a text that must not be delivered.
    /// Returns whether the change must be an invitation.
    #[crate::boxed]
    async fn check_membership(
        &self,
        from: &Principal,
        (room, target): (&RoomId, &AccountId),
        operation: RoomOperation,
        text: &mut String,
    ) -> Result<bool, Error> {
        use RoomOperation::{Ban, Join, Pull};
        let databases = &self.runtime.databases;
        let (exists, found, row) = join3(
            OptionFuture::from(matches!(operation, Pull | Ban).then(|| self.accounts.require(target))),
            databases.rooms(std::slice::from_ref(room)),
            OptionFuture::from(matches!(operation, Join | Pull).then(|| databases.room_member(room, target))),
        )
        .await;
        exists.transpose()?;
        // A room that does not exist must not enter a conversation list.
        let found = found?.pop().flatten().ok_or(Error::NoSuchRoom(Some(operation)))?;
        let row = row.transpose()?.flatten();
        let may_silence = !text.is_empty() && !from.is_administered;
        let sender_row = async {
            match operation {
                _ if !may_silence => Ok(None),
                Join if *target == from.account => Ok(row.clone()),
                _ => databases.room_member(room, &from.account).await,
            }
        };
        let consent = (operation == Pull).then(|| self.needs_consent(from, target));
        let is_blocked = self.is_blocked(&from.account, (&found, target), operation);
        let (is_blocked, sender_row, consent) =
            join3(is_blocked, sender_row, OptionFuture::from(consent)).await;
        // A mute, or an administrator's closing of the room, also removes the text.
        if is_blocked? || sender_row?.is_some_and(|row| found.may_publish(&row, clock::wall_ms()).is_err()) {
            text.clear();
        }
        let is_pending = row.as_ref().is_some_and(|row| {
            matches!(
                row.standing,
                Standing::MEMBER | Standing::APPLIED | Standing::INVITED
            )
        });
        let is_withdrawn = withdrawal::withdraw_if_ended(&self.runtime, &found, row).await?;
        self.list_outsider(&found, (&from.account, target), operation)
            .await?;
        let invites = consent.transpose()? == Some(true);
        if invites && (is_withdrawn || !is_pending) {
            let (of_invitee, of_room) =
                join(self.limit_invitations(target), self.limit_key_holders(room)).await;
            of_invitee.and(of_room)?;
        }
        Ok(invites)
    }

    /// Lists a room for an account that an operation records in it without making it a member. An account's
    /// deletion visits only the conversations in its list.
    async fn list_outsider(
        &self,
        room: &Room,
        (sender, target): (&AccountId, &AccountId),
        operation: RoomOperation,
    ) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        let leads = room.rank(sender) >= Rank::Manager;
        match operation {
            RoomOperation::Pull if !leads => list_room(databases, sender, &room.id).await,
            // For an address, the entry would count as an invitation. No limit applies, or a full list would
            // prevent the ban.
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

    /// Whether any recipient of the operation's notice has blocked the sender. An invitation or join request
    /// fails if all have. Otherwise a block only removes the sender's text: a member cannot avoid removal by
    /// blocking a manager, and one manager's block does not close the room.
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
