//! What members can do through a room.

use crate::LoadError;
use serde::{Deserialize, Serialize};

/// Section `[rooms]`: invitations, and messages between members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Rooms {
    /// If true, an account that a non-friend adds to a room is only invited, and becomes a member when it
    /// accepts. The admin APIs always add the account. If false, as in upstream tim, any account can reach
    /// any other through a room.
    pub invitations_need_consent: bool,
    /// Maximum unanswered invitations per invited account. Further ones fail with 4111.
    pub open_invitations_max: u32,
    /// Allows a member to write privately to another, with a direct message that names their room. The admin
    /// APIs always can.
    pub private_messages: bool,
}

impl Default for Rooms {
    fn default() -> Self {
        Self {
            invitations_need_consent: true,
            open_invitations_max: 100,
            private_messages: true,
        }
    }
}

impl Rooms {
    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        LoadError::in_range(
            "rooms.open_invitations_max",
            self.open_invitations_max.into(),
            0..=10_000,
        )
    }
}
