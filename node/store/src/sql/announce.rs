//! Which writes add an event to the outbox.

/// What leaves an event behind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Announce {
    /// Whether messages do.
    pub messages: bool,
    /// Whether changes of rooms do.
    pub rooms: bool,
    /// Whether the event holds the message's body, below the feature level at which consumers read it from the log.
    pub content: bool,
    /// The changes to messages that do.
    pub changes: MessageChanges,
    /// Set if messages wake devices: the most members of a room whose messages do.
    pub push_room_members_max: Option<u32>,
}

/// Which changes to messages leave an event.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MessageChanges {
    /// Edits.
    pub edits: bool,
    /// Reactions.
    pub reactions: bool,
    /// Revokes, burns and deletions.
    pub deletions: bool,
}
