//! Where an export continues. It only selects among the rows that the tenant's lists lead to, so it needs no
//! signature.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use tim_core::id::{ConversationId, Mid, Slot};
use tim_store::AccountPosition;
use tim_store::account_index::Kind;

pub(super) const STAGES: [Kind; 3] = [Kind::People, Kind::Bots, Kind::Rooms];

/// A place within an account's or room's conversations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resume {
    pub(super) conversation: ConversationId,
    /// The last message that has been read.
    pub(super) after: Mid,
    /// Set once a room's messages are complete. Members with a lower hash are complete too: 0.8.0 pages them
    /// by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) member: Option<u64>,
    /// The key of the last member that has been read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) member_key: Option<[u8; 16]>,
}

/// A page's `next`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub(super) stage: usize,
    /// The last account or room that has been begun.
    position: (u32, [u8; 16]),
    /// `None` if that is complete.
    resume: Option<Resume>,
}

impl Cursor {
    /// Returns `None` if the text is malformed, or names no stage.
    pub fn decode(text: &str) -> Option<Self> {
        let cursor: Self = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
        (cursor.stage < STAGES.len()).then_some(cursor)
    }

    /// Returns a text that is safe in a URL.
    pub fn encode(self) -> String {
        // Numbers always serialise.
        URL_SAFE_NO_PAD.encode(serde_json::to_vec(&self).unwrap_or_default())
    }

    /// Returns the position that the first incomplete account or room follows.
    pub fn after(self) -> AccountPosition {
        let key = u128::from_be_bytes(self.position.1).saturating_sub(self.resume.is_some().into());
        AccountPosition {
            slot: Slot(self.position.0),
            key: key.to_be_bytes(),
        }
    }

    /// Returns where an account or room continues, if it has been begun.
    pub(super) fn within(self, position: AccountPosition) -> Option<Resume> {
        self.resume
            .filter(|_| self.position == (position.slot.0, position.key))
    }

    pub(super) fn inside(self, position: AccountPosition, resume: Resume) -> Self {
        Self {
            resume: Some(resume),
            ..self.behind(Some(position))
        }
    }

    /// Continues after a position or, without one, with the next stage.
    pub fn behind(self, position: Option<AccountPosition>) -> Self {
        Self {
            stage: self.stage + usize::from(position.is_none()),
            position: position
                .map(|position| (position.slot.0, position.key))
                .unwrap_or_default(),
            resume: None,
        }
    }
}
