//! What a declared room allows to sessions that attend it without being members.

use serde::{Deserialize, Serialize};

use super::{Room, RoomMember};
use crate::conversation::Refusal;

/// The rights of a room's watchers. It is stored with postcard, so variants are only appended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Audience {
    /// Nobody can attend the room.
    #[default]
    None,
    /// Watchers read.
    Readers,
    /// Watchers with an account also send and react.
    Writers,
}

impl Room {
    /// Returns the audience that is in effect. Watchers have no windows, so a hidden history admits none.
    #[must_use]
    pub fn audience(&self) -> Audience {
        if self.cancelled || self.settings.history_hidden {
            Audience::None
        } else {
            self.declared_state().audience
        }
    }

    /// Returns whether the room would hide its history although it declares an audience.
    #[must_use]
    pub fn hides_history_from_audience(&self) -> bool {
        self.settings.history_hidden && self.declared_state().audience != Audience::None
    }

    /// [`Self::may_speak`] for a watcher.
    ///
    /// # Errors
    /// [`Refusal::NotAMember`] if the audience only reads, and otherwise what a plain member would get.
    pub fn may_speak_as_watcher(&self, row: &RoomMember, now_ms: i64) -> Result<(), Refusal> {
        if self.audience() != Audience::Writers {
            return Err(Refusal::NotAMember);
        }
        self.check_restrictions(row, now_ms)
    }

    /// Returns whether two states of a room are the same to a watcher.
    #[must_use]
    pub fn looks_the_same_to_watchers(&self, other: &Self) -> bool {
        self.profile.topic == other.profile.topic
            && self.profile.cover == other.profile.cover
            && self.profile.kind == other.profile.kind
            && self.profile.extend == other.profile.extend
            && self.settings == other.settings
            && self.audience() == other.audience()
            && self.declared_state().slow_mode_seconds == other.declared_state().slow_mode_seconds
    }
}
