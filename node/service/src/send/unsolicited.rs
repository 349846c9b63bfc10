//! Limits on requests that reach other accounts without their consent.

use super::SendPath;
use crate::command::Command;
use crate::error::{Error, Limit};
use crate::limits::relationships::Counted;
use crate::principal::Principal;
use tim_catalogue::protocol;
use tim_core::conversation::{Refusal, RoomOperation, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_wire::ErrorCode;

/// The longest text of a notice.
const NOTICE_BYTES_MAX: usize = 1 << 10;
/// The most rooms of one non-friend that a long conversation list holds without its owner being in them.
const UNJOINED_ROOMS_MAX: usize = 16;

const FROM_NON_FRIENDS: &str = "limits.rooms_from_non_friends_max";

impl SendPath {
    /// Applies the limits on size, rate and count to a command that needs no friendship or membership.
    /// Administrators are bound only by the size.
    pub(crate) async fn limit_unsolicited(&self, from: &Principal, command: &Command) -> Result<(), Error> {
        let (addressee, text) = match command {
            // Each of these undoes a change that was counted.
            Command::Membership {
                operation: RoomOperation::Kick | RoomOperation::Refuse | RoomOperation::Leave,
                text,
                ..
            } => (None, text.as_str()),
            Command::Roster { peer, text, .. }
            | Command::Membership {
                target: Some(peer),
                text,
                ..
            } => (Some(peer.as_str()), text.as_str()),
            Command::Membership { room, text, .. } => (Some(room.as_str()), text.as_str()),
            Command::CreateRoom { .. } => (None, ""),
            _ => return Ok(()),
        };
        if text.len() > NOTICE_BYTES_MAX {
            let bytes = text.len();
            return Err(Error::Invalid(format!(
                "request.reqStr: {bytes} bytes; the text of a notice has at most {NOTICE_BYTES_MAX}"
            )));
        }
        if from.is_administered {
            return Ok(());
        }
        if let Some(addressee) = addressee {
            self.relationship_rates
                .take(&self.runtime, &from.account, Counted::Change(addressee))?;
        }
        let (owner, room) = match command {
            Command::CreateRoom { .. } => (&from.account, None),
            Command::Membership {
                room,
                operation: RoomOperation::Join | RoomOperation::Pull | RoomOperation::Ban,
                target,
                ..
            } => (target.as_ref().unwrap_or(&from.account), Some(room)),
            _ => return Ok(()),
        };
        // A ban lists the room too, but makes no member.
        let joins = !matches!(
            command,
            Command::Membership {
                operation: RoomOperation::Ban,
                ..
            }
        );
        self.limit_rooms((&from.account, owner), room, joins).await
    }

    /// Returns whether adding `invitee` to a room must be an invitation. An administrator always adds it.
    pub(super) async fn needs_consent(&self, from: &Principal, invitee: &AccountId) -> Result<bool, Error> {
        let sender = &from.account;
        // An address has consented before it can be added.
        let is_required = self.runtime.config.rooms.invitations_need_consent
            && !from.is_administered
            && sender != invitee
            && !self.accounts.is_address(invitee);
        Ok(is_required && !self.accounts.are_friends(invitee, sender).await?)
    }

    /// Checks that an account may get one more invitation.
    pub(super) async fn limit_invitations(&self, invitee: &AccountId) -> Result<(), Error> {
        let key = "rooms.open_invitations_max";
        let value = self.runtime.config.rooms.open_invitations_max;
        let databases = &self.runtime.databases;
        if databases.is_list_below(invitee, value as usize).await? {
            return Ok(());
        }
        let known = self.runtime.rooms_of(invitee, Standing::is_invited).await?;
        let open = Vec::from_iter(known.into_iter().map(|(room, _)| room));
        if open.len() < value as usize {
            return Ok(());
        }
        if self.count_uncancelled(&open).await? < value as usize {
            return Ok(());
        }
        self.runtime.metrics.limit_reached(key);
        let detail = format!(
            "the account has too many open invitations ({key} is {value}): become its friend, or send it a link"
        );
        Err(Error::refused(
            ErrorCode::OverEntry,
            &protocol::REFUSED_BY_A_RULE,
            detail,
        ))
    }

    /// The invitee no longer sees an invitation to a cancelled room.
    async fn count_uncancelled(&self, rooms: &[RoomId]) -> Result<usize, Error> {
        let rooms = self.runtime.databases.rooms(rooms).await?;
        Ok(rooms.iter().flatten().filter(|room| !room.cancelled).count())
    }

    /// In an encrypted room, each sender encrypts its keys for the invitees too.
    pub(super) async fn limit_key_holders(&self, room: &RoomId) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        if databases.key_epoch(&placement::room_conversation(room)).await? == 0 {
            return Ok(());
        }
        let holders = databases
            .room_accounts(room, &[Standing::MEMBER, Standing::INVITED])
            .await?;
        if holders.len() < self.runtime.config.limits.encrypted_room_members_max as usize {
            Ok(())
        } else {
            Err(Refusal::RoomFull.into())
        }
    }

    pub(crate) fn count_link_preview(&self, viewer: &AccountId, room: &RoomId) -> Result<(), Error> {
        self.relationship_rates
            .take(&self.runtime, viewer, Counted::LinkPreview(room))
    }

    /// Checks that `sender` may put one more room into the conversation list of `owner`. The owner's limits
    /// count only the rooms that it sees and can leave.
    #[crate::boxed]
    async fn limit_rooms(
        &self,
        (sender, owner): (&AccountId, &AccountId),
        room: Option<&RoomId>,
        joins: bool,
    ) -> Result<(), Error> {
        let limits = &self.runtime.config.limits;
        let by_non_friends = limits.rooms_from_non_friends_max;
        let joined = limits.rooms_per_account_max;
        let lowest = if sender == owner {
            joined
        } else {
            joined.min(by_non_friends)
        };
        let databases = &self.runtime.databases;
        if databases.is_list_below(owner, lowest as usize).await? {
            return Ok(());
        }
        let count = self.runtime.listed_rooms(owner).await?.len();
        if let Some(room) = room
            && sender != owner
            && count >= by_non_friends as usize
            && !self.accounts.are_friends(owner, sender).await?
        {
            self.limit_non_friend((sender, owner), room, joins).await?;
        }
        if joins && count >= joined as usize {
            let rooms = self.accounts.joined_rooms(owner).await?;
            if rooms.len() >= joined as usize && room.is_none_or(|room| !rooms.contains(room)) {
                let archived = self.runtime.archived_rooms(owner).await?;
                if rooms.iter().filter(|room| !archived.contains(*room)).count() >= joined as usize {
                    return Err(self.too_many_rooms("limits.rooms_per_account_max", joined));
                }
            }
        }
        Ok(())
    }

    #[crate::boxed]
    async fn limit_non_friend(
        &self,
        (sender, owner): (&AccountId, &AccountId),
        room: &RoomId,
        joins: bool,
    ) -> Result<(), Error> {
        let value = self.runtime.config.limits.rooms_from_non_friends_max;
        let mut own = None;
        let mut members = 0;
        let mut invited = Vec::new();
        let mut unjoined = Vec::new();
        for (id, standing) in self.runtime.rooms_of(owner, |_| true).await? {
            match standing {
                _ if id == *room => own = Some(standing),
                Standing::MEMBER => members += 1,
                Standing::INVITED => invited.push(id),
                _ => unjoined.push(id),
            }
        }
        let is_wanted = matches!(
            own,
            Some(Standing::MEMBER | Standing::APPLIED | Standing::INVITED)
        );
        if joins && !is_wanted && members + self.count_uncancelled(&invited).await? >= value as usize {
            return Err(self.too_many_rooms(FROM_NON_FRIENDS, value));
        }
        if own.is_some() || unjoined.len() < UNJOINED_ROOMS_MAX {
            return Ok(());
        }
        // A list keeps every room, and every sync reads it. Each non-friend has its own allowance for
        // lengthening it.
        let shared = self.runtime.listed_rooms(sender).await?;
        if unjoined.iter().filter(|id| shared.contains(*id)).count() < UNJOINED_ROOMS_MAX {
            return Ok(());
        }
        self.runtime.metrics.limit_reached(FROM_NON_FRIENDS);
        let detail = format!(
            "the account has had many rooms ({FROM_NON_FRIENDS} is {value}), and is no member of {UNJOINED_ROOMS_MAX} of \
             yours among them: become its friend, or let it join by itself"
        );
        Err(Error::refused(
            ErrorCode::OverEntry,
            &protocol::REFUSED_BY_A_RULE,
            detail,
        ))
    }

    fn too_many_rooms(&self, key: &'static str, value: u32) -> Error {
        self.runtime.metrics.limit_reached(key);
        Error::TooManyRooms(Limit { key, value })
    }
}
