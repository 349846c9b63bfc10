//! The row that a message queues for `message.unread`. It names no member, so a commit does no work for each.

use tim_core::conversation::Room;
use tim_core::feature::FeatureLevel;
use tim_core::id::ConversationId;
use tim_core::placement;

use super::{Announce, Recipient, Stored, event_row};
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::store::Database;

const REMINDER_LEVEL: FeatureLevel = FeatureLevel(8);

/// Returns the reminder of an entry that is being stored, if it needs one. Its content is that of the event
/// `message.sent`.
pub(crate) fn reminder_of(
    database: &Database,
    conversation: &ConversationId,
    stored: &Stored<'_>,
) -> Result<Option<entity::Outbox>, StoreError> {
    let Some(members_max) = database.inner.shared.announce.reminder_room_members_max else {
        return Ok(None);
    };
    let is_small = |room: &Room| room.members <= members_max;
    if !stored.entry.kind.is_message()
        || !stored.room.is_none_or(is_small)
        || database.features().level() < REMINDER_LEVEL
    {
        return Ok(None);
    }
    let messages = Announce {
        messages: true,
        ..Announce::default()
    };
    let Some(happened) = messages.of(conversation, stored) else {
        return Ok(None);
    };
    let target = Recipient::Reminders.code();
    // The message's key is the ID of its `message.sent`.
    let id = database.keys().event_copy(&stored.entry.key.0, target);
    let slot = placement::slot(&conversation.0);
    event_row(database, slot, id, target, stored.entry.timestamp_ns, &happened).map(Some)
}
