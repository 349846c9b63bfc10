//! The markers in the conversation list that keep a local store equal to history.

use tim_wire::extension::TimConversation;

/// The markers of a list item, for a client with a [local store](super::MessengerOptions::local_store).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Markers {
    /// Whether the stored messages are still valid.
    pub revision: Revision,
    /// The messages up to this `mid` are cleared or have expired. 0 if there are none.
    pub floor_mid: i64,
}

/// Identifies the changes to a conversation that a device was not notified of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Revision {
    /// Discard the stored messages unless they were stored under this value.
    Known(String),
    /// The conversation has no readable message. Discard the stored ones.
    Empty,
    /// Devices share their cursors. Verify stored messages against history after each login.
    Unknown,
}

impl Markers {
    /// Reads the markers of a list item.
    #[must_use]
    pub fn of(item: &TimConversation) -> Self {
        Self {
            revision: match (&item.preview, &item.revision) {
                (None, _) => Revision::Empty,
                (Some(_), Some(revision)) => Revision::Known(revision.clone()),
                (Some(_), None) => Revision::Unknown,
            },
            floor_mid: item.expired_mid.max(item.cleared_mid).unwrap_or(0),
        }
    }
}
