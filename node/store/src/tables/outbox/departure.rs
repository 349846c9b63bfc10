//! Webhook events for accounts that are removed from rooms because they are deleted.
//!
//! The removal writes no entry from which an event could derive. The events are those that the account's own
//! client would cause: it hands over a room that it founded and leaves, or cancels a room in which it is
//! alone.

use tim_core::conversation::Room;
use tim_core::id::AccountId;
use tim_core::placement;

use super::{EventBody, RoomEvent, event_row};
use crate::sql::entity;
use crate::sql::error::StoreError;
use crate::sql::store::Database;

/// An account's removal from a room.
pub(crate) struct Departure<'a> {
    pub(crate) account: &'a AccountId,
    pub(crate) was_member: bool,
    pub(crate) before: &'a Room,
    pub(crate) after: &'a Room,
    /// The conversation's version after the change. It is unique, so the events' IDs derive from it.
    pub(crate) version: i64,
    pub(crate) at_ns: i64,
}

impl Departure<'_> {
    fn news(&self) -> Vec<RoomEvent> {
        if self.after.cancelled && !self.before.cancelled {
            return vec![RoomEvent::Cancelled];
        }
        let is_handed_over = !self.after.cancelled && self.after.founder != self.before.founder;
        let modified = is_handed_over.then_some(RoomEvent::Modified);
        let left = self.was_member.then(|| RoomEvent::Left(self.account.clone()));
        modified.into_iter().chain(left).collect()
    }
}

/// Returns the outbox rows of a departure, if room events are announced.
pub(crate) fn events_of_departure(
    database: &Database,
    departure: &Departure<'_>,
) -> Result<Vec<entity::Outbox>, StoreError> {
    let announce = database.inner.shared.announce;
    if !announce.rooms {
        return Ok(Vec::new());
    }
    let room = &departure.after.id;
    let conversation = placement::room_conversation(room);
    let slot = placement::slot(&conversation.0);
    let news = departure.news().into_iter().zip(0_i64..);
    news.map(|(change, place)| {
        let id = database
            .keys()
            .departure_event(&conversation, departure.version, place);
        let happened = EventBody::RoomChanged {
            room: room.clone(),
            change,
            by: departure.account.clone(),
        };
        // Events are delivered in the order of their timestamps.
        let at_ns = departure.at_ns.saturating_add(place);
        event_row(database, slot, id, announce.recipient().code(), at_ns, &happened)
    })
    .collect()
}
