//! Selects the writes that add an event to the outbox.

/// The kinds of writes that add an event to the outbox.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Announce {
    pub messages: bool,
    /// Changes to rooms.
    pub rooms: bool,
    pub reports: bool,
    pub account_deletions: bool,
    pub changes: MessageChanges,
    /// Whether events go to the router's queue instead of the cluster's webhook.
    pub is_routed: bool,
    /// Set if messages wake devices: the most members of a room whose messages do.
    pub push_room_members_max: Option<u32>,
    /// Set if messages queue reminders: the most members of a room whose messages do.
    pub reminder_room_members_max: Option<u32>,
}

/// The changes to messages that add an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MessageChanges {
    pub edits: bool,
    pub reactions: bool,
    /// Revokes, burns and deletions.
    pub deletions: bool,
}
