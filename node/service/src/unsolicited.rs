//! Limits on requests that reach other accounts without their consent.

use crate::command::Command;
use crate::error::{Error, Limit};
use crate::principal::Principal;
use crate::relationship_rates::RelationshipRates;
use crate::service::Service;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use tim_catalogue::protocol;
use tim_core::conversation::{Refusal, RoomOperation, Standing};
use tim_core::feature::Feature;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_core::rate::Rate;
use tim_node_runtime::clock;
use tim_store::Listed;
use tim_wire::ErrorCode;

/// The longest text of a notice.
const NOTICE_BYTES_MAX: usize = 1 << 10;
/// The largest encoded presence that a non-friend receives.
pub(crate) const PRESENCE_BYTES_MAX: usize = 8 << 10;

impl Service {
    /// Applies the limits on size, rate and count to a command that needs no friendship or membership. Administrators are
    /// bound only by the size.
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
            self.count_relationship_change(&from.account, addressee)?;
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
        Box::pin(self.limit_rooms((&from.account, owner), room, joins)).await
    }

    /// Returns whether adding `invitee` to a room must be an invitation. Fails if that would exceed a limit.
    pub(crate) async fn needs_consent(
        &self,
        sender: &AccountId,
        (room, invitee): (&RoomId, &AccountId),
    ) -> Result<bool, Error> {
        let is_required = self.runtime.config.rooms.invitations_need_consent && sender != invitee;
        if !is_required || self.are_friends(invitee, sender).await? {
            return Ok(false);
        }
        self.require_feature(Feature::Invitations)?;
        let known = self.runtime.databases.rooms_of(invitee).await?;
        let standing = known
            .iter()
            .find(|(id, _)| id == room)
            .map(|(_, standing)| *standing);
        if !matches!(
            standing,
            Some(Standing::MEMBER | Standing::APPLIED | Standing::INVITED)
        ) {
            let open = known.into_iter().filter(|(_, standing)| standing.is_invited());
            self.limit_invitations(open.map(|(room, _)| room).collect())
                .await?;
            self.limit_key_holders(room).await?;
        }
        Ok(true)
    }

    async fn limit_invitations(&self, open: Vec<RoomId>) -> Result<(), Error> {
        let (key, value) = (
            "rooms.open_invitations_max",
            self.runtime.config.rooms.open_invitations_max,
        );
        if open.len() < value as usize {
            return Ok(());
        }
        // The invitee no longer sees an invitation to a cancelled room.
        let open = self.runtime.databases.rooms(&open).await?;
        if open.iter().flatten().filter(|room| !room.cancelled).count() < value as usize {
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

    /// In an encrypted room, each sender encrypts its keys for the invitees too.
    async fn limit_key_holders(&self, room: &RoomId) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        if databases.key_epoch(&placement::room_conversation(room)).await? == 0 {
            return Ok(());
        }
        let holders = databases
            .room_accounts(room, &[Standing::MEMBER, Standing::INVITED])
            .await?;
        match holders.len() < self.runtime.config.limits.encrypted_room_members_max as usize {
            true => Ok(()),
            false => Err(Refusal::RoomFull.into()),
        }
    }

    fn count_relationship_change(&self, sender: &AccountId, addressee: &str) -> Result<(), Error> {
        let (key, value) = (
            "limits.relationship_changes_per_minute",
            self.runtime.config.limits.relationship_changes_per_minute,
        );
        let Some(rate) = Rate::per_minute(value) else {
            return Ok(());
        };
        let RelationshipRates { hasher, meters } = &self.relationship_rates;
        let meter = meters.get_with(hasher.hash_one((sender, addressee)), Arc::default);
        let taken = meter.lock().take(&rate, clock::now());
        taken.map_err(|too_fast| {
            self.runtime.metrics.limit_reached(key);
            Error::RateLimited {
                limit: Limit { key, value },
                wait_ms: too_fast.wait_ms,
            }
        })
    }

    /// Checks that `sender` may put one more room into the conversation list of `owner`.
    async fn limit_rooms(
        &self,
        (sender, owner): (&AccountId, &AccountId),
        room: Option<&RoomId>,
        joins: bool,
    ) -> Result<(), Error> {
        let limits = &self.runtime.config.limits;
        let listed = self.runtime.databases.listed(owner).await?;
        // A list also holds the rooms that its owner has left, and every sync reads them.
        let rooms = listed.iter().filter_map(|listed| match &listed.what {
            Listed::Room(room) => Some(room),
            Listed::Direct(_) => None,
        });
        let (count, is_new) = (
            rooms.clone().count(),
            rooms.clone().all(|listed| Some(listed) != room),
        );
        let (by_strangers, joined) = (limits.rooms_from_non_friends_max, limits.rooms_per_account_max);
        let (key, value) = if is_new
            && sender != owner
            && count >= by_strangers as usize
            && !self.are_friends(owner, sender).await?
        {
            ("limits.rooms_from_non_friends_max", by_strangers)
        } else if joins
            && count >= joined as usize
            && self.joined_rooms(owner).await?.len() >= joined as usize
        {
            ("limits.rooms_per_account_max", joined)
        } else {
            return Ok(());
        };
        self.runtime.metrics.limit_reached(key);
        Err(Error::TooManyRooms(Limit { key, value }))
    }
}
