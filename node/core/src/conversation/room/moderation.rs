//! Moderation of a room: mutes, closing it, hiding earlier history, announcements and revoking links.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Rank, Room, RoomBody, RoomMember};
use crate::conversation::Refusal;
use crate::feature::FeatureLevel;
use crate::id::Seq;

/// A room's moderation settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomSettings {
    /// The room takes no messages and no new members. A mirror still follows its external member list.
    pub closed: bool,
    /// Members read only the entries that were stored while they were in the room.
    pub history_hidden: bool,
    /// Older rows lack them, so the store appends them.
    #[serde(skip)]
    pub locks: SettingLocks,
    /// Only the founder and the managers may send. Older rows lack it, so the store appends it.
    #[serde(skip)]
    pub announcement: bool,
    /// Only the links that were created under this value are valid. Older rows lack it, so the store appends
    /// it.
    #[serde(skip)]
    pub link_epoch: u64,
}

/// The settings that an administrator has turned on, and that the room's leaders therefore cannot change.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingLocks {
    /// See [`RoomSettings::closed`].
    pub closed: bool,
    /// See [`RoomSettings::history_hidden`].
    pub history_hidden: bool,
    /// See [`RoomSettings::announcement`].
    #[serde(skip)]
    pub announcement: bool,
}

/// The body of [`RoomOperation::Configure`](super::RoomOperation::Configure). `None` keeps a setting.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomConfiguration {
    /// See [`RoomSettings::closed`].
    pub closed: Option<bool>,
    /// See [`RoomSettings::history_hidden`].
    pub history_hidden: Option<bool>,
    /// See [`RoomSettings::announcement`].
    pub announcement: Option<bool>,
    /// See [`RoomSettings::link_epoch`].
    pub link_epoch: Option<u64>,
    /// Makes an open room private, for good. Only the system may set it.
    #[serde(skip)]
    pub makes_private: bool,
}

impl RoomConfiguration {
    /// The feature level from which every home reads [`Self::makes_private`].
    pub const PRIVATE_LEVEL: FeatureLevel = FeatureLevel(8);
}

/// The body of [`RoomOperation::Mute`](super::RoomOperation::Mute).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomMute {
    /// When the mute ends, in Unix milliseconds. 0 lifts it.
    pub until_ms: i64,
}

impl RoomBody for RoomConfiguration {
    /// Appends a byte only for [`Self::makes_private`], so that other bodies stay as they were.
    fn to_body(&self) -> Bytes {
        // Flags and integers always serialise.
        let mut body = postcard::to_stdvec(self).unwrap_or_default();
        body.extend(self.makes_private.then_some(1_u8));
        body.into()
    }

    /// Version 0.2.0 writes only the first two fields, and ignores the others.
    fn from_body(body: &Bytes) -> Option<Self> {
        let ((closed, history_hidden), rest) = postcard::take_from_bytes(body).ok()?;
        let ((announcement, link_epoch), rest) = match rest {
            [] => ((None, None), rest),
            _ => postcard::take_from_bytes(rest).ok()?,
        };
        Some(Self {
            closed,
            history_hidden,
            announcement,
            link_epoch,
            makes_private: matches!(rest, [1, ..]),
        })
    }
}

impl RoomBody for RoomMute {}

impl RoomSettings {
    pub(super) fn changed_by(
        mut self,
        change: RoomConfiguration,
        by_administrator: bool,
    ) -> Result<Self, Refusal> {
        for (given, value, is_locked) in [
            (change.closed, &mut self.closed, &mut self.locks.closed),
            (
                change.history_hidden,
                &mut self.history_hidden,
                &mut self.locks.history_hidden,
            ),
            (
                change.announcement,
                &mut self.announcement,
                &mut self.locks.announcement,
            ),
        ] {
            match given {
                Some(_) if *is_locked && !by_administrator => return Err(Refusal::NotAllowed),
                Some(given) => {
                    *value = given;
                    *is_locked = given && by_administrator;
                }
                None => {}
            }
        }
        self.link_epoch = change.link_epoch.unwrap_or(self.link_epoch);
        Ok(self)
    }
}

impl Room {
    /// Checks that an account may send, edit, react, type or relay in the room at `now_ms` (Unix
    /// milliseconds).
    ///
    /// # Errors
    /// [`Refusal::NotAMember`], [`Refusal::RoomClosed`], [`Refusal::Muted`] or [`Refusal::AnnouncementOnly`],
    /// in that order.
    pub fn may_speak(&self, member: &RoomMember, now_ms: i64) -> Result<(), Refusal> {
        if !member.standing.is_member() {
            return Err(Refusal::NotAMember);
        }
        self.check_restrictions(member, now_ms)
    }

    /// Checks what stops members and watchers alike from speaking.
    pub(super) fn check_restrictions(&self, row: &RoomMember, now_ms: i64) -> Result<(), Refusal> {
        if self.settings.closed {
            Err(Refusal::RoomClosed)
        } else if row.muted_until_ms > now_ms.max(0) {
            Err(Refusal::Muted)
        } else if self.settings.announcement && self.rank(&row.account) == Rank::Plain {
            Err(Refusal::AnnouncementOnly)
        } else {
            Ok(())
        }
    }

    /// Checks that an account may change what others see apart from messages: the room's details, its pins,
    /// its links and its signed member list, and the text of a notice. A closing by a leader does not prevent
    /// that, because any leader can undo it.
    ///
    /// # Errors
    /// [`Refusal::RoomClosed`] or [`Refusal::Muted`], in that order.
    pub fn may_publish(&self, row: &RoomMember, now_ms: i64) -> Result<(), Refusal> {
        if self.settings.closed && self.settings.locks.closed {
            Err(Refusal::RoomClosed)
        } else if row.muted_until_ms > now_ms.max(0) {
            Err(Refusal::Muted)
        } else {
            Ok(())
        }
    }

    /// Returns whether a member's history includes the entry at `seq`.
    #[must_use]
    pub fn shows(&self, member: &RoomMember, seq: Seq) -> bool {
        !self.settings.history_hidden || member.windows.contains(seq)
    }
}
